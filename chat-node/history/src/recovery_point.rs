//! Recovery: restores a worker's replicas of all shards from snapshots.

use std::{borrow::Cow, collections::BTreeMap};

use chat_log::{
    local::Recovered,
    shared::store::Snapshots,
    snapshot::{Snapshot, SnapshotError, SnapshotStore, chunks_for_start},
};
use chat_state::{
    channels::ChannelShard,
    directory::Directory,
    ids::{Index, Lineage, ShardId},
    snapshot::RestoreError,
};

/// The newest snapshots, from which recovery starts. Later entries come through the log's
/// subscriber.
pub struct RecoveryPoint {
    history: History,
    snapshots: BTreeMap<ShardId, Option<Snapshot>>,
    shards: u16,
    lineage: Lineage,
}

/// The chunks that a start needs.
enum History {
    OnDisk(SnapshotStore),
    /// Chunks of each shard, as loaded from a store.
    Loaded(BTreeMap<ShardId, Vec<Vec<u8>>>),
}

/// The state of all shards as their snapshots have it. Each worker gets its own copy.
pub struct RestoredState {
    pub directory: Directory,
    /// Shards 1..=S.
    pub channels: Vec<ChannelShard>,
}

#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    #[error("snapshot of shard {shard}: {source}")]
    Restore { shard: ShardId, source: RestoreError },
    #[error(transparent)]
    Chunk(#[from] SnapshotError),
}

impl RecoveryPoint {
    /// Takes the snapshots out of `recovered`, and leaves its entries.
    pub fn new(recovered: &mut Recovered, store: SnapshotStore) -> Self {
        let Recovered { identity, snapshots, entries: _, report, skipped_snapshots } = recovered;
        for damaged in skipped_snapshots {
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
            snapshots: std::mem::take(snapshots),
            shards: identity.shards,
            lineage: identity.lineage,
        }
    }

    /// Creates a recovery point from the snapshots in a shared store.
    pub fn from_store(found: Snapshots, shards: u16, lineage: Lineage) -> Self {
        let mut snapshots: BTreeMap<_, _> = (0..=shards).map(|shard| (ShardId(shard), None)).collect();
        let mut history = BTreeMap::new();
        for (shard, (snapshot, chunks)) in found.of {
            snapshots.insert(shard, Some(snapshot));
            history.insert(shard, chunks);
        }
        Self { history: History::Loaded(history), snapshots, shards, lineage }
    }

    /// Number of channel shards.
    pub fn shards(&self) -> u16 {
        self.shards
    }

    /// The first entry of each shard that no snapshot contains.
    pub fn follow_from(&self) -> BTreeMap<ShardId, Index> {
        self.snapshots.keys().map(|shard| (*shard, Index(self.index(*shard).0 + 1))).collect()
    }

    /// The last entry that the shard's snapshot contains.
    pub fn index(&self, shard: ShardId) -> Index {
        self.snapshot(shard).map_or(Index(0), |snapshot| snapshot.meta.index)
    }

    /// The existing snapshots, for the snapshot writer.
    pub fn snapshots(&self) -> impl Iterator<Item = &Snapshot> {
        self.snapshots.values().flatten()
    }

    /// Restores the state of all shards.
    pub fn restore(&self) -> Result<RestoredState, RecoverError> {
        let channels = (1..=self.shards).map(|n| self.channel_shard(ShardId(n)));
        Ok(RestoredState { directory: self.directory()?, channels: channels.collect::<Result<_, _>>()? })
    }

    /// The same, but each snapshot leaves memory as soon as its shard is restored.
    pub fn into_state(mut self) -> Result<RestoredState, RecoverError> {
        let directory = self.directory()?;
        let channels = (1..=self.shards).map(|n| {
            self.snapshots.remove(&ShardId(n - 1));
            self.channel_shard(ShardId(n))
        });
        Ok(RestoredState { directory, channels: channels.collect::<Result<_, _>>()? })
    }

    fn directory(&self) -> Result<Directory, RecoverError> {
        let shard = ShardId::DIRECTORY;
        let Some(snapshot) = self.snapshot(shard) else { return Ok(Directory::new(self.lineage)) };
        Directory::restore(&snapshot.state).map_err(|source| RecoverError::Restore { shard, source })
    }

    fn channel_shard(&self, shard: ShardId) -> Result<ChannelShard, RecoverError> {
        let Some(snapshot) = self.snapshot(shard) else {
            return Ok(ChannelShard::new(shard, self.shards, self.lineage));
        };
        let chunks = self.chunks(snapshot)?;
        ChannelShard::restore(&snapshot.state, chunks.iter().map(Vec::as_slice))
            .map_err(|source| RecoverError::Restore { shard, source })
    }

    /// The contents of a snapshot's [`chunks_for_start`].
    pub fn chunks(&self, snapshot: &Snapshot) -> Result<Cow<'_, [Vec<u8>]>, SnapshotError> {
        let shard = snapshot.meta.shard;
        match &self.history {
            History::OnDisk(store) => chunks_for_start(&snapshot.chunks)
                .iter()
                .map(|chunk| store.read_chunk(shard, chunk))
                .collect(),
            History::Loaded(of) => Ok(of.get(&shard).map(Cow::from).unwrap_or_default()),
        }
    }

    fn snapshot(&self, shard: ShardId) -> Option<&Snapshot> {
        self.snapshots.get(&shard)?.as_ref()
    }
}
