//! Tracks the distribution of forecast errors, and derives the required headroom from it.
//!
//! Each error is normalized by the error scale (the typical error) at the time of the forecast, so a quiet
//! night needs little headroom and a volatile evening needs more. Using the same multiple of the error scale
//! at all times puts headroom where it prevents the most waiting.

use super::HALF_LIFE_STEPS;

/// Value of the first histogram bucket, as a multiple of the typical forecast error.
///
/// Bucket `i` has the value `FIRST_BUCKET_VALUE * BUCKET_GROWTH_FACTOR^i`.
const FIRST_BUCKET_VALUE: f64 = 0.25;
const BUCKET_GROWTH_FACTOR: f64 = 1.08;
const BUCKET_COUNT: usize = 96;
/// Fraction of the allowed client waiting time that the autoscaler plans to use.
///
/// The rest is a safety margin, because past forecast errors predict future errors only roughly.
const PLANNED_BUDGET_FRACTION: f64 = 0.7;
/// Minimum weight of the prior distribution of forecast errors. The prior is heavy-tailed, to allow for
/// errors larger than any observed so far.
const MIN_PRIOR_WEIGHT: f64 = 0.1;
/// Number of samples after which the prior distribution has lost half of its initial extra weight.
///
/// The extra weight is `PRIOR_DECAY_STEPS / (PRIOR_DECAY_STEPS + steps)`, with one sample per step.
const PRIOR_DECAY_STEPS: f64 = 100.0;

/// A histogram of how far the actual demand exceeded the forecast.
///
/// Errors are measured relative to the typical error at the time (the error scale). Buckets are logarithmic,
/// and old samples decay exponentially.
#[derive(Clone, Debug)]
pub(super) struct ErrorDistribution {
    /// Weight of each histogram bucket. Each sample adds the typical forecast error at its time, and old
    /// samples decay.
    weights: [f64; BUCKET_COUNT],
    /// Exponentially weighted sum of the typical forecast error (the error scale) over all samples.
    scale_sum: f64,
    /// Exponentially weighted sum of the client counts of all samples.
    client_sum: f64,
    steps: f64,
}

impl Default for ErrorDistribution {
    fn default() -> Self {
        Self { weights: [0.0; BUCKET_COUNT], scale_sum: 0.0, client_sum: 0.0, steps: 0.0 }
    }
}

impl ErrorDistribution {
    /// Records a forecast error.
    ///
    /// `error` is the actual minus the predicted client count. `scale` is the typical error at the time of
    /// the forecast.
    pub(super) fn add(&mut self, error: f64, scale: f64, clients: f64) {
        let decay = 1.0 - std::f64::consts::LN_2 / HALF_LIFE_STEPS;
        for sum in self.weights.iter_mut().chain([&mut self.scale_sum, &mut self.client_sum, &mut self.steps])
        {
            *sum *= decay;
        }
        self.scale_sum += scale;
        self.client_sum += clients;
        self.steps += 1.0;
        if error > 0.0 {
            let bucket =
                (error / scale / FIRST_BUCKET_VALUE).log(BUCKET_GROWTH_FACTOR).round().max(0.0) as usize;
            self.weights[bucket.min(BUCKET_COUNT - 1)] += scale;
        }
    }

    /// Returns the headroom needed to meet the waiting-time objective, as a multiple of the typical forecast
    /// error (`scale`).
    ///
    /// `allowed_waiting` is the fraction of client time that may be spent waiting for a connection.
    ///
    /// The result is the smallest `k` whose expected shortfall is at most `PLANNED_BUDGET_FRACTION *
    /// allowed_waiting * sum(clients)`. The expected shortfall is `sum(max(0, error - k * scale))` over past
    /// samples, plus a term for a heavy-tailed prior.
    pub(super) fn headroom_multiple(&self, allowed_waiting: f64, scale: f64, clients: f64) -> f64 {
        let (total_scale, all_clients) = (self.scale_sum + scale, self.client_sum + clients);
        let allowed = PLANNED_BUDGET_FRACTION * allowed_waiting * all_clients;
        // The worst error may not have occurred yet, especially in the first hours. So a heavy-tailed (Lomax)
        // prior is added to the observed distribution.
        let prior_weight =
            total_scale * (MIN_PRIOR_WEIGHT + PRIOR_DECAY_STEPS / (PRIOR_DECAY_STEPS + self.steps));
        let mut multiple = FIRST_BUCKET_VALUE * BUCKET_GROWTH_FACTOR.powi(BUCKET_COUNT as i32 - 1);
        let (mut weight_above, mut shortfall) = (0.0, 0.0);
        for weight in self.weights.iter().rev() {
            let smaller = multiple / BUCKET_GROWTH_FACTOR;
            weight_above += weight;
            shortfall += weight_above * (multiple - smaller);
            let tail = (1.0 + smaller / 2.0).powi(-3);
            if shortfall + prior_weight * tail / 2.0 > allowed {
                break;
            }
            multiple = smaller;
        }
        multiple
    }
}
