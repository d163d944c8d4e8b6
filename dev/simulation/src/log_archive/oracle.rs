//! Computes the state that a room had at a given time from the reference replica's log.
//!
//! The computation is independent of the code under test. A restore grows a cut with the reorder buffer,
//! whereas the oracle shrinks a cut until it is consistent, and then applies each shard's log from its start.

use std::sync::Arc;

use chat_state::{
    channels::ChannelShard,
    command::{Command, DirectoryCommand},
    directory::Directory,
    entry::Entry,
    ids::{Index, Lineage, Position, ShardId},
};

use crate::reference_replica::ReferenceReplica;

/// A copy of a room's committed log. A cut is given as the last index of each shard.
pub(super) struct Oracle {
    initial_lineage: Lineage,
    /// The entries of each shard, starting with the directory shard.
    logs: Vec<Vec<Arc<Entry>>>,
    /// For each shard, the position of the last event after 0, 1, 2, … entries.
    positions: Vec<Vec<Position>>,
}

impl Oracle {
    pub(super) fn new(reference: &ReferenceReplica) -> Self {
        let logs = reference.shards().map(|shard| reference.entries(shard).to_vec()).collect();
        let mut oracle = Self { initial_lineage: reference.initial_lineage, logs, positions: Vec::new() };
        let mut state = oracle.initial_state();
        for (shard, log) in oracle.logs.iter().enumerate() {
            let mut positions = vec![Position(0)];
            for entry in log {
                positions.push(state.apply(shard, entry));
            }
            oracle.positions.push(positions);
        }
        oracle
    }

    /// Returns the largest consistent cut that has no entry with a time after `time_ms`.
    pub(super) fn cut_at(&self, time_ms: u64) -> Vec<Index> {
        let count_until_time =
            |log: &Vec<Arc<Entry>>| log.iter().take_while(|entry| entry.time_ms <= time_ms).count();
        let mut lengths: Vec<_> = self.logs.iter().map(count_until_time).collect();
        loop {
            let consistent_length = |(shard, length): (usize, &usize)| {
                let entries = self.logs[shard][..*length].iter();
                entries.take_while(|entry| self.includes_dependencies(&lengths, shard, entry)).count()
            };
            let shortened: Vec<_> = lengths.iter().enumerate().map(consistent_length).collect();
            if shortened == lengths {
                return lengths.into_iter().map(|length| Index(length as u64)).collect();
            }
            lengths = shortened;
        }
    }

    /// Returns the room's state after all entries up to `cut`.
    pub(super) fn state_at(&self, cut: &[Index]) -> RoomState {
        let mut state = self.initial_state();
        for (shard, (log, last)) in self.logs.iter().zip(cut).enumerate() {
            for entry in log.iter().take_while(|entry| entry.index <= *last) {
                state.apply(shard, entry);
            }
        }
        state
    }

    /// Returns whether the log prefixes with the given lengths include all events that `entry` depends on.
    fn includes_dependencies(&self, lengths: &[usize], shard: usize, entry: &Entry) -> bool {
        let includes = |ShardId(other), position| {
            let other = usize::from(other);
            position <= self.positions[other][lengths[other]]
        };
        entry.proposals.iter().all(|proposal| match &proposal.command {
            Command::Directory(DirectoryCommand::ReleaseNick { forgotten, .. }) => {
                forgotten.iter().all(|(other, position)| includes(*other, *position))
            }
            _ => shard == 0 || includes(ShardId::DIRECTORY, proposal.directory_position),
        })
    }

    fn initial_state(&self) -> RoomState {
        let shards = u16::try_from(self.logs.len() - 1).expect("shards are numbered by u16");
        RoomState {
            directory: Directory::new(self.initial_lineage),
            channels: (1..=shards)
                .map(|n| ChannelShard::new(ShardId(n), shards, self.initial_lineage))
                .collect(),
        }
    }
}

/// The state of all shards of a room.
pub(super) struct RoomState {
    pub(super) directory: Directory,
    pub(super) channels: Vec<ChannelShard>,
}

impl RoomState {
    /// Applies an entry, and returns the position of the shard's last event.
    fn apply(&mut self, shard: usize, entry: &Entry) -> Position {
        if shard == 0 {
            self.directory.apply(entry, |_, _| {});
            self.directory.position()
        } else {
            self.channels[shard - 1].apply(entry, |_, _| {});
            self.channels[shard - 1].position()
        }
    }
}
