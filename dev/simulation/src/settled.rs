//! Detects when a room has settled after the faults stop, and checks the invariants of the settled room.

use crate::{
    client::{Client, check_accounts},
    client_link::Link,
    expected,
    history::audit,
    node::LogBackend,
    violation::{Violation, ensure},
    world::{MAX_WAIT_STEPS, NodeSlot, World},
};

impl World {
    /// Returns whether all nodes are running and idle, and the log backend is idle too.
    pub(crate) fn is_up(&self) -> bool {
        let quiet = |node_slot: &NodeSlot| {
            node_slot.node.as_ref().is_some_and(|node| node.is_quiet(&self.backend, &self.reference))
        };
        let is_backend_idle = match &self.backend {
            LogBackend::Disk(_) => true,
            LogBackend::Nodes(cluster) => cluster.is_idle(),
            LogBackend::Store(store) => store.is_quiet(),
        };
        is_backend_idle && self.node_slots.iter().all(quiet)
    }

    pub(crate) fn is_settled(&self) -> bool {
        let quiet = |link: &Link| {
            let node = self.node_slots[link.slot].node.as_ref();
            !link.dead && node.is_some_and(|node| link.is_quiet(node))
        };
        self.is_up()
            && self.clients.iter().all(Client::is_settled)
            && self.links.values().all(quiet)
            && self.reference.directory.closing().next().is_none()
            && self.nodes_are_known()
            && self.has_agreed_voters()
    }

    fn has_agreed_voters(&self) -> bool {
        match &self.backend {
            LogBackend::Nodes(cluster) => {
                cluster.has_agreed_voters(&self.reference.directory) && cluster.is_history_placed()
            }
            LogBackend::Disk(_) | LogBackend::Store(_) => true,
        }
    }

    /// Returns whether the nodes registered in the directory shard are exactly the running nodes.
    fn nodes_are_known(&self) -> bool {
        let running: Vec<_> =
            self.node_slots.iter().filter_map(|node_slot| node_slot.node.as_ref()?.incarnation()).collect();
        let known: Vec<_> = self.reference.directory.nodes().map(|(incarnation, _)| incarnation).collect();
        known.len() == running.len() && known.iter().all(|incarnation| running.contains(incarnation))
    }

    pub(crate) fn unsettled(&self) -> String {
        let waiting: Vec<String> = self
            .clients
            .iter()
            .enumerate()
            .filter(|(_, client)| !client.is_settled())
            .map(|(number, client)| format!("c{number}: {:?}, {} open", client.phase, client.pending_count()))
            .collect();
        let closing = self.reference.directory.closing().count();
        let nodes: Vec<_> = self
            .node_slots
            .iter()
            .map(|node_slot| {
                node_slot
                    .node
                    .as_ref()
                    .map(|node| (node.accepts_clients(), node.is_quiet(&self.backend, &self.reference)))
            })
            .collect();
        let known = self.nodes_are_known();
        let cluster = match &self.backend {
            LogBackend::Nodes(cluster) => format!(
                ", {}, agreed on voters: {} ({:?} configured, {:?} agreed)",
                cluster.describe(),
                self.has_agreed_voters(),
                cluster.tolerance,
                self.reference.directory.tolerance()
            ),
            LogBackend::Disk(_) | LogBackend::Store(_) => String::new(),
        };
        format!(
            "not settled after {MAX_WAIT_STEPS} steps without faults: nodes {nodes:?}{cluster}, all in the directory: \
             {known}, {closing} users closing, clients {waiting:?}"
        )
    }

    /// Checks all invariants that must hold once the faults have stopped and the room is idle.
    pub(crate) fn check(&mut self) -> Result<(), Violation> {
        for sim_worker in
            self.node_slots.iter().flat_map(|slot| &slot.node).flat_map(|node| &node.sim_workers)
        {
            audit::check_all(sim_worker.worker.channels(), &sim_worker.segments, &self.reference.history)?;
        }
        check_accounts(&self.reference)?;
        self.check_replicas()?;
        for client in &self.clients {
            let session_count = client.sessions.len();
            for (n, session) in client.sessions.iter().enumerate() {
                let is_current = n + 1 == session_count && !session.over;
                expected::check_session(session, is_current, &self.reference)?;
                if is_current && !session.membership_unknown {
                    expected::check_view(client, session, &self.reference)?;
                }
                self.counts.acknowledged += session.acknowledged.len() as u64;
                self.counts.gaps += session.gaps.values().map(|gaps| gaps.len() as u64).sum::<u64>();
            }
        }
        if let LogBackend::Nodes(cluster) = &self.backend {
            self.counts.histories_moved = cluster.histories_moved();
        }
        self.counts.entries = self.reference.shards().map(|shard| self.reference.last(shard).0).sum();
        Ok(())
    }

    /// Checks that every replica has applied every entry and that all replicas are equal.
    pub(crate) fn check_replicas(&self) -> Result<(), Violation> {
        for (slot, node_slot) in self.node_slots.iter().enumerate() {
            let Some(node) = &node_slot.node else { continue };
            for (number, sim_worker) in node.sim_workers.iter().enumerate() {
                let who = format!("worker {number} of node {slot}");
                for shard in self.reference.shards() {
                    let (directory, channels) = (sim_worker.worker.directory(), sim_worker.worker.channels());
                    let index = sim_worker.index(shard);
                    let last = self.reference.last(shard);
                    ensure!(
                        index == last,
                        Replicas,
                        "{who} has applied {index} of {last} entries of shard {shard}"
                    );
                    self.reference.compare(directory, channels, shard, &who)?;
                }
            }
        }
        Ok(())
    }
}
