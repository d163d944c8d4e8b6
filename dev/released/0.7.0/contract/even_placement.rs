//! Chooses the voters of the channel shards in a room with split history, where each voter stores a copy of
//! the shard's history.
//!
//! The algorithm starts from the current voters and changes as few as it can, because each change copies
//! data. Chat nodes apply the result. The operator uses it to predict whether a scaled-down room has enough
//! disk space.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

/// A Raft member that is not leaving the room, and can therefore be chosen as a voter.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    /// The member's host and zone, with the more important one first. An empty string means unknown.
    failure_domains: [&'a str; 2],
    /// Whether the member may be made a voter of additional shards. An unavailable member stays a voter in
    /// its current shards, because most outages are short.
    is_available: bool,
}

impl<'a> Candidate<'a> {
    /// Creates a candidate. `zones_first` is the value of `log.raft.zonesFirst`.
    pub fn new(host: &'a str, zone: &'a str, zones_first: bool, is_available: bool) -> Self {
        Self { failure_domains: if zones_first { [zone, host] } else { [host, zone] }, is_available }
    }
}

/// Returns the target voters of each shard, starting from the `current` voters.
///
/// Voters are spread across failure domains first, and then evenly across members. `voter_count`
/// maps the number of eligible members to the number of voters that a shard should have.
pub fn target_voters<Id: Copy + Ord>(
    current: &[BTreeSet<Id>],
    members: &BTreeMap<Id, Candidate<'_>>,
    voter_count: impl Fn(usize) -> usize,
) -> Vec<BTreeSet<Id>> {
    let mut placement = Placement {
        members,
        current,
        shards: vec![BTreeSet::new(); current.len()],
        votes: members.keys().map(|id| (*id, 0)).collect(),
    };
    for (shard, voters) in current.iter().enumerate() {
        for id in voters.iter().filter(|id| members.contains_key(id)) {
            placement.add(shard, *id);
        }
    }
    for shard in 0..current.len() {
        let eligible = placement.shards[shard].len() + placement.available_non_voters(shard).count();
        placement.resize(shard, voter_count(eligible));
    }
    // The loop terminates: each move reduces either the number of colocated voters, or the sum of the squared
    // vote counts.
    while let Some((shard, from, to)) = placement.best_move() {
        placement.remove(shard, from);
        placement.add(shard, to);
    }
    placement.shards
}

struct Placement<'a, Id> {
    members: &'a BTreeMap<Id, Candidate<'a>>,
    current: &'a [BTreeSet<Id>],
    shards: Vec<BTreeSet<Id>>,
    votes: BTreeMap<Id, usize>,
}

impl<Id: Copy + Ord> Placement<'_, Id> {
    fn add(&mut self, shard: usize, id: Id) {
        self.shards[shard].insert(id);
        *self.votes.entry(id).or_default() += 1;
    }

    fn remove(&mut self, shard: usize, id: Id) {
        self.shards[shard].remove(&id);
        *self.votes.entry(id).or_default() -= 1;
    }

    fn available_non_voters(&self, shard: usize) -> impl Iterator<Item = Id> {
        let available = self.members.iter().filter(|(_, member)| member.is_available);
        available.map(|(id, _)| *id).filter(move |id| !self.shards[shard].contains(id))
    }

    /// Returns how many voters of `shard` share each of the two failure domains of member `id`. The voter
    /// `excluded` is not counted.
    fn count_colocated_voters(&self, shard: usize, id: Id, excluded: Id) -> (usize, usize) {
        let own = self.members[&id].failure_domains;
        let shared = |own: &str, other: &str| usize::from(!own.is_empty() && own == other);
        let others =
            self.shards[shard].iter().filter(|other| **other != excluded).map(|other| self.members[other]);
        others.map(|other| other.failure_domains).fold((0, 0), |(first, second), other| {
            (first + shared(own[0], other[0]), second + shared(own[1], other[1]))
        })
    }

    fn resize(&mut self, shard: usize, count: usize) {
        let cost = |placement: &Self, id: Id| {
            (
                !placement.members[&id].is_available,
                placement.count_colocated_voters(shard, id, id),
                placement.votes[&id],
            )
        };
        while self.shards[shard].len() > count
            && let Some(id) = self.shards[shard].iter().copied().max_by_key(|id| cost(self, *id))
        {
            self.remove(shard, id);
        }
        while self.shards[shard].len() < count
            && let Some(id) = self.available_non_voters(shard).min_by_key(|id| cost(self, *id))
        {
            self.add(shard, id);
        }
    }

    /// Returns the best voter replacement as `(shard, old_voter, new_voter)`, or `None` if no replacement
    /// improves the placement.
    fn best_move(&self) -> Option<(usize, Id, Id)> {
        let mut best = None;
        for (shard, voters) in self.shards.iter().enumerate() {
            for from in voters.iter().copied().filter(|id| self.members[id].is_available) {
                let before = self.count_colocated_voters(shard, from, from);
                for to in self.available_non_voters(shard) {
                    let gain = self.votes[&from].saturating_sub(self.votes[&to] + 1);
                    if gain == 0 && before == (0, 0) {
                        continue;
                    }
                    let after = self.count_colocated_voters(shard, to, from);
                    if after < before || (after == before && gain > 0) {
                        // Replacing a voter that is only planned so far costs no additional copy.
                        let is_free = !self.current[shard].contains(&from);
                        best = best.max(Some((after < before, is_free, gain, Reverse((shard, from, to)))));
                    }
                }
            }
        }
        best.map(|(.., Reverse(chosen))| chosen)
    }
}
