//! A point in a room's log, given as the last entry of each shard.

use chat_state::{
    channels::ChannelShard,
    directory::Directory,
    ids::{Index, Lineage, Position, ShardId},
};
use serde::{Deserialize, Serialize};

/// How far one shard's log has been applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardProgress {
    /// The epoch of the shard's log. An index identifies an entry only within one lineage.
    pub lineage: Lineage,
    /// Index of the last applied entry.
    pub index: Index,
    /// Sequence number of the last event. An entry that changes nothing for users produces no event.
    pub position: Position,
}

impl ShardProgress {
    /// Returns the progress of `shard`. `channels` contains all channel shards, starting with shard 1.
    pub fn of_shard(directory: &Directory, channels: &[ChannelShard], shard: ShardId) -> Self {
        match usize::from(shard.0).checked_sub(1) {
            None => directory.into(),
            Some(at) => (&channels[at]).into(),
        }
    }
}

impl From<&Directory> for ShardProgress {
    fn from(shard: &Directory) -> Self {
        Self { lineage: shard.lineage(), index: shard.index(), position: shard.position() }
    }
}

impl From<&ChannelShard> for ShardProgress {
    fn from(shard: &ChannelShard) -> Self {
        Self { lineage: shard.lineage(), index: shard.index(), position: shard.position() }
    }
}

/// A consistent cut through a room's log: the progress of every shard, starting with the directory shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut(pub Vec<ShardProgress>);

impl Cut {
    /// Returns the cut that a replica of the room has reached.
    pub fn of_replica(directory: &Directory, channels: &[ChannelShard]) -> Self {
        Self([directory.into()].into_iter().chain(channels.iter().map(ShardProgress::from)).collect())
    }

    /// Returns whether both cuts have the same shards and lineages, so that their indexes are comparable.
    pub fn has_same_lineages(&self, other: &Self) -> bool {
        self.holds_for_all_shards(other, |own, other| own.lineage == other.lineage)
    }

    /// Returns whether this cut includes all entries that `other` includes.
    pub fn covers(&self, other: &Self) -> bool {
        self.has_same_lineages(other)
            && self.holds_for_all_shards(other, |own, other| own.index >= other.index)
    }

    /// Returns whether this cut includes all entries that `other` includes, and at least one more.
    pub(crate) fn is_ahead_of(&self, other: &Self) -> bool {
        self.covers(other) && !other.covers(self)
    }

    /// Returns whether the entries between the two cuts produced no events.
    pub fn has_same_events(&self, other: &Self) -> bool {
        self.holds_for_all_shards(other, |own, other| own.position == other.position)
    }

    /// Returns whether every shard has produced at least as many events as at `other`, in any lineage.
    pub(crate) fn has_positions_of(&self, other: &Self) -> bool {
        self.holds_for_all_shards(other, |own, other| own.position >= other.position)
    }

    /// Returns the cut before the first entry of this cut's lineages.
    pub(crate) fn start_of_lineages(&self) -> Self {
        let start =
            |shard: &ShardProgress| ShardProgress { index: Index(0), position: Position(0), ..*shard };
        Self(self.0.iter().map(start).collect())
    }

    fn holds_for_all_shards(
        &self,
        other: &Self,
        test: impl Fn(&ShardProgress, &ShardProgress) -> bool,
    ) -> bool {
        self.0.len() == other.0.len() && self.0.iter().zip(&other.0).all(|(own, other)| test(own, other))
    }
}
