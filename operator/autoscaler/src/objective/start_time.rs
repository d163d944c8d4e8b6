//! Measures how long new chat nodes take to start serving.

use std::{collections::VecDeque, time::Duration};

use crate::Observation;

/// Time that a chat node is assumed to need to start, until a start has been measured. It is long enough to
/// provision a new Kubernetes node.
const DEFAULT_START_TIME: Duration = Duration::from_secs(90);
/// Maximum node start time that is recorded. A slower start is ignored, because it probably waited for manual
/// action such as a quota increase.
const MAX_START_TIME: Duration = Duration::from_secs(15 * 60);
const MAX_MEASUREMENTS: usize = 10;

#[derive(Clone, Debug, Default)]
pub(super) struct StartTimeEstimator {
    /// Scale-ups that have not completed yet, as `(requested replicas, request time)`.
    pending_scale_ups: VecDeque<(u32, Duration)>,
    replicas: Option<u32>,
    measured: VecDeque<Duration>,
}

impl StartTimeEstimator {
    pub(super) fn observe(&mut self, observation: &Observation, now: Duration) {
        let replicas = observation.replicas;
        self.pending_scale_ups.retain(|(requested, _)| *requested <= replicas);
        if self.replicas.replace(replicas).is_some_and(|before| before < replicas) {
            self.pending_scale_ups.push_back((replicas, now));
        }
        if self.pending_scale_ups.is_empty() {
            return;
        }
        let serving = observation.accepting_nodes().count();
        while let Some((_, at)) =
            self.pending_scale_ups.pop_front_if(|(requested, _)| *requested as usize <= serving)
        {
            if now - at <= MAX_START_TIME {
                self.measured.push_front(now - at);
                self.measured.truncate(MAX_MEASUREMENTS);
            }
        }
    }

    pub(super) fn clear_pending(&mut self) {
        self.pending_scale_ups.clear();
        self.replicas = None;
    }

    /// Returns how long a new chat node is expected to take to start.
    ///
    /// This is the maximum of the recent measurements, because the next pod may also have to wait for a new
    /// Kubernetes node.
    pub(super) fn estimate(&self) -> Duration {
        self.measured.iter().copied().max().unwrap_or(DEFAULT_START_TIME)
    }
}
