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
/// Time for which the load must stay higher before more nodes are tried again. Otherwise, each burst would add nodes.
const RETRY_DELAY: Duration = Duration::from_mins(2);
/// Time constant of the exponential moving average of the usage.
const SMOOTHING_TIME: Duration = Duration::from_secs(5);
/// Factor by which the number of nodes or the load must grow for the change to stand out from measurement noise.
const SIGNIFICANT_GROWTH: f64 = 1.25;
/// Added nodes have helped if the CPU usage per node fell by at least this fraction of the fall that perfectly
/// divisible work would show.
const MIN_RELIEF_FRACTION: f64 = 0.25;

/// Whether a room may add nodes to lower its CPU usage or its processing delay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CpuGrowth {
    Allowed,
    /// The effect of the last added nodes is not known yet.
    Settling,
    /// The last added nodes did not help. The text has the measurements.
    Futile(String),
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
    /// The usage before the added nodes began to serve.
    baseline: Usage,
    /// The usage with the added nodes, if they did not help.
    unrelieved: Option<Usage>,
    /// Last time at which the load was not significantly above `unrelieved`.
    unrelieved_at: Duration,
}

impl CpuRelief {
    pub(crate) fn observe(&mut self, observation: &Observation, now: Duration) -> CpuGrowth {
        let Some(current) = Usage::of(observation) else { return CpuGrowth::Allowed };
        let average = self.update_average(current, now);

        let has_added_nodes = current.nodes > self.baseline.nodes && self.baseline.millicores_per_node > 0.0;
        // A higher load may consist of work that more nodes do divide.
        let has_load_grown = match self.unrelieved {
            None => average.has_grown_since(self.baseline),
            Some(unrelieved) => {
                if !average.has_grown_since(unrelieved) {
                    self.unrelieved_at = now;
                }
                now > self.unrelieved_at + RETRY_DELAY
            }
        };
        if !has_added_nodes || has_load_grown {
            return self.restart_from(current.max(average));
        }
        if let Some(unrelieved) = self.unrelieved {
            return self.futile(unrelieved);
        }
        // The baseline is retained, so that small steps add up.
        if f64::from(current.nodes) < SIGNIFICANT_GROWTH * f64::from(self.baseline.nodes) {
            return CpuGrowth::Allowed;
        }
        if now < self.nodes_changed_at + SETTLING_TIME {
            return CpuGrowth::Settling;
        }
        if average.is_relieved_since(self.baseline) {
            return self.restart_from(current.max(average));
        }
        self.unrelieved = Some(average);
        self.unrelieved_at = now;
        self.futile(average)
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

    fn restart_from(&mut self, baseline: Usage) -> CpuGrowth {
        self.baseline = baseline;
        self.unrelieved = None;
        CpuGrowth::Allowed
    }

    fn futile(&self, after: Usage) -> CpuGrowth {
        let before = self.baseline;
        CpuGrowth::Futile(format!(
            "growing from {} to {} nodes did not lower the CPU usage per node ({:.0}m before, {:.0}m after)",
            before.nodes, after.nodes, before.millicores_per_node, after.millicores_per_node
        ))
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

    /// Returns the higher of each measurement. As a baseline, it neither lags behind a rise nor follows a brief lull.
    fn max(self, other: Self) -> Self {
        self.combine(other, f64::max)
    }

    /// Returns the factor by which the connections or the deliveries have grown, whichever is larger.
    fn load_growth_since(self, earlier: Self) -> f64 {
        let growth = |now: f64, earlier: f64| now / earlier.max(1.0);
        growth(self.connections, earlier.connections).max(growth(self.deliveries, earlier.deliveries))
    }

    fn has_grown_since(self, earlier: Self) -> bool {
        self.load_growth_since(earlier) > SIGNIFICANT_GROWTH
            || self.millicores_per_node > SIGNIFICANT_GROWTH * earlier.millicores_per_node
    }

    /// Returns whether the nodes that were added since `earlier` have lowered the CPU usage per node.
    ///
    /// The earlier usage is scaled by the growth of the load. Throttled nodes that stay at their CPU limit have therefore
    /// been relieved if the room now delivers more.
    fn is_relieved_since(self, earlier: Self) -> bool {
        let without_added_nodes = earlier.millicores_per_node * self.load_growth_since(earlier).max(1.0);
        let if_divisible = without_added_nodes * f64::from(earlier.nodes) / f64::from(self.nodes);
        without_added_nodes - self.millicores_per_node
            >= MIN_RELIEF_FRACTION * (without_added_nodes - if_divisible)
    }
}
