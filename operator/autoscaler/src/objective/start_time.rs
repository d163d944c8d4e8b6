//! Measures how long new chat nodes take to start serving.

use std::{collections::VecDeque, time::Duration};

use crate::Observation;

/// Start time assumed until one has been measured. It allows for a pod that needs a new Kubernetes node.
const DEFAULT_START_TIME: Duration = Duration::from_secs(90);
/// Longest start time that is recorded. A slower start is assumed to have waited for manual action, such as a
/// quota increase.
const MAX_START_TIME: Duration = Duration::from_secs(15 * 60);
const MAX_MEASUREMENTS: usize = 10;

#[derive(Clone, Debug, Default)]
pub(super) struct StartTimeEstimator {
    /// Scale-ups that have not completed yet, each as the requested replica count and the time of the
    /// request.
    pending_scale_ups: VecDeque<(u32, Duration)>,
    replicas: Option<u32>,
    measured: VecDeque<Duration>,
}

impl StartTimeEstimator {
    pub(super) fn observe(&mut self, observation: &Observation, now: Duration) {
        let replicas = observation.replicas;
        self.pending_scale_ups.retain(|(ordered, _)| *ordered <= replicas);
        if self.replicas.replace(replicas).is_some_and(|before| before < replicas) {
            self.pending_scale_ups.push_back((replicas, now));
        }
        if self.pending_scale_ups.is_empty() {
            return;
        }
        let serving = observation.accepting_nodes().count();
        while let Some((_, at)) =
            self.pending_scale_ups.pop_front_if(|(ordered, _)| *ordered as usize <= serving)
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

    /// Returns the expected start time of a new node, which is the maximum of the recent measurements. If
    /// some pods had to wait for a new Kubernetes node, the next pod may have to as well.
    pub(super) fn expected(&self) -> Duration {
        self.measured.iter().copied().max().unwrap_or(DEFAULT_START_TIME)
    }
}
