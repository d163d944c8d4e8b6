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

use super::{STEP, errors::Errors};

const SIGNS: usize = 3;
/// Number of steps over which the short-term trend feature is measured.
const SHORT: usize = 2;
/// Maximum number of steps kept in the history, which is about twice the longest forecast horizon.
const MAX_STEPS: usize = 400;
/// Time constant, in steps, of the exponential moving average of demand.
const AVERAGE_STEPS: f64 = 400.0;
/// Forecast error assumed before any error has been measured, as a fraction of the client count.
const FIRST_ERROR: f64 = 0.05;
/// Time constant of the long-term mean absolute error, in forecast horizons.
const LASTING_HORIZONS: f64 = 20.0;
/// Weight of the short-term mean error in the error scale. The long-term mean error has the remaining weight.
const RECENT_PART: f64 = 0.3;
/// Fraction of the predicted change that is added to the error scale, so that large predictions get more
/// headroom.
const CHANGE_PART: f64 = 0.05;
/// Lower bound of the error scale, in standard deviations of a Poisson-distributed client count
/// (`sqrt(clients)`).
const CHANCE: f64 = 1.75;
/// Maximum headroom, in connection slots per client.
const MAX_SPARE: f64 = 1.1;
/// Number of recent steps in which demand must have reached its moving average for the headroom cap to assume
/// that it may return there. This keeps one old burst from holding the cap high.
const RETURN_STEPS: usize = 150;
/// Effective memory of the regression, in steps. The forgetting factor is `1 - 1 / REGRESSION_MEMORY_STEPS`.
const FIT_STEPS: f64 = 4_000.0;
/// Scale of the Cauchy weight function that down-weights outliers in the regression. A sample whose magnitude
/// is this many error scales gets half weight.
const OUTLIER: f64 = 5.0;
/// Ridge (L2) penalty of the regression. It keeps the weights near zero until roughly this many samples
/// support other values.
const PRIOR_STEPS: f64 = 20.0;

#[derive(Clone, Copy, Debug)]
pub(super) struct Prediction {
    /// Predicted net change in the number of clients over the forecast horizon.
    pub(super) change: f64,
    /// Extra connection slots needed to meet the waiting-time objective despite forecast errors.
    pub(super) spare: f64,
    /// Typical size of the forecast error, in clients, based on the mean absolute error of recent forecasts.
    pub(super) usual_error: f64,
}

impl Prediction {
    /// Returns the prediction used when there is no load history: no change, and 25% headroom.
    pub(super) fn cautious(clients: f64) -> Self {
        Self { change: 0.0, spare: clients / 4.0, usual_error: 0.0 }
    }
}

/// Forecasts demand by online ridge regression, and sizes the headroom from past forecast errors.
#[derive(Clone, Debug, Default)]
pub(super) struct Outlook {
    /// Demand and forecast of the most recent steps, latest first.
    course: VecDeque<Step>,
    /// Forecast horizon, in steps.
    horizon: usize,
    average: Option<f64>,
    /// Moving average of the absolute forecast error over about one horizon, which reacts quickly to a burst.
    recent_error: f64,
    /// Moving average of the absolute forecast error over [`LONG_TERM_ERROR_HORIZONS`] horizons, which stays
    /// raised after a burst.
    lasting_error: f64,
    fit: Fit,
    errors: Errors,
}

/// The demand in one time step, together with the features and the forecast computed at that step.
#[derive(Clone, Copy, Debug)]
struct Step {
    clients: f64,
    signs: [f64; SIGNS],
    change: f64,
    usual_error: f64,
}

impl Outlook {
    /// Adds the demand of the next step: scores the forecast made one horizon ago, updates the regression,
    /// and makes a new forecast.
    pub(super) fn learn(&mut self, clients: f64, horizon: Duration) {
        let steps = horizon.div_duration_f64(STEP).round() as usize;
        if self.average.is_none() {
            self.lasting_error = FIRST_ERROR * clients;
        } else if steps != self.horizon {
            let factor = steps as f64 / self.horizon as f64;
            self.recent_error *= factor;
            self.lasting_error *= factor;
        }
        self.horizon = steps;
        let horizon = steps as f64;
        if let Some(then) = self.course.get(steps - 1) {
            let change = clients - then.clients;
            let error = change - then.change;
            self.errors.add(error, then.usual_error, clients);
            self.fit.add(then.signs.map(|sign| sign / then.usual_error), change / then.usual_error);
            self.recent_error += (error.abs() - self.recent_error) / horizon;
            self.lasting_error += (error.abs() - self.lasting_error) / (LASTING_HORIZONS * horizon);
        }
        let average = self.average.get_or_insert(clients);
        *average += (clients - *average) / AVERAGE_STEPS;
        let trend = |steps: usize| {
            self.course.get(steps - 1).map_or(0.0, |then| (clients - then.clients) * horizon / steps as f64)
        };
        let signs = [trend(SHORT), trend(steps), *average - clients];
        let change = self.fit.weights().iter().zip(signs).map(|(weight, sign)| weight * sign).sum();
        // error scale = 0.3 * short-term error + 0.7 * long-term error + 0.05 * |predicted change|
        let mixed = RECENT_PART * self.recent_error
            + (1.0 - RECENT_PART) * self.lasting_error
            + CHANGE_PART * f64::abs(change);
        // Even a load that has been flat for hours has Poisson noise, because users come and go at random.
        let usual_error = mixed.max(CHANCE * clients.sqrt()).max(1.0);
        self.course.push_front(Step { clients, signs, change, usual_error });
        self.course.truncate(MAX_STEPS);
    }

    /// Returns the latest forecast and its headroom, or `None` if the history is empty.
    ///
    /// `waiting` is the fraction of client time that may be spent waiting for a connection.
    pub(super) fn predict(&self, waiting: f64) -> Option<Prediction> {
        let Step { clients, change, usual_error, .. } = *self.course.front()?;
        let spare = usual_error * self.errors.multiple_for(waiting, usual_error, clients);
        // No amount of headroom covers every spike, so cap the headroom to bound what one spike can cost.
        let recent = self.course.iter().take(RETURN_STEPS).map(|step| step.clients).fold(0.0, f64::max);
        let max_headroom = MAX_SPARE * clients.max(self.average?.max(usual_error).min(recent));
        Some(Prediction { change, spare: spare.min(max_headroom), usual_error })
    }

    pub(super) fn forget_course(&mut self) {
        self.course.clear();
    }
}

/// Online ridge regression with exponential forgetting. Stores the weighted sums `XᵀX` and `Xᵀy` of the
/// normal equations.
#[derive(Clone, Debug, Default)]
struct Fit {
    products: [[f64; SIGNS]; SIGNS],
    with_change: [f64; SIGNS],
}

impl Fit {
    /// Decays the sums and adds one sample. The features and the observed `change` must be normalized by the
    /// error scale.
    fn add(&mut self, features: [f64; SIGNS], change: f64) {
        let decay = 1.0 - 1.0 / FIT_STEPS;
        // Down-weight outliers. Otherwise, one burst after a quiet hour would outweigh all other samples.
        let size: f64 = features[..2].iter().chain([&change]).map(|value| value * value).sum();
        let weight = 1.0 / (1.0 + size / OUTLIER.powi(2));
        for (row, feature) in features.iter().enumerate() {
            for (sum, other) in self.products[row].iter_mut().zip(features) {
                *sum = *sum * decay + weight * feature * other;
            }
            self.with_change[row] = self.with_change[row] * decay + weight * feature * change;
        }
    }

    /// Returns the regression weights `w` by solving `(XᵀX + λI) w = Xᵀy` with Gauss-Jordan elimination.
    ///
    /// `λ` is [`RIDGE_PENALTY`]. It also keeps every pivot positive, so no row swaps are needed.
    fn weights(&self) -> [f64; SIGNS] {
        let (mut rows, mut weights) = (self.products, self.with_change);
        (0..SIGNS).for_each(|at| rows[at][at] += PRIOR_STEPS);
        for pivot in 0..SIGNS {
            for row in (0..SIGNS).filter(|row| *row != pivot) {
                let (factor, subtracted) = (rows[row][pivot] / rows[pivot][pivot], rows[pivot]);
                rows[row].iter_mut().zip(subtracted).for_each(|(value, other)| *value -= factor * other);
                weights[row] -= factor * weights[pivot];
            }
        }
        std::array::from_fn(|at| weights[at] / rows[at][at])
    }
}
