//! Measures how much a room's load normally fluctuates, to tell outages and rushes from noise.

use std::time::Duration;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(60);
/// Time constant of the measurement, in samples. This equals three hours.
const MEMORY_SAMPLES: f64 = 180.0;
/// Minimum size of a significant change, as a fraction of the load.
const MIN_CHANGE_FRACTION: f64 = 0.05;
/// Minimum size of a significant change, in standard deviations of a Poisson-distributed client count.
const MIN_CHANGE_SIGMAS: f64 = 4.0;
/// Minimum size of a significant change, in standard deviations of the measured noise.
const MIN_CHANGE_NOISE_MULTIPLE: f64 = 7.0;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Fluctuation {
    /// Moving average of the squared second difference of the samples, divided by the load.
    ///
    /// The second difference ignores a steady rise or decline. The division keeps the noise of a busy afternoon
    /// from hiding an outage at night.
    noise_variance: f64,
    /// The last two samples of the connection count, latest first.
    samples: [Option<f64>; 2],
    next_sample_at: Duration,
}

impl Fluctuation {
    pub(super) fn observe(&mut self, connections: f64, now: Duration) {
        if now < self.next_sample_at {
            return;
        }
        self.next_sample_at = now + SAMPLE_INTERVAL;
        if let [Some(last), Some(before_last)] = self.samples {
            let load = connections.max(last).max(before_last).max(1.0);
            let second_difference = (connections - 2.0 * last + before_last).abs();
            // Clip the sample, so that one outage does not make the next outage look normal.
            let sample = second_difference.min(self.significant_change(load)).powi(2) / load;
            self.noise_variance += (sample - self.noise_variance) / MEMORY_SAMPLES;
        }
        self.samples = [Some(connections), self.samples[0]];
    }

    /// Returns the number of clients by which a load of `clients` must change to stand out from the room's
    /// normal fluctuation.
    pub(super) fn significant_change(&self, clients: f64) -> f64 {
        let sigmas = MIN_CHANGE_SIGMAS.max(MIN_CHANGE_NOISE_MULTIPLE * self.noise_variance.sqrt());
        (MIN_CHANGE_FRACTION * clients).max(sigmas * clients.sqrt())
    }
}
