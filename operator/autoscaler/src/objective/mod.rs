//! Scales a room so that the fraction of time that clients wait for a connection stays within an objective.
//!
//! This is a base-stock policy from inventory control. New nodes serve only after a start time, so the room
//! needs capacity for the demand that is forecast at that horizon, plus headroom for the forecast error.
//! `docs/autoscale/autoscaler.md` explains the model and its formulas.
//!
//! - Inputs: the demand (`demand.rs`), the start time of a node (`start_time.rs`), and the number of clients
//!   that a node holds (`node_capacity.rs`).
//! - Forecasts: from the recent load (`forecaster.rs`), and from earlier days (`seasonal.rs`).
//! - The headroom for the objective (`headroom.rs`), and the resulting number of nodes (`sizing.rs`).
//! - What delays a scale-down: sudden falls of the load (`falls.rs`), and hysteresis (`hysteresis.rs`), whose
//!   deadband follows the measured dips of the load (`dips.rs`). `fluctuation.rs` decides which changes of the load
//!   are significant.
//! - What survives a restart of the operator (`checkpoint.rs`).
//!
//! Constants without a stated source were tuned on public load traces and synthetic curves; see
//! `docs/benchmarks.md`.

mod checkpoint;
mod demand;
mod dips;
mod falls;
mod fluctuation;
mod forecaster;
mod headroom;
mod hysteresis;
mod node_capacity;
mod seasonal;
mod sizing;
mod start_time;

use std::time::Duration;

pub use self::checkpoint::Checkpoint;
use self::{
    checkpoint::CheckpointTracker,
    demand::DemandEstimator,
    dips::DipTracker,
    falls::FallDetector,
    fluctuation::Fluctuation,
    forecaster::{Conditions, Forecaster},
    hysteresis::{Hysteresis, Noise},
    node_capacity::NodeCapacity,
    seasonal::SeasonalModel,
    sizing::{Requirement, Sizing},
    start_time::StartTimeEstimator,
};
use crate::{
    Decision, Forecast, Observation, Policy,
    window::{MAX_GAP, SlidingMax},
};

/// Length of one sampling interval, called a step. The load is aggregated into one sample per step.
const STEP: Duration = Duration::from_secs(5);
/// Minimum headroom, as a fraction of the demand. With less headroom, new clients need several attempts to
/// reach a node with a free connection slot.
const MIN_HEADROOM_FRACTION: f64 = 0.02;
/// Maximum short-term forecast, as a multiple of the demand. A jump is over within seconds, so its pace says
/// little about the whole horizon.
const MAX_EXTRAPOLATED_MULTIPLE: f64 = 2.5;
/// Factor by which the learned weights and forecast errors are multiplied in every step, so that old samples fade.
/// The time constant is two days.
const LEARNING_DECAY: f64 = 1.0 - 1.0 / 34_560.0;
/// Period over which the peak demand is measured. It is shorter than a day, so that the room has time to
/// scale down before a peak is 24 hours old.
const PEAK_WINDOW: Duration = Duration::from_hours(23);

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
    /// Returns the replica count for a room without load history, which starts with 25% headroom.
    pub(crate) fn initial_replicas(self, policy: &Policy, clients: u32) -> u32 {
        let nodes = (1.25 * f64::from(clients) / f64::from(policy.max_connections.max(1))).ceil() as u32;
        nodes.saturating_add(self.node_failures)
    }
}

/// Autoscaler state for one room that is scaled to meet a waiting-time [`Objective`].
#[derive(Clone, Debug, Default)]
pub(crate) struct ObjectiveScaler {
    fluctuation: Fluctuation,
    falls: FallDetector,
    demand: DemandEstimator,
    peak_demand: SlidingMax<f64>,
    node_capacity: NodeCapacity,
    start_time: StartTimeEstimator,
    forecaster: Forecaster,
    seasonal: SeasonalModel,
    /// Demand that the seasonal model expects within the forecast horizon, or 0 if it expects no rush.
    seasonal_forecast: f64,
    dips: DipTracker,
    hysteresis: Hysteresis,
    /// Slack after the latest decision. See [`headroom::ForecastOutcome::slack`].
    slack: f64,
    /// Replica counts that the load recently required. The room does not scale down below their maximum.
    recent_targets: SlidingMax<u32>,
    checkpoint_tracker: CheckpointTracker,
    last_observed: Option<Duration>,
    /// End of the stabilization window after the start of the observations.
    starting_until: Duration,
    /// Whether the room was less than half full in that window, and has not been full since.
    may_have_started_in_outage: bool,
}

impl ObjectiveScaler {
    pub(crate) fn decide(
        &mut self,
        policy: &Policy,
        objective: &Objective,
        observation: &Observation,
        now: Duration,
    ) -> Decision {
        if self.last_observed.replace(now).is_none_or(|last| now.saturating_sub(last) > MAX_GAP) {
            self.start_observing(policy, now);
        }
        let is_full = is_full(observation, policy);
        self.may_have_started_in_outage &= !is_full;
        self.observe(policy, objective, observation, is_full, now);
        let requirement = self.requirement(is_full, now);

        let clients_per_node = self.node_capacity.clients(policy.max_connections);
        let peak = requirement.peak_demand.max(self.seasonal_forecast);
        let sizing = Sizing::new(policy, objective, clients_per_node, peak);

        let replicas = self.choose_replicas(&requirement, &sizing, observation, now);
        let forecast_with_headroom = requirement.forecast.expected + self.headroom(requirement.peak_demand);
        self.slack = (sizing.capacity(replicas) - forecast_with_headroom).max(0.0);
        let reason = if replicas == observation.replicas {
            String::new()
        } else {
            sizing.explain(&requirement, replicas)
        };
        Decision { replicas, reason, forecast: Some(requirement.forecast), scale_up_blocked_reason: None }
    }

    /// Returns how long before a known deadline a node must be requested.
    pub(crate) fn lead_time(&self, now: Duration) -> Duration {
        self.start_time.upper_estimate(now) + 2 * STEP
    }

    /// Resets the short-term state after a start or a gap in the observations.
    ///
    /// The load may have fallen suddenly in the meantime, so the room keeps its nodes as it does after a fall.
    fn start_observing(&mut self, policy: &Policy, now: Duration) {
        self.falls.start_stabilization(policy, now);
        self.starting_until = now + policy.scale_down_window;
        self.demand = DemandEstimator::default();
        self.forecaster.clear_history();
        self.seasonal.clear_current_slot();
        self.start_time.clear_pending();
    }

    /// Returns how far ahead the demand is forecast. Besides the start time of a node, a decision takes up to
    /// one step, and clients need another step to reach the new node.
    fn horizon(&self) -> Duration {
        self.start_time.estimate() + 2 * STEP
    }

    /// Updates all estimates and forecasts with `observation`.
    fn observe(
        &mut self,
        policy: &Policy,
        objective: &Objective,
        observation: &Observation,
        is_full: bool,
        now: Duration,
    ) {
        self.start_time.observe(observation, now);
        self.node_capacity.observe(observation, policy.max_connections, is_full, now);
        let clients = self.falls.observe(policy, observation, &self.fluctuation, now);
        self.fluctuation.observe(clients, now);
        let steps = self.demand.observe(clients, observation, is_full, &self.fluctuation, now);
        let Some(&demand) = steps.last() else { return };
        let horizon = self.horizon();
        let clients_per_node = self.node_capacity.clients(policy.max_connections);

        // If the autoscaler started during an outage, the returning clients are neither a surge nor a rush.
        let load_nodes = observation.replicas.saturating_sub(objective.node_failures);
        let is_half_empty = demand < f64::from(load_nodes) * clients_per_node / 2.0;
        self.may_have_started_in_outage =
            now < self.starting_until && (self.may_have_started_in_outage || is_half_empty);
        if self.may_have_started_in_outage {
            self.forecaster.clear_history();
            self.seasonal.clear_current_slot();
        }

        self.dips.observe(demand, now);
        let rise_within_horizon = demand - self.forecaster.earlier_demand().unwrap_or(demand);
        self.seasonal.observe(demand, rise_within_horizon, &self.fluctuation, now);
        self.seasonal_forecast = self.seasonal.forecast(demand, now, horizon);
        let conditions = Conditions {
            horizon,
            typical_load: self.fluctuation.typical_load(),
            may_be_held: self.falls.is_stabilizing(now),
            seasonal_forecast: self.seasonal_forecast,
            allowed_waiting: objective.waiting_percent / 100.0,
            slack: self.slack,
        };
        self.forecaster.update(&steps, conditions, now);
        self.check_for_unsaved_changes(now);
    }

    /// Returns the capacity that the room needs in addition to the short-term forecast.
    ///
    /// The headroom for forecast errors exceeds the day's peak only by the room's normal fluctuation. A room
    /// therefore stops growing once it serves a new peak.
    fn headroom(&self, peak_demand: f64) -> f64 {
        let demand = self.demand.estimate();
        let max_headroom = (peak_demand - demand).max(self.fluctuation.significant_change(demand));
        let prediction = self.forecaster.prediction();
        prediction.headroom.min(max_headroom).max(prediction.spare_for_trend)
    }

    fn requirement(&mut self, is_full: bool, now: Duration) -> Requirement {
        let (demand, horizon) = (self.demand.estimate(), self.horizon());
        let peak_demand = self.peak_demand.push(demand, now, PEAK_WINDOW);
        let rise = self.forecaster.prediction().rise;

        let max_expected = MAX_EXTRAPOLATED_MULTIPLE * demand;
        let mut expected = (demand + rise).min(max_expected);
        let demand_capacity = demand * (1.0 + MIN_HEADROOM_FRACTION);
        let mut capacity = (expected + self.headroom(peak_demand)).max(demand_capacity);
        // The size of a rush varies from day to day because of random arrivals. The headroom covers that variation.
        let seasonal_headroom = (MIN_HEADROOM_FRACTION * self.seasonal_forecast)
            .max(fluctuation::max_random_change(self.seasonal_forecast));
        let seasonal_capacity = self.seasonal_forecast + seasonal_headroom;
        let is_seasonal = seasonal_capacity > capacity;
        if is_seasonal {
            expected = self.seasonal_forecast;
            capacity = seasonal_capacity;
        }
        if let Some(extrapolated) = self.demand.extrapolate_overload(horizon) {
            expected = expected.max(extrapolated.min(max_expected));
            capacity = capacity.max(expected);
        }
        let forecast = Forecast { demand, horizon, expected, headroom: capacity - expected };
        let min_capacity = seasonal_capacity.max(demand_capacity);
        Requirement { forecast, min_capacity, peak_demand, is_seasonal, is_full }
    }

    /// Returns the noise for which the room retains nodes. It retains none for a load that is not steady, because staying
    /// sized for the peaks of such a load would cost too much.
    fn noise(&self) -> Noise {
        if !self.fluctuation.is_steady() {
            return Noise::default();
        }
        Noise { typical_load: self.fluctuation.typical_load(), dip_depth: self.dips.depth() }
    }

    /// Scales up at once, and scales down only if the lower load can be trusted to last.
    fn choose_replicas(
        &mut self,
        requirement: &Requirement,
        sizing: &Sizing<'_>,
        observation: &Observation,
        now: Duration,
    ) -> u32 {
        let (policy, replicas) = (sizing.policy, observation.replicas);
        let target = sizing.replicas(hysteresis::target_capacity(requirement));
        let recent_target = self.recent_targets.push(target, now, falls::detection_period(policy));
        let headroom = self.headroom(requirement.peak_demand);
        let retained = self.hysteresis.retained_capacity(requirement, headroom, self.noise(), now);
        // The short-term forecast and its headroom must not add nodes while the load falls.
        let may_scale_up_for_forecast = self.falls.is_rising() || requirement.is_full;
        let needed =
            if may_scale_up_for_forecast { requirement.capacity() } else { requirement.min_capacity };
        if sizing.replicas(needed) > replicas {
            self.hysteresis.record_scale_up(requirement, now);
            return target;
        }
        let may_scale_down = observation.is_healthy_and_fully_reported()
            && self.demand.is_known(now)
            && !self.falls.is_stabilizing(now);
        let lowest = if may_scale_down { recent_target.max(sizing.replicas(retained)) } else { replicas };
        lowest.min(replicas).min(policy.max)
    }
}

/// Returns whether the whole room is rejecting clients. Headroom is small by design, so individual nodes are
/// often full.
fn is_full(observation: &Observation, policy: &Policy) -> bool {
    let mut nodes = observation.accepting_nodes();
    nodes.clone().any(|load| load.is_overrun)
        && nodes.all(|load| load.is_overrun || load.connections >= policy.max_connections)
}

#[cfg(test)]
mod tests;
