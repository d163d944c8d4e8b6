//! Forecasts the change in demand over the time that new nodes need to start, and measures the forecast error.
//!
//! The model is autoregressive, and is fitted by online ridge regression. Its three features are:
//!
//! - the trend over the last [`SHORT_TREND_STEPS`] steps, scaled to the horizon,
//! - the change over the last horizon,
//! - the distance to the typical demand, to which a noisy load reverts.
//!
//! The coefficients are refitted at every step, so a feature that does not predict this room's load gets a
//! coefficient near zero.

use std::{collections::VecDeque, time::Duration};

use super::{
    STEP,
    fluctuation::Fluctuation,
    regression::{FEATURE_COUNT, RidgeRegression},
    start_time::MAX_START_TIME,
};

const SHORT_TREND_STEPS: usize = 2;
/// Number of steps kept in the history. It covers the longest forecast horizon.
const HISTORY_STEPS: usize = 2 * (MAX_START_TIME.as_secs() / STEP.as_secs()) as usize;
/// Time constant of the typical demand, in steps. This equals three hours.
const TYPICAL_DEMAND_STEPS: f64 = 2_160.0;
/// Time constant of the error variance, in steps. This equals one hour.
const ERROR_VARIANCE_STEPS: f64 = 720.0;
/// A sample gets half weight in the regression if its size is this many times the forecast error.
const OUTLIER_SCALE: f64 = 5.0;

/// A forecast of the demand. Amounts are in clients.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Prediction {
    /// Expected change of the demand over the forecast horizon.
    pub(super) change: f64,
    /// Expected root mean square error of `change`.
    pub(super) error: f64,
    /// Geometric moving average of the demand. Unlike an arithmetic mean, it is hardly raised by a burst.
    pub(super) typical_demand: f64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Forecaster {
    /// The most recent steps, latest first.
    history: VecDeque<TimeStep>,
    regression: RidgeRegression,
    log_demand: MovingAverage,
    /// Moving average of the squared forecast error, divided by the demand. The division lets the error follow
    /// the size of the load.
    variance_per_client: MovingAverage,
}

/// The demand of one step, and the forecasts that were made in that step.
#[derive(Clone, Copy, Debug)]
struct TimeStep {
    demand: f64,
    features: [f64; FEATURE_COUNT],
    prediction: Prediction,
    seasonal_forecast: f64,
}

impl Forecaster {
    /// Records the `demand` of the latest step, and forecasts the demand `horizon` ahead.
    ///
    /// `seasonal_forecast` is the demand that the seasonal model expects within `horizon`.
    pub(super) fn update(
        &mut self,
        demand: f64,
        seasonal_forecast: f64,
        fluctuation: &Fluctuation,
        horizon: Duration,
    ) {
        // The demand drops at once when the clients of a sudden fall are no longer expected back. That drop is
        // neither a trend nor a forecast error.
        let has_dropped =
            |previous: &TimeStep| previous.demand - demand > fluctuation.significant_change(previous.demand);
        if self.history.front().is_some_and(has_dropped) {
            self.clear_history();
        }
        let horizon_steps = horizon.div_duration_f64(STEP).round() as usize;
        if let Some(&earlier) = self.history.get(horizon_steps - 1) {
            self.learn(&earlier, demand);
        }
        self.log_demand.add(demand.ln_1p(), TYPICAL_DEMAND_STEPS);
        let typical_demand = self.log_demand.value.exp_m1();
        let trend = |steps: usize| {
            let change = self.history.get(steps - 1).map_or(0.0, |earlier| demand - earlier.demand);
            change * horizon_steps as f64 / steps as f64
        };
        let features = [trend(SHORT_TREND_STEPS), trend(horizon_steps), typical_demand - demand];
        // The lower bound is the variance of a Poisson distribution, because users come and go at random.
        let error = (self.variance_per_client.value.max(1.0) * demand.max(1.0)).sqrt();
        let prediction = Prediction { change: self.regression.predict(features), error, typical_demand };
        self.history.push_front(TimeStep { demand, features, prediction, seasonal_forecast });
        self.history.truncate(HISTORY_STEPS);
    }

    /// Compares the forecast that was made one horizon `earlier` with the actual `demand`, and updates the
    /// regression and the error variance.
    fn learn(&mut self, earlier: &TimeStep, demand: f64) {
        let features = earlier.features.map(|feature| feature / earlier.prediction.error);
        let change = (demand - earlier.demand) / earlier.prediction.error;
        // Down-weight outliers with the Cauchy function. Otherwise, one burst after a quiet hour would
        // outweigh all other samples.
        let [short_trend, trend, _] = features;
        let squared_size = short_trend.powi(2) + trend.powi(2) + change.powi(2);
        self.regression.add(features, change, 1.0 / (1.0 + squared_size / OUTLIER_SCALE.powi(2)));

        // A rise that the seasonal model predicted is not an error, because the room had capacity for it.
        let expected = earlier.demand + earlier.prediction.change;
        let error = demand - demand.clamp(expected, expected.max(earlier.seasonal_forecast));
        let variance_per_client = error.powi(2) / demand.max(earlier.demand).max(expected).max(1.0);
        self.variance_per_client.add(variance_per_client, ERROR_VARIANCE_STEPS);
    }

    /// Returns the latest forecast. All its values are 0 if no demand has been recorded.
    pub(super) fn prediction(&self) -> Prediction {
        self.history.front().map(|step| step.prediction).unwrap_or_default()
    }

    pub(super) fn clear_history(&mut self) {
        self.history.clear();
    }
}

/// An exponential moving average. Until it has as many samples as its time constant, it is their plain mean.
#[derive(Clone, Copy, Debug, Default)]
struct MovingAverage {
    value: f64,
    samples: f64,
}

impl MovingAverage {
    /// Adds a sample. `time_constant` is a number of samples.
    fn add(&mut self, sample: f64, time_constant: f64) {
        self.samples = (self.samples + 1.0).min(time_constant);
        self.value += (sample - self.value) / self.samples;
    }
}
