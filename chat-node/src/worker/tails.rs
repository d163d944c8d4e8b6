//! Keeps the messages in a worker's memory few: drops those that segments have, and asks for a snapshot when there are many.

use std::{collections::BTreeMap, sync::Arc};

use chat_history::{HistoryError, SegmentStore, check_catalog_reaches};
use chat_session::Worker;
use chat_state::{
    channels::ChannelShard,
    ids::{Position, ShardId},
};

use crate::memory::budget::MemoryBudget;

const ASK_AGAIN_MS: u64 = 1_000;

pub(crate) struct Tails {
    store: Arc<SegmentStore>,
    /// Size at which the worker takes no more messages.
    pub(crate) limit_bytes: u64,
    snapshot_bytes: u64,
    /// When each shard was last due for a snapshot, and where its tail began then.
    asked: BTreeMap<ShardId, (u64, Position)>,
}

impl Tails {
    pub(crate) fn new(store: Arc<SegmentStore>, budget: &MemoryBudget) -> Self {
        Self {
            store,
            limit_bytes: budget.tail_bytes,
            snapshot_bytes: budget.tail_snapshot_bytes,
            asked: BTreeMap::new(),
        }
    }

    pub(crate) fn trim(&self, worker: &mut Worker) -> Result<(), HistoryError> {
        for (at, shard) in self.store.shards().enumerate() {
            let catalog = self.store.catalog(shard);
            check_catalog_reaches(&catalog, shard, worker.channels()[at].stored_through())?;
            worker.history_stored(shard, catalog.lineage, catalog.through);
        }
        Ok(())
    }

    /// The shard that needs a snapshot most, of those that are the worker's task. A node that does not write them waits
    /// longer, and usually finds that the leader has saved one.
    pub(crate) fn due(
        &mut self,
        worker: &Worker,
        is_own: impl Fn(ShardId) -> bool,
        writes_snapshots: impl Fn() -> bool,
        now_ms: u64,
    ) -> Option<ShardId> {
        let bytes = self.snapshot_bytes;
        let is_large = |tail: u64| tail >= bytes && (tail >= bytes + bytes / 2 || writes_snapshots());
        let is_due = |shard: &&ChannelShard| {
            let is_recent = |(at_ms, after): &(u64, Position)| {
                *after == shard.stored_through() && now_ms < at_ms + ASK_AGAIN_MS
            };
            is_own(shard.shard())
                && is_large(shard.tail_bytes())
                && !self.asked.get(&shard.shard()).is_some_and(is_recent)
        };
        let shard = worker.channels().iter().filter(is_due).max_by_key(|shard| shard.tail_bytes())?;
        self.asked.insert(shard.shard(), (now_ms, shard.stored_through()));
        Some(shard.shard())
    }
}
