//! Scales a room to meet targets for the average load per node. The rules follow the Kubernetes
//! HorizontalPodAutoscaler where that suits connections that last for hours:
//!
//! - The room scales up as soon as the load requires it. Within 15 seconds, it at most doubles or gains four
//!   nodes, whichever is more. While it is full and rejects clients, it grows by 50% at a time.
//! - The room scales down to the highest recommendation in the stabilization window, by at most 25% (or one
//!   node) per minute.

use std::time::Duration;

use crate::{
    Decision, INCOMPLETE, Observation, Policy, Refusals,
    forecast::Forecast,
    need::{self, Need},
    window::Window,
};

/// Period over which the scale-up rate limit, [`scale_up_limit`], applies.
const GROWTH_PERIOD: Duration = Duration::from_secs(15);
/// Period over which the scale-down rate limit, [`scale_down_limit`], applies.
const SHRINKING_PERIOD: Duration = Duration::from_secs(60);
/// Cooldown after a scale-up, during which high processing delay adds no further nodes. It gives the new
/// nodes time to take over load.
const RELIEF_PERIOD: Duration = Duration::from_secs(30);

/// The state of target-based scaling for one room.
#[derive(Clone, Debug, Default)]
pub(crate) struct ByTargets {
    samples: Window<Sample>,
    forecast: Forecast,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Sample {
    replicas: u32,
    needed: u32,
}

impl ByTargets {
    pub(crate) fn decide(&mut self, policy: &Policy, observation: &Observation, now: Duration) -> Decision {
        let Observation { replicas, nodes, is_well } = observation;
        let mut need = need::need(policy, nodes);
        // The number of waiting clients is unknown, so grow by 50% and estimate again once the new nodes
        // serve.
        if *is_well && observation.refusals(policy) == Refusals::Room {
            let more = (replicas + replicas.div_ceil(2)).min(policy.max);
            if more > need.replicas {
                need.replicas = more;
                need.reason += "; more clients want to connect than the nodes accept";
            }
        }
        if *is_well {
            self.relieve(policy, observation, now, &mut need);
        }
        self.prepare(policy, now, &mut need);
        self.record(policy, Sample { replicas: *replicas, needed: need.replicas }, now);
        let decision = |replicas, why: &str| Decision { replicas, reason: need.reason + why };
        if *replicas < policy.min || *replicas > policy.max {
            let replicas = (*replicas).clamp(policy.min, policy.max);
            return decision(replicas, "; the room is outside of its bounds");
        }
        if need.replicas > *replicas {
            let stabilized = self.samples.within(policy.grow_after, now).map(|sample| sample.needed).min();
            let wanted =
                stabilized.filter(|_| self.samples.covers(policy.grow_after, now)).unwrap_or(*replicas);
            if wanted <= *replicas {
                return decision(*replicas, "; the room grows if that lasts");
            }
            let before = self.samples.within(GROWTH_PERIOD, now).map(|sample| sample.replicas).min();
            let most = most_after_growth(before.unwrap_or(*replicas)).max(*replicas);
            let limited = if wanted > most { "; not all of them at once" } else { "" };
            return decision(wanted.min(most), limited);
        }
        if need.replicas < *replicas {
            if !observation.is_complete() {
                return decision(*replicas, INCOMPLETE);
            }
            let stabilized = self.samples.within(policy.shrink_after, now).map(|sample| sample.needed).max();
            let wanted =
                stabilized.filter(|_| self.samples.covers(policy.shrink_after, now)).unwrap_or(*replicas);
            if wanted >= *replicas {
                return decision(*replicas, "; the room shrinks if that lasts");
            }
            let before = self.samples.within(SHRINKING_PERIOD, now).map(|sample| sample.replicas).max();
            let least = least_after_shrinking(before.unwrap_or(*replicas)).min(*replicas);
            let limited = if wanted < least { "; not all of them at once" } else { "" };
            return decision(wanted.max(least), limited);
        }
        decision(*replicas, "")
    }

    pub(crate) fn has_needed_more_than_the_minimum(&self, policy: &Policy, now: Duration) -> bool {
        self.samples.within(policy.shrink_after, now).any(|sample| sample.needed > policy.min)
    }

    /// Raises the recommendation to 25% above the current replica count if most nodes exceed the maximum
    /// processing delay. During the cooldown after a scale-up, only holds the current count.
    fn relieve(&self, policy: &Policy, observation: &Observation, now: Duration, need: &mut Need) {
        let Some(max_delay_ms) = policy.max_delay_ms else { return };
        let replicas = observation.replicas;
        let late =
            observation.nodes.iter().flatten().map(|load| load.delay_ms).filter(|late| *late > max_delay_ms);
        let (count, longest) = late.fold((0, 0), |(count, longest), late| (count + 1, late.max(longest)));
        if 2 * count <= observation.nodes.len() || need.replicas > replicas {
            return;
        }
        let is_new = self.samples.within(RELIEF_PERIOD, now).any(|sample| sample.replicas < replicas);
        let more = if is_new { 0 } else { replicas.div_ceil(4) };
        need.replicas = (replicas + more).min(policy.max);
        need.reason = format!("{count} of {} nodes are late by up to {longest} ms", observation.nodes.len());
    }

    /// Raises the recommendation to the replica count forecast for the end of the policy's look-ahead period.
    fn prepare(&mut self, policy: &Policy, now: Duration, need: &mut Need) {
        let Some(look_ahead) = policy.look_ahead.filter(|look_ahead| !look_ahead.is_zero()) else { return };
        let Some(predicted) = self.forecast.foresee(need.exact, now, look_ahead) else { return };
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
        self.samples.push(sample, now, policy.grow_after.max(policy.shrink_after).max(SHRINKING_PERIOD));
    }
}

/// Returns the highest replica count that a room with `replicas` nodes may reach within [`SCALE_UP_PERIOD`].
fn most_after_growth(replicas: u32) -> u32 {
    replicas.saturating_mul(2).max(replicas.saturating_add(4))
}

/// Returns the lowest replica count that a room with `replicas` nodes may reach within [`SCALE_DOWN_PERIOD`].
fn least_after_shrinking(replicas: u32) -> u32 {
    replicas - (replicas / 4).max(1).min(replicas)
}
