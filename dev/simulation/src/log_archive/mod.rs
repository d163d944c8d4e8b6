//! A simulated log archiver, which follows the nodes' real entry buffers through crashes and failovers.
//!
//! When a timeline ends, `timeline.rs` restores it to random times and compares each result with `oracle.rs`.
//! The archiver has its own random number generator and does not affect the room, so it never changes a run.

mod oracle;
mod timeline;

use self::timeline::SimTimeline;
use crate::{
    counts::Counts, reference_replica::ReferenceReplica, rng::Rng, violation::Violation, world::NodeSlot,
};

/// Mean number of simulation steps between two requests for entries.
const MEAN_STEPS_PER_POLL: u64 = 25;
const MEAN_POLLS_PER_FILE: u64 = 10;
const MEAN_POLLS_PER_BACKUP: u64 = 40;
/// Mean number of requests between two overflows of a node's buffer.
const MEAN_POLLS_PER_OVERFLOW: u64 = 100;
/// The size limits of batches and overflowing buffers. The smallest batch has one entry.
const SIZE_LIMITS_BYTES: [usize; 4] = [1, 500, 2_000, 1 << 20];

pub(crate) struct SimArchiver {
    /// Whether this run is archived. A third of the runs are not, to limit the time that the checks add.
    is_enabled: bool,
    rng: Rng,
    /// The current timeline, or `None` until a node can provide a base backup.
    timeline: Option<SimTimeline>,
    /// Index of the node that was last seen as the room's leader.
    leader_slot: Option<usize>,
}

impl SimArchiver {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            is_enabled: !seed.is_multiple_of(3),
            rng: Rng::new(seed).fork(),
            timeline: None,
            leader_slot: None,
        }
    }

    /// Runs the archiver for one simulation step. In most steps, it does nothing.
    pub(crate) fn step(
        &mut self,
        node_slots: &mut [NodeSlot],
        reference: &ReferenceReplica,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        if !self.is_enabled || !self.rng.one_in(MEAN_STEPS_PER_POLL) {
            return Ok(());
        }
        self.detect_failover(node_slots, reference);
        let running = node_slots.iter_mut().flat_map(|slot| &mut slot.node);
        let mut nodes = self.rng.shuffled(running.filter(|node| !node.has_read_lost_entries).collect());
        let recovered_node = nodes.iter().find(|node| node.has_recovered());
        let backup_source = recovered_node.map(|node| &node.sim_workers[0].worker);
        let Some(timeline) = &mut self.timeline else {
            self.timeline = backup_source.and_then(SimTimeline::start);
            return Ok(());
        };
        if let Some(worker) = backup_source
            && self.rng.one_in(MEAN_POLLS_PER_BACKUP)
        {
            timeline.add_backup(worker);
        }
        let max_bytes = *self.rng.pick(&SIZE_LIMITS_BYTES);
        match nodes.iter().find_map(|node| timeline.read_next(&node.archive_buffer, max_bytes).ok()) {
            Some(batch) => timeline.append(batch),
            // Only a node that has recovered reports a gap.
            None if recovered_node.is_none() => return Ok(()),
            None => {
                counts.archive_gaps += 1;
                return self.end_timeline(reference, counts);
            }
        }
        let buffer = &mut nodes[0].archive_buffer;
        if self.rng.one_in(MEAN_POLLS_PER_FILE) {
            timeline.store_file();
            buffer.evict_archived(timeline.end());
        }
        if self.rng.one_in(MEAN_POLLS_PER_OVERFLOW) {
            buffer.shrink_to(*self.rng.pick(&SIZE_LIMITS_BYTES));
        }
        Ok(())
    }

    /// Saves the expected entries of the current timeline. Must be called before `reference` is rewound.
    ///
    /// The timeline stays open, because the entry buffers must detect the loss on their own.
    pub(crate) fn before_log_loss(&mut self, reference: &ReferenceReplica) {
        if let Some(timeline) = &mut self.timeline {
            timeline.before_log_loss(reference);
        }
    }

    /// Ends the current timeline, and checks restores from it.
    pub(crate) fn end_timeline(
        &mut self,
        reference: &ReferenceReplica,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        self.timeline
            .take()
            .map_or(Ok(()), |timeline| timeline.check_restores(reference, &mut self.rng, counts))
    }

    /// Records a failover if the previous leader has stopped or stepped down, and another node leads the room.
    fn detect_failover(&mut self, node_slots: &mut [NodeSlot], reference: &ReferenceReplica) {
        let is_leader = |slot: &mut NodeSlot| {
            let handle = slot.node.as_mut().and_then(|node| node.log.handle());
            handle.is_some_and(|handle| handle.leadership().is_leader)
        };
        if self.leader_slot.is_some_and(|slot| is_leader(&mut node_slots[slot])) {
            return;
        }
        let Some(new_leader) = node_slots.iter_mut().position(is_leader) else { return };
        let previous_leader = self.leader_slot.replace(new_leader);
        if let (Some(_), Some(timeline)) = (previous_leader, &mut self.timeline) {
            timeline.on_failover(reference);
        }
    }
}
