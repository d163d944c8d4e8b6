//! The shard state that a worker captures and passes to the snapshot writer.

use chat_catalog::Catalog;
use chat_log::snapshot::{NewSnapshot, SnapshotMeta};
use chat_state::{
    channels::{self, ChannelShard},
    directory::{self, Directory},
    ids::{Index, Position, ShardId},
};

use crate::legacy_snapshot;

/// The captured state of a shard, waiting to be written as a snapshot. Capturing the state is cheap.
pub struct PendingSnapshot {
    pub meta: SnapshotMeta,
    pub(crate) state: PendingState,
}

pub(crate) enum PendingState {
    Directory(Box<directory::Snapshot>),
    Channels(Box<channels::Snapshot>),
}

impl PendingSnapshot {
    /// Captures the state of `shard`. Returns `None` if the shard does not exist or has no entries yet.
    ///
    /// `channels` must contain all channel shards in order, starting with shard 1.
    pub fn capture(directory: &Directory, channels: &[ChannelShard], shard: ShardId) -> Option<Self> {
        let pending = match usize::from(shard.0).checked_sub(1) {
            None => Self::from_directory(directory),
            Some(at) => Self::from_channels(channels.get(at)?),
        };
        (pending.meta.index > Index(0)).then_some(pending)
    }

    pub fn from_directory(directory: &Directory) -> Self {
        let (lineage, index, position) = (directory.lineage(), directory.index(), directory.position());
        let meta = SnapshotMeta { shard: ShardId::DIRECTORY, lineage, index, position };
        Self { meta, state: PendingState::Directory(Box::new(directory.snapshot())) }
    }

    pub fn from_channels(channels: &ChannelShard) -> Self {
        let (lineage, index, position) = (channels.lineage(), channels.index(), channels.position());
        let meta = SnapshotMeta { shard: channels.shard(), lineage, index, position };
        Self { meta, state: PendingState::Channels(Box::new(channels.snapshot())) }
    }

    /// Returns the log position up to which the shard's messages had been written to history segments when
    /// the state was captured.
    ///
    /// Returns 0 for the directory shard, which has no messages.
    pub fn stored_through(&self) -> Position {
        let PendingState::Channels(channels) = &self.state else { return Position(0) };
        channels.stored_through()
    }

    /// Returns the size of the encoded state in bytes. Takes as long as encoding, but no memory.
    pub(crate) fn state_len(&self) -> usize {
        match &self.state {
            PendingState::Directory(directory) => directory.state_len(),
            PendingState::Channels(channels) => channels.state_len(),
        }
    }

    /// Builds the initial snapshot for a log that is being restored from a backup.
    ///
    /// `catalog` lists the history segments in the backup. If it is `None`, the snapshot of a channel shard
    /// uses the legacy format.
    pub fn to_restored_snapshot(&self, catalog: Option<Catalog>) -> NewSnapshot {
        match (&self.state, catalog) {
            (PendingState::Directory(directory), _) => NewSnapshot::new(self.meta, directory.encode_state()),
            (PendingState::Channels(channels), None) => {
                legacy_snapshot::build_snapshot(self.meta, channels, &[])
            }
            (PendingState::Channels(channels), Some(mut catalog)) => {
                catalog.build_snapshot(self.meta, channels.encode_state())
            }
        }
    }
}
