//! Decides how many nodes a chat room needs, from the load that its nodes report, and how many clients
//! each node may keep (`balance.rs`).
//!
//! [`Autoscaler::decide`] has no clock and no I/O: the same observations at the same times give the
//! same decisions, each with its reason in one line. A room has targets for the load of a node
//! (`targets.rs`), an objective for its clients (`objective.rs`), or both; then the larger number counts.
//! It never shrinks while a node is silent or the room is unwell: little load may then just mean that
//! clients cannot connect.

mod balance;
mod forecast;
mod need;
mod objective;
mod refusals;
mod targets;
mod window;

use std::time::Duration;

pub use balance::{MOVE_INTERVAL, clients_to_keep, move_rate};
pub use need::{Load, Targets};
pub use objective::Objective;
pub use refusals::Refusals;

use objective::ByObjective;
use targets::ByTargets;

const INCOMPLETE: &str = "; the room does not shrink while a node is missing or it is unwell";

/// The bounds and targets of a room, as its author sets them.
#[derive(Clone, Debug, PartialEq)]
pub struct Policy {
    pub min: u32,
    pub max: u32,
    /// Clients that a node accepts.
    pub max_connections: u32,
    pub objective: Option<Objective>,
    /// The fields below are about the targets alone.
    pub targets: Targets,
    /// The room grows while most of its nodes are later than this, in milliseconds.
    pub max_delay_ms: Option<u32>,
    /// The room grows for the load that it will have after this time, if that can be foreseen.
    pub look_ahead: Option<Duration>,
    /// Spare capacity for the next clients, in percent of the load.
    pub headroom_percent: u32,
    /// How long more nodes must have been needed before the room grows.
    pub grow_after: Duration,
    /// How long fewer nodes must have been enough before the room shrinks.
    pub shrink_after: Duration,
}

/// A room at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observation {
    /// Number of nodes that the room is to have now.
    pub replicas: u32,
    /// Load of each node; `None` if it does not serve or its last report is old.
    pub nodes: Vec<Option<Load>>,
    /// Whether clients can use the room, and no change of its nodes is in progress.
    pub is_well: bool,
}

/// The number of nodes that a room should have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    pub replicas: u32,
    /// Why, in one line.
    pub reason: String,
}

/// The observations of one room that still matter.
#[derive(Clone, Debug, Default)]
pub struct Autoscaler {
    by_targets: ByTargets,
    by_objective: Option<Box<ByObjective>>,
}

impl Autoscaler {
    /// Decides on the number of nodes. `now` is the time since any fixed moment; it never goes back.
    pub fn decide(&mut self, policy: &Policy, observation: &Observation, now: Duration) -> Decision {
        let Some(objective) = &policy.objective else {
            self.by_objective = None;
            return self.by_targets.decide(policy, observation, now);
        };
        let by_objective =
            self.by_objective.get_or_insert_default().decide(policy, objective, observation, now);
        let has_targets = policy.targets != Targets::default();
        if !has_targets && policy.max_delay_ms.is_none() {
            return by_objective;
        }
        let by_targets = self.by_targets.decide(policy, observation, now);
        // Nodes that were added for late ones stay for a while, or the others would be late again at once.
        let counts = has_targets || self.by_targets.has_needed_more_than_the_minimum(policy, now);
        if counts && by_targets.replicas > by_objective.replicas { by_targets } else { by_objective }
    }
}

impl Policy {
    /// The size that an autoscaler without a past gives a room with this load in all.
    pub fn first_size(&self, load: Load) -> u32 {
        let by_objective = self.objective.map_or(0, |objective| objective.first_size(self, load.connections));
        need::need(self, &[Some(load)]).replicas.max(by_objective).min(self.max)
    }
}

impl Observation {
    /// The nodes that take clients.
    pub fn open(&self) -> impl Iterator<Item = &Load> + Clone {
        self.nodes.iter().flatten().filter(|load| !load.is_closed)
    }

    /// The number of those nodes, and the sum of their connections.
    pub fn serving(&self) -> (u32, u64) {
        self.open()
            .fold((0, 0), |(nodes, connections), load| (nodes + 1, connections + u64::from(load.connections)))
    }

    fn refusals(&self, policy: &Policy) -> Refusals {
        Refusals::of(self.open().map(|load| (load.connections, load.is_overrun)), policy.max_connections)
    }

    /// Whether the load of the nodes is all that there is.
    fn is_complete(&self) -> bool {
        self.is_well && self.nodes.iter().all(Option::is_some) && self.nodes.len() >= self.replicas as usize
    }
}

#[cfg(test)]
mod tests;
