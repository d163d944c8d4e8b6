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
    /// Time of the first measurement. It is zero if the estimator started from an earlier estimate.
    first_measured_at: Duration,
}

impl StartTimeEstimator {
    /// Creates an estimator that starts from an earlier estimate, if there is one.
    pub(super) fn new(measured: Option<Duration>) -> Self {
        Self {
            measured: measured.map(|time| time.min(MAX_START_TIME)).into_iter().collect(),
            ..Self::default()
        }
    }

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
                if self.measured.is_empty() {
                    self.first_measured_at = now;
                }
                self.measured.push_front(now - at);
                self.measured.truncate(MAX_MEASUREMENTS);
            }
        }
    }

    pub(super) fn clear_pending(&mut self) {
        self.pending_scale_ups.clear();
        self.replicas = None;
    }

    /// Returns the longest of the recently measured start times, or `None` if no start has been measured.
    ///
    /// The maximum is used because the next pod may also have to wait for a new Kubernetes node.
    pub(super) fn measured(&self) -> Option<Duration> {
        self.measured.iter().copied().max()
    }

    /// Returns how long a new chat node is expected to take to start.
    pub(super) fn estimate(&self) -> Duration {
        self.measured().unwrap_or(DEFAULT_START_TIME)
    }

    /// Returns a start time that a node is unlikely to exceed: twice the measured time, or [`MAX_START_TIME`]
    /// if no start has been measured.
    ///
    /// The first measurement is ignored for [`MAX_START_TIME`]. Otherwise, the result would shrink and release
    /// the nodes that were just started for a schedule.
    pub(super) fn upper_estimate(&self, now: Duration) -> Duration {
        let measured = self.measured().filter(|_| now > self.first_measured_at + MAX_START_TIME);
        measured.map_or(MAX_START_TIME, |measured| 2 * measured)
    }
}
