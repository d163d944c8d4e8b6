//! Snapshot writing for a single-node room.

use std::collections::VecDeque;

use chat_log::{
    local::LocalLog,
    snapshot::{SnapshotError, SnapshotStore},
    wal::WalError,
};
use chat_session::Worker;
use chat_state::ids::{Index, ShardId};

use crate::history::NodeHistory;

/// Writes snapshots to a node's local disk. Compacting the log after a snapshot is deferred to a later
/// simulation step.
pub(crate) struct SnapshotWriter {
    store: SnapshotStore,
    pub(crate) history: NodeHistory,
    trims: VecDeque<(ShardId, Index)>,
}

impl SnapshotWriter {
    pub(crate) fn new(history: NodeHistory, store: SnapshotStore) -> Self {
        Self { store, history, trims: VecDeque::new() }
    }

    pub(crate) fn has_trims(&self) -> bool {
        !self.trims.is_empty()
    }

    /// Saves a snapshot of `shard`, and returns whether one was saved.
    ///
    /// The snapshot is skipped if the shard has not changed since the last snapshot, or if preparing the
    /// snapshot fails.
    pub(crate) fn save(&mut self, worker: &Worker, shard: ShardId) -> Result<bool, SnapshotError> {
        let Some(new) = self.history.prepare_snapshot(worker, shard) else { return Ok(false) };
        let saved = self.store.save(&new);
        self.history.writer.finish_save(shard, &saved);
        self.trims.push_back((shard, saved?.meta.index));
        Ok(true)
    }

    pub(crate) fn trim(&mut self, log: &mut LocalLog) -> Result<(), WalError> {
        match self.trims.pop_front() {
            Some((shard, index)) => log.compact(shard, index),
            None => Ok(()),
        }
    }
}
