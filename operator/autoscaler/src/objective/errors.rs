//! The distribution of a forecast's errors, and the spare places that it calls for.
//!
//! An error counts in multiples of the usual error at its time, so that a calm night needs few spare places and
//! a wild evening many. Taking the same multiple at all times spends places where they save the most waiting.

use super::HALF_LIFE;

/// The multiples that are told apart: this one, and each further one larger by the factor.
const SMALLEST: f64 = 0.25;
const FACTOR: f64 = 1.08;
const CLASSES: usize = 96;
/// The past shows the future only roughly, so no more than this part of the allowed waiting is planned.
const PLANNED: f64 = 0.7;
/// Weight of the errors that nobody has seen yet: always this, and 1 more at first, which halves within so many steps.
const UNSEEN: f64 = 0.1;
const UNSEEN_STEPS: f64 = 100.0;

#[derive(Clone, Debug)]
pub(super) struct Errors {
    /// For each class, the sum of the usual errors at the times when an error fell into it.
    weights: [f64; CLASSES],
    /// The sums of the usual errors, and of the clients, at all times.
    usual: f64,
    clients: f64,
    steps: f64,
}

impl Default for Errors {
    fn default() -> Self {
        Self { weights: [0.0; CLASSES], usual: 0.0, clients: 0.0, steps: 0.0 }
    }
}

impl Errors {
    /// Notes that there were `error` more clients than foreseen.
    pub(super) fn add(&mut self, error: f64, usual: f64, clients: f64) {
        let kept = 1.0 - std::f64::consts::LN_2 / HALF_LIFE;
        for sum in self.weights.iter_mut().chain([&mut self.usual, &mut self.clients, &mut self.steps]) {
            *sum *= kept;
        }
        self.usual += usual;
        self.clients += clients;
        self.steps += 1.0;
        if error > 0.0 {
            let class = (error / usual / SMALLEST).log(FACTOR).round().max(0.0) as usize;
            self.weights[class.min(CLASSES - 1)] += usual;
        }
    }

    /// The smallest multiple of the usual error with which at most this part of the clients' time would have been
    /// without a place.
    pub(super) fn multiple_for(&self, waiting: f64, usual: f64, clients: f64) -> f64 {
        let (all_usual, all_clients) = (self.usual + usual, self.clients + clients);
        let allowed = PLANNED * waiting * all_clients;
        // The worst error may be still to come, above all in the first hours. So a distribution with a heavy tail (Lomax)
        // is added to the one that was seen.
        let unseen = all_usual * (UNSEEN + UNSEEN_STEPS / (UNSEEN_STEPS + self.steps));
        let mut multiple = SMALLEST * FACTOR.powi(CLASSES as i32 - 1);
        let (mut weight_above, mut seen) = (0.0, 0.0);
        for weight in self.weights.iter().rev() {
            let smaller = multiple / FACTOR;
            weight_above += weight;
            seen += weight_above * (multiple - smaller);
            let tail = (1.0 + smaller / 2.0).powi(-3);
            if seen + unseen * tail / 2.0 > allowed {
                break;
            }
            multiple = smaller;
        }
        multiple
    }
}
