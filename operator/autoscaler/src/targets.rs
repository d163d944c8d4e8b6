//! Scales a room to meet targets for the average load per node. The rules follow the Kubernetes
//! HorizontalPodAutoscaler where that suits connections that last for hours:
//!
//! - The room scales up as soon as the load requires it. Within 15 seconds, it at most doubles or gains four
//!   nodes, whichever is more. While it is full and rejects clients, it grows by 50% at a time.
//! - The room scales down to the highest recommendation in the stabilization window, by at most 25% (or one
//!   node) per minute.

use std::time::Duration;

use crate::{
    Decision, Observation, Policy, SCALE_DOWN_BLOCKED_REASON, Saturation,
    forecast::Forecast,
    recommendation::{self, Recommendation},
    window::Window,
};

/// Period over which the scale-up rate limit, [`scale_up_limit`], applies.
const SCALE_UP_PERIOD: Duration = Duration::from_secs(15);
/// Period over which the scale-down rate limit, [`scale_down_limit`], applies.
const SCALE_DOWN_PERIOD: Duration = Duration::from_secs(60);
/// Cooldown after a scale-up, during which high processing delay adds no further nodes. It gives the new
/// nodes time to take over load.
const DELAY_SCALE_UP_COOLDOWN: Duration = Duration::from_secs(30);

/// The state of target-based scaling for one room.
#[derive(Clone, Debug, Default)]
pub(crate) struct TargetScaler {
    samples: Window<Sample>,
    forecast: Forecast,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Sample {
    replicas: u32,
    needed: u32,
}

impl TargetScaler {
    pub(crate) fn decide(&mut self, policy: &Policy, observation: &Observation, now: Duration) -> Decision {
        let Observation { replicas, nodes, is_healthy: is_well } = observation;
        let mut need = recommendation::recommend(policy, nodes);
        // The number of waiting clients is unknown, so grow by 50% and estimate again once the new nodes
        // serve.
        if *is_well && observation.saturation(policy) == Saturation::WholeRoom {
            let more = (replicas + replicas.div_ceil(2)).min(policy.max);
            if more > need.replicas {
                need.replicas = more;
                need.reason += "; more clients want to connect than the nodes accept";
            }
        }
        if *is_well {
            self.adjust_for_delay(policy, observation, now, &mut need);
        }
        self.adjust_for_forecast(policy, now, &mut need);
        self.record(policy, Sample { replicas: *replicas, needed: need.replicas }, now);
        let decision = |replicas, why: &str| Decision { replicas, reason: need.reason + why };
        if *replicas < policy.min || *replicas > policy.max {
            let replicas = (*replicas).clamp(policy.min, policy.max);
            return decision(replicas, "; the room is outside of its bounds");
        }
        if need.replicas > *replicas {
            let stabilized =
                self.samples.within(policy.scale_up_window, now).map(|sample| sample.needed).min();
            let wanted =
                stabilized.filter(|_| self.samples.covers(policy.scale_up_window, now)).unwrap_or(*replicas);
            if wanted <= *replicas {
                return decision(*replicas, "; the room grows if that lasts");
            }
            let before = self.samples.within(SCALE_UP_PERIOD, now).map(|sample| sample.replicas).min();
            let most = scale_up_limit(before.unwrap_or(*replicas)).max(*replicas);
            let limited = if wanted > most { "; not all of them at once" } else { "" };
            return decision(wanted.min(most), limited);
        }
        if need.replicas < *replicas {
            if !observation.is_complete() {
                return decision(*replicas, SCALE_DOWN_BLOCKED_REASON);
            }
            let stabilized =
                self.samples.within(policy.scale_down_window, now).map(|sample| sample.needed).max();
            let wanted = stabilized
                .filter(|_| self.samples.covers(policy.scale_down_window, now))
                .unwrap_or(*replicas);
            if wanted >= *replicas {
                return decision(*replicas, "; the room shrinks if that lasts");
            }
            let before = self.samples.within(SCALE_DOWN_PERIOD, now).map(|sample| sample.replicas).max();
            let least = scale_down_limit(before.unwrap_or(*replicas)).min(*replicas);
            let limited = if wanted < least { "; not all of them at once" } else { "" };
            return decision(wanted.max(least), limited);
        }
        decision(*replicas, "")
    }

    pub(crate) fn recently_needed_more_than_min(&self, policy: &Policy, now: Duration) -> bool {
        self.samples.within(policy.scale_down_window, now).any(|sample| sample.needed > policy.min)
    }

    /// Raises the recommendation to 25% above the current replica count if most nodes exceed the maximum
    /// processing delay. During the cooldown after a scale-up, only holds the current count.
    fn adjust_for_delay(
        &self,
        policy: &Policy,
        observation: &Observation,
        now: Duration,
        need: &mut Recommendation,
    ) {
        let Some(max_delay_ms) = policy.max_delay_ms else { return };
        let replicas = observation.replicas;
        let late =
            observation.nodes.iter().flatten().map(|load| load.delay_ms).filter(|late| *late > max_delay_ms);
        let (count, longest) = late.fold((0, 0), |(count, longest), late| (count + 1, late.max(longest)));
        if 2 * count <= observation.nodes.len() || need.replicas > replicas {
            return;
        }
        let is_new =
            self.samples.within(DELAY_SCALE_UP_COOLDOWN, now).any(|sample| sample.replicas < replicas);
        let more = if is_new { 0 } else { replicas.div_ceil(4) };
        need.replicas = (replicas + more).min(policy.max);
        need.reason = format!("{count} of {} nodes are late by up to {longest} ms", observation.nodes.len());
    }

    /// Raises the recommendation to the replica count forecast for the end of the policy's look-ahead period.
    fn adjust_for_forecast(&mut self, policy: &Policy, now: Duration, need: &mut Recommendation) {
        let Some(look_ahead) = policy.look_ahead.filter(|look_ahead| !look_ahead.is_zero()) else { return };
        let Some(predicted) = self.forecast.predict(need.exact, now, look_ahead) else { return };
        // Do not add a node for an excess of less than 1% of a node.
        let replicas = ((predicted - 0.01).ceil() as u32).clamp(policy.min, policy.max);
        if replicas > need.replicas {
            need.replicas = replicas;
            need.reason +=
                &format!("; {replicas} in {} s, if the load goes on to rise", look_ahead.as_secs());
        }
    }

    fn record(&mut self, policy: &Policy, sample: Sample, now: Duration) {
        if self.samples.has_gap(now) {
            *self = Self::default();
        }
        self.samples.push(
            sample,
            now,
            policy.scale_up_window.max(policy.scale_down_window).max(SCALE_DOWN_PERIOD),
        );
    }
}

/// Returns the highest replica count that a room with `replicas` nodes may reach within [`SCALE_UP_PERIOD`].
fn scale_up_limit(replicas: u32) -> u32 {
    replicas.saturating_mul(2).max(replicas.saturating_add(4))
}

/// Returns the lowest replica count that a room with `replicas` nodes may reach within [`SCALE_DOWN_PERIOD`].
fn scale_down_limit(replicas: u32) -> u32 {
    replicas - (replicas / 4).max(1).min(replicas)
}
