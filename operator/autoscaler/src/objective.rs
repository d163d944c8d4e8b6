//! Scales a room so that the fraction of time that clients wait for a connection stays within an objective.
//!
//! New nodes serve only after a startup delay (`start_time.rs`). The room therefore needs capacity for the
//! demand forecast at that horizon (`forecaster.rs`), plus headroom for the forecast error. The headroom is
//! derived from the distribution of past errors (`error_distribution.rs`). Clients that wait to connect
//! cannot be observed, so demand is estimated from connections and rejections (`demand.rs`).
//!
//! The constants of this module and its submodules are heuristics. The autoscaler was tuned as a whole on
//! public load traces and synthetic curves; see `docs/benchmarks.md`.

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

/// Length of one time step. The load is aggregated into one sample per step.
const STEP: Duration = Duration::from_secs(5);
/// Half-life of the exponentially weighted error and waiting statistics, in steps (one day).
const HALF_LIFE: f64 = 17_280.0;
/// Fraction of the waiting-time budget above which the autoscaler plans for less waiting than the objective
/// allows.
///
/// Above the threshold, the planned waiting is `allowed / (actual / (threshold * allowed))^2`.
const SPENT: f64 = 0.8;
/// Length of the warm-up period, in forecast horizons. The autoscaler has no load history after it starts, so
/// it does not scale down during this period.
const WARM_UP: u32 = 4;
/// Scale-down stabilization window: how long fewer nodes must suffice before the room scales down.
const HOLD: Duration = Duration::from_secs(30);
/// Minimum headroom, as a fraction of the current demand. With less headroom, new clients need several
/// attempts to reach a node with a free connection slot.
const MIN_SPARE: f64 = 0.03;
/// Factor by which a full room's connection count is multiplied to get the capacity to scale up to.
const GROWTH_WHEN_FULL: f64 = 1.8;
/// Growth factor that replaces [`FULL_ROOM_GROWTH_FACTOR`] once the room has been full for as long as new
/// nodes take to start.
const GROWTH_WHEN_STILL_FULL: f64 = 2.6;
/// Cap on the part of the scale-down hysteresis that comes from the forecast error, as a fraction of one
/// node's capacity.
const MARGIN_OF_A_NODE: f64 = 0.05;
/// Minimum scale-down hysteresis, in standard deviations of a Poisson-distributed client count
/// (`sqrt(clients)`).
const MARGIN_OF_CHANCE: f64 = 0.6;

/// A room's service level objective for autoscaling: how long clients may wait, and how many node failures to
/// tolerate.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Objective {
    /// Maximum percentage of total client time that may be spent waiting for a connection.
    pub waiting_percent: f64,
    /// Number of nodes that may fail while the remaining nodes still have capacity for all clients.
    pub node_failures: u32,
}

impl Objective {
    pub(crate) fn first_size(self, policy: &Policy, clients: u32) -> u32 {
        let capacity = f64::from(clients) + Prediction::cautious(clients.into()).spare;
        self.nodes(capacity, policy.max_connections.max(1).into())
    }

    fn nodes(self, capacity: f64, per_node: f64) -> u32 {
        ((capacity / per_node).ceil() as u32).saturating_add(self.node_failures)
    }
}

/// The state of objective-based scaling for one room.
#[derive(Clone, Debug, Default)]
pub(crate) struct ByObjective {
    demand: Demand,
    start_time: StartTime,
    outlook: Outlook,
    prediction: Option<Prediction>,
    /// Recent replica counts that include the hysteresis margin. The room never scales down below their
    /// maximum.
    worth_keeping: Window<u32>,
    /// Start and end of the latest period in which the room was full. Interruptions of up to
    /// [`STABILIZATION_WINDOW`] do not end the period.
    crowd: Option<(Duration, Duration)>,
    /// Time of the first observation since startup or since the last gap in observations.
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
        // Headroom is small by design, so individual nodes are often full. The room is full only if all nodes
        // are.
        let is_full = observation.open().next().is_some()
            && observation.open().all(|load| load.is_overrun || load.connections >= policy.max_connections)
            && observation.open().any(|load| load.is_overrun);
        self.start_time.observe(observation, now);
        // A decision takes up to one step, and clients need another step to reach the new node.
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
        let mut capacity = (expected + spare).max(clients * (1.0 + MIN_SPARE));
        if is_full {
            capacity = capacity.max(self.demand.connected() * self.growth_when_full(now));
        }
        let per_node = self.demand.places_of_a_node(policy.max_connections);
        let nodes = |capacity: f64| objective.nodes(capacity, per_node);
        let bounded = |nodes: u32| nodes.clamp(policy.min, policy.max);
        let needed = nodes(capacity);
        // Hysteresis: without this margin, a load near a multiple of the node capacity would make the replica
        // count flap.
        let margin = usual_error.min(MARGIN_OF_A_NODE * per_node).max(MARGIN_OF_CHANCE * clients.sqrt());
        self.worth_keeping.push(bounded(nodes(capacity + margin)), now, HOLD);

        let mut reason = format!(
            "{:.0} connections, {expected:.0} expected when new nodes serve in {} s, and {:.0} spare places for at most \
             {}% waiting need {} at {per_node:.0} each",
            self.demand.connected(),
            self.start_time.expected().as_secs(),
            capacity - expected,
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

    /// Records that the room is full at `now`, and returns the factor by which to grow its capacity.
    fn growth_when_full(&mut self, now: Duration) -> f64 {
        let first = self.crowd.filter(|(_, last)| now - *last <= HOLD).map_or(now, |(first, _)| first);
        self.crowd = Some((first, now));
        if now - first >= self.start_time.expected() { GROWTH_WHEN_STILL_FULL } else { GROWTH_WHEN_FULL }
    }

    /// Resets the short-term state after a gap in observations. Past forecast errors and node start times
    /// remain valid and are kept.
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
