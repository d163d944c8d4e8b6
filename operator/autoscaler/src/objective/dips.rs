//! Measures the amplitude of a load's noise as the depth of its dips.
//!
//! A dip is a fall from which the demand recovers within an hour. A scale-down during a dip is undone, and both
//! steps move clients. Unlike a standard deviation, the depth needs no assumption about the distribution or the period
//! of the noise, is zero for a steady rise or decline, and is known after the first dip.

use std::time::Duration;

use crate::window::SlidingMax;

/// Maximum duration of the fall, and of the recovery, of a dip.
const MAX_DIP_PHASE: Duration = Duration::from_hours(1);
/// Maximum fall of a dip, as a fraction of the peak before it. A deeper fall is an outage or the end of a crowd, not noise.
const MAX_DIP_FRACTION: f64 = 0.55;
/// Depth of the dips that random arrivals alone cause, in standard deviations of a Poisson-distributed client count. This
/// part of a dip is not counted, because it does not grow in proportion to the load.
const RANDOM_DIP_SIGMAS: f64 = 5.0;
/// Time for which a dip is remembered.
pub(super) const DIP_MEMORY: Duration = Duration::from_hours(3);

#[derive(Clone, Debug, Default)]
pub(super) struct DipTracker {
    peaks: SlidingMax<f64>,
    troughs: SlidingMax<Trough>,
    /// Depth of each dip, as a fraction of the peak before that fall.
    relative_depths: SlidingMax<f64>,
    /// Time until which the samples may include the recovery from a fall that was too deep for a dip.
    ignores_dips_until: Duration,
}

/// A sample of the demand. The derived order ranks the lowest demand highest.
#[derive(Clone, Copy, Debug, Default, PartialEq, PartialOrd)]
struct Trough {
    negated_demand: f64,
    preceding_peak: f64,
}

impl DipTracker {
    pub(super) fn observe(&mut self, demand: f64, now: Duration) {
        let preceding_peak = self.peaks.push(demand, now, MAX_DIP_PHASE);
        if preceding_peak - demand > MAX_DIP_FRACTION * preceding_peak {
            self.ignores_dips_until = now + 2 * MAX_DIP_PHASE;
        }
        let trough =
            self.troughs.push(Trough { negated_demand: -demand, preceding_peak }, now, MAX_DIP_PHASE);
        let lowest_demand = -trough.negated_demand;
        let is_noise = now > self.ignores_dips_until;
        let recovered = if is_noise { demand.min(trough.preceding_peak) - lowest_demand } else { 0.0 };
        // Independent sources of fluctuation add in quadrature.
        let random_depth = RANDOM_DIP_SIGMAS * lowest_demand.sqrt();
        let depth = (recovered.powi(2) - random_depth.powi(2)).max(0.0).sqrt();
        self.relative_depths.push(depth / trough.preceding_peak.max(1.0), now, DIP_MEMORY);
    }

    /// Returns the depth of the deepest recent dip in clients, scaled to the peak demand of the last hour.
    pub(super) fn depth(&self) -> f64 {
        self.relative_depths.max().unwrap_or_default() * self.peaks.max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the depth after demands that are ten minutes apart. Amounts are in thousands of clients, so that random
    /// arrivals are negligible.
    fn depth_after(demands: &[f64]) -> f64 {
        let mut dips = DipTracker::default();
        for (index, demand) in (0..).zip(demands) {
            dips.observe(1_000.0 * demand, Duration::from_mins(10 * index));
        }
        (dips.depth() / 1_000.0).round()
    }

    #[test]
    fn only_the_recovered_part_of_a_fall_is_a_dip() {
        assert_eq!(depth_after(&[1_000.0, 800.0, 1_000.0]), 200.0);
        assert_eq!(depth_after(&[1_000.0, 800.0, 850.0]), 50.0);
        assert_eq!(depth_after(&[1_000.0, 900.0, 800.0]), 0.0);
        assert_eq!(depth_after(&[800.0, 1_000.0, 800.0]), 0.0, "a single burst");
        assert_eq!(
            depth_after(&[1_000.0, 100.0, 500.0, 1e3, 1e3, 1e3, 1e3, 1e3, 1e3, 1e3]),
            0.0,
            "an outage"
        );
    }

    #[test]
    fn the_random_arrivals_of_a_small_load_are_not_scaled_up() {
        assert_eq!(depth_after(&[0.1, 0.07, 0.1, 1_000.0]), 0.0);
    }

    #[test]
    fn a_dip_is_forgotten() {
        let mut demands = vec![1_000.0, 800.0];
        demands.extend([1_000.0; 18]);
        assert_eq!(depth_after(&demands), 200.0);
        demands.extend([1_000.0; 8]);
        assert_eq!(depth_after(&demands), 0.0);
    }
}
