//! Foresees how many nodes a room needs, so that they serve in time, and judges its own forecasts: it is used
//! only while it was clearly closer to the truth than the expectation that nothing changes.

use std::{collections::VecDeque, time::Duration};

/// A forecast is used while its errors are at most this part of those of the other expectation.
const MAX_ERROR: f64 = 0.5;
/// Old errors lose half of their weight within so many times the period that is foreseen.
const HALF_LIFE: f64 = 2.0;
/// Fewer observations show no trend.
const MIN_OBSERVATIONS: usize = 5;

#[derive(Clone, Debug, Default)]
pub(crate) struct Forecast {
    /// The need of the last period, as a number of nodes with a fraction.
    past: VecDeque<(Duration, f64)>,
    /// Predictions for times that have not come yet.
    expected: VecDeque<Expectation>,
    /// Weighted sums of the errors of forecasts, and of the expectation that nothing changes.
    errors: f64,
    errors_without: f64,
}

#[derive(Clone, Copy, Debug)]
struct Expectation {
    at: Duration,
    needed: f64,
    needed_before: f64,
}

impl Forecast {
    /// Returns what will be needed after `period`, if that can be foreseen.
    pub(crate) fn foresee(&mut self, needed: f64, now: Duration, period: Duration) -> Option<f64> {
        self.judge(needed, now, period);
        self.past.push_back((now, needed));
        while self.past.get(1).is_some_and(|(at, _)| now.saturating_sub(*at) >= period) {
            self.past.pop_front();
        }
        let covers = self.past.front().is_some_and(|(at, _)| now.saturating_sub(*at) >= period);
        if !covers || self.past.len() < MIN_OBSERVATIONS {
            return None;
        }
        let foreseen = (needed + self.slope(now) * period.as_secs_f64()).max(0.0);
        self.expected.push_back(Expectation { at: now + period, needed: foreseen, needed_before: needed });
        let is_proven = self.errors_without > 0.0 && self.errors <= MAX_ERROR * self.errors_without;
        is_proven.then_some(foreseen)
    }

    /// Compares what is needed now with what was expected.
    fn judge(&mut self, needed: f64, now: Duration, period: Duration) {
        while let Some(expectation) = self.expected.pop_front_if(|expectation| expectation.at <= now) {
            let since_last = self.past.back().map_or(0.0, |(at, _)| now.saturating_sub(*at).as_secs_f64());
            let weight = 0.5_f64.powf(since_last / (HALF_LIFE * period.as_secs_f64()));
            self.errors = self.errors * weight + (needed - expectation.needed).abs();
            self.errors_without = self.errors_without * weight + (needed - expectation.needed_before).abs();
        }
    }

    /// Change per second: the line that fits the past best.
    fn slope(&self, now: Duration) -> f64 {
        let points =
            || self.past.iter().map(|(at, needed)| (-now.saturating_sub(*at).as_secs_f64(), *needed));
        let count = self.past.len() as f64;
        let (times, values) = points().fold((0.0, 0.0), |sums, point| (sums.0 + point.0, sums.1 + point.1));
        let (time, value) = (times / count, values / count);
        let together: f64 = points().map(|point| (point.0 - time) * (point.1 - value)).sum();
        let spread: f64 = points().map(|point| (point.0 - time).powi(2)).sum();
        if spread > 0.0 { together / spread } else { 0.0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_secs(30);

    /// The forecasts for a load that is given for each second.
    fn forecasts(load: impl Fn(f64) -> f64, seconds: u32) -> Vec<Option<f64>> {
        let mut forecast = Forecast::default();
        let at =
            |second: u32| forecast.foresee(load(second.into()), Duration::from_secs(second.into()), PERIOD);
        (0..seconds).map(at).collect()
    }

    #[test]
    fn a_steady_rise_is_foreseen_once_that_was_right() {
        let forecasts = forecasts(|second| 2.0 + second / 60.0, 120);
        assert!(forecasts[..60].iter().all(Option::is_none), "nothing is proven yet");
        let foreseen = forecasts[100].unwrap();
        assert!((foreseen - (2.0 + 130.0 / 60.0)).abs() < 0.01, "{foreseen}");
    }

    #[test]
    fn a_load_without_a_trend_is_not_foreseen() {
        // A jump up and down every few seconds.
        let noise = |second: f64| 5.0 + (second * 12.9898).sin() * 2.0;
        assert!(forecasts(noise, 600).iter().all(Option::is_none));
        assert!(forecasts(|_| 3.0, 600).iter().all(Option::is_none));
    }

    #[test]
    fn a_trend_that_ends_is_soon_forgotten() {
        let forecasts = forecasts(|second| second.min(200.0) / 20.0, 400);
        assert!(forecasts[199].is_some());
        assert!(forecasts[260..].iter().flatten().all(|foreseen| *foreseen < 10.1), "{forecasts:?}");
    }
}
