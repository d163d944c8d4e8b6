//! Checks whether added nodes have lowered the CPU usage per node.
//!
//! Only the work for a node's own clients is divided among the nodes. Every node also applies every message of the
//! room. If that work dominates, each new node is as busy as the others, and a CPU target or a delay limit would grow
//! the room to its maximum.

use std::time::Duration;

use crate::Observation;

/// Time from the last change in the number of serving nodes until their CPU usage is judged. Clients are rebalanced
/// within this time.
const SETTLING_TIME: Duration = Duration::from_secs(30);
/// Time for which the measurements must contradict a verdict before more nodes are tried again. Otherwise, each burst of
/// messages would add nodes.
const RETRY_DELAY: Duration = Duration::from_mins(2);
/// Time after the last overload for which comparisons and verdicts remain valid. It spans the pauses between bursts.
const OVERLOAD_MEMORY: Duration = Duration::from_mins(15);
/// Time after the last overload for which a verdict is reported. It keeps the report stable while the CPU usage hovers
/// around its target.
const REPORT_PERIOD: Duration = Duration::from_secs(60);
/// Time constant of the exponential moving average of the usage.
const SMOOTHING_TIME: Duration = Duration::from_secs(5);
/// Factor by which the number of nodes or the load must grow for the change to stand out from measurement noise.
const SIGNIFICANT_GROWTH: f64 = 1.25;
/// Minimum drop in the CPU usage per node for added nodes to have helped, as a fraction of the drop under linear scaling.
const MIN_RELIEF_FRACTION: f64 = 0.25;

/// How far a room may grow to lower its CPU usage or its processing delay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CpuGrowth {
    Unlimited,
    /// The room may have up to this many nodes, and there is no problem to report.
    UpTo(u32),
    /// The room is overloaded, but growing to `nodes` did not help.
    Futile {
        nodes: u32,
        measurements: String,
    },
}

/// The mean CPU usage of the serving nodes, and the load of the whole room.
#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    nodes: u32,
    millicores_per_node: f64,
    connections: f64,
    deliveries: f64,
}

/// Compares a room's CPU usage before and after nodes were added.
#[derive(Clone, Debug, Default)]
pub(crate) struct CpuRelief {
    /// The moving average of the usage, and the time of its last update.
    average: Option<(Usage, Duration)>,
    nodes_changed_at: Duration,
    overloaded_at: Option<Duration>,
    /// The usage before the added nodes began to serve.
    baseline: Usage,
    state: State,
}

#[derive(Clone, Copy, Debug, Default)]
enum State {
    /// The room has not been overloaded recently, so added nodes are not judged.
    #[default]
    Idle,
    /// The room may grow until it has enough added nodes for a verdict.
    Growing,
    /// More nodes did not help, but the measurements have changed since. The room tries the smallest step that allows a verdict.
    Retrying,
    Futile {
        /// The usage with the added nodes.
        after: Usage,
        /// Last time at which the load was not significantly higher, and the added nodes still did not help.
        confirmed_at: Duration,
    },
}

impl CpuRelief {
    /// `is_overloaded` says whether the CPU usage or the processing delay of the serving nodes is too high.
    pub(crate) fn observe(
        &mut self,
        observation: &Observation,
        is_overloaded: bool,
        now: Duration,
    ) -> CpuGrowth {
        if let Some(current) = Usage::of(observation) {
            let average = self.update_average(current, now);
            if is_overloaded {
                self.overloaded_at = Some(now);
            }
            self.confirm_verdict(average, now);
            if let Some(state) = self.state_for_new_baseline(average, now) {
                self.state = state;
                self.baseline = current.busier(average);
            } else if self.is_ready_for_verdict(average, now) {
                self.judge(current, average, now);
            }
        }
        self.allowed_growth(now)
    }

    fn confirm_verdict(&mut self, average: Usage, now: Duration) {
        let State::Futile { after, confirmed_at } = &mut self.state else { return };
        let is_relieved = average.nodes >= after.nodes && average.is_relieved_since(self.baseline);
        if !is_relieved && !average.has_higher_load_or_cpu_than(after.max(self.baseline)) {
            *confirmed_at = now;
        }
    }

    /// Returns the state in which a new comparison starts from the current usage, or `None` to keep the baseline.
    fn state_for_new_baseline(&self, average: Usage, now: Duration) -> Option<State> {
        if !self.was_overloaded_within(OVERLOAD_MEMORY, now) || average.millicores_per_node == 0.0 {
            return Some(State::Idle);
        }
        match self.state {
            State::Idle => Some(State::Growing),
            State::Growing | State::Retrying => {
                // While small steps add up, the baseline is retained.
                let has_added_nodes = average.nodes > self.baseline.nodes;
                let is_comparable = has_added_nodes && !average.has_higher_load_or_cpu_than(self.baseline);
                (!is_comparable).then_some(self.state)
            }
            State::Futile { after, confirmed_at } => {
                let has_more_clients =
                    average.connections > SIGNIFICANT_GROWTH * after.max(self.baseline).connections;
                (has_more_clients || now > confirmed_at + RETRY_DELAY).then_some(State::Retrying)
            }
        }
    }

    fn was_overloaded_within(&self, period: Duration, now: Duration) -> bool {
        self.overloaded_at.is_some_and(|at| now < at + period)
    }

    /// Returns the smallest number of nodes whose effect can be told from noise.
    fn nodes_for_verdict(&self) -> u32 {
        (SIGNIFICANT_GROWTH * f64::from(self.baseline.nodes)).ceil() as u32
    }

    fn is_ready_for_verdict(&self, average: Usage, now: Duration) -> bool {
        matches!(self.state, State::Growing | State::Retrying)
            && average.nodes >= self.nodes_for_verdict()
            && now >= self.nodes_changed_at + SETTLING_TIME
    }

    fn judge(&mut self, current: Usage, average: Usage, now: Duration) {
        if average.is_relieved_since(self.baseline) {
            self.state = State::Growing;
            self.baseline = current.busier(average);
        } else {
            self.state = State::Futile { after: average, confirmed_at: now };
        }
    }

    fn allowed_growth(&self, now: Duration) -> CpuGrowth {
        let (before, serving) = (self.baseline, self.average.map_or(0, |(average, _)| average.nodes));
        match self.state {
            State::Idle => CpuGrowth::Unlimited,
            State::Growing if serving < self.nodes_for_verdict() => CpuGrowth::Unlimited,
            State::Growing | State::Retrying => CpuGrowth::UpTo(self.nodes_for_verdict()),
            State::Futile { after, .. } if !self.was_overloaded_within(REPORT_PERIOD, now) => {
                CpuGrowth::UpTo(after.nodes)
            }
            State::Futile { after, .. } => CpuGrowth::Futile {
                nodes: after.nodes,
                measurements: format!(
                    "growing from {} to {} nodes did not lower the CPU usage per node enough for the load ({:.0}m before, \
                     {:.0}m after)",
                    before.nodes, after.nodes, before.millicores_per_node, after.millicores_per_node
                ),
            },
        }
    }

    fn update_average(&mut self, current: Usage, now: Duration) -> Usage {
        let (previous, updated_at) = self.average.unwrap_or((current, now));
        if previous.nodes != current.nodes {
            self.nodes_changed_at = now;
        }
        // After a scale-down, the average of the larger room would be a wrong baseline.
        let previous = if current.nodes < previous.nodes { current } else { previous };
        let weight = now.saturating_sub(updated_at).div_duration_f64(SMOOTHING_TIME).min(1.0);
        let average = current.combine(previous, |current, previous| previous + weight * (current - previous));
        self.average = Some((average, now));
        average
    }
}

impl Usage {
    /// Returns `None` if no node is serving.
    fn of(observation: &Observation) -> Option<Self> {
        let (nodes, connections) = observation.count_nodes_and_connections();
        let millicores: f64 = observation.accepting_nodes().map(|load| f64::from(load.cpu)).sum();
        (nodes > 0).then(|| Self {
            nodes,
            millicores_per_node: millicores / f64::from(nodes),
            connections: connections as f64,
            deliveries: observation.accepting_nodes().map(|load| f64::from(load.deliveries)).sum(),
        })
    }

    /// Applies `combine` to each pair of measurements. The result has the number of nodes of `self`.
    fn combine(self, other: Self, combine: impl Fn(f64, f64) -> f64) -> Self {
        Self {
            nodes: self.nodes,
            millicores_per_node: combine(self.millicores_per_node, other.millicores_per_node),
            connections: combine(self.connections, other.connections),
            deliveries: combine(self.deliveries, other.deliveries),
        }
    }

    /// Returns the usage with the higher CPU usage. Of the current and the average usage, that is the one that follows a
    /// rise at once, and ignores a brief lull.
    fn busier(self, other: Self) -> Self {
        if self.millicores_per_node >= other.millicores_per_node { self } else { other }
    }

    /// Returns the higher of each measurement.
    fn max(self, other: Self) -> Self {
        self.combine(other, f64::max)
    }

    /// Returns the factor by which the connections or the deliveries have grown, whichever is larger.
    fn load_growth_since(self, earlier: Self) -> f64 {
        let growth = |now: f64, earlier: f64| now / earlier.max(1.0);
        growth(self.connections, earlier.connections).max(growth(self.deliveries, earlier.deliveries))
    }

    fn has_higher_load_or_cpu_than(self, earlier: Self) -> bool {
        self.load_growth_since(earlier) > SIGNIFICANT_GROWTH
            || self.millicores_per_node > SIGNIFICANT_GROWTH * earlier.millicores_per_node
    }

    /// Returns whether the nodes that were added since `earlier` have lowered the CPU usage per node.
    ///
    /// The earlier usage is scaled by the change of the load. Throttled nodes that stay at their CPU limit have therefore
    /// been relieved if the room now delivers more, and the end of a burst of messages is not credited to the added nodes.
    fn is_relieved_since(self, earlier: Self) -> bool {
        let has_burst_ended = SIGNIFICANT_GROWTH * self.deliveries < earlier.deliveries;
        let load_ratio = if has_burst_ended {
            self.deliveries / earlier.deliveries
        } else {
            self.load_growth_since(earlier).max(1.0)
        };
        let without_added_nodes = earlier.millicores_per_node * load_ratio;
        let with_linear_scaling = without_added_nodes * f64::from(earlier.nodes) / f64::from(self.nodes);
        without_added_nodes - self.millicores_per_node
            >= MIN_RELIEF_FRACTION * (without_added_nodes - with_linear_scaling)
    }
}
