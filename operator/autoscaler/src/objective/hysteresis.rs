//! Keeps the fluctuation of a load from scaling the room down and up again.
//!
//! Users come and go at random, so the client count is modelled as Poisson-distributed. Its standard
//! deviation, σ, is the square root of the demand.

use std::time::Duration;

use super::{PEAK_WINDOW, fluctuation, sizing::Requirement};
use crate::{Forecast, window::SlidingMax};

/// How far the demand must fall below its peak before it counts as declining, in σ.
///
/// A constant load stays within about 4σ on either side of its mean.
const DEADBAND_SIGMAS: f64 = 10.0;

/// Returns the capacity that a room gets when it is scaled: the required capacity plus 1σ, so that the next
/// fluctuation does not scale it again.
pub(super) fn target_capacity(requirement: &Requirement) -> f64 {
    requirement.capacity() + sigma(requirement)
}

fn sigma(requirement: &Requirement) -> f64 {
    requirement.forecast.demand.sqrt()
}

/// A deadband between a scale-up and the next scale-down. Once the demand has fallen through the deadband, the
/// room follows it down closely until the next scale-up.
#[derive(Clone, Debug, Default)]
pub(super) struct Hysteresis {
    /// The demand since the last scale-up. Its peak is the upper end of the deadband.
    demand_since_scale_up: SlidingMax<f64>,
    recent_capacities: SlidingMax<f64>,
}

impl Hysteresis {
    /// Moves the deadband to the current demand.
    ///
    /// A forecast rise that random arrivals could explain counts as demand. Otherwise, the room would undo the scale-up
    /// as soon as that forecast has passed.
    pub(super) fn record_scale_up(&mut self, requirement: &Requirement, now: Duration) {
        let Forecast { demand, expected, .. } = requirement.forecast;
        let peak = expected.min(demand + fluctuation::max_random_change(demand));
        self.demand_since_scale_up = SlidingMax::default();
        self.demand_since_scale_up.push(peak, now, PEAK_WINDOW);
    }

    /// Records the requirement, and returns the capacity that the room must retain because the load may only be
    /// fluctuating. `headroom` limits what is retained of a recent requirement. It is near zero for a smooth decline.
    pub(super) fn retained_capacity(
        &mut self,
        requirement: &Requirement,
        headroom: f64,
        now: Duration,
    ) -> f64 {
        let capacity = requirement.capacity();
        // A node that is requested again serves no clients for a whole start time.
        let retention = requirement.forecast.horizon;
        let recent_capacity = self.recent_capacities.push(capacity, now, retention).min(capacity + headroom);

        let (demand, sigma) = (requirement.forecast.demand, sigma(requirement));
        let below_peak = self.demand_since_scale_up.push(demand, now, PEAK_WINDOW) - demand;
        if below_peak > DEADBAND_SIGMAS * sigma {
            return recent_capacity;
        }
        // Within the deadband, retain enough for a return to the peak, with twice the margin of a scale-up.
        recent_capacity.max(capacity + below_peak + 2.0 * sigma)
    }
}
