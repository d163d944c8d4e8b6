//! Online ridge regression with exponential forgetting.

pub(super) const FEATURE_COUNT: usize = 3;
/// Ridge (L2) penalty. The coefficients stay near zero until there are roughly this many samples.
const RIDGE_PENALTY: f64 = 20.0;
/// Approximate number of samples that the regression remembers. The forgetting factor is
/// `1 - 1 / MEMORY_SAMPLES`.
const MEMORY_SAMPLES: f64 = 4_000.0;

/// The weighted sums `XᵀX` and `Xᵀy` of the normal equations.
#[derive(Clone, Debug, Default)]
pub(super) struct RidgeRegression {
    xtx: [[f64; FEATURE_COUNT]; FEATURE_COUNT],
    xty: [f64; FEATURE_COUNT],
}

impl RidgeRegression {
    /// Adds a training sample with the given `weight`, and decays the weight of earlier samples.
    pub(super) fn add(&mut self, features: [f64; FEATURE_COUNT], outcome: f64, weight: f64) {
        let decay = 1.0 - 1.0 / MEMORY_SAMPLES;
        for (row, feature) in features.iter().enumerate() {
            for (sum, other) in self.xtx[row].iter_mut().zip(features) {
                *sum = *sum * decay + weight * feature * other;
            }
            self.xty[row] = self.xty[row] * decay + weight * feature * outcome;
        }
    }

    pub(super) fn predict(&self, features: [f64; FEATURE_COUNT]) -> f64 {
        self.coefficients().iter().zip(features).map(|(coefficient, feature)| coefficient * feature).sum()
    }

    /// Returns the coefficients `w` by solving `(XᵀX + λI) w = Xᵀy` with Gauss-Jordan elimination.
    ///
    /// `λ` is [`RIDGE_PENALTY`]. It also keeps every pivot positive, so no row swaps are needed.
    fn coefficients(&self) -> [f64; FEATURE_COUNT] {
        let (mut rows, mut right_side) = (self.xtx, self.xty);
        (0..FEATURE_COUNT).for_each(|at| rows[at][at] += RIDGE_PENALTY);
        for pivot in 0..FEATURE_COUNT {
            for row in (0..FEATURE_COUNT).filter(|row| *row != pivot) {
                let (factor, subtracted) = (rows[row][pivot] / rows[pivot][pivot], rows[pivot]);
                rows[row].iter_mut().zip(subtracted).for_each(|(value, other)| *value -= factor * other);
                right_side[row] -= factor * right_side[pivot];
            }
        }
        std::array::from_fn(|at| right_side[at] / rows[at][at])
    }
}
