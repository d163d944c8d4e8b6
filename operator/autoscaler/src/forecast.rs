//! Forecasts the required number of nodes by linear extrapolation, so that new nodes are ready in time.
//!
//! The forecast is continuously scored against the naive forecast that the load stays constant, and is used
//! only while it is clearly more accurate.

use std::{collections::VecDeque, time::Duration};

/// Maximum ratio of the trend forecast's error to the error of a naive forecast, which assumes a constant
/// load.
///
/// Above this ratio, the trend forecast is not used. The value is a heuristic.
const MAX_ERROR_RATIO: f64 = 0.5;
/// Half-life of past forecast errors in the exponentially weighted error sums, as a multiple of the forecast
/// horizon. The value is a heuristic.
const ERROR_HALF_LIFE_HORIZONS: f64 = 2.0;
/// Minimum number of observations required to fit a trend.
const MIN_OBSERVATIONS: usize = 5;

/// Forecasts the required number of nodes from a linear trend, and tracks its own accuracy.
#[derive(Clone, Debug, Default)]
pub(crate) struct TrendForecaster {
    /// Recent observations as `(time, required nodes)`, oldest first. The node count is not rounded.
    history: VecDeque<(Duration, f64)>,
    /// Past forecasts for times that are still in the future. Their errors are not known yet.
    pending: VecDeque<PendingForecast>,
    /// Exponentially weighted sum of the absolute forecast errors.
    error_sum: f64,
    /// Exponentially weighted sum of the absolute errors of a naive forecast, which assumes a constant load.
    naive_error_sum: f64,
}

#[derive(Clone, Copy, Debug)]
struct PendingForecast {
    at: Duration,
    predicted: f64,
    naive_prediction: f64,
}

impl TrendForecaster {
    /// Records the number of nodes `needed` now, and returns the number predicted for `now + horizon`.
    ///
    /// Returns `None` if the history is too short, or if recent forecasts were not clearly better than
    /// assuming a constant load.
    pub(crate) fn predict(&mut self, needed: f64, now: Duration, horizon: Duration) -> Option<f64> {
        self.record_forecast_errors(needed, now, horizon);
        self.history.push_back((now, needed));
        while self.history.get(1).is_some_and(|(at, _)| now.saturating_sub(*at) >= horizon) {
            self.history.pop_front();
        }
        let covers = self.history.front().is_some_and(|(at, _)| now.saturating_sub(*at) >= horizon);
        if !covers || self.history.len() < MIN_OBSERVATIONS {
            return None;
        }
        let predicted = (needed + self.slope(now) * horizon.as_secs_f64()).max(0.0);
        self.pending.push_back(PendingForecast { at: now + horizon, predicted, naive_prediction: needed });
        let is_proven =
            self.naive_error_sum > 0.0 && self.error_sum <= MAX_ERROR_RATIO * self.naive_error_sum;
        is_proven.then_some(predicted)
    }

    /// Records the errors of the forecasts that have become due by `now`. `needed` is the number of nodes
    /// that are actually required now.
    fn record_forecast_errors(&mut self, needed: f64, now: Duration, horizon: Duration) {
        while let Some(forecast) = self.pending.pop_front_if(|forecast| forecast.at <= now) {
            let since_last = self.history.back().map_or(0.0, |(at, _)| now.saturating_sub(*at).as_secs_f64());
            let weight = 0.5_f64.powf(since_last / (ERROR_HALF_LIFE_HORIZONS * horizon.as_secs_f64()));
            self.error_sum = self.error_sum * weight + (needed - forecast.predicted).abs();
            self.naive_error_sum = self.naive_error_sum * weight + (needed - forecast.naive_prediction).abs();
        }
    }

    /// Returns the slope of the least-squares line through the history, in nodes per second.
    fn slope(&self, now: Duration) -> f64 {
        let points =
            || self.history.iter().map(|(at, needed)| (-now.saturating_sub(*at).as_secs_f64(), *needed));
        let count = self.history.len() as f64;
        let (times, values) = points().fold((0.0, 0.0), |sums, point| (sums.0 + point.0, sums.1 + point.1));
        let (time, value) = (times / count, values / count);
        let covariance: f64 = points().map(|point| (point.0 - time) * (point.1 - value)).sum();
        let variance: f64 = points().map(|point| (point.0 - time).powi(2)).sum();
        if variance > 0.0 { covariance / variance } else { 0.0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HORIZON: Duration = Duration::from_secs(30);

    /// Returns the forecast made at each second, for a load given as a function of time in seconds.
    fn forecasts(load: impl Fn(f64) -> f64, seconds: u32) -> Vec<Option<f64>> {
        let mut forecast = TrendForecaster::default();
        let at =
            |second: u32| forecast.predict(load(second.into()), Duration::from_secs(second.into()), HORIZON);
        (0..seconds).map(at).collect()
    }

    #[test]
    fn a_steady_rise_is_forecast_once_the_forecast_has_proven_accurate() {
        let forecasts = forecasts(|second| 2.0 + second / 60.0, 120);
        assert!(forecasts[..60].iter().all(Option::is_none), "nothing is proven yet");
        let predicted = forecasts[100].unwrap();
        assert!((predicted - (2.0 + 130.0 / 60.0)).abs() < 0.01, "{predicted}");
    }

    #[test]
    fn a_load_without_a_trend_is_not_forecast() {
        // A jump up and down every few seconds.
        let noise = |second: f64| 5.0 + (second * 12.9898).sin() * 2.0;
        assert!(forecasts(noise, 600).iter().all(Option::is_none));
        assert!(forecasts(|_| 3.0, 600).iter().all(Option::is_none));
    }

    #[test]
    fn a_trend_that_ends_is_soon_forgotten() {
        let forecasts = forecasts(|second| second.min(200.0) / 20.0, 400);
        assert!(forecasts[199].is_some());
        assert!(forecasts[260..].iter().flatten().all(|predicted| *predicted < 10.1), "{forecasts:?}");
    }
}
