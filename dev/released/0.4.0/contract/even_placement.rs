//! Chooses the voters of the channel shards in a room with split history, where each vote stands for a copy of data.
//!
//! It starts from the present voters and moves few votes. The nodes follow it, and the operator predicts with it
//! whether a smaller room has enough space.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

/// A member that stays in the room.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    /// Empty if unknown.
    pub host: &'a str,
    pub zone: &'a str,
    /// Otherwise it gets no further vote. It keeps those that it has, since most members are back soon.
    pub is_available: bool,
}

/// Returns the voters that each shard should have: spread over hosts, then over zones, then evenly over the members.
/// `count` says how many a shard gets, of so many members that can vote in it.
pub fn voters<Id: Copy + Ord>(
    present: &[BTreeSet<Id>],
    members: &BTreeMap<Id, Candidate<'_>>,
    count: impl Fn(usize) -> usize,
) -> Vec<BTreeSet<Id>> {
    let mut placement = Placement {
        members,
        present,
        shards: vec![BTreeSet::new(); present.len()],
        votes: members.keys().map(|id| (*id, 0)).collect(),
    };
    for (shard, voters) in present.iter().enumerate() {
        voters.iter().filter(|id| members.contains_key(id)).for_each(|id| placement.add(shard, *id));
    }
    for shard in 0..present.len() {
        placement.resize(shard, count(placement.shards[shard].len() + placement.takers(shard).count()));
    }
    // Each move lowers the crowding, or else the sum of the squares of the votes, so this ends.
    while let Some((shard, from, to)) = placement.best_move() {
        placement.remove(shard, from);
        placement.add(shard, to);
    }
    placement.shards
}

struct Placement<'a, Id> {
    members: &'a BTreeMap<Id, Candidate<'a>>,
    present: &'a [BTreeSet<Id>],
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

    fn takers(&self, shard: usize) -> impl Iterator<Item = Id> {
        let available = self.members.iter().filter(|(_, member)| member.is_available);
        available.map(|(id, _)| *id).filter(move |id| !self.shards[shard].contains(id))
    }

    /// The number of voters, apart from `without`, on the host of a member, and in its zone.
    fn crowding(&self, shard: usize, id: Id, without: Id) -> (usize, usize) {
        let own = self.members[&id];
        let shared = |own: &str, other: &str| usize::from(!own.is_empty() && own == other);
        let others =
            self.shards[shard].iter().filter(|other| **other != without).map(|other| self.members[other]);
        others.fold((0, 0), |(host, zone), other| {
            (host + shared(own.host, other.host), zone + shared(own.zone, other.zone))
        })
    }

    fn resize(&mut self, shard: usize, count: usize) {
        let cost = |placement: &Self, id: Id| {
            (!placement.members[&id].is_available, placement.crowding(shard, id, id), placement.votes[&id])
        };
        while self.shards[shard].len() > count
            && let Some(id) = self.shards[shard].iter().copied().max_by_key(|id| cost(self, *id))
        {
            self.remove(shard, id);
        }
        while self.shards[shard].len() < count
            && let Some(id) = self.takers(shard).min_by_key(|id| cost(self, *id))
        {
            self.add(shard, id);
        }
    }

    /// A shard, the member that loses its vote there, and the one that gets it.
    fn best_move(&self) -> Option<(usize, Id, Id)> {
        let mut best = None;
        for (shard, voters) in self.shards.iter().enumerate() {
            for from in voters.iter().copied().filter(|id| self.members[id].is_available) {
                let before = self.crowding(shard, from, from);
                for to in self.takers(shard) {
                    let gain = self.votes[&from].saturating_sub(self.votes[&to] + 1);
                    if gain == 0 && before == (0, 0) {
                        continue;
                    }
                    let after = self.crowding(shard, to, from);
                    if after < before || (after == before && gain > 0) {
                        // A vote that is only planned so far moves without a further copy.
                        let is_free = !self.present[shard].contains(&from);
                        best = best.max(Some((after < before, is_free, gain, Reverse((shard, from, to)))));
                    }
                }
            }
        }
        best.map(|(.., Reverse(chosen))| chosen)
    }
}
