//! Recovery: restores a worker's replicas of all shards from snapshots.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

use chat_log::{
    local::Recovered,
    shared::store::Snapshots,
    snapshot::{Snapshot, SnapshotError, SnapshotStore, chunks_needed_at_startup},
};
use chat_state::{
    channels::ChannelShard,
    directory::Directory,
    ids::{Index, Lineage, ShardId},
    snapshot::RestoreError,
};

/// The latest snapshot of each shard, from which a node restores its state at startup. Later entries arrive
/// through the log subscription. Clones share the snapshots.
#[derive(Clone)]
pub struct RecoveryPoint {
    history: Arc<StartupChunks>,
    snapshots: BTreeMap<ShardId, Option<Arc<Snapshot>>>,
    shards: u16,
    lineage: Lineage,
}

/// The source of the history chunks that are needed to restore the snapshots.
enum StartupChunks {
    OnDisk(SnapshotStore),
    /// The contents of each shard's chunks, already loaded from a shared store.
    Loaded(BTreeMap<ShardId, Vec<Vec<u8>>>),
}

/// The state of all shards, restored from their snapshots. Each worker gets its own copy.
pub struct RestoredState {
    pub directory: Directory,
    /// The channel shards in order, starting with shard 1.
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
    /// Creates a recovery point from a local log. Moves the snapshots out of `recovered` and leaves the log
    /// entries in place.
    pub fn new(recovered: &mut Recovered, store: SnapshotStore) -> Self {
        let Recovered { identity, snapshots, entries: _, report, skipped_snapshots } = recovered;
        for damaged in skipped_snapshots {
            tracing::warn!(error = %damaged, "skipped a damaged snapshot and used an older one");
        }
        if report.truncated_bytes > 0 {
            tracing::warn!(
                bytes = report.truncated_bytes,
                "the last batch of the log was incomplete, as after a crash during a write, and was removed. \
                 None of it had been acknowledged, provided that the disk keeps what it reports as flushed"
            );
        }
        tracing::debug!(?report, "the log was recovered");
        Self {
            history: Arc::new(StartupChunks::OnDisk(store)),
            snapshots: std::mem::take(snapshots)
                .into_iter()
                .map(|(shard, snapshot)| (shard, snapshot.map(Arc::new)))
                .collect(),
            shards: identity.shards,
            lineage: identity.lineage,
        }
    }

    /// Creates a recovery point from the snapshots in a shared store.
    pub fn from_store(found: Snapshots, shards: u16, lineage: Lineage) -> Self {
        let mut snapshots: BTreeMap<_, _> = (0..=shards).map(|shard| (ShardId(shard), None)).collect();
        let mut history = BTreeMap::new();
        for (shard, (snapshot, chunks)) in found.by_shard {
            snapshots.insert(shard, Some(Arc::new(snapshot)));
            history.insert(shard, chunks);
        }
        Self { history: Arc::new(StartupChunks::Loaded(history)), snapshots, shards, lineage }
    }

    /// Returns the number of channel shards.
    pub fn channel_shard_count(&self) -> u16 {
        self.shards
    }

    /// Returns, for each shard, the index of the first log entry after its snapshot.
    pub fn next_indexes(&self) -> BTreeMap<ShardId, Index> {
        self.snapshots.keys().map(|shard| (*shard, Index(self.snapshot_index(*shard).0 + 1))).collect()
    }

    /// Returns the index of the last log entry in the shard's snapshot, or 0 if the shard has no snapshot.
    pub fn snapshot_index(&self, shard: ShardId) -> Index {
        self.snapshot(shard).map_or(Index(0), |snapshot| snapshot.meta.index)
    }

    /// Returns the snapshots of all shards that have one.
    pub fn snapshots(&self) -> impl Iterator<Item = &Snapshot> {
        self.snapshots.values().filter_map(Option::as_deref)
    }

    /// Restores the state of all shards.
    pub fn restore(&self) -> Result<RestoredState, RecoverError> {
        self.clone().into_state()
    }

    /// Restores the state of all shards like [`Self::restore`], but frees each snapshot as soon as all clones have
    /// restored its shard. Loading then needs no more memory than the state and its largest snapshot.
    pub fn into_state(mut self) -> Result<RestoredState, RecoverError> {
        let directory = self.restore_directory()?;
        let channels = (1..=self.shards).map(|n| {
            self.snapshots.remove(&ShardId(n - 1));
            self.restore_channel_shard(ShardId(n))
        });
        Ok(RestoredState { directory, channels: channels.collect::<Result<_, _>>()? })
    }

    fn restore_directory(&self) -> Result<Directory, RecoverError> {
        let shard = ShardId::DIRECTORY;
        let Some(snapshot) = self.snapshot(shard) else { return Ok(Directory::new(self.lineage)) };
        Directory::restore(&snapshot.state).map_err(|source| RecoverError::Restore { shard, source })
    }

    fn restore_channel_shard(&self, shard: ShardId) -> Result<ChannelShard, RecoverError> {
        let Some(snapshot) = self.snapshot(shard) else {
            return Ok(ChannelShard::new(shard, self.shards, self.lineage));
        };
        let chunks = self.read_startup_chunks(snapshot)?;
        ChannelShard::restore(&snapshot.state, chunks.iter().map(Vec::as_slice))
            .map_err(|source| RecoverError::Restore { shard, source })
    }

    /// Returns the contents of the history chunks that are needed to restore `snapshot`. See
    /// [`chunks_needed_at_startup`].
    pub fn read_startup_chunks(&self, snapshot: &Snapshot) -> Result<Cow<'_, [Vec<u8>]>, SnapshotError> {
        let shard = snapshot.meta.shard;
        match &*self.history {
            StartupChunks::OnDisk(store) => chunks_needed_at_startup(&snapshot.chunks)
                .iter()
                .map(|chunk| store.read_chunk(shard, chunk))
                .collect(),
            StartupChunks::Loaded(by_shard) => Ok(by_shard.get(&shard).map(Cow::from).unwrap_or_default()),
        }
    }

    fn snapshot(&self, shard: ShardId) -> Option<&Snapshot> {
        self.snapshots.get(&shard)?.as_deref()
    }
}
