//! Computes the headroom that keeps the clients' waiting time within the objective.
//!
//! In inventory control, this is the safety stock for a fill rate. It is computed by historical simulation: the
//! headroom is the smallest one with which the recent forecast errors would have met the objective. A forecast that
//! was too high never adds headroom, and neither does an error that the room's slack absorbed.

use std::time::Duration;

use super::{LEARNING_DECAY, PEAK_WINDOW};
use crate::window::SlidingMax;

/// Number of bins in the histogram of the forecast errors.
const BIN_COUNT: usize = 32;
/// Fraction of the allowed waiting time that the headroom plans for. The rest is a reserve for surges that are
/// larger than all earlier surges.
const PLANNED_BUDGET_FRACTION: f64 = 0.4;
/// Maximum headroom, as a multiple of the level of the load. No headroom covers every burst, so this bounds what
/// bursts cost.
const MAX_RELATIVE_HEADROOM: f64 = 1.25;
/// A shortfall counts for at most this multiple of the largest shortfall of an earlier surge.
const MAX_EARLIER_SURGE_MULTIPLE: f64 = 2.0;
/// Shape of the Pareto distribution that is assumed for errors larger than those observed. The largest of `n` errors then
/// grows like `n^(1 / TAIL_SHAPE)`.
const TAIL_SHAPE: f64 = 4.0;

/// The result of one forecast. Amounts are in clients.
#[derive(Clone, Copy, Debug)]
pub(super) struct ForecastOutcome {
    pub(super) demand: f64,
    /// Amount by which the demand exceeded the forecast, or 0.
    pub(super) shortfall: f64,
    /// Capacity that the room had beyond the forecast and its headroom when the forecast was made. It comes from rounding
    /// up to whole nodes, from hysteresis, and from the minimum size of the room.
    pub(super) slack: f64,
    /// Size of the load when the forecast was made, without dips and bursts that are expected to pass. Errors are
    /// assumed to be proportional to it.
    pub(super) level: f64,
    /// Whether the demand did not rise within the horizon. This is false if the demand could not always be observed.
    pub(super) is_flat_or_falling: bool,
}

/// The distribution of the forecast errors, with exponential forgetting. An error is the part of a shortfall
/// that exceeded the slack, divided by its level.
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

/// One bin of the error histogram. It holds the total level and the total shortfall of the forecasts in that bin.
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

        self.surges.record(&outcome, horizon, now);
        let planned_shortfall = outcome.shortfall.min(self.surges.max_planned_shortfall());
        let shortfall = (planned_shortfall - outcome.slack).max(0.0);
        let position = shortfall / outcome.level / MAX_RELATIVE_HEADROOM;
        let bin = &mut self.bins[((position * BIN_COUNT as f64) as usize).min(BIN_COUNT - 1)];
        bin.level += outcome.level;
        bin.shortfall += shortfall;
    }

    /// Returns the headroom for a load of the given `level`, in clients. `allowed_waiting` is the fraction of their time
    /// that clients may wait.
    ///
    /// If the headroom had been `h · level`, a forecast would have left `shortfall − h · level` clients waiting, if
    /// that is positive. The total over all forecasts must stay within the waiting budget. The loop adds the bins from
    /// the largest error down, and raises `h` whenever their waiting clients exceed the budget.
    pub(super) fn headroom(&self, level: f64, allowed_waiting: f64) -> f64 {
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
        // A short history has probably not seen the largest errors, so the headroom is scaled up. See `TAIL_SHAPE`.
        let extrapolation = self.history_weight.max(f64::EPSILON).powf(-TAIL_SHAPE.recip());
        let relative_headroom = (extrapolation * headroom).min(MAX_RELATIVE_HEADROOM);
        (relative_headroom * level).min(self.surges.max_planned_shortfall())
    }
}

/// Groups consecutive shortfalls into surges, and finds the largest shortfall of the last day's finished surges.
///
/// Shortfalls are compared in clients. Relative to its level, a nearly empty room has large surges all the time.
#[derive(Clone, Debug, Default)]
struct Surges {
    /// Largest shortfall of the current surge.
    peak: f64,
    peak_at: Duration,
    earlier_peaks: SlidingMax<f64>,
}

impl Surges {
    /// Records an outcome. A surge ends with the first horizon after its peak in which the demand does not rise, so a
    /// long ramp is a single surge.
    fn record(&mut self, outcome: &ForecastOutcome, horizon: Duration, now: Duration) {
        if outcome.shortfall > self.peak {
            self.peak = outcome.shortfall;
            self.peak_at = now;
        } else if outcome.is_flat_or_falling && now > self.peak_at + horizon {
            self.earlier_peaks.push(std::mem::take(&mut self.peak), now, PEAK_WINDOW);
        }
    }

    /// Returns the largest shortfall that the headroom plans for.
    ///
    /// A single surge is no evidence that surges recur, so it hardly adds headroom. The limit also releases the headroom
    /// a day after the last surge, such as when a daily rush has been learned.
    fn max_planned_shortfall(&self) -> f64 {
        MAX_EARLIER_SURGE_MULTIPLE * self.earlier_peaks.max().unwrap_or_default()
    }
}
