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
/// Minimum weight of the prior distribution of forecast errors, relative to the weight of the observed
/// samples.
///
/// The prior is heavy-tailed, to allow for errors larger than any observed so far.
const MIN_PRIOR_WEIGHT: f64 = 0.1;
/// Controls how quickly the prior distribution loses weight as forecast errors are observed.
///
/// After `n` samples, the prior's weight is `MIN_PRIOR_WEIGHT + PRIOR_DECAY_STEPS / (PRIOR_DECAY_STEPS + n)`.
const PRIOR_DECAY_STEPS: f64 = 100.0;

/// An exponentially decaying histogram of forecast errors, that is, of how far the actual demand exceeded the
/// forecast.
///
/// Each error is divided by the typical error at the time of its forecast. Buckets are log-scaled.
#[derive(Clone, Debug)]
pub(super) struct ErrorDistribution {
    /// Exponentially decaying weight of each histogram bucket. A sample's weight is the typical forecast
    /// error at the time of its forecast.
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
    /// the forecast, and `clients` is the sample's client count.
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

    /// Returns the spare capacity needed to meet the waiting-time objective, as a multiple `k` of the typical
    /// forecast error `scale`.
    ///
    /// `allowed_waiting` is the fraction of time that clients may spend waiting for a connection. `clients`
    /// is the current client count.
    ///
    /// The result is the smallest `k` that satisfies the following, where the sums run over past samples and
    /// `prior` is the contribution of a heavy-tailed prior:
    ///
    /// ```text
    /// sum(max(0, error - k * scale)) + prior <= PLANNED_BUDGET_FRACTION * allowed_waiting * sum(clients)
    /// ```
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
