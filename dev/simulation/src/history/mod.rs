//! A node's real segments, so small that a few messages fill blocks and chunks, and are compacted often.
//!
//! At each `tick.rs`, `audit.rs` may compare their pages and backups with the plain lists of `model.rs`. `faults.rs` erases
//! messages and damages chunks, `reads.rs` lets reads fail, and `purge.rs` looks for removed text at the end.

pub(crate) mod audit;
mod faults;
pub(crate) mod model;
mod purge;
mod reads;
mod tick;

use std::{sync::Arc, time::Duration};

use chat_history::{
    HistoryError, MemoryLimits, Options, PendingSnapshot, RecoveryPoint, Replicas, SegmentStore,
    SnapshotWriter,
};
use chat_log::{chunks::Chunks, snapshot::NewSnapshot};
use chat_session::Worker;
use chat_state::{channels, ids::ShardId};

use self::reads::FailingReads;
use crate::rng::Rng;

const OPTIONS: Options = Options {
    block_bytes: 200,
    chunk_bytes: 600,
    small_bytes: 900,
    quick_bytes: 2_000,
    purge_within: Duration::from_secs(20),
};
const LIMITS: MemoryLimits = MemoryLimits { cache_bytes: 8 << 10, recent_bytes: 0 };

pub(crate) struct NodeHistory {
    pub(crate) store: Arc<SegmentStore>,
    pub(crate) writer: SnapshotWriter,
    reads: Arc<FailingReads>,
    /// The state of a backup whose segments are yet to be copied.
    backup: Option<(ShardId, channels::Snapshot)>,
    /// A chunk was damaged on purpose, so reads may fail.
    pub(crate) is_damaged: bool,
}

impl NodeHistory {
    pub(crate) fn open(
        chunks: Arc<dyn Chunks>,
        start: &RecoveryPoint,
        replicas: Arc<dyn Replicas>,
    ) -> Result<Self, HistoryError> {
        let reads = Arc::new(FailingReads::over(chunks));
        let store = Arc::new(
            SegmentStore::open(Arc::<FailingReads>::clone(&reads), start, LIMITS)?.with_replicas(replicas),
        );
        let writer = SnapshotWriter::new(Arc::clone(&store), start.snapshots(), OPTIONS);
        Ok(Self { store, writer, reads, backup: None, is_damaged: false })
    }

    /// As in a node, a snapshot that fails is left out.
    pub(crate) fn prepare(&mut self, worker: &Worker, shard: ShardId) -> Option<NewSnapshot> {
        self.writer.prepare(&PendingSnapshot::of(worker.directory(), worker.channels(), shard)?).ok()?
    }

    /// Runs a step of compaction, in which a read may fail, and some of a copy.
    pub(crate) fn compact(&mut self, rng: &mut Rng) {
        self.reads.failing(rng.below(40), || self.writer.compact());
        while self.writer.copy().is_some() && !rng.one_in(6) {}
    }

    pub(crate) fn excuses(&self, error: &HistoryError) -> bool {
        // Other nodes may be down or cut off. In a settled room, every page has to be readable.
        matches!(error, HistoryError::Replica { .. } | HistoryError::NoReplica { .. })
            || (self.is_damaged && matches!(error, HistoryError::Chunk { .. }))
    }
}
