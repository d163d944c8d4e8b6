//! Tracks the distribution of forecast errors, and derives the required headroom from it.
//!
//! Each error is normalized by the error scale (the typical error) at the time of the forecast, so a quiet
//! night needs little headroom and a volatile evening needs more. Using the same multiple of the error scale
//! at all times puts headroom where it prevents the most waiting.

use super::HALF_LIFE_STEPS;

/// Normalized error of the first histogram bucket. Bucket `i` represents
/// `FIRST_BUCKET_VALUE * BUCKET_GROWTH_FACTOR^i`.
const FIRST_BUCKET_VALUE: f64 = 0.25;
const BUCKET_GROWTH_FACTOR: f64 = 1.08;
const BUCKET_COUNT: usize = 96;
/// Fraction of the waiting-time budget that the headroom is sized for. The rest is a safety margin, because
/// past errors predict future errors only roughly.
const PLANNED_BUDGET_FRACTION: f64 = 0.7;
/// Minimum weight of the heavy-tailed prior, which accounts for errors larger than any observed so far.
const MIN_PRIOR_WEIGHT: f64 = 0.1;
/// Number of steps after which the prior's extra weight has fallen from 1 to 1/2. The extra weight is
/// `PRIOR_DECAY_STEPS / (PRIOR_DECAY_STEPS + steps)`.
const PRIOR_DECAY_STEPS: f64 = 100.0;

/// A histogram of normalized under-forecasts, with logarithmic buckets and exponential forgetting.
#[derive(Clone, Debug)]
pub(super) struct ErrorDistribution {
    /// Weight of each histogram bucket: the decayed sum of the error scales of the samples in that bucket.
    weights: [f64; BUCKET_COUNT],
    /// Exponentially weighted sum of the error scales of all samples.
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
    /// Records a forecast error. `error` is the actual minus the predicted client count, and `scale` is the
    /// error scale at the time of the forecast.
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

    /// Returns the smallest headroom, as a multiple `k` of the error scale, that keeps the expected fraction
    /// of client time spent waiting within `waiting`.
    ///
    /// The expected waiting is the shortfall `sum(max(0, error - k * scale))` over past samples, plus the
    /// shortfall under a heavy-tailed prior. It must not exceed
    /// `PLANNED_BUDGET_FRACTION * waiting * sum(clients)`.
    pub(super) fn headroom_multiple(&self, waiting: f64, scale: f64, clients: f64) -> f64 {
        let (total_scale, all_clients) = (self.scale_sum + scale, self.client_sum + clients);
        let allowed = PLANNED_BUDGET_FRACTION * waiting * all_clients;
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
