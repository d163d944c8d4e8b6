//! Checks that a connected majority of a replicated room can commit writes while the other nodes stay broken.

use std::{collections::BTreeSet, sync::mpsc};

use chat_state::ids::ShardId;

use crate::{
    faulty_disk::random_crash_loss,
    violation::{Violation, ensure},
    world::World,
};

/// Time within which a connected majority of nodes must commit a write.
///
/// This must be short enough to detect a leader that blocks elections. Given more time, the other nodes would
/// declare that leader dead, and its restart would hide the bug.
const PROGRESS_TIMEOUT_MS: u64 = 10_000;
/// Maximum number of times that a node restart may reset [`PROGRESS_TIMEOUT_MS`].
///
/// Even a healthy node may restart during the check, as a late effect of an earlier fault.
const MAX_TIMEOUT_RESETS: u32 = 8;
const APPEND_INTERVAL_MS: u64 = 400;

impl World {
    /// Crashes, pauses or partitions a random minority of the nodes, and checks that the remaining majority
    /// can still commit writes.
    pub(crate) fn run_minority_outage(&mut self) -> Result<(), Violation> {
        let mut majority = self.env.rng.shuffled((0..self.plan.nodes).collect());
        let minority = majority.split_off(self.plan.nodes / 2 + 1);
        for slot in minority {
            match self.env.rng.below(5) {
                0 => {
                    let loss = random_crash_loss(&mut self.env.rng);
                    self.crash(slot, loss);
                    self.node_slots[slot].boots_at_ms = u64::MAX;
                }
                1 => self.node_slots[slot].paused_until_ms = u64::MAX,
                2 => self.cluster().isolate(&[slot]),
                _ => self.cluster().block_random_links(slot),
            }
        }
        self.check_majority_progress(&majority)
    }

    /// Checks that the nodes in `majority` can commit writes while the other nodes are unavailable.
    ///
    /// The check first clears all faults within the majority. It then expects a successful write in every
    /// shard for which these nodes form a quorum. Finally, it ends the outage of the other nodes.
    pub(crate) fn check_majority_progress(&mut self, majority: &[usize]) -> Result<(), Violation> {
        self.env.trace_event(format_args!("nodes {majority:?} must make progress"));
        self.cluster().reconnect(majority);
        for slot in majority {
            self.node_slots[*slot].paused_until_ms = 0;
            self.cluster().faulty_disk(*slot).make_space();
        }
        let (acknowledge, acknowledged) = mpsc::channel();
        let mut waiting: BTreeSet<ShardId> = self.reference.shards().collect();
        let (mut since_ms, mut restarts) = (self.env.now_ms(), 0);
        while !waiting.is_empty() {
            ensure!(
                self.env.now_ms() < since_ms + PROGRESS_TIMEOUT_MS,
                Progress,
                "nodes {majority:?} are a connected majority of {waiting:?}, but wrote nothing for {PROGRESS_TIMEOUT_MS} ms: {}",
                self.cluster().describe()
            );
            for slot in majority {
                if !self.cluster().is_running(*slot) {
                    self.boot(*slot)?;
                    restarts += 1;
                    if restarts <= MAX_TIMEOUT_RESETS {
                        since_ms = self.env.now_ms();
                    }
                }
                for shard in &waiting {
                    self.cluster().append_empty(*slot, *shard, acknowledge.clone());
                }
            }
            self.run_for(APPEND_INTERVAL_MS)?;
            for shard in acknowledged.try_iter() {
                self.counts.majority_writes += u64::from(waiting.remove(&shard));
            }
            let cluster = self.cluster();
            if majority.iter().all(|slot| cluster.is_running(*slot)) {
                waiting.retain(|shard| cluster.is_quorum(majority, *shard));
            }
        }
        self.end_outage();
        Ok(())
    }

    pub(crate) fn end_outage(&mut self) {
        self.env.trace_event(format_args!("the outage ends"));
        self.cluster().heal();
        for node_slot in &mut self.node_slots {
            node_slot.boots_at_ms = 0;
            node_slot.paused_until_ms = 0;
        }
    }
}
