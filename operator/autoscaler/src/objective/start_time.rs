//! Measures how long new nodes need until they serve.

use std::{collections::VecDeque, time::Duration};

use crate::Observation;

/// Before the first node has started: a pod that needs a new Kubernetes node.
const ASSUMED: Duration = Duration::from_secs(90);
/// A node that takes longer waited for a person, such as for a quota.
const LONGEST: Duration = Duration::from_secs(15 * 60);
const REMEMBERED: usize = 10;

#[derive(Clone, Debug, Default)]
pub(super) struct StartTime {
    /// Sizes that the room was given and has not reached, each with its time.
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

    /// The longest of the last starts: where some pods need a new Kubernetes node, the next one may too.
    pub(super) fn expected(&self) -> Duration {
        self.measured.iter().copied().max().unwrap_or(ASSUMED)
    }
}
