//! Measures how long new chat nodes take to start serving.

use std::{collections::VecDeque, time::Duration};

use crate::Observation;

/// Start time assumed until one has been measured. It allows for a pod that needs a new Kubernetes node.
const ASSUMED: Duration = Duration::from_secs(90);
/// Longest start time that is recorded. A slower start is assumed to have waited for manual action, such as a
/// quota increase.
const LONGEST: Duration = Duration::from_secs(15 * 60);
const REMEMBERED: usize = 10;

#[derive(Clone, Debug, Default)]
pub(super) struct StartTime {
    /// Scale-ups that have not completed yet, each as the requested replica count and the time of the
    /// request.
    orders: VecDeque<(u32, Duration)>,
    replicas: Option<u32>,
    measured: VecDeque<Duration>,
}

impl StartTime {
    pub(super) fn observe(&mut self, observation: &Observation, now: Duration) {
        let replicas = observation.replicas;
        self.orders.retain(|(ordered, _)| *ordered <= replicas);
        if self.replicas.replace(replicas).is_some_and(|before| before < replicas) {
            self.orders.push_back((replicas, now));
        }
        if self.orders.is_empty() {
            return;
        }
        let serving = observation.open().count();
        while let Some((_, at)) = self.orders.pop_front_if(|(ordered, _)| *ordered as usize <= serving) {
            if now - at <= LONGEST {
                self.measured.push_front(now - at);
                self.measured.truncate(REMEMBERED);
            }
        }
    }

    pub(super) fn forget_orders(&mut self) {
        self.orders.clear();
        self.replicas = None;
    }

    /// Returns the expected start time of a new node, which is the maximum of the recent measurements. If
    /// some pods had to wait for a new Kubernetes node, the next pod may have to as well.
    pub(super) fn expected(&self) -> Duration {
        self.measured.iter().copied().max().unwrap_or(ASSUMED)
    }
}
