//! The `behavior` of a HorizontalPodAutoscaler, and how far its policies let a sync go.

use std::time::Duration;

use super::is_recent;

/// `--horizontal-pod-autoscaler-tolerance`.
pub(super) const TOLERANCE: f64 = 0.1;
/// `--horizontal-pod-autoscaler-downscale-stabilization`.
pub(super) const DOWN_STABILIZATION: Duration = Duration::from_secs(300);

/// `selectPolicy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Select {
    /// The policy that allows the largest change.
    Max,
    /// The policy that allows the smallest change.
    Min,
    /// No change in this direction.
    Disabled,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Amount {
    Pods(u32),
    /// Of the replicas at the start of the period. A fraction of a pod counts as a whole one.
    Percent(u32),
}

/// The replicas change by at most `amount` within `period`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StepPolicy {
    pub amount: Amount,
    pub period: Duration,
}

/// `scaleUp` or `scaleDown`.
#[derive(Clone, Debug, PartialEq)]
pub struct Rules {
    /// It goes only as far as all recommendations of this window agree.
    pub stabilization: Duration,
    pub select: Select,
    /// If empty, the default ones apply, as when a manifest leaves them out.
    pub policies: Vec<StepPolicy>,
    /// The share of the target by which the metric may miss it in this direction.
    pub tolerance: f64,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Behavior {
    pub up: Rules,
    pub down: Rules,
}

impl Default for Behavior {
    /// What Kubernetes fills in for `behavior: {}`.
    fn default() -> Self {
        let policy = |amount| StepPolicy { amount, period: Duration::from_secs(15) };
        let rules = |stabilization, policies| Rules {
            stabilization,
            select: Select::Max,
            policies,
            tolerance: TOLERANCE,
        };
        Self {
            up: rules(Duration::ZERO, vec![policy(Amount::Pods(4)), policy(Amount::Percent(100))]),
            down: rules(DOWN_STABILIZATION, vec![policy(Amount::Percent(100))]),
        }
    }
}

impl Behavior {
    pub(super) fn completed(mut self) -> Self {
        let default = Self::default();
        for (rules, default) in [(&mut self.up, default.up), (&mut self.down, default.down)] {
            if rules.policies.is_empty() {
                rules.policies = default.policies;
            }
        }
        self
    }
}

/// When the autoscaler added and removed how many replicas. It does not know of changes by others.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Steps {
    added: Vec<(Duration, u32)>,
    removed: Vec<(Duration, u32)>,
}

impl Steps {
    pub(super) fn note(&mut self, behavior: &Behavior, from: u32, to: u32, now: Duration) {
        if from == to {
            return;
        }
        let (steps, rules) =
            if to > from { (&mut self.added, &behavior.up) } else { (&mut self.removed, &behavior.down) };
        let step = (now, from.abs_diff(to));
        // The controller overwrites one step that is too old for the policies of its own direction, although a
        // longer policy of the other direction may still count it. So it matters which one.
        let is_needed = |at| rules.policies.iter().any(|policy| is_recent(at, policy.period, now));
        match steps.iter_mut().rfind(|(at, _)| !is_needed(*at)) {
            Some(old) => *old = step,
            None => steps.push(step),
        }
    }

    /// How far the policies let `replicas` move towards `wanted`.
    pub(super) fn limit(&self, behavior: &Behavior, replicas: u32, wanted: u32, now: Duration) -> u32 {
        if wanted == replicas {
            return replicas;
        }
        let (rules, sign) = if wanted > replicas { (&behavior.up, 1.0) } else { (&behavior.down, -1.0) };
        let allowed = rules.policies.iter().map(|policy| {
            let start = f64::from(replicas) - self.growth(policy.period, now);
            let end = match policy.amount {
                Amount::Pods(pods) => start + sign * f64::from(pods),
                Amount::Percent(percent) => start * (1.0 + sign * f64::from(percent) / 100.0),
            };
            let end = if wanted > replicas { end.ceil() } else { end.trunc() };
            // The cast turns an allowance that is overdrawn into zero.
            (sign * (end - f64::from(replicas))) as u32
        });
        let step = match rules.select {
            Select::Max => allowed.max(),
            Select::Min => allowed.min(),
            Select::Disabled => None,
        };
        let step = step.unwrap_or(0);
        wanted.clamp(replicas.saturating_sub(step), replicas.saturating_add(step))
    }

    /// Replicas added less those removed within `period`.
    fn growth(&self, period: Duration, now: Duration) -> f64 {
        let sum = |steps: &[(Duration, u32)]| -> f64 {
            steps.iter().filter(|(at, _)| is_recent(*at, period, now)).map(|(_, pods)| f64::from(*pods)).sum()
        };
        sum(&self.added) - sum(&self.removed)
    }
}
