//! Detects sudden falls of the connection count.
//!
//! Users do not leave all at once. A sudden fall usually means that clients were cut off and are about to
//! return, so the clients still count as demand, and the room keeps its nodes for the stabilization window.

use std::time::Duration;

use crate::{Observation, Policy, window::SlidingMax};

/// Period over which a fall is measured, unless the stabilization window is shorter.
const DETECTION_PERIOD: Duration = Duration::from_secs(60);
/// Minimum size of a significant change, as a fraction of the load.
const MIN_CHANGE_FRACTION: f64 = 0.05;
/// Minimum size of a significant change, in standard deviations of a Poisson-distributed client count.
const MIN_CHANGE_SIGMAS: f64 = 4.0;
/// Minimum size of a significant change, as a multiple of the room's mean fall per detection period.
const MIN_CHANGE_MEAN_FALLS: f64 = 12.0;
/// A fall by this fraction of the load is sudden, however much the room's load fluctuates.
const OUTAGE_FRACTION: f64 = 2.0 / 3.0;
/// Time constant of the mean fall, in observations. The room is observed once per second.
const MEAN_FALL_OBSERVATIONS: f64 = 3.0 * 3_600.0;

/// Returns the period over which a fall is measured.
///
/// Every scale-down is delayed by this period, so that no node is removed before a fall has been detected.
pub(super) fn detection_period(policy: &Policy) -> Duration {
    DETECTION_PERIOD.min(policy.scale_down_window)
}

/// How much a room's load normally fluctuates.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Fluctuation {
    /// Exponential moving average of the fall per detection period, in clients.
    mean_fall: f64,
}

impl Fluctuation {
    /// Returns the number of clients by which a load of `clients` must change to stand out from the room's
    /// normal fluctuation.
    pub(super) fn significant_change(self, clients: f64) -> f64 {
        (MIN_CHANGE_FRACTION * clients)
            .max(MIN_CHANGE_SIGMAS * clients.sqrt())
            .max(MIN_CHANGE_MEAN_FALLS * self.mean_fall)
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct FallDetector {
    recent_connections: SlidingMax<f64>,
    fluctuation: Fluctuation,
    /// Connection counts from before the recent sudden falls.
    levels_before_falls: SlidingMax<f64>,
    /// The maximum of `levels_before_falls`, or 0 if no sudden fall is recent.
    held_level: f64,
    stabilizing_until: Duration,
}

impl FallDetector {
    /// Records an observation. Returns the number of connected clients, including the clients that were lost
    /// in a recent sudden fall.
    pub(super) fn observe(&mut self, policy: &Policy, observation: &Observation, now: Duration) -> f64 {
        let connected = observation.total_connections() as f64;
        let period = detection_period(policy);
        let recent_peak = self.recent_connections.push(connected, now, period);
        let threshold = self.fluctuation.significant_change(recent_peak).min(OUTAGE_FRACTION * recent_peak);
        // Clip the sample, so that one outage does not make the next outage look normal.
        let sample = (recent_peak - connected).min(threshold);
        self.fluctuation.mean_fall += (sample - self.fluctuation.mean_fall) / MEAN_FALL_OBSERVATIONS;

        // Clients may be unable to return to an unhealthy room, so an earlier fall lasts until it is healthy.
        let level_before =
            if observation.is_healthy { recent_peak } else { recent_peak.max(self.held_level) };
        let has_fallen = level_before - connected > threshold;
        if has_fallen {
            self.start_stabilization(policy, now);
        }
        // A fall is still detected for one period after it ended, so the level is held for one period less.
        self.held_level = self.levels_before_falls.push(
            if has_fallen { level_before } else { 0.0 },
            now,
            policy.scale_down_window - period,
        );
        connected.max(self.held_level)
    }

    pub(super) fn start_stabilization(&mut self, policy: &Policy, now: Duration) {
        self.stabilizing_until = now + policy.scale_down_window;
    }

    /// Returns whether the room must keep its nodes because of a recent sudden fall.
    pub(super) fn is_stabilizing(&self, now: Duration) -> bool {
        now < self.stabilizing_until
    }

    pub(super) fn fluctuation(&self) -> Fluctuation {
        self.fluctuation
    }
}
