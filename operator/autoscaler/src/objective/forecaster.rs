//! Forecasts the change in demand over the time that new nodes need to start, and tracks the forecast errors.
//!
//! The model is online ridge regression with exponential forgetting: `change = w · x`. The three features `x`
//! are:
//!
//! - the trend over the last [`SHORT_TREND_STEPS`] steps, scaled to the horizon,
//! - the change over the last horizon,
//! - the distance to the moving average of about half an hour, to which a noisy load reverts.
//!
//! The weights `w` are refitted at every step, so a feature that does not predict this room's load gets a
//! weight near zero.

use std::{collections::VecDeque, time::Duration};

use super::{STEP, error_distribution::ErrorDistribution};

const FEATURE_COUNT: usize = 3;
/// Number of time steps (of [`STEP`] each) over which the short-term trend of the client count is measured.
const SHORT_TREND_STEPS: usize = 2;
/// Maximum number of time steps kept in the history. This is about twice the longest forecast horizon.
const MAX_HISTORY_STEPS: usize = 400;
/// Time constant of the exponential moving average of the client count, in time steps of [`STEP`].
const MOVING_AVERAGE_STEPS: f64 = 400.0;
/// Forecast error assumed before any error has been measured, as a fraction of the client count.
const INITIAL_ERROR_FRACTION: f64 = 0.05;
/// Time constant of the long-term moving average of the forecast error, as a multiple of the forecast
/// horizon.
const LONG_TERM_ERROR_HORIZONS: f64 = 20.0;
/// Weight of the short-term error average in the estimated forecast error:
/// `weight * short_term_error + (1 - weight) * long_term_error`.
const SHORT_TERM_ERROR_WEIGHT: f64 = 0.3;
/// Fraction of the predicted change in the client count that is added to the estimated forecast error.
///
/// The headroom grows with that error, so a large predicted change gets more headroom.
const PREDICTED_CHANGE_WEIGHT: f64 = 0.05;
/// Lower bound on the expected forecast error, in standard deviations of the client count.
///
/// The count is modelled as Poisson-distributed, so one standard deviation is `sqrt(clients)`.
const MIN_ERROR_SIGMAS: f64 = 1.75;
/// Maximum ratio of headroom (spare connection slots) to the number of clients.
const MAX_HEADROOM_RATIO: f64 = 1.1;
/// Length of the window, in time steps, in which the recent peak of the client count is measured.
///
/// The headroom is capped in proportion to this peak, so that an older burst does not keep the headroom high.
const RECENT_PEAK_STEPS: usize = 150;
/// Approximate number of time steps that the regression remembers. The forgetting factor is
/// `1 - 1 / REGRESSION_MEMORY_STEPS`.
const REGRESSION_MEMORY_STEPS: f64 = 4_000.0;
/// Scale parameter of the Cauchy weight function, which reduces the influence of outliers on the regression.
///
/// A sample gets half weight if its magnitude is this many times the typical forecast error.
const OUTLIER_SCALE: f64 = 5.0;
/// Ridge (L2) penalty of the regression. The weights stay near zero until there are roughly this many
/// samples.
const RIDGE_PENALTY: f64 = 20.0;

#[derive(Clone, Copy, Debug)]
pub(super) struct Prediction {
    /// Predicted net change in the number of clients over the forecast horizon.
    pub(super) change: f64,
    /// Spare capacity, in connections, that covers forecast errors well enough to meet the objective for
    /// client waiting time.
    pub(super) headroom: f64,
    /// Typical size of the forecast error, in clients. It is based on the mean absolute error of recent
    /// forecasts.
    pub(super) error_scale: f64,
}

impl Prediction {
    /// Returns the prediction used when there is no load history: no change, and 25% headroom.
    pub(super) fn without_history(clients: f64) -> Self {
        Self { change: 0.0, headroom: clients / 4.0, error_scale: 0.0 }
    }
}

/// Forecasts demand by online ridge regression, and sizes the headroom from past forecast errors.
#[derive(Clone, Debug, Default)]
pub(super) struct Forecaster {
    /// Demand and forecast of the most recent time steps, latest first.
    history: VecDeque<TimeStep>,
    /// How far ahead demand is forecast, in time steps.
    horizon_steps: usize,
    moving_average: Option<f64>,
    /// Short-term moving average of the absolute forecast error, in clients. It reacts quickly to a burst.
    short_term_error: f64,
    /// Long-term moving average of the absolute forecast error, in clients. It stays high for a while after a
    /// burst.
    long_term_error: f64,
    regression: RidgeRegression,
    errors: ErrorDistribution,
}

/// The observed client count, regression features and forecast of one time step.
#[derive(Clone, Copy, Debug)]
struct TimeStep {
    clients: f64,
    features: [f64; FEATURE_COUNT],
    predicted_change: f64,
    error_scale: f64,
}

impl Forecaster {
    /// Records the number of `clients` in the latest time step, and forecasts the demand `horizon` ahead.
    ///
    /// The earlier forecast for this step is compared with `clients`, to update the regression and the error
    /// statistics.
    pub(super) fn update(&mut self, clients: f64, horizon: Duration) {
        let steps = horizon.div_duration_f64(STEP).round() as usize;
        if self.moving_average.is_none() {
            self.long_term_error = INITIAL_ERROR_FRACTION * clients;
        } else if steps != self.horizon_steps {
            let factor = steps as f64 / self.horizon_steps as f64;
            self.short_term_error *= factor;
            self.long_term_error *= factor;
        }
        self.horizon_steps = steps;
        let horizon = steps as f64;
        if let Some(then) = self.history.get(steps - 1) {
            let change = clients - then.clients;
            let error = change - then.predicted_change;
            self.errors.add(error, then.error_scale, clients);
            self.regression
                .add(then.features.map(|feature| feature / then.error_scale), change / then.error_scale);
            self.short_term_error += (error.abs() - self.short_term_error) / horizon;
            self.long_term_error +=
                (error.abs() - self.long_term_error) / (LONG_TERM_ERROR_HORIZONS * horizon);
        }
        let average = self.moving_average.get_or_insert(clients);
        *average += (clients - *average) / MOVING_AVERAGE_STEPS;
        let trend = |steps: usize| {
            self.history.get(steps - 1).map_or(0.0, |then| (clients - then.clients) * horizon / steps as f64)
        };
        let features = [trend(SHORT_TREND_STEPS), trend(steps), *average - clients];
        let predicted_change =
            self.regression.weights().iter().zip(features).map(|(weight, feature)| weight * feature).sum();
        // error scale = 0.3 * short-term error + 0.7 * long-term error + 0.05 * |predicted change|
        let mixed = SHORT_TERM_ERROR_WEIGHT * self.short_term_error
            + (1.0 - SHORT_TERM_ERROR_WEIGHT) * self.long_term_error
            + PREDICTED_CHANGE_WEIGHT * f64::abs(predicted_change);
        // Even a load that has been flat for hours has Poisson noise, because users come and go at random.
        let error_scale = mixed.max(MIN_ERROR_SIGMAS * clients.sqrt()).max(1.0);
        self.history.push_front(TimeStep { clients, features, predicted_change, error_scale });
        self.history.truncate(MAX_HISTORY_STEPS);
    }

    /// Returns the latest forecast and the spare capacity that it requires, or `None` if no load has been
    /// recorded.
    ///
    /// `allowed_waiting` is the fraction of their time that clients may spend waiting for a connection.
    pub(super) fn predict(&self, allowed_waiting: f64) -> Option<Prediction> {
        let TimeStep { clients, predicted_change, error_scale, .. } = *self.history.front()?;
        let headroom = error_scale * self.errors.headroom_multiple(allowed_waiting, error_scale, clients);
        // No amount of headroom covers every spike, so cap the headroom to bound what one spike can cost.
        let recent = self.history.iter().take(RECENT_PEAK_STEPS).map(|step| step.clients).fold(0.0, f64::max);
        let max_headroom =
            MAX_HEADROOM_RATIO * clients.max(self.moving_average?.max(error_scale).min(recent));
        Some(Prediction { change: predicted_change, headroom: headroom.min(max_headroom), error_scale })
    }

    pub(super) fn clear_history(&mut self) {
        self.history.clear();
    }
}

/// Online ridge regression with exponential forgetting. Stores the weighted sums `XᵀX` and `Xᵀy` of the
/// normal equations.
#[derive(Clone, Debug, Default)]
struct RidgeRegression {
    xtx: [[f64; FEATURE_COUNT]; FEATURE_COUNT],
    xty: [f64; FEATURE_COUNT],
}

impl RidgeRegression {
    /// Adds one training sample, and decays the weight of earlier samples.
    ///
    /// `change` is the observed change in the client count, which the regression learns to predict from
    /// `features`. The caller must normalize both by dividing them by the typical forecast error.
    fn add(&mut self, features: [f64; FEATURE_COUNT], change: f64) {
        let decay = 1.0 - 1.0 / REGRESSION_MEMORY_STEPS;
        // Down-weight outliers. Otherwise, one burst after a quiet hour would outweigh all other samples.
        let size: f64 = features[..2].iter().chain([&change]).map(|value| value * value).sum();
        let weight = 1.0 / (1.0 + size / OUTLIER_SCALE.powi(2));
        for (row, feature) in features.iter().enumerate() {
            for (sum, other) in self.xtx[row].iter_mut().zip(features) {
                *sum = *sum * decay + weight * feature * other;
            }
            self.xty[row] = self.xty[row] * decay + weight * feature * change;
        }
    }

    /// Returns the regression weights `w` by solving `(XᵀX + λI) w = Xᵀy` with Gauss-Jordan elimination.
    ///
    /// `λ` is [`RIDGE_PENALTY`]. It also keeps every pivot positive, so no row swaps are needed.
    fn weights(&self) -> [f64; FEATURE_COUNT] {
        let (mut rows, mut weights) = (self.xtx, self.xty);
        (0..FEATURE_COUNT).for_each(|at| rows[at][at] += RIDGE_PENALTY);
        for pivot in 0..FEATURE_COUNT {
            for row in (0..FEATURE_COUNT).filter(|row| *row != pivot) {
                let (factor, subtracted) = (rows[row][pivot] / rows[pivot][pivot], rows[pivot]);
                rows[row].iter_mut().zip(subtracted).for_each(|(value, other)| *value -= factor * other);
                weights[row] -= factor * weights[pivot];
            }
        }
        std::array::from_fn(|at| weights[at] / rows[at][at])
    }
}
