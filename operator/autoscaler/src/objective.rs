//! Scales a room so that its clients wait for a place no longer than its objective allows.
//!
//! New nodes serve only after their start time (`start_time.rs`). So the room needs places for the clients
//! that it will have then (`outlook.rs`), and spare ones for the error of that forecast. The errors of the past
//! say how many (`errors.rs`). All of it is learned from connections and refusals (`demand.rs`), since nobody
//! sees the clients that wait outside.

mod demand;
mod errors;
mod outlook;
mod start_time;

use std::time::Duration;

use self::{
    demand::Demand,
    outlook::{Outlook, Prediction},
    start_time::StartTime,
};
use crate::{Decision, INCOMPLETE, Observation, Policy, window::Window};

/// The load is summed up in steps of this length.
const STEP: Duration = Duration::from_secs(5);
/// Old steps lose half of their weight in so many: a day.
const HALF_LIFE: f64 = 17_280.0;
/// Once clients have waited for this part of what the objective allows, less is planned for the future.
const SPENT: f64 = 0.8;
/// After a start, nothing is known of the load's past, and the room keeps its nodes for so many horizons.
const WARM_UP: u32 = 4;
/// Fewer nodes must have been enough for so long before the room shrinks.
const HOLD: Duration = Duration::from_secs(30);
/// In a fuller room, newcomers need several attempts until they meet a node with a place.
const MIN_SPARE: f64 = 0.03;
/// A full room gets so many times the places that it has, and more if it is still full with its new nodes.
const GROWTH_WHEN_FULL: f64 = 1.8;
const GROWTH_WHEN_STILL_FULL: f64 = 2.6;
/// A node stays although the room could do without it by a margin of so many of its places, or of so many standard
/// deviations of a number of clients who come by chance.
const MARGIN_OF_A_NODE: f64 = 0.05;
const MARGIN_OF_CHANCE: f64 = 0.6;

/// What a room promises its clients.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Objective {
    /// Part of their time that clients may spend without a place, in percent.
    pub waiting_percent: f64,
    /// So many nodes may be lost, and the others still have places for all clients.
    pub node_failures: u32,
}

impl Objective {
    pub(crate) fn first_size(self, policy: &Policy, clients: u32) -> u32 {
        let places = f64::from(clients) + Prediction::cautious(clients.into()).spare;
        self.nodes(places, policy.max_connections.max(1).into())
    }

    fn nodes(self, places: f64, per_node: f64) -> u32 {
        ((places / per_node).ceil() as u32).saturating_add(self.node_failures)
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct ByObjective {
    demand: Demand,
    start_time: StartTime,
    outlook: Outlook,
    prediction: Option<Prediction>,
    /// Nodes that the room would keep if it had them.
    worth_keeping: Window<u32>,
    /// When the room was first and last full, with no more than [`HOLD`] between any two such times.
    crowd: Option<(Duration, Duration)>,
    /// The first observation since the last gap.
    since: Option<Duration>,
}

impl ByObjective {
    pub(crate) fn decide(
        &mut self,
        policy: &Policy,
        objective: &Objective,
        observation: &Observation,
        now: Duration,
    ) -> Decision {
        if self.worth_keeping.has_gap(now) {
            self.resume();
        }
        let replicas = observation.replicas;
        // With few spare places by design, single nodes are often full.
        let is_full = observation.open().next().is_some()
            && observation.open().all(|load| load.is_overrun || load.connections >= policy.max_connections)
            && observation.open().any(|load| load.is_overrun);
        self.start_time.observe(observation, now);
        // A decision takes up to a step, and clients need another one to find the new node.
        let horizon = self.start_time.expected() + 2 * STEP;
        if let Some(steps) = self.demand.observe(observation, policy.max_connections, is_full, now) {
            steps.into_iter().for_each(|clients| self.outlook.learn(clients, horizon));
            let allowed = objective.waiting_percent / 100.0;
            let overspent = (self.demand.waiting() / (SPENT * allowed)).max(1.0);
            self.prediction = self.outlook.predict(allowed / overspent.powi(2));
        }
        let clients = self.demand.estimate(now);
        let Prediction { change, spare, usual_error } =
            self.prediction.unwrap_or_else(|| Prediction::cautious(clients));
        let expected = (clients + change).max(0.0);
        let mut places = (expected + spare).max(clients * (1.0 + MIN_SPARE));
        if is_full {
            places = places.max(self.demand.connected() * self.growth_when_full(now));
        }
        let per_node = self.demand.places_of_a_node(policy.max_connections);
        let nodes = |places: f64| objective.nodes(places, per_node);
        let bounded = |nodes: u32| nodes.clamp(policy.min, policy.max);
        let needed = nodes(places);
        // Without this margin, a load at the edge of a node would start and end it again and again.
        let margin = usual_error.min(MARGIN_OF_A_NODE * per_node).max(MARGIN_OF_CHANCE * clients.sqrt());
        self.worth_keeping.push(bounded(nodes(places + margin)), now, HOLD);

        let mut reason = format!(
            "{:.0} connections, {expected:.0} expected when new nodes serve in {} s, and {:.0} spare places for at most \
             {}% waiting need {} at {per_node:.0} each",
            self.demand.connected(),
            self.start_time.expected().as_secs(),
            places - expected,
            objective.waiting_percent,
            counted(needed - objective.node_failures.min(needed)),
        );
        if is_full {
            reason += "; more clients want to connect than the nodes accept";
        }
        if objective.node_failures > 0 {
            reason += &format!("; {} more may fail", counted(objective.node_failures));
        }
        if bounded(needed) != needed {
            let bound = if needed < policy.min { "minimum" } else { "maximum" };
            reason += &format!("; the {bound} is {}", bounded(needed));
        }
        let is_warm = now - *self.since.get_or_insert(now) >= WARM_UP * horizon;
        let (replicas, why) = if bounded(needed) >= replicas || replicas > policy.max {
            (bounded(needed.max(replicas)), "")
        } else if !observation.is_complete() {
            (replicas, INCOMPLETE)
        } else if !is_warm {
            (replicas, "; the room does not shrink before the autoscaler has seen more of its load")
        } else {
            match self.worth_keeping.within(HOLD, now).max() {
                Some(worth) if worth < replicas => (worth, ""),
                _ => (replicas, "; the room shrinks if the load falls further, and stays there"),
            }
        };
        Decision { replicas, reason: reason + why }
    }

    fn growth_when_full(&mut self, now: Duration) -> f64 {
        let first = self.crowd.filter(|(_, last)| now - *last <= HOLD).map_or(now, |(first, _)| first);
        self.crowd = Some((first, now));
        if now - first >= self.start_time.expected() { GROWTH_WHEN_STILL_FULL } else { GROWTH_WHEN_FULL }
    }

    /// Goes on after a time without observations. The errors and start times of the past still hold.
    fn resume(&mut self) {
        self.outlook.forget_course();
        self.start_time.forget_orders();
        (self.demand, self.worth_keeping) = Default::default();
        (self.prediction, self.since) = (None, None);
    }
}

fn counted(nodes: u32) -> String {
    format!("{nodes} {}", if nodes == 1 { "node" } else { "nodes" })
}

#[cfg(test)]
mod tests;
