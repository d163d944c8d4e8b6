//! Keeps the fluctuation of a load from scaling the room down and up again, because both steps move clients.
//!
//! The fluctuation has two sources, and each has a deadband:
//!
//! - Users come and go at random, so the client count is Poisson-distributed around its mean. Its standard
//!   deviation, σ, is the square root of the demand.
//! - The mean itself is noisy. That noise is measured as the depth of the load's dips (`dips.rs`).

use std::time::Duration;

use super::{
    PEAK_WINDOW, dips::DIP_MEMORY, fluctuation, forecaster::SPARE_CAPACITY_PERIOD, sizing::Requirement,
};
use crate::{Forecast, window::SlidingMax};

/// How far the demand must fall below its peak before it counts as declining, in σ.
///
/// A constant load stays within about 4σ on either side of its mean.
const DEADBAND_SIGMAS: f64 = 10.0;
/// Width of the deadband for noise, as a multiple of the deepest recent dip. The next dip may be deeper.
const DEADBAND_DIP_MULTIPLE: f64 = 1.1;
/// Extrapolation period at which the deadband reaches its maximum width.
///
/// A forecast amplifies noise by extrapolating it over the horizon plus [`SPARE_CAPACITY_PERIOD`]. The deadband therefore
/// widens by `min(extrapolation period / FULL_AMPLIFICATION_PERIOD, 1)` times the depth of the deepest recent dip.
const FULL_AMPLIFICATION_PERIOD: Duration = Duration::from_mins(5);

/// Returns the capacity that a room gets when it is scaled: the required capacity plus 1σ, so that the next
/// fluctuation does not scale it again.
pub(super) fn target_capacity(requirement: &Requirement) -> f64 {
    requirement.capacity() + sigma(requirement)
}

fn sigma(requirement: &Requirement) -> f64 {
    requirement.forecast.demand.sqrt()
}

/// The noise of a steady load. Amounts are in clients. The default is a load without noise.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Noise {
    pub(super) typical_load: f64,
    /// Depth of the deepest recent dip.
    pub(super) dip_depth: f64,
}

impl Noise {
    /// Returns the maximum capacity that the noise retains in addition to the requirement.
    fn deadband(self, requirement: &Requirement) -> f64 {
        let extrapolation_period = requirement.forecast.horizon + SPARE_CAPACITY_PERIOD;
        let amplification = extrapolation_period.div_duration_f64(FULL_AMPLIFICATION_PERIOD).min(1.0);
        let width = (DEADBAND_DIP_MULTIPLE + amplification) * self.dip_depth;
        // The deadband starts at the typical load, so that it does not sink with each dip.
        let below_typical_load = self.typical_load - requirement.forecast.demand;
        width + below_typical_load.clamp(0.0, width)
    }
}

/// The deadbands between a scale-up and the next scale-down.
///
/// Once the demand has fallen through the deadband for random arrivals, that deadband ends until the next scale-up. The
/// deadband for noise follows a declining demand down.
#[derive(Clone, Debug, Default)]
pub(super) struct Hysteresis {
    /// The demand since the last scale-up. Its peak is the upper end of the deadband for random arrivals.
    demand_since_scale_up: SlidingMax<f64>,
    /// The required capacities of the last forecast horizon.
    recent_capacities: SlidingMax<f64>,
    /// The required capacities of the period in which dips are measured.
    peak_capacities: SlidingMax<f64>,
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
        noise: Noise,
        now: Duration,
    ) -> f64 {
        let capacity = requirement.capacity();
        // A node that is requested again serves no clients for a whole start time.
        let retention = requirement.forecast.horizon;
        let recent_capacity = self.recent_capacities.push(capacity, now, retention).min(capacity + headroom);

        let (demand, sigma) = (requirement.forecast.demand, sigma(requirement));
        let peak_capacity = self.peak_capacities.push(capacity, now, DIP_MEMORY);
        let retained = recent_capacity.max(peak_capacity.min(capacity + noise.deadband(requirement)));

        let below_peak = self.demand_since_scale_up.push(demand, now, PEAK_WINDOW) - demand;
        if below_peak > DEADBAND_SIGMAS * sigma {
            return retained;
        }
        // Within the deadband, retain enough for a return to the peak, with twice the margin of a scale-up.
        retained.max(capacity + below_peak + 2.0 * sigma)
    }
}
