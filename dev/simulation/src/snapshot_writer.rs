//! The snapshots that a node writes.

use std::collections::{BTreeMap, VecDeque};

use chat_log::{
    local::LocalLog,
    recovery_point::RecoveryPoint,
    snapshot::{ChunkRef, NewChunk, NewSnapshot, Snapshot, SnapshotError, SnapshotMeta, SnapshotStore},
    wal::WalError,
};
use chat_session::Worker;
use chat_state::ids::{Index, Position, ShardId};

/// The history of a shard that has this many chunks is written again as one.
const MAX_CHUNKS: usize = 4;

/// For each shard, the last entry that its newest snapshot covers, and the chunks of its history.
pub(crate) type SnapshotCoverage = BTreeMap<ShardId, (Index, Vec<ChunkRef>)>;

pub(crate) fn coverage(start: &RecoveryPoint) -> SnapshotCoverage {
    let covered = |snapshot: &Snapshot| (snapshot.meta.shard, (snapshot.meta.index, snapshot.chunks.clone()));
    start.snapshots().map(covered).collect()
}

/// Writes snapshots to a disk. The log is compacted some time later.
pub(crate) struct SnapshotWriter {
    store: SnapshotStore,
    newest: SnapshotCoverage,
    trims: VecDeque<(ShardId, Index)>,
}

impl SnapshotWriter {
    pub(crate) fn new(start: &RecoveryPoint, store: SnapshotStore) -> Self {
        Self { store, newest: coverage(start), trims: VecDeque::new() }
    }

    pub(crate) fn has_trims(&self) -> bool {
        !self.trims.is_empty()
    }

    /// Saves a snapshot. Returns false if there is nothing new.
    pub(crate) fn save(&mut self, worker: &Worker, shard: ShardId) -> Result<bool, SnapshotError> {
        let Some(new) = take_snapshot(worker, shard, &self.newest) else { return Ok(false) };
        let index = new.meta.index;
        let saved = self.store.save(&new)?;
        self.newest.insert(shard, (index, saved.chunks));
        self.trims.push_back((shard, index));
        Ok(true)
    }

    pub(crate) fn trim(&mut self, log: &mut LocalLog) -> Result<(), WalError> {
        match self.trims.pop_front() {
            Some((shard, index)) => log.compact(shard, index),
            None => Ok(()),
        }
    }
}

/// Takes a snapshot of a worker's replica, as the real snapshot writer does. Returns `None` if
/// there is nothing new.
pub(crate) fn take_snapshot(
    worker: &Worker,
    shard: ShardId,
    newest: &SnapshotCoverage,
) -> Option<NewSnapshot> {
    let covered = newest.get(&shard).map_or(Index(0), |(index, _)| *index);
    if shard.is_directory() {
        let directory = worker.directory();
        let (index, position) = (directory.index(), directory.position());
        let meta = SnapshotMeta { shard, lineage: directory.lineage(), index, position };
        return (index > covered).then(|| NewSnapshot::new(meta, directory.encode_state()));
    }
    let channels = &worker.channels()[usize::from(shard.0) - 1];
    let (index, position) = (channels.index(), channels.position());
    if index <= covered {
        return None;
    }
    let meta = SnapshotMeta { shard, lineage: channels.lineage(), index, position };
    let oldest = channels.oldest_history();
    let mut kept_chunks: Vec<ChunkRef> = match (newest.get(&shard), oldest) {
        (Some((_, chunks)), Some(oldest)) => {
            chunks.iter().copied().filter(|chunk| chunk.last >= oldest).collect()
        }
        _ => Vec::new(),
    };
    if kept_chunks.len() >= MAX_CHUNKS {
        kept_chunks.clear();
    }
    let after = kept_chunks.iter().map(|chunk| chunk.last).max().unwrap_or(Position(0));
    let new_chunks = if oldest.is_some() && after < position {
        let first = Position(after.0 + 1);
        vec![NewChunk { first, last: position, bytes: channels.encode_history(after) }]
    } else {
        Vec::new()
    };
    Some(NewSnapshot { meta, state: channels.encode_state(), kept_chunks, new_chunks, place: Vec::new() })
}
