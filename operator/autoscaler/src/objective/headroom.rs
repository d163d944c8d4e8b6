//! Computes the headroom that keeps the clients' waiting time within the objective.
//!
//! In inventory control, this is the safety stock for a fill rate. It is computed by historical simulation: the
//! headroom is the smallest one with which the recent forecast errors would have met the objective. A forecast that
//! was too high never adds headroom.

use std::time::Duration;

use super::{LEARNING_DECAY, PEAK_WINDOW};
use crate::window::SlidingMax;

/// Number of bins in the histogram of the forecast errors.
const BIN_COUNT: usize = 32;
/// Fraction of the allowed waiting time that the headroom plans for. The rest is a reserve for surges that are
/// larger than all earlier surges.
const PLANNED_BUDGET_FRACTION: f64 = 0.6;
/// Maximum headroom, as a multiple of the level of the load. No headroom covers every burst, so this bounds what
/// bursts cost.
const MAX_RELATIVE_HEADROOM: f64 = 1.25;
/// An error counts for at most this multiple of the largest error of an earlier surge.
const MAX_PRECEDENT_MULTIPLE: f64 = 2.0;
/// Shape of the Pareto distribution that is assumed for errors larger than those observed. The largest of `n` errors then
/// grows like `n^(1 / TAIL_SHAPE)`.
const TAIL_SHAPE: f64 = 4.0;

/// The result of one forecast. Amounts are in clients.
#[derive(Clone, Copy, Debug)]
pub(super) struct ForecastOutcome {
    pub(super) demand: f64,
    /// Amount by which the demand exceeded the forecast, or 0.
    pub(super) shortfall: f64,
    /// Size of the load when the forecast was made, without dips and bursts that are expected to pass. Errors are
    /// assumed to be proportional to it.
    pub(super) level: f64,
    /// Whether the demand did not rise within the horizon. This is false if the demand could not always be observed.
    pub(super) is_calm: bool,
}

/// The distribution of the forecast errors, with exponential forgetting. An error is a shortfall divided by its level.
#[derive(Clone, Debug, Default)]
pub(super) struct ErrorDistribution {
    /// Histogram of the errors, in ascending order. The last bin includes all errors above the maximum headroom.
    bins: [Bin; BIN_COUNT],
    /// Sum of the demand of all outcomes.
    demand: f64,
    /// Weight of the recorded outcomes, from 0 at the start towards 1 for an endless history.
    history_weight: f64,
    surges: Surges,
}

/// Sums over the outcomes whose errors are of similar size.
#[derive(Clone, Copy, Debug, Default)]
struct Bin {
    level: f64,
    shortfall: f64,
}

impl ErrorDistribution {
    pub(super) fn record(&mut self, outcome: ForecastOutcome, horizon: Duration, now: Duration) {
        for bin in &mut self.bins {
            bin.level *= LEARNING_DECAY;
            bin.shortfall *= LEARNING_DECAY;
        }
        self.demand = self.demand * LEARNING_DECAY + outcome.demand;
        self.history_weight = self.history_weight * LEARNING_DECAY + (1.0 - LEARNING_DECAY);

        let error = outcome.shortfall / outcome.level;
        self.surges.record(error, outcome.is_calm, horizon, now);
        let error = error.min(self.surges.max_planned_error());
        let position = error / MAX_RELATIVE_HEADROOM;
        let bin = &mut self.bins[((position * BIN_COUNT as f64) as usize).min(BIN_COUNT - 1)];
        bin.level += outcome.level;
        bin.shortfall += error * outcome.level;
    }

    /// Returns the headroom for an objective, as a multiple of the level of the load. `allowed_waiting` is the
    /// fraction of their time that clients may wait.
    ///
    /// With the headroom `h`, the waiting clients add up to `Σ max(0, shortfall − h · level)`. That sum is the
    /// maximum of `Σ shortfall − h · Σ level` over the tails of the histogram, so every tail is a lower bound for `h`.
    pub(super) fn relative_headroom(&self, allowed_waiting: f64) -> f64 {
        let budget = PLANNED_BUDGET_FRACTION * allowed_waiting * self.demand;
        let mut tail = Bin::default();
        let mut headroom = 0.0;
        for bin in self.bins.iter().rev() {
            tail.level += bin.level;
            tail.shortfall += bin.shortfall;
            if tail.shortfall - headroom * tail.level > budget {
                headroom = (tail.shortfall - budget) / tail.level;
            }
        }
        // A short history lacks the largest errors.
        let extrapolation = self.history_weight.max(f64::EPSILON).powf(-TAIL_SHAPE.recip());
        (extrapolation * headroom).min(self.surges.max_planned_error()).min(MAX_RELATIVE_HEADROOM)
    }
}

/// Groups consecutive errors into surges, and finds the largest error of the last day's finished surges.
#[derive(Clone, Debug, Default)]
struct Surges {
    /// Largest error of the current surge.
    peak: f64,
    peak_at: Duration,
    earlier_peaks: SlidingMax<f64>,
    /// The maximum of `earlier_peaks`.
    precedent: f64,
}

impl Surges {
    /// Records an error. A surge ends with the first calm horizon after its peak, so a long ramp is a single surge.
    fn record(&mut self, error: f64, is_calm: bool, horizon: Duration, now: Duration) {
        if error > self.peak {
            self.peak = error;
            self.peak_at = now;
        } else if is_calm && now > self.peak_at + horizon {
            self.precedent = self.earlier_peaks.push(std::mem::take(&mut self.peak), now, PEAK_WINDOW);
        }
    }

    /// Returns the largest error that the headroom plans for.
    ///
    /// A single surge is no evidence that surges recur, so it hardly adds headroom. The limit also releases the headroom
    /// a day after the last surge, such as when a daily rush has been learned.
    fn max_planned_error(&self) -> f64 {
        MAX_PRECEDENT_MULTIPLE * self.precedent
    }
}
