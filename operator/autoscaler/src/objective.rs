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
mod error_distribution;
mod forecaster;
mod start_time;

use std::time::Duration;

use self::{
    demand::DemandEstimator,
    forecaster::{Forecaster, Prediction},
    start_time::StartTimeEstimator,
};
use crate::{Decision, Observation, Policy, SCALE_DOWN_BLOCKED_REASON, window::Window};

/// Length of one sampling interval, called a step. The load is aggregated into one sample per step.
const STEP: Duration = Duration::from_secs(5);
/// Half-life of the statistics on forecast errors and waiting time, in 5-second steps. This equals one day.
const HALF_LIFE_STEPS: f64 = 17_280.0;
/// Fraction of the waiting-time budget that clients may use up before the autoscaler adds extra headroom.
///
/// Above this threshold, the autoscaler divides its waiting-time target by
/// `(actual / (threshold * budget))^2`.
const WAITING_BUDGET_THRESHOLD: f64 = 0.8;
/// Length of the warm-up period after startup, as a multiple of the forecast horizon.
///
/// The autoscaler does not scale down during warm-up, because it has too little load history.
const WARM_UP_HORIZONS: u32 = 4;
/// Scale-down stabilization window: how long the load must stay low before the room scales down.
const STABILIZATION_WINDOW: Duration = Duration::from_secs(30);
/// Minimum headroom, as a fraction of the current demand. With less headroom, new clients need several
/// attempts to reach a node with a free connection slot.
const MIN_HEADROOM_FRACTION: f64 = 0.03;
/// Scale-up factor for a room that is full. The new capacity is at least the connection count times this
/// factor.
const FULL_ROOM_GROWTH_FACTOR: f64 = 1.8;
/// Scale-up factor that is used instead of [`FULL_ROOM_GROWTH_FACTOR`] once a room has been full for longer
/// than a node's startup time.
const STILL_FULL_GROWTH_FACTOR: f64 = 2.6;
/// Cap on the spare capacity that a scale-down leaves for forecast errors (hysteresis), as a fraction of one
/// node's capacity.
const MAX_HYSTERESIS_NODE_FRACTION: f64 = 0.05;
/// Minimum spare capacity that must remain after a scale-down (hysteresis), in standard deviations of the
/// client count.
///
/// The count is modelled as Poisson-distributed, so one standard deviation is `sqrt(clients)`.
const MIN_HYSTERESIS_SIGMAS: f64 = 0.6;

/// The service level objective that the autoscaler must meet for a room.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Objective {
    /// Maximum time that clients may spend waiting for a connection, as a percentage of the time that they
    /// want to be connected.
    pub waiting_percent: f64,
    /// Number of node failures to tolerate. The remaining nodes must have capacity for all clients.
    pub node_failures: u32,
}

impl Objective {
    pub(crate) fn initial_replicas(self, policy: &Policy, clients: u32) -> u32 {
        let capacity = f64::from(clients) + Prediction::without_history(clients.into()).headroom;
        self.replicas_for_capacity(capacity, policy.max_connections.max(1).into())
    }

    fn replicas_for_capacity(self, capacity: f64, per_node: f64) -> u32 {
        ((capacity / per_node).ceil() as u32).saturating_add(self.node_failures)
    }
}

/// Autoscaler state for one room that is scaled to meet a waiting-time [`Objective`].
#[derive(Clone, Debug, Default)]
pub(crate) struct ObjectiveScaler {
    demand: DemandEstimator,
    start_time: StartTimeEstimator,
    forecaster: Forecaster,
    prediction: Option<Prediction>,
    /// Replica counts that the load recently required, including a hysteresis margin. The room does not scale
    /// down below their maximum.
    scale_down_floors: Window<u32>,
    /// Start and end time of the latest period in which the room was full.
    ///
    /// Interruptions of up to [`STABILIZATION_WINDOW`] do not end the period.
    full_period: Option<(Duration, Duration)>,
    /// Time of the first observation since startup or since the last gap in observations.
    observing_since: Option<Duration>,
}

impl ObjectiveScaler {
    pub(crate) fn decide(
        &mut self,
        policy: &Policy,
        objective: &Objective,
        observation: &Observation,
        now: Duration,
    ) -> Decision {
        if self.scale_down_floors.has_gap(now) {
            self.reset_after_gap();
        }
        let replicas = observation.replicas;
        // Headroom is small by design, so individual nodes are often full. The room is full only if all nodes
        // are.
        let is_full = observation.accepting_nodes().next().is_some()
            && observation
                .accepting_nodes()
                .all(|load| load.is_overrun || load.connections >= policy.max_connections)
            && observation.accepting_nodes().any(|load| load.is_overrun);
        self.start_time.observe(observation, now);
        // A decision takes up to one step, and clients need another step to reach the new node.
        let horizon = self.start_time.estimate() + 2 * STEP;
        if let Some(steps) = self.demand.observe(observation, policy.max_connections, is_full, now) {
            steps.into_iter().for_each(|clients| self.forecaster.update(clients, horizon));
            let allowed = objective.waiting_percent / 100.0;
            let overspent = (self.demand.waiting_fraction() / (WAITING_BUDGET_THRESHOLD * allowed)).max(1.0);
            self.prediction = self.forecaster.predict(allowed / overspent.powi(2));
        }
        let clients = self.demand.estimate(now);
        let Prediction { change, headroom, error_scale } =
            self.prediction.unwrap_or_else(|| Prediction::without_history(clients));
        let expected = (clients + change).max(0.0);
        let mut capacity = (expected + headroom).max(clients * (1.0 + MIN_HEADROOM_FRACTION));
        if is_full {
            capacity = capacity.max(self.demand.connected() * self.record_full_and_get_growth_factor(now));
        }
        let per_node = self.demand.node_capacity(policy.max_connections);
        let nodes = |capacity: f64| objective.replicas_for_capacity(capacity, per_node);
        let bounded = |nodes: u32| nodes.clamp(policy.min, policy.max);
        let needed = nodes(capacity);
        // Hysteresis: without this margin, a load near a multiple of the node capacity would make the replica
        // count flap.
        let margin = error_scale
            .min(MAX_HYSTERESIS_NODE_FRACTION * per_node)
            .max(MIN_HYSTERESIS_SIGMAS * clients.sqrt());
        self.scale_down_floors.push(bounded(nodes(capacity + margin)), now, STABILIZATION_WINDOW);

        let mut reason = format!(
            "{:.0} connections now and {expected:.0} expected in {} s (the node start time), plus headroom of {:.0} for \
             at most {}% waiting time, need {} at {per_node:.0} connections each",
            self.demand.connected(),
            self.start_time.estimate().as_secs(),
            capacity - expected,
            objective.waiting_percent,
            format_node_count(needed - objective.node_failures.min(needed)),
        );
        if is_full {
            reason += "; the room is full and is rejecting clients";
        }
        if objective.node_failures > 0 {
            reason +=
                &format!("; adding {} for failure tolerance", format_node_count(objective.node_failures));
        }
        if bounded(needed) != needed {
            let bound = if needed < policy.min { "minimum" } else { "maximum" };
            reason += &format!("; the {bound} is {}", bounded(needed));
        }
        let is_warm = now - *self.observing_since.get_or_insert(now) >= WARM_UP_HORIZONS * horizon;
        let (replicas, why) = if bounded(needed) >= replicas || replicas > policy.max {
            (bounded(needed.max(replicas)), "")
        } else if !observation.is_healthy_and_fully_reported() {
            (replicas, SCALE_DOWN_BLOCKED_REASON)
        } else if !is_warm {
            (replicas, "; not scaling down until the autoscaler has more load history")
        } else {
            match self.scale_down_floors.values_within(STABILIZATION_WINDOW, now).max() {
                Some(floor) if floor < replicas => (floor, ""),
                _ => (replicas, "; not scaling down until the load falls further and stays low"),
            }
        };
        let forecast = crate::Forecast { demand: clients, horizon, expected, headroom: capacity - expected };
        Decision { replicas, reason: reason + why, forecast: Some(forecast) }
    }

    /// Records that the room is full at `now`, and returns the scale-up factor. The factor is larger if the
    /// room has been full for longer than a node's startup time.
    fn record_full_and_get_growth_factor(&mut self, now: Duration) -> f64 {
        let first = self
            .full_period
            .filter(|(_, last)| now - *last <= STABILIZATION_WINDOW)
            .map_or(now, |(first, _)| first);
        self.full_period = Some((first, now));
        if now - first >= self.start_time.estimate() {
            STILL_FULL_GROWTH_FACTOR
        } else {
            FULL_ROOM_GROWTH_FACTOR
        }
    }

    /// Resets the short-term state after a gap in observations. Past forecast errors and node start times
    /// remain valid and are kept.
    fn reset_after_gap(&mut self) {
        self.forecaster.clear_history();
        self.start_time.clear_pending();
        (self.demand, self.scale_down_floors) = Default::default();
        (self.prediction, self.observing_since) = (None, None);
    }
}

fn format_node_count(nodes: u32) -> String {
    format!("{nodes} {}", if nodes == 1 { "node" } else { "nodes" })
}

#[cfg(test)]
mod tests;
