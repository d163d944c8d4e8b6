//! An emulated HorizontalPodAutoscaler on connections. It decides as kube-controller-manager does with its default
//! flags, and the tests replay recordings of a real one.
//!
//! A sync turns the metric into a recommendation (`metric.rs`), holds that against the earlier ones (here), and
//! limits the step (`behavior.rs`). The arithmetic is in `f64` wherever the controller's is, since its rounding
//! errors are worth a whole pod at times.

mod behavior;
mod metric;
#[cfg(test)]
mod tests;

use std::{collections::VecDeque, time::Duration};

pub use behavior::{Amount, Behavior, Rules, Select, StepPolicy};
use behavior::{DOWN_STABILIZATION, Steps};
pub use metric::Metric;

/// `--horizontal-pod-autoscaler-sync-period`.
const SYNC_PERIOD: Duration = Duration::from_secs(15);

/// The `spec` of a HorizontalPodAutoscaler.
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    pub min: u32,
    pub max: u32,
    /// The `averageValue` of the metric: connections of a pod.
    pub target: u32,
    pub metric: Metric,
    /// Without one, Kubernetes uses an older algorithm, which differs from that of `behavior: {}`.
    pub behavior: Option<Behavior>,
}

/// What a sync sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pods {
    /// `spec.replicas`. As many pods exist.
    pub replicas: u32,
    /// The others are `Pending` and have no metric.
    pub ready: u32,
    /// The sum over the ready pods.
    pub connections: u64,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Hpa {
    settings: Settings,
    next_sync: Duration,
    /// What the metric asked for at each sync, oldest first. Empty only before the first sync.
    recommendations: VecDeque<(Duration, u32)>,
    steps: Steps,
}

impl Hpa {
    pub fn new(mut settings: Settings) -> Self {
        settings.behavior = settings.behavior.map(Behavior::completed);
        Self { settings, next_sync: SYNC_PERIOD, recommendations: VecDeque::new(), steps: Steps::default() }
    }

    /// Returns the number of replicas to set, which is `pods.replicas` between two syncs.
    #[inline]
    pub fn decide(&mut self, pods: Pods, now: Duration) -> u32 {
        if now < self.next_sync {
            return pods.replicas;
        }
        self.next_sync = now.saturating_add(SYNC_PERIOD);
        self.sync(pods, now)
    }

    fn sync(&mut self, pods: Pods, now: Duration) -> u32 {
        // The size that it finds counts as a recommendation, so that a restarted controller does not shrink at once.
        if self.recommendations.is_empty() {
            self.recommendations.push_back((now, pods.replicas));
        }
        let decided = self.choose(pods, now);
        if let Some(behavior) = &self.settings.behavior {
            self.steps.note(behavior, pods.replicas, decided, now);
        }
        decided
    }

    fn choose(&mut self, pods: Pods, now: Duration) -> u32 {
        let Settings { min, max, .. } = self.settings;
        let replicas = pods.replicas;
        // Scaling to zero by hand turns the autoscaler off.
        if replicas == 0 && min > 0 {
            return 0;
        }
        // Not `clamp`, which panics if the bounds are crossed.
        let bounded = |replicas: u32| replicas.max(min).min(max);
        // The bounds come before the metric, the windows and the policies.
        if bounded(replicas) != replicas {
            return bounded(replicas);
        }
        let Some(recommended) = metric::recommend(&self.settings, pods) else { return replicas };
        let (up, down) = match &self.settings.behavior {
            Some(Behavior { up, down }) => (up.stabilization, down.stabilization),
            None => (Duration::ZERO, DOWN_STABILIZATION),
        };
        while self.recommendations.front().is_some_and(|(at, _)| !is_recent(*at, up.max(down), now)) {
            self.recommendations.pop_front();
        }
        let lowest = self.recent(up, now).fold(recommended, u32::min);
        let highest = self.recent(down, now).fold(recommended, u32::max);
        self.recommendations.push_back((now, recommended));
        bounded(match &self.settings.behavior {
            Some(behavior) => self.steps.limit(behavior, replicas, replicas.clamp(lowest, highest), now),
            // This even grows towards a peak that is over.
            None => highest.min(replicas.saturating_mul(2).max(4)),
        })
    }

    fn recent(&self, window: Duration, now: Duration) -> impl Iterator<Item = u32> {
        let newest_first = self.recommendations.iter().rev();
        newest_first.take_while(move |(at, _)| is_recent(*at, window, now)).map(|(_, replicas)| *replicas)
    }
}

/// What is exactly `window` old no longer counts: real syncs are usually a little more than their period apart.
fn is_recent(at: Duration, window: Duration, now: Duration) -> bool {
    now.saturating_sub(at) < window
}
