//! Scales a room by targets for the average load of a node. The rules follow those of Kubernetes'
//! HorizontalPodAutoscaler where these suit connections that last for hours:
//!
//! - The room grows as soon as its load needs more nodes, but at most doubles, or gets four more
//!   nodes, within 15 seconds. While it is full and refuses clients, it grows by half at a time.
//! - It shrinks to the largest number that was needed within a window, and by at most a quarter each
//!   minute.

use std::time::Duration;

use crate::{
    Decision, INCOMPLETE, Observation, Policy, Refusals,
    forecast::Forecast,
    need::{self, Need},
    window::Window,
};

/// Period in which a room grows at most by [`most_after_growth`].
const GROWTH_PERIOD: Duration = Duration::from_secs(15);
/// Period in which a room shrinks at most to [`least_after_shrinking`].
const SHRINKING_PERIOD: Duration = Duration::from_secs(60);
/// Time that new nodes have to relieve those that are late, before more of them are added.
const RELIEF_PERIOD: Duration = Duration::from_secs(30);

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
        // Nobody knows how many clients wait outside. A new estimate follows once the next nodes serve.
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
            let lasting = self.samples.within(policy.grow_after, now).map(|sample| sample.needed).min();
            let wanted = lasting.filter(|_| self.samples.covers(policy.grow_after, now)).unwrap_or(*replicas);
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
            let lasting = self.samples.within(policy.shrink_after, now).map(|sample| sample.needed).max();
            let wanted =
                lasting.filter(|_| self.samples.covers(policy.shrink_after, now)).unwrap_or(*replicas);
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

    /// Asks for more nodes while most are late. The last ones get time to help first.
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

    /// Asks for the nodes that will be needed when new ones serve.
    fn prepare(&mut self, policy: &Policy, now: Duration, need: &mut Need) {
        let Some(look_ahead) = policy.look_ahead.filter(|look_ahead| !look_ahead.is_zero()) else { return };
        let Some(foreseen) = self.forecast.foresee(need.exact, now, look_ahead) else { return };
        // Less than a hundredth of a node is not worth one.
        let replicas = ((foreseen - 0.01).ceil() as u32).clamp(policy.min, policy.max);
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

/// The largest size of a room [`GROWTH_PERIOD`] after it had this one.
fn most_after_growth(replicas: u32) -> u32 {
    replicas.saturating_mul(2).max(replicas.saturating_add(4))
}

/// The smallest size of a room [`SHRINKING_PERIOD`] after it had this one.
fn least_after_shrinking(replicas: u32) -> u32 {
    replicas - (replicas / 4).max(1).min(replicas)
}
