//! Limits the size of each shard's *tail*, the recent messages that a worker holds in memory.
//!
//! Messages are dropped once they are stored in a segment. A large tail triggers a snapshot.

use std::{collections::BTreeMap, sync::Arc};

use chat_history::{HistoryError, SegmentStore, check_catalog_reaches};
use chat_session::Worker;
use chat_state::{
    channels::ChannelShard,
    ids::{Position, ShardId},
};

use crate::memory::budget::MemoryBudget;

/// Delay before requesting another snapshot of a shard if the previous request stored no messages.
const SNAPSHOT_RETRY_MS: u64 = 1_000;

/// Limits the memory that a worker uses for messages that are not yet stored in segments.
pub(crate) struct TailLimiter {
    store: Arc<SegmentStore>,
    /// The size of a shard's unstored messages at which the worker stops accepting new messages.
    pub(crate) limit_bytes: u64,
    /// The size of a shard's unstored messages at which a snapshot is triggered.
    snapshot_threshold_bytes: u64,
    /// The latest snapshot request for each shard.
    last_requests: BTreeMap<ShardId, LastRequest>,
}

struct LastRequest {
    at_ms: u64,
    /// The position up to which the shard's messages were stored at the time of the request.
    stored_through: Position,
}

impl TailLimiter {
    pub(crate) fn new(store: Arc<SegmentStore>, budget: &MemoryBudget) -> Self {
        Self {
            store,
            limit_bytes: budget.max_tail_bytes,
            snapshot_threshold_bytes: budget.tail_snapshot_threshold_bytes,
            last_requests: BTreeMap::new(),
        }
    }

    /// Drops the messages that are stored in segments from the worker's memory. Fails if stored history has
    /// been lost.
    pub(crate) fn trim(&self, worker: &mut Worker) -> Result<(), HistoryError> {
        for (at, shard) in self.store.shards().enumerate() {
            let catalog = self.store.catalog(shard);
            check_catalog_reaches(&catalog, shard, worker.channels()[at].stored_through())?;
            worker.on_history_stored(shard, catalog.lineage, catalog.through);
        }
        Ok(())
    }

    /// Returns the worker's shard with the most unstored messages in memory, if they exceed the snapshot
    /// threshold.
    ///
    /// The threshold is 50 % higher on a node that does not normally write snapshots. Usually the leader
    /// saves a snapshot before that threshold is reached.
    pub(crate) fn next_shard_to_snapshot(
        &mut self,
        worker: &Worker,
        is_own: impl Fn(ShardId) -> bool,
        writes_snapshots: impl Fn() -> bool,
        now_ms: u64,
    ) -> Option<ShardId> {
        let threshold = self.snapshot_threshold_bytes;
        let follower_threshold = threshold + threshold / 2;
        let is_large = |bytes: u64| bytes >= threshold && (bytes >= follower_threshold || writes_snapshots());
        let is_due = |shard: &&ChannelShard| {
            let is_in_backoff = |request: &LastRequest| {
                request.stored_through == shard.stored_through() && now_ms < request.at_ms + SNAPSHOT_RETRY_MS
            };
            is_own(shard.shard())
                && is_large(shard.tail_bytes())
                && !self.last_requests.get(&shard.shard()).is_some_and(is_in_backoff)
        };
        let shard = worker.channels().iter().filter(is_due).max_by_key(|shard| shard.tail_bytes())?;
        let request = LastRequest { at_ms: now_ms, stored_through: shard.stored_through() };
        self.last_requests.insert(shard.shard(), request);
        Some(shard.shard())
    }
}
