//! What a worker hands to the writer of snapshots.

use chat_catalog::Catalog;
use chat_log::snapshot::{NewSnapshot, SnapshotMeta};
use chat_state::{
    channels::{self, ChannelShard},
    directory::{self, Directory},
    ids::{Index, Position, ShardId},
};

use crate::early;

/// The state of a shard at one position, waiting to be written. Taking it is cheap.
pub struct PendingSnapshot {
    pub meta: SnapshotMeta,
    pub(crate) state: PendingState,
}

pub(crate) enum PendingState {
    Directory(Box<directory::Snapshot>),
    Channels(Box<channels::Snapshot>),
}

impl PendingSnapshot {
    /// `channels` are the shards 1..=S. Returns `None` if there is nothing to save yet.
    pub fn of(directory: &Directory, channels: &[ChannelShard], shard: ShardId) -> Option<Self> {
        let pending = match usize::from(shard.0).checked_sub(1) {
            None => Self::of_directory(directory),
            Some(at) => Self::of_channels(channels.get(at)?),
        };
        (pending.meta.index > Index(0)).then_some(pending)
    }

    pub fn of_directory(directory: &Directory) -> Self {
        let (lineage, index, position) = (directory.lineage(), directory.index(), directory.position());
        let meta = SnapshotMeta { shard: ShardId::DIRECTORY, lineage, index, position };
        Self { meta, state: PendingState::Directory(Box::new(directory.snapshot())) }
    }

    pub fn of_channels(channels: &ChannelShard) -> Self {
        let (lineage, index, position) = (channels.lineage(), channels.index(), channels.position());
        let meta = SnapshotMeta { shard: channels.shard(), lineage, index, position };
        Self { meta, state: PendingState::Channels(Box::new(channels.snapshot())) }
    }

    /// Position up to which its replica knew of segments.
    pub fn stored_through(&self) -> Position {
        let PendingState::Channels(channels) = &self.state else { return Position(0) };
        channels.stored_through()
    }

    /// The first snapshot of a new log, from a backup with this catalog.
    pub fn restored(&self, catalog: Option<Catalog>) -> NewSnapshot {
        match (&self.state, catalog) {
            (PendingState::Directory(directory), _) => NewSnapshot::new(self.meta, directory.encode_state()),
            (PendingState::Channels(channels), None) => early::snapshot(self.meta, channels, &[]),
            (PendingState::Channels(channels), Some(mut catalog)) => {
                catalog.snapshot(self.meta, channels.encode_state())
            }
        }
    }
}
