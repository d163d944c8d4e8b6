//! Recovery: restores a worker's replicas of all shards from snapshots.

use std::collections::BTreeMap;

use chat_log::{
    local::Recovered,
    shared::store::{Snapshots, StoredEntry},
    snapshot::{Snapshot, SnapshotError, SnapshotStore},
};
use chat_session::find_consistent_cut;
use chat_state::{
    channels::ChannelShard,
    directory::Directory,
    entry::Entry,
    ids::{Index, Lineage, ShardId},
    snapshot::RestoreError,
};

/// The newest snapshots, from which recovery starts. Later entries come through the log's
/// subscriber.
pub(crate) struct RecoveryPoint {
    history: History,
    snapshots: BTreeMap<ShardId, Option<Snapshot>>,
    shards: u16,
    lineage: Lineage,
}

/// The messages that snapshots refer to.
enum History {
    OnDisk(SnapshotStore),
    /// Chunks of each shard, as loaded from a store.
    Loaded(BTreeMap<ShardId, Vec<Vec<u8>>>),
}

/// A worker's own copy of the state.
pub(crate) struct Replicas {
    pub(crate) directory: Directory,
    /// Shards 1..=S.
    pub(crate) channels: Vec<ChannelShard>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum RecoverError {
    #[error("snapshot of shard {shard}: {source}")]
    Restore { shard: ShardId, source: RestoreError },
    #[error(transparent)]
    Chunk(#[from] SnapshotError),
}

impl RecoveryPoint {
    pub(crate) fn new(recovered: Recovered, store: SnapshotStore) -> Self {
        let Recovered { identity, snapshots, entries: _, report, skipped_snapshots } = recovered;
        for damaged in &skipped_snapshots {
            tracing::warn!(error = %damaged, "skipped a damaged snapshot and used an older one");
        }
        if report.cut_bytes > 0 {
            tracing::warn!(
                bytes = report.cut_bytes,
                "the last batch of the log was incomplete, as after a crash during a write, and was removed. \
                 None of it had been acknowledged, provided that the disk keeps what it reports as flushed"
            );
        }
        tracing::debug!(?report, "the log was recovered");
        Self {
            history: History::OnDisk(store),
            snapshots,
            shards: identity.shards,
            lineage: identity.lineage,
        }
    }

    /// Creates a recovery point from the snapshots in a shared store.
    pub(crate) fn from_store(found: Snapshots, shards: u16, lineage: Lineage) -> Self {
        let mut snapshots: BTreeMap<_, _> = (0..=shards).map(|shard| (ShardId(shard), None)).collect();
        let mut history = BTreeMap::new();
        for (shard, (snapshot, chunks)) in found.of {
            snapshots.insert(shard, Some(snapshot));
            history.insert(shard, chunks);
        }
        Self { history: History::Loaded(history), snapshots, shards, lineage }
    }

    /// The first entry of each shard that no snapshot contains.
    pub(crate) fn follow_from(&self) -> BTreeMap<ShardId, Index> {
        let next =
            |snapshot: &Option<Snapshot>| snapshot.as_ref().map_or(1, |snapshot| snapshot.meta.index.0 + 1);
        self.snapshots.iter().map(|(shard, snapshot)| (*shard, Index(next(snapshot)))).collect()
    }

    /// The existing snapshots, for the snapshot writer.
    pub(crate) fn snapshots(&self) -> impl Iterator<Item = &Snapshot> {
        self.snapshots.values().flatten()
    }

    /// Restores the replicas of all shards.
    pub(crate) fn replicas(&self) -> Result<Replicas, RecoverError> {
        let directory = match self.snapshot(ShardId::DIRECTORY) {
            None => Directory::new(self.lineage),
            Some(snapshot) => Directory::restore(&snapshot.state)
                .map_err(|source| RecoverError::Restore { shard: ShardId::DIRECTORY, source })?,
        };
        let channels = (1..=self.shards).map(|n| self.channel_shard(ShardId(n))).collect::<Result<_, _>>()?;
        Ok(Replicas { directory, channels })
    }

    fn channel_shard(&self, shard: ShardId) -> Result<ChannelShard, RecoverError> {
        let Some(snapshot) = self.snapshot(shard) else {
            return Ok(ChannelShard::new(shard, self.shards, self.lineage));
        };
        let read: Vec<_>;
        let chunks = match &self.history {
            History::OnDisk(store) => {
                read = snapshot
                    .chunks
                    .iter()
                    .map(|chunk| store.read_chunk(shard, chunk))
                    .collect::<Result<_, _>>()?;
                &read
            }
            History::Loaded(of) => of.get(&shard).unwrap_or(const { &Vec::new() }),
        };
        ChannelShard::restore(&snapshot.state, chunks.iter().map(Vec::as_slice))
            .map_err(|source| RecoverError::Restore { shard, source })
    }

    fn snapshot(&self, shard: ShardId) -> Option<&Snapshot> {
        self.snapshots.get(&shard)?.as_ref()
    }
}

/// Finds the last entry of each shard up to which the logs are consistent with each other, when
/// each may have lost its end.
pub(crate) fn consistent_cut(
    snapshots: Snapshots,
    shards: u16,
    entries: &[StoredEntry],
) -> Result<Vec<Index>, String> {
    let start = RecoveryPoint::from_store(snapshots, shards, Lineage::default());
    let Replicas { directory, channels } = start.replicas().map_err(|error| error.to_string())?;
    let decode = |StoredEntry { shard, index, time_ms, payload }: &StoredEntry| {
        let entry = Entry::decode_proposals(*index, *time_ms, payload);
        entry.map(|entry| (*shard, entry)).map_err(|error| format!("shard {shard}, entry {index}: {error}"))
    };
    let entries = entries.iter().map(decode).collect::<Result<Vec<_>, _>>()?;
    find_consistent_cut(directory, channels, entries).map_err(|inconsistent| inconsistent.to_string())
}
