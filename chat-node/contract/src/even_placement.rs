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

#[cfg(test)]
mod tests {
    use super::*;

    type Shards = Vec<BTreeSet<usize>>;

    /// One member for each letter, which names its host.
    fn members(hosts: &str) -> BTreeMap<usize, Candidate<'_>> {
        (0..hosts.len())
            .map(|id| (id, Candidate { host: &hosts[id..=id], zone: "", is_available: true }))
            .collect()
    }

    /// Carries out one shard's change at a time, in an order that `seed` decides, and plans again after each. Returns the
    /// number of copies.
    fn settle(shards: &mut Shards, members: &BTreeMap<usize, Candidate<'_>>, seed: usize) -> usize {
        let mut copies = 0;
        for step in 1..200 {
            let target = voters(shards, members, |members| members.min(3));
            let open: Vec<_> = (0..shards.len()).filter(|shard| shards[*shard] != target[*shard]).collect();
            let Some(&shard) = open.get(seed * step % open.len().max(1)) else { return copies };
            copies += target[shard].difference(&shards[shard]).count();
            shards[shard].clone_from(&target[shard]);
        }
        panic!("votes keep moving: {shards:?}");
    }

    fn room(hosts: &str, seed: usize) -> Shards {
        let mut shards = vec![BTreeSet::from([0]); 16];
        settle(&mut shards, &members(hosts), seed);
        shards
    }

    fn votes(shards: &Shards, id: usize) -> usize {
        shards.iter().filter(|voters| voters.contains(&id)).count()
    }

    #[test]
    fn a_room_that_grows_copies_only_the_part_of_its_new_members() {
        for seed in 0..40 {
            let mut shards = room("abcdefg", seed);
            assert!((0..7).all(|id| (6..=7).contains(&votes(&shards, id))), "{shards:?}");
            assert_eq!(settle(&mut shards, &members("abcdefghi"), seed), 10);
            assert!((0..9).all(|id| (5..=6).contains(&votes(&shards, id))), "{shards:?}");
        }
    }

    #[test]
    fn a_member_that_is_away_moves_nothing_and_one_that_leaves_little_more_than_its_own() {
        for seed in 0..40 {
            let (mut shards, mut members, id) = (room("abcdefg", seed), members("abcdefg"), seed % 7);
            members.get_mut(&id).unwrap().is_available = false;
            assert_eq!(settle(&mut shards, &members, seed), 0);
            members.remove(&id);
            let own = votes(&shards, id);
            assert!(settle(&mut shards, &members, seed) <= own + 3);
            assert!(members.keys().all(|id| votes(&shards, *id) == 8), "{shards:?}");
        }
    }

    #[test]
    fn hosts_and_zones_come_before_equal_parts() {
        let mut shards = room("aaaa", 1);
        settle(&mut shards, &members("aaaabbc"), 1);
        assert_eq!([0, 1, 2, 3, 4, 5, 6].map(|id| votes(&shards, id)), [4, 4, 4, 4, 8, 8, 16]);

        let mut members = members("abcdefg");
        for (member, zone) in members.values_mut().zip(["x", "y", "y", "z", "z", "z", "z"]) {
            member.zone = zone;
        }
        settle(&mut shards, &members, 1);
        assert_eq!([0, 1, 2, 3, 4, 5, 6].map(|id| votes(&shards, id)), [16, 8, 8, 4, 4, 4, 4]);
    }
}
