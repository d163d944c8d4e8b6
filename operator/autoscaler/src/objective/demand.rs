//! Estimates demand: the number of clients that want to be connected.
//!
//! Demand equals the connection count, except while the room is full or the clients of a lost node are
//! reconnecting. Samples from such periods are buffered, and are interpolated once demand can be observed
//! again.

use std::time::Duration;

use super::{HALF_LIFE_STEPS, STEP};
use crate::Observation;

/// Time that clients are given to reconnect after their node is lost. Demand is treated as unknown during
/// this time.
const RECONNECT_PERIOD: Duration = Duration::from_secs(30);
/// Time that waiting clients need to connect once the room is no longer full.
const BACKLOG_DRAIN_PERIOD: Duration = Duration::from_secs(3);
/// Maximum number of 5-second steps that are buffered while demand cannot be observed, for example because
/// the room is full.
///
/// Once this limit is reached, the connection count is taken as the demand. Without a limit, the buffer could
/// grow for days in a room that is full at its maximum size.
const MAX_PENDING_STEPS: usize = 360;
/// Number of recent time steps used to measure how fast demand was growing before the room became full.
const TREND_STEPS: usize = 3;
/// Maximum time for which the growth of demand is extrapolated while the room is full.
const MAX_EXTRAPOLATION: Duration = Duration::from_secs(120);
/// How long a measured node capacity stays valid. After this time, nodes are assumed to reach the configured
/// connection limit again.
const OBSERVED_CAPACITY_TTL: Duration = Duration::from_secs(6 * 3_600);

/// Estimates the number of clients that want to be connected, including clients that are waiting.
#[derive(Clone, Debug, Default)]
pub(super) struct DemandEstimator {
    connected: f64,
    serving: usize,
    /// Peak connection count in the current 5-second step. Using the peak avoids undercounting while clients
    /// move between nodes.
    step_peak: f64,
    /// End of the current 5-second sampling step, or `None` before the first observation.
    step_end: Option<Duration>,
    /// Demand, in clients, of the latest 5-second steps for which it is known. The newest step comes first.
    known_demand: [Option<f64>; TREND_STEPS + 1],
    /// Peak connection count of each 5-second step during which demand could not be observed, for example
    /// because the room was full. The demand of these steps is interpolated later.
    pending_steps: Vec<f64>,
    unknown_until: Duration,
    full_since: Option<Duration>,
    /// Whether the room has been full at any time since demand was last known.
    was_full: bool,
    observed_capacity: Option<ObservedCapacity>,
    /// Exponentially weighted sum of the number of clients over all time steps.
    total_client_steps: f64,
    /// Exponentially weighted sum of the number of waiting clients over all time steps.
    waiting_client_steps: f64,
}

/// The number of clients per node, measured when the room was last full.
///
/// This is below the configured connection limit if the nodes ran short of memory.
#[derive(Clone, Copy, Debug)]
struct ObservedCapacity {
    clients: f64,
    limit: u32,
    at: Duration,
}

impl DemandEstimator {
    /// Records an observation, and returns the demand (in clients) of each 5-second step that is now
    /// complete.
    ///
    /// `limit` is the configured connection limit per node. Returns `None` if the current step has not ended,
    /// or if demand cannot be observed yet.
    pub(super) fn observe(
        &mut self,
        observation: &Observation,
        limit: u32,
        is_full: bool,
        now: Duration,
    ) -> Option<Vec<f64>> {
        let connections = observation.nodes.iter().flatten().map(|load| u64::from(load.connections));
        self.connected = connections.sum::<u64>() as f64;
        let serving = observation.accepting_nodes().count();
        // After the operator starts, the nodes' first reports arrive one by one.
        let expected = if self.step_end.is_none() { usize::MAX } else { self.serving };
        if serving < expected.min(observation.replicas as usize) || serving == 0 {
            self.unknown_until = now + RECONNECT_PERIOD;
        }
        self.serving = serving;
        if is_full {
            self.unknown_until = self.unknown_until.max(now + BACKLOG_DRAIN_PERIOD);
            self.full_since.get_or_insert(now);
            self.was_full = true;
            self.observed_capacity =
                Some(ObservedCapacity { clients: self.connected / serving as f64, limit, at: now });
        } else {
            self.full_since = None;
            self.observed_capacity
                .take_if(|capacity| capacity.limit != limit || now - capacity.at > OBSERVED_CAPACITY_TTL);
            if let Some(capacity) = &mut self.observed_capacity {
                let most = observation.accepting_nodes().map(|load| load.connections).max().unwrap_or(0);
                capacity.clients = capacity.clients.max(most.into());
            }
        }
        self.step_peak = self.step_peak.max(self.connected);
        let ends = *self.step_end.get_or_insert(now);
        if now < ends {
            return None;
        }
        self.step_end = Some((ends + STEP).max(now));
        self.pending_steps.push(std::mem::take(&mut self.step_peak));
        (now >= self.unknown_until || self.pending_steps.len() >= MAX_PENDING_STEPS)
            .then(|| self.interpolate_pending_steps())
    }

    /// Estimates the demand of the buffered time steps, during which it could not be observed. Clears the
    /// buffer and returns the estimates.
    ///
    /// Demand is interpolated linearly between the last known value and the latest step. An estimate is never
    /// lower than the step's connection count.
    fn interpolate_pending_steps(&mut self) -> Vec<f64> {
        let mut steps = std::mem::take(&mut self.pending_steps);
        let (count, to) = (steps.len() as f64, steps.last().copied().unwrap_or_default());
        let from = self.known_demand[0].unwrap_or(to);
        // Clients count as waiting only if the room was full. Otherwise, nodes were not reporting or clients
        // were reconnecting.
        let was_full = std::mem::take(&mut self.was_full);
        for (at, clients) in steps.iter_mut().enumerate() {
            let decay = 1.0 - std::f64::consts::LN_2 / HALF_LIFE_STEPS;
            // For the waiting time, assume that all current clients arrived at the start of the pending
            // steps.
            self.waiting_client_steps =
                self.waiting_client_steps * decay + if was_full { (to - *clients).max(0.0) } else { 0.0 };
            self.total_client_steps = self.total_client_steps * decay + to.max(*clients);
            *clients = clients.max(from + (to - from) * (at + 1) as f64 / count);
            self.known_demand.rotate_right(1);
            self.known_demand[0] = Some(*clients);
        }
        steps
    }

    /// Returns the estimated fraction of client time spent waiting for a connection. Recent samples have more
    /// weight.
    pub(super) fn waiting_fraction(&self) -> f64 {
        self.waiting_client_steps / self.total_client_steps.max(1.0)
    }

    pub(super) fn connected(&self) -> f64 {
        self.connected
    }

    /// Returns the estimated number of clients that currently want to be connected.
    ///
    /// While the room is full, rejected clients cannot be counted. The estimate then extrapolates the growth
    /// from before the room filled up, to at most twice the last known demand.
    pub(super) fn estimate(&self, now: Duration) -> f64 {
        let last = self.known_demand[0].unwrap_or_default();
        let Some(full_since) = self.full_since else { return self.connected.max(last) };
        let rise = self.known_demand[TREND_STEPS]
            .map_or(0.0, |earlier| (last - earlier).max(0.0) / TREND_STEPS as f64);
        let beyond = rise * (now - full_since).min(MAX_EXTRAPOLATION).div_duration_f64(STEP);
        self.connected.max(last + beyond.min(last))
    }

    /// Returns the number of clients that one node can hold.
    ///
    /// This is `max_connections`, unless the measured capacity is below 90% of that limit.
    pub(super) fn node_capacity(&self, max_connections: u32) -> f64 {
        let max = f64::from(max_connections.max(1));
        // A room counts as full slightly before all its slots are taken, so ignore small shortfalls.
        self.observed_capacity
            .map(|capacity| capacity.clients)
            .filter(|capacity| (1.0..0.9 * max).contains(capacity))
            .unwrap_or(max)
    }
}
