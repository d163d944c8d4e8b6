//! Scripted failure scenarios for a healthy replicated room.
//!
//! Each incident combines faults in a way that random injection hardly ever produces. The seed chooses the
//! nodes and the timing.

use chat_log::disk::memory::WriteLoss;
use chat_state::ids::ShardId;

use crate::{
    violation::Violation,
    world::{Activity, World},
};

/// A scripted failure scenario for a room that replicates its log with Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Incident {
    /// A minority of the nodes crash, pause, or are partitioned from some of the other nodes.
    Outage,
    /// A partial network partition separates the leader from a majority of the voters. One follower can still
    /// reach both sides.
    Bridge,
    /// As many nodes as the room can tolerate lose their disks at the same time.
    LostDisks,
    /// A voter restarts from an outdated copy of its disk, and so loses log entries. It is then partitioned
    /// from all voters that have those entries.
    OldDisk,
    /// A follower is partitioned while it saves a snapshot. It falls so far behind that it needs a snapshot
    /// from the leader to catch up.
    Lag,
    /// A bit is flipped in a chunk of message history on a voter's disk.
    DamagedChunk,
    /// A voter is removed from the room and its node rejoins, while random nodes crash.
    ///
    /// Used in rooms that store each shard's message history only on the shard's voters.
    Resize,
}

/// The leader and followers of one shard's Raft group, identified by node index.
struct Voters {
    shard: ShardId,
    leader: usize,
    /// The voters other than the leader, in random order.
    followers: Vec<usize>,
}

impl World {
    pub(crate) fn run_incident(&mut self, incident: Incident) -> Result<(), Violation> {
        self.run_until(|world| world.cluster().is_fully_replicated(3))?;
        self.activity = Activity::Clients;
        self.run_for_random_duration(500, 1_500)?;
        let needs_chunks = matches!(incident, Incident::Lag | Incident::DamagedChunk | Incident::Resize);
        if self.plan.splits_history {
            self.run_until_or_timeout(8_000, |world| world.cluster().has_partial_history())?;
        }
        if !needs_chunks && self.env.rng.one_in(3) {
            self.start_quiet_period()?;
        }
        self.run_until(|world| world.cluster().is_fully_replicated(3))?;
        // Snapshots of the directory shard have no history chunks.
        let shards = self.reference.shards().filter(|shard| !needs_chunks || !shard.is_directory());
        let shard = *self.env.rng.pick(&shards.collect::<Vec<_>>());
        let Some((leader, followers)) = self.cluster().leader_and_followers(shard) else { return Ok(()) };
        let followers = self.env.rng.shuffled(followers);
        self.env
            .trace_event(format_args!("{incident:?}: node {leader} leads {followers:?} in shard {shard}"));
        let voters = Voters { shard, leader, followers };
        match incident {
            Incident::Outage => self.run_minority_outage(),
            Incident::Bridge => self.run_bridge_partition(&voters),
            Incident::LostDisks => self.lose_disks(),
            Incident::OldDisk => self.run_disk_rollback(&voters),
            Incident::Lag => self.run_lagging_follower(&voters),
            Incident::Resize => self.run_resize(&voters),
            Incident::DamagedChunk => {
                let slot = *self.env.rng.pick(&[leader, voters.followers[0]]);
                self.corrupt_chunk(slot, shard)
            }
        }
    }

    fn run_bridge_partition(&mut self, Voters { leader, followers, .. }: &Voters) -> Result<(), Violation> {
        let majority = &followers[..=followers.len() / 2];
        self.cluster().isolate(majority);
        self.cluster().isolate(&[*leader]);
        self.cluster().reconnect(&[*leader, majority[0]]);
        self.check_majority_progress(majority)
    }

    fn run_resize(&mut self, Voters { leader, followers, .. }: &Voters) -> Result<(), Violation> {
        let slot = *self.env.rng.pick(&[*leader, followers[0]]);
        self.cluster().remove_member(slot);
        for _ in 0..self.env.rng.below(3) {
            self.run_for_random_duration(1_000, 4_000)?;
            let slot = self.env.rng.index(self.plan.nodes);
            self.crash(slot, WriteLoss::All);
        }
        self.run_until_or_timeout(10_000, |world| world.cluster().is_membership_stable()).map(drop)
    }

    fn lose_disks(&mut self) -> Result<(), Violation> {
        let mut lost = self.env.rng.shuffled((0..self.plan.nodes).collect());
        let others = lost.split_off(usize::from(self.plan.tolerated_failures));
        for slot in lost {
            self.cluster().lose_disk(slot);
            self.counts.disks_lost += 1;
            self.mark_stopped(slot);
        }
        self.check_majority_progress(&others)
    }

    /// Restarts a follower from an outdated copy of its disk. Then partitions that follower and other lagging
    /// voters from the leader.
    ///
    /// On startup, the follower asks its peers which entries it had acknowledged. The partition begins only
    /// after that query, because the lagging voters do not know of those entries.
    fn run_disk_rollback(&mut self, Voters { shard, leader, followers }: &Voters) -> Result<(), Violation> {
        let majority = &followers[..=followers.len() / 2];
        let (slot, behind) = (majority[0], &majority[1..]);
        let copy = self.cluster().faulty_disk(slot).flushed_copy();
        self.cluster().isolate(behind);
        self.cluster().append_empty(*leader, *shard, std::sync::mpsc::channel().0);
        self.run_for_random_duration(300, 2_000)?;
        // Stop the clients: no other node knows yet what the follower has just committed in the shards that
        // it leads.
        self.activity = Activity::RetriesOnly;
        if !self.run_until_or_timeout(2_000, |world| world.cluster().has_caught_up_with(*leader, slot))? {
            self.end_outage();
            return Ok(());
        }
        let loss = *self.env.rng.pick(&[WriteLoss::Nothing, WriteLoss::All]);
        self.cluster().roll_back_disk(slot, loss, copy);
        self.mark_stopped(slot);
        self.counts.disk_rollbacks += 1;
        self.cluster().reconnect(majority);
        self.boot(slot)?;
        self.run_until(|world| {
            world.cluster().node(slot).is_some_and(|node| node.has_queried_acknowledged())
        })?;
        self.env.trace_event(format_args!("nodes {majority:?} are cut off"));
        self.cluster().isolate(majority);
        self.run_for_random_duration(1_000, 3_000)?;
        self.end_outage();
        // Wait for recovery, because another fault could stop the only nodes that have the lost entries.
        self.run_until(|world| world.are_nodes_ready_and_idle())
    }

    fn run_lagging_follower(
        &mut self,
        Voters { shard, leader, followers }: &Voters,
    ) -> Result<(), Violation> {
        let slot = followers[0];
        self.cluster().snapshot_stall(slot).set_armed(true);
        self.run_until_or_timeout(4_000, |world| !world.cluster().snapshot_stall(slot).is_armed())?;
        self.cluster().snapshot_stall(slot).set_armed(false);
        self.cluster().isolate(&[slot]);
        // Until the follower's connections time out, they buffer the entries for it.
        self.run_for(3_500)?;
        self.run_until_or_timeout(8_000, |world| world.cluster().needs_snapshot(slot, *leader, *shard))?;
        // Stall the workers, which would otherwise exit as soon as they read that their node was declared
        // dead.
        let until_ms = self.env.now_ms() + self.env.rng.below(3_000);
        for sim_worker in self.node_slots[slot].node.iter_mut().flat_map(|node| &mut node.sim_workers) {
            sim_worker.stalled_until_ms = until_ms;
        }
        self.end_outage();
        self.run_for_random_duration(1_000, 2_000)
    }
}
