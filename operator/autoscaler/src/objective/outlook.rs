//! Foresees the change of the load until new nodes serve, and keeps account of how wrong that was.
//!
//! The forecast is a weighted sum of signs: the trend of the last seconds, that of the last minutes, and the
//! distance to the average of the last half hour, to which a noisy load returns. The weights are those that would have
//! been best so far (least squares), so a sign that says nothing about this room's load gets none.

use std::{collections::VecDeque, time::Duration};

use super::{STEP, errors::Errors};

const SIGNS: usize = 3;
/// Steps of the short trend.
const SHORT: usize = 2;
/// The course of the load is kept for so many steps: twice the longest horizon.
const MAX_STEPS: usize = 400;
/// Steps of the average.
const AVERAGE_STEPS: f64 = 400.0;
/// The error that is assumed at first, as a part of the clients.
const FIRST_ERROR: f64 = 0.05;
/// Horizons for which the lasting error remembers a burst.
const LASTING_HORIZONS: f64 = 20.0;
/// The parts of the recent error, and of the foreseen change, in the usual error.
const RECENT_PART: f64 = 0.3;
const CHANGE_PART: f64 = 0.05;
/// The usual error is at least so many standard deviations of a number of clients who come by chance.
const CHANCE: f64 = 1.75;
/// Most spare places for each client.
const MAX_SPARE: f64 = 1.1;
/// A load is expected back at its average only if it was there within so many steps. A single burst is not.
const RETURN_STEPS: usize = 150;
/// Steps that the fit remembers.
const FIT_STEPS: f64 = 4_000.0;
/// A step has half of its weight in the fit if its changes are so many usual errors.
const OUTLIER: f64 = 5.0;
/// Evidence against a weight of 0 counts from so many steps on.
const PRIOR_STEPS: f64 = 20.0;

#[derive(Clone, Copy, Debug)]
pub(super) struct Prediction {
    /// Clients that come within the horizon, less those that go.
    pub(super) change: f64,
    /// Places that keep the objective although that is not exact.
    pub(super) spare: f64,
    /// The mean absolute error of the last forecasts.
    pub(super) usual_error: f64,
}

impl Prediction {
    /// For a load of which nothing is known but its size.
    pub(super) fn cautious(clients: f64) -> Self {
        Self { change: 0.0, spare: clients / 4.0, usual_error: 0.0 }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Outlook {
    /// The last steps, the newest first.
    course: VecDeque<Step>,
    /// In steps.
    horizon: usize,
    average: Option<f64>,
    /// Means of the absolute errors: one that follows a burst at once, and one that remembers it.
    recent_error: f64,
    lasting_error: f64,
    fit: Fit,
    errors: Errors,
}

/// The clients of a step, and what was foreseen then.
#[derive(Clone, Copy, Debug)]
struct Step {
    clients: f64,
    signs: [f64; SIGNS],
    change: f64,
    usual_error: f64,
}

impl Outlook {
    /// Takes the clients of the next step.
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
        let mixed = RECENT_PART * self.recent_error
            + (1.0 - RECENT_PART) * self.lasting_error
            + CHANGE_PART * f64::abs(change);
        // Even a load that has not moved for hours consists of people who come and go by chance.
        let usual_error = mixed.max(CHANCE * clients.sqrt()).max(1.0);
        self.course.push_front(Step { clients, signs, change, usual_error });
        self.course.truncate(MAX_STEPS);
    }

    /// `waiting` is the part of their time that clients may spend without a place.
    pub(super) fn predict(&self, waiting: f64) -> Option<Prediction> {
        let Step { clients, change, usual_error, .. } = *self.course.front()?;
        let spare = usual_error * self.errors.multiple_for(waiting, usual_error, clients);
        // No number of nodes is enough for every surprise, so one of them must not cost without limit.
        let recent = self.course.iter().take(RETURN_STEPS).map(|step| step.clients).fold(0.0, f64::max);
        let most = MAX_SPARE * clients.max(self.average?.max(usual_error).min(recent));
        Some(Prediction { change, spare: spare.min(most), usual_error })
    }

    pub(super) fn forget_course(&mut self) {
        self.course.clear();
    }
}

/// Sums for least squares, in which old steps fade.
#[derive(Clone, Debug, Default)]
struct Fit {
    products: [[f64; SIGNS]; SIGNS],
    with_change: [f64; SIGNS],
}

impl Fit {
    fn add(&mut self, signs: [f64; SIGNS], change: f64) {
        let kept = 1.0 - 1.0 / FIT_STEPS;
        // One burst after a calm hour would outweigh all other steps.
        let size: f64 = signs[..2].iter().chain([&change]).map(|value| value * value).sum();
        let weight = 1.0 / (1.0 + size / OUTLIER.powi(2));
        for (row, sign) in signs.iter().enumerate() {
            for (sum, other) in self.products[row].iter_mut().zip(signs) {
                *sum = *sum * kept + weight * sign * other;
            }
            self.with_change[row] = self.with_change[row] * kept + weight * sign * change;
        }
    }

    /// Solves the normal equations by elimination. The added diagonal keeps the weights near 0 until there is
    /// evidence, and every pivot positive.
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
