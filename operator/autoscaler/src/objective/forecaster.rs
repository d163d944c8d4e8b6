//! Forecasts the change in demand over the time that new nodes need to start, and learns from its errors how much
//! headroom the forecast needs.
//!
//! The forecast adds two components to the demand:
//!
//! - Trend: a rising load keeps its pace.
//! - Mean reversion: a load that is below its typical value returns to that value.
//!
//! Each component has a weight, which is learned from the ratio of the actual to the predicted rises. A fall is never
//! forecast, because nodes can be removed at once when it happens.

use std::{collections::VecDeque, time::Duration};

use super::{
    LEARNING_DECAY, STEP,
    headroom::{ErrorDistribution, ForecastOutcome},
};

/// Threshold up to which the rise of the demand in one step may be due to random arrivals, as a multiple of
/// [`Forecaster::step_noise`]. For normally distributed rises, it equals 3.9 standard deviations. Under a
/// constant load, two consecutive rises then exceed the threshold about once in 100 years. With fewer than a few
/// thousand clients, the rises are not normally distributed, and exceed the threshold more often.
const MAX_RANDOM_RISE_MULTIPLE: f64 = 3.5;
/// A component gets the full weight if the actual rises were at least this fraction of its predictions. A
/// forecast that is too low lets clients wait, while a forecast that is too high costs only a few nodes.
const FULL_WEIGHT_RATIO: f64 = 0.5;

/// While the load rises, the room has free capacity for the rise of this period. Otherwise, only the newest node has
/// free connection slots, and in a large room each new client needs many attempts to reach that node.
pub(super) const SPARE_CAPACITY_PERIOD: Duration = Duration::from_secs(60);

/// A forecast of the demand. Amounts are in clients.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Prediction {
    /// Expected rise of the demand over the forecast horizon.
    pub(super) rise: f64,
    /// Capacity that the objective requires in addition to the expected demand.
    pub(super) headroom: f64,
    /// Free capacity that the trend needs. See [`SPARE_CAPACITY_PERIOD`].
    pub(super) spare_for_trend: f64,
}

/// What a forecast depends on besides the demand.
#[derive(Clone, Copy, Debug)]
pub(super) struct Conditions {
    pub(super) horizon: Duration,
    pub(super) typical_load: f64,
    /// Whether the demand may be held at its value from before a sudden fall.
    pub(super) may_be_held: bool,
    /// Demand that the seasonal model expects within the horizon.
    pub(super) seasonal_forecast: f64,
    /// Fraction of their time that clients may wait.
    pub(super) allowed_waiting: f64,
    /// See [`ForecastOutcome::slack`].
    pub(super) slack: f64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Forecaster {
    /// The steps of the last horizon, latest first.
    history: VecDeque<TimeStep>,
    /// Number of the latest steps whose demand was observed and not interpolated.
    observed_steps: usize,
    /// Mean difference between the rises of consecutive steps, divided by the square root of the demand. It is larger
    /// if sessions are short.
    step_noise: Ratio,
    /// Ratio of the actual changes to the rises that the trend predicted.
    trend_accuracy: Ratio,
    /// Ratio of the actual changes to the rises that mean reversion predicted.
    reversion_accuracy: Ratio,
    errors: ErrorDistribution,
}

/// The demand of one step, and the forecasts that were made in that step.
#[derive(Clone, Copy, Debug)]
struct TimeStep {
    demand: f64,
    /// Rise that the trend predicts within the horizon, before its weight is applied.
    trend: f64,
    /// Amount by which the demand is below the typical load. Mean reversion predicts a weighted part of it as a rise.
    reversion: f64,
    prediction: Prediction,
    seasonal_forecast: f64,
    /// See [`ForecastOutcome::level`].
    level: f64,
    /// See [`ForecastOutcome::slack`].
    slack: f64,
}

impl Forecaster {
    /// Records the demand of the latest `steps`, and forecasts the demand one horizon ahead. All steps but the last
    /// are interpolated.
    pub(super) fn update(&mut self, steps: &[f64], conditions: Conditions, now: Duration) {
        // Steps are interpolated after the room was full or had lost nodes, so it had no slack in them.
        let conditions = if steps.len() > 1 { Conditions { slack: 0.0, ..conditions } } else { conditions };
        for &demand in steps {
            self.observed_steps = if steps.len() > 1 { 1 } else { self.observed_steps.saturating_add(1) };
            self.record_step(demand, conditions, now);
        }
    }

    fn record_step(&mut self, demand: f64, conditions: Conditions, now: Duration) {
        let Conditions { horizon, typical_load, may_be_held, seasonal_forecast, allowed_waiting, slack } =
            conditions;
        let horizon_steps = horizon.div_duration_f64(STEP).round() as usize;
        if let Some(&earlier) = self.history.get(horizon_steps - 1) {
            self.learn(&earlier, demand, horizon, now);
        }
        let trend = self.extrapolate_rise(demand, may_be_held, horizon_steps);
        let reversion = (typical_load - demand).max(0.0);
        let weighted_trend = weight(self.trend_accuracy) * trend;
        let rise = weighted_trend + weight(self.reversion_accuracy) * reversion;
        // If the load reverts to its typical value, its headroom neither vanishes in a dip nor multiplies in a burst.
        let level = (demand + weight(self.reversion_accuracy) * (typical_load - demand)).max(1.0);
        let headroom = self.errors.headroom(level, allowed_waiting);
        let spare_for_trend = weighted_trend * SPARE_CAPACITY_PERIOD.div_duration_f64(horizon);
        let prediction = Prediction { rise, headroom, spare_for_trend };
        self.history.push_front(TimeStep {
            demand,
            trend,
            reversion,
            prediction,
            seasonal_forecast,
            level,
            slack,
        });
        self.history.truncate(horizon_steps);
    }

    /// Returns how much the demand rises within the horizon if it keeps its current pace.
    ///
    /// The pace is the smaller rise of the last two steps, so a jump within one step is not extrapolated.
    /// Extrapolation also multiplies random arrivals. A pace that could be random therefore counts only as far as the
    /// rise over the last horizon confirms it.
    fn extrapolate_rise(&mut self, demand: f64, may_be_held: bool, horizon_steps: usize) -> f64 {
        // Interpolated steps always rise smoothly, so they do not show whether the demand is still rising.
        let rise = |steps: usize| {
            let earlier = self.history.iter().take(steps.min(self.observed_steps - 1)).next_back();
            earlier.map_or(0.0, |earlier| demand - earlier.demand)
        };
        let (latest, previous) = (rise(1), rise(2) - rise(1));
        let (pace, confirmed) = (latest.min(previous), rise(horizon_steps));
        let sigma = demand.sqrt();
        // A held or interpolated demand does not fluctuate, and would make the load look calmer than it is.
        if !may_be_held && self.observed_steps > 2 {
            self.step_noise.record((latest - previous).abs(), sigma);
        }
        let may_be_random = pace <= MAX_RANDOM_RISE_MULTIPLE * self.step_noise.value() * sigma;
        let extrapolated = pace * horizon_steps as f64;
        let trend = if may_be_random { extrapolated.min(confirmed) } else { extrapolated };
        trend.max(0.0)
    }

    /// Compares the forecast that was made one horizon `earlier` with the actual `demand`, and updates the
    /// weights and the distribution of the errors.
    fn learn(&mut self, earlier: &TimeStep, demand: f64, horizon: Duration, now: Duration) {
        let actual_change = demand - earlier.demand;
        self.trend_accuracy.record(actual_change, earlier.trend);
        self.reversion_accuracy.record(actual_change, earlier.reversion);

        // A rise that the seasonal model predicted is not an error, because the room had capacity for it.
        let expected = (earlier.demand + earlier.prediction.rise).max(earlier.seasonal_forecast);
        let shortfall = (demand - expected).max(0.0);
        let is_observed = self.observed_steps > self.history.len();
        let is_flat_or_falling = is_observed && actual_change <= 0.0;
        let outcome = ForecastOutcome {
            demand,
            shortfall,
            level: earlier.level,
            slack: earlier.slack,
            is_flat_or_falling,
        };
        self.errors.record(outcome, horizon, now);
    }

    /// Returns the latest forecast. All its values are 0 if no demand has been recorded.
    pub(super) fn prediction(&self) -> Prediction {
        self.history.front().map(|step| step.prediction).unwrap_or_default()
    }

    /// Returns the demand of one horizon ago, or the earliest demand if the history is shorter.
    pub(super) fn earlier_demand(&self) -> Option<f64> {
        self.history.back().map(|step| step.demand)
    }

    /// Forgets the recent demand, so that the next demand is neither a trend nor a forecast error.
    pub(super) fn clear_history(&mut self) {
        self.history.clear();
    }
}

/// Returns the weight of a forecast component, from 0 to 1.
fn weight(accuracy: Ratio) -> f64 {
    (accuracy.value() / FULL_WEIGHT_RATIO).clamp(0.0, 1.0)
}

/// A ratio of two sums, with exponential forgetting.
#[derive(Clone, Copy, Debug, Default)]
struct Ratio {
    numerator: f64,
    denominator: f64,
}

impl Ratio {
    /// Adds a sample to both sums, unless its `denominator` is 0.
    fn record(&mut self, numerator: f64, denominator: f64) {
        self.numerator *= LEARNING_DECAY;
        self.denominator *= LEARNING_DECAY;
        if denominator > 0.0 {
            self.numerator += numerator;
            self.denominator += denominator;
        }
    }

    fn value(self) -> f64 {
        self.numerator / self.denominator.max(1.0)
    }
}
