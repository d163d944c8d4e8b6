//! Incidents: faults that strike a healthy replicated room together, or in an order that random faults hardly ever
//! have. The seed chooses the nodes and the times.

use chat_log::disk::memory::Loss;
use chat_state::ids::ShardId;

use crate::{
    violation::Violation,
    world::{Activity, World},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Incident {
    /// Fewer than half of the nodes are dead, frozen or partly cut off.
    Outage,
    /// A leader is cut off from a majority, except for one of its members.
    Bridge,
    /// As many disks are lost at once as the room tolerates.
    LostDisks,
    /// A voter starts from an old copy of its disk, and then reaches only voters that lack what it forgot.
    OldDisk,
    /// A follower is cut off while it saves a snapshot, until it needs one of the leader.
    Lag,
    /// A bit flips in the history of a voter.
    DamagedChunk,
    /// A voter leaves a room with split history, and its node joins again, while other nodes crash.
    Resize,
}

/// The voters of a shard, by slot.
struct Voters {
    shard: ShardId,
    leader: usize,
    /// In random order.
    followers: Vec<usize>,
}

impl World {
    pub(crate) fn incident(&mut self, incident: Incident) -> Result<(), Violation> {
        self.run_until(|world| world.cluster().is_fully_replicated(3))?;
        self.activity = Activity::Clients;
        self.run_between(500, 1_500)?;
        let needs_chunks = matches!(incident, Incident::Lag | Incident::DamagedChunk | Incident::Resize);
        if self.plan.splits_history {
            self.run_at_most(8_000, |world| world.cluster().has_released())?;
        }
        if !needs_chunks && self.env.rng.one_in(3) {
            self.begin_quiet_period()?;
        }
        self.run_until(|world| world.cluster().is_fully_replicated(3))?;
        // The snapshots of the directory have no chunks.
        let shards = self.reference.shards().filter(|shard| !needs_chunks || !shard.is_directory());
        let shard = *self.env.rng.pick(&shards.collect::<Vec<_>>());
        let Some((leader, followers)) = self.cluster().voters(shard) else { return Ok(()) };
        let followers = self.env.rng.shuffled(followers);
        self.env.note(format_args!("{incident:?}: node {leader} leads {followers:?} in shard {shard}"));
        let voters = Voters { shard, leader, followers };
        match incident {
            Incident::Outage => self.outage_of_minority(),
            Incident::Bridge => self.bridge(&voters),
            Incident::LostDisks => self.lose_disks(),
            Incident::OldDisk => self.put_disk_back(&voters),
            Incident::Lag => self.lag(&voters),
            Incident::Resize => self.resize(&voters),
            Incident::DamagedChunk => {
                let slot = *self.env.rng.pick(&[leader, voters.followers[0]]);
                self.damage_chunk(slot, shard)
            }
        }
    }

    fn bridge(&mut self, Voters { leader, followers, .. }: &Voters) -> Result<(), Violation> {
        let majority = &followers[..=followers.len() / 2];
        self.cluster().isolate(majority);
        self.cluster().isolate(&[*leader]);
        self.cluster().connect(&[*leader, majority[0]]);
        self.demand_progress(majority)
    }

    fn resize(&mut self, Voters { leader, followers, .. }: &Voters) -> Result<(), Violation> {
        let slot = *self.env.rng.pick(&[*leader, followers[0]]);
        self.cluster().remove_member(slot);
        for _ in 0..self.env.rng.below(3) {
            self.run_between(1_000, 4_000)?;
            let slot = self.env.rng.index(self.plan.nodes);
            self.crash(slot, Loss::All);
        }
        self.run_at_most(10_000, |world| world.cluster().is_idle()).map(drop)
    }

    fn lose_disks(&mut self) -> Result<(), Violation> {
        let mut lost = self.env.rng.shuffled((0..self.plan.nodes).collect());
        let others = lost.split_off(usize::from(self.plan.tolerate));
        for slot in lost {
            self.cluster().lose_disk(slot);
            self.counts.disks_lost += 1;
            self.mark_stopped(slot);
        }
        self.demand_progress(&others)
    }

    /// The leader stays reachable until the voter has asked it: otherwise nobody knows what the voter forgot.
    fn put_disk_back(&mut self, Voters { shard, leader, followers }: &Voters) -> Result<(), Violation> {
        let majority = &followers[..=followers.len() / 2];
        let (slot, behind) = (majority[0], &majority[1..]);
        let copy = self.cluster().faulty_disk(slot).flushed_copy();
        self.cluster().isolate(behind);
        self.cluster().append_empty(*leader, *shard, std::sync::mpsc::channel().0);
        self.run_between(300, 2_000)?;
        // Nobody else knows what the voter has just committed in shards that it leads.
        self.activity = Activity::Nothing;
        if !self.run_at_most(2_000, |world| world.cluster().knows_as_much(*leader, slot))? {
            self.end_outage();
            return Ok(());
        }
        let loss = *self.env.rng.pick(&[Loss::Nothing, Loss::All]);
        self.cluster().put_disk_back(slot, loss, copy);
        self.mark_stopped(slot);
        self.counts.disks_put_back += 1;
        self.cluster().connect(majority);
        self.boot(slot)?;
        self.run_until(|world| world.cluster().node(slot).is_some_and(|node| node.knows_acknowledged()))?;
        self.env.note(format_args!("nodes {majority:?} are cut off"));
        self.cluster().isolate(majority);
        self.run_between(1_000, 3_000)?;
        self.end_outage();
        // A further fault could end the only nodes that know.
        self.run_until(|world| world.is_up())
    }

    fn lag(&mut self, Voters { shard, leader, followers }: &Voters) -> Result<(), Violation> {
        let slot = followers[0];
        self.cluster().stall(slot).set_due(true);
        self.run_at_most(4_000, |world| !world.cluster().stall(slot).is_due())?;
        self.cluster().stall(slot).set_due(false);
        self.cluster().isolate(&[slot]);
        // Until its connections break, they keep the entries for it.
        self.run_for(3_500)?;
        self.run_at_most(8_000, |world| world.cluster().needs_snapshot(slot, *leader, *shard))?;
        // Workers that run end the process as soon as they read that it was declared dead.
        let until_ms = self.env.now_ms() + self.env.rng.below(3_000);
        for sim_worker in self.node_slots[slot].node.iter_mut().flat_map(|node| &mut node.sim_workers) {
            sim_worker.stalled_until_ms = until_ms;
        }
        self.end_outage();
        self.run_between(1_000, 2_000)
    }
}
