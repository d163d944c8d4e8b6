//! Checks that a connected majority of a replicated room writes while the other nodes stay broken.

use std::{collections::BTreeSet, sync::mpsc};

use chat_state::ids::ShardId;

use crate::{
    faulty_disk::loss,
    violation::{Violation, ensure},
    world::World,
};

/// Time within which a majority must write. A longer one would hide a leader that blocks the others: the room declares
/// it dead, and it restarts.
const PROGRESS_MS: u64 = 10_000;
/// The time begins again this often when a node of the majority ends, as after a fault that was injected before.
const MAX_RESTARTS: u32 = 8;
const APPEND_INTERVAL_MS: u64 = 400;

impl World {
    /// Repairs most nodes and the links between them, breaks the others further, and demands progress.
    pub(crate) fn outage_of_minority(&mut self) -> Result<(), Violation> {
        let mut majority = self.env.rng.shuffled((0..self.plan.nodes).collect());
        let others = majority.split_off(self.plan.nodes / 2 + 1);
        for slot in others {
            match self.env.rng.below(5) {
                0 => {
                    let loss = loss(&mut self.env.rng);
                    self.crash(slot, loss);
                    self.node_slots[slot].boots_at_ms = u64::MAX;
                }
                1 => self.node_slots[slot].paused_until_ms = u64::MAX,
                2 => self.cluster().isolate(&[slot]),
                _ => self.cluster().cut_some_links(slot),
            }
        }
        self.demand_progress(&majority)
    }

    /// Repairs these nodes and the links between them. Every shard of which they are a majority must then acknowledge
    /// an append to one of them. Afterwards all nodes may run and reach each other again.
    pub(crate) fn demand_progress(&mut self, majority: &[usize]) -> Result<(), Violation> {
        self.env.note(format_args!("nodes {majority:?} must make progress"));
        self.cluster().connect(majority);
        for slot in majority {
            self.node_slots[*slot].paused_until_ms = 0;
            self.cluster().faulty_disk(*slot).make_space();
        }
        let (acknowledge, acknowledged) = mpsc::channel();
        let mut waiting: BTreeSet<ShardId> = self.reference.shards().collect();
        let (mut since_ms, mut restarts) = (self.env.now_ms(), 0);
        while !waiting.is_empty() {
            ensure!(
                self.env.now_ms() < since_ms + PROGRESS_MS,
                Progress,
                "nodes {majority:?} are a connected majority of {waiting:?}, but wrote nothing for {PROGRESS_MS} ms: {}",
                self.cluster().describe()
            );
            for slot in majority {
                if !self.cluster().runs(*slot) {
                    self.boot(*slot)?;
                    restarts += 1;
                    if restarts <= MAX_RESTARTS {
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
            if majority.iter().all(|slot| cluster.runs(*slot)) {
                waiting.retain(|shard| cluster.is_majority(majority, *shard));
            }
        }
        self.end_outage();
        Ok(())
    }

    pub(crate) fn end_outage(&mut self) {
        self.env.note(format_args!("the outage ends"));
        self.cluster().heal();
        for node_slot in &mut self.node_slots {
            (node_slot.boots_at_ms, node_slot.paused_until_ms) = (0, 0);
        }
    }
}
