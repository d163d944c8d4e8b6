//! Starting, draining and crashing the simulated node processes.

use chat_log::disk::memory::WriteLoss;

use crate::{
    cluster::ExitReason,
    faulty_disk::random_crash_loss,
    node::{ExitCause, LogBackend, Node, NodeLog},
    recovery::check_corruption_handling,
    versions::BinaryVersion,
    violation::Violation,
    world::{Activity, World},
};

/// Maximum time that a node may spend draining before it is stopped.
const DRAIN_TIMEOUT_MS: u64 = 5_000;

impl World {
    pub(crate) fn boot(&mut self, slot: usize) -> Result<(), Violation> {
        if let LogBackend::Disk(host) = &mut self.backend {
            // Corrupt a full disk less often, because the node restarts repeatedly with the same data.
            let rarity = if host.faulty_disk.is_full() { 200 } else { 4 };
            if self.env.rng.below(rarity) < self.plan.faults.corrupt_disk {
                let refused =
                    check_corruption_handling(&self.plan, &mut self.env, &host.faulty_disk, &self.reference)?;
                self.counts.corruption_refused += u64::from(refused);
            }
            if self.activity == Activity::ClientsAndFaults
                && self.env.rng.below(20) < self.plan.faults.power_failure
            {
                // The power may fail again while the node starts.
                let operations = self.env.rng.below(30);
                host.faulty_disk.cut_power_after(operations);
            }
        }
        self.node_slots[slot].paused_until_ms = 0;
        if let LogBackend::Raft(cluster) = &mut self.backend
            && !cluster.is_running(slot)
        {
            return cluster.start(slot, &self.plan, &mut self.env);
        }
        let version = self.node_slots[slot].version.maybe_upgraded(&mut self.env.rng);
        self.node_slots[slot].version = version;
        let booted =
            Node::boot(slot, version, &self.plan, &mut self.env, &mut self.backend, &mut self.reference);
        match booted {
            Ok(node) => {
                self.node_slots[slot].node = Some(node);
                Ok(())
            }
            Err(stop) => self.handle_stop(slot, Err(stop)),
        }
    }

    /// Runs the log client of each node in a stateless room up to the current simulated time, and handles
    /// nodes that have exited.
    pub(crate) fn run_store_logs(&mut self) -> Result<(), Violation> {
        for slot in 0..self.node_slots.len() {
            let node_slot = &mut self.node_slots[slot];
            let awake = node_slot.paused_until_ms <= self.env.now_ms();
            let log = node_slot.node.as_mut().filter(|_| awake).map(|node| &mut node.log);
            let (Some(NodeLog::Store(store_log)), LogBackend::Store(store)) = (log, &self.backend) else {
                continue;
            };
            match store_log.run_event_loop(&mut self.env, store) {
                Ok(false) => {}
                Ok(true) => {
                    self.env.trace_event(format_args!("node {slot} has stopped"));
                    self.counts.drained += 1;
                    self.mark_stopped(slot);
                }
                Err(stop) => self.handle_stop(slot, Err(stop))?,
            }
        }
        Ok(())
    }

    /// Runs the Raft process of each node in a stateful room up to the current simulated time, and handles
    /// processes that have exited.
    pub(crate) fn run_raft_nodes(&mut self) -> Result<(), Violation> {
        let LogBackend::Raft(cluster) = &mut self.backend else { return Ok(()) };
        let now = self.env.now_ms();
        let node_slots = &self.node_slots;
        let paused = |slot: usize| node_slots[slot].paused_until_ms > now;
        cluster.run_until(now, paused, &mut self.env, &mut self.reference)?;
        let leaving: Vec<usize> = (0..node_slots.len()).filter(|slot| cluster.is_drained(*slot)).collect();
        let endings: Vec<_> =
            (0..node_slots.len()).filter_map(|slot| Some((slot, cluster.exit_reason(slot)?))).collect();
        for (slot, ending) in endings {
            let LogBackend::Raft(cluster) = &mut self.backend else { return Ok(()) };
            match ending {
                ExitReason::Stopped => {
                    self.counts.drained += 1;
                    self.mark_stopped(slot);
                }
                ExitReason::Fault => self.handle_stop(slot, Err(ExitCause::Fault))?,
                ExitReason::CorruptDisk(reason) => {
                    cluster.replace_corrupted_disk(slot);
                    self.counts.corruption_refused += 1;
                    self.handle_stop(slot, Err(ExitCause::Exited(reason)))?;
                }
                ExitReason::Failed(reason) => self.handle_stop(slot, Err(ExitCause::Exited(reason)))?,
            }
        }
        for slot in leaving {
            self.drain(slot);
        }
        Ok(())
    }

    pub(crate) fn handle_stop(&mut self, slot: usize, done: Result<(), ExitCause>) -> Result<(), Violation> {
        match done {
            Ok(()) => self.poll_workers(),
            Err(ExitCause::Violation(violation)) => return Err(violation),
            Err(ExitCause::Fault) => {
                let loss = random_crash_loss(&mut self.env.rng);
                self.crash(slot, loss);
            }
            Err(ExitCause::Outdated) => {
                self.env.trace_event(format_args!("node {slot} ends: its program is too old for the log"));
                self.counts.outdated_node_exits += 1;
                self.node_slots[slot].version = BinaryVersion::CURRENT;
                self.mark_stopped(slot);
            }
            Err(ExitCause::Exited(reason)) => {
                self.env.trace_event(format_args!("node {slot} ends: {reason}"));
                self.counts.node_exits += 1;
                self.mark_stopped(slot);
            }
        }
        Ok(())
    }

    /// Crashes the node with index `slot`, discarding its in-memory state. `loss` determines which unflushed
    /// disk writes are lost.
    pub(crate) fn crash(&mut self, slot: usize, loss: WriteLoss) {
        self.env.trace_event(format_args!("crash of node {slot}: {loss:?}"));
        self.counts.crashes += 1;
        match &mut self.backend {
            LogBackend::Disk(host) => host.faulty_disk.crash(loss),
            LogBackend::Raft(cluster) => cluster.crash(slot, loss),
            LogBackend::Store(_) => {}
        }
        self.mark_stopped(slot);
    }

    pub(crate) fn mark_stopped(&mut self, slot: usize) {
        let node_slot = &mut self.node_slots[slot];
        if let Some(mut node) = node_slot.node.take() {
            self.counts.snapshots += node.log.handle().map_or(0, |handle| handle.snapshots_saved);
        }
        match &mut self.backend {
            LogBackend::Disk(_) if self.activity == Activity::ClientsAndFaults => {}
            // Delay the restart. With fault injection off, nothing frees a full disk, so the next start would
            // fail in the same way.
            LogBackend::Disk(_) => node_slot.boots_at_ms = self.env.now_ms() + 1_000,
            LogBackend::Store(store) => {
                node_slot.boots_at_ms = self.env.now_ms() + self.env.rng.below(8_000);
                store.close_node_connections(slot, &mut self.env.rng);
            }
            LogBackend::Raft(cluster) => {
                // A quick restart tests whether the node votes twice in the same term.
                let max_downtime_ms = *self.env.rng.pick(&[300, 8_000]);
                node_slot.boots_at_ms = self.env.now_ms() + self.env.rng.below(max_downtime_ms);
                cluster.remove_process(slot);
            }
        }
        let ids: Vec<u64> =
            self.links.iter().filter(|(_, link)| link.slot == slot).map(|(id, _)| *id).collect();
        for id in ids {
            if let Some(link) = self.links.remove(&id)
                && !link.is_client_gone
            {
                self.clients[link.client].on_disconnect(&mut self.env);
            }
        }
    }

    /// Requests a graceful shutdown of the node with index `slot`, after it has finished draining.
    pub(crate) fn stop_drained_node(&mut self, slot: usize) {
        if let Some(handle) = self.node_slots[slot].node.as_mut().and_then(|node| node.log.handle()) {
            handle.stop();
        }
    }

    pub(crate) fn drain(&mut self, slot: usize) {
        let node_slot = &mut self.node_slots[slot];
        // A node that is still starting can be drained too.
        if let Some(node) = node_slot.node.as_mut().filter(|node| node.may_drain()) {
            node.drain(self.env.now());
            node_slot.drain_deadline_ms = self.env.now_ms() + DRAIN_TIMEOUT_MS;
        }
    }
}
