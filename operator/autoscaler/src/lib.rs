//! Decides how many nodes a chat room needs, from the load that its nodes report, and how many clients
//! each node may keep.
//!
//! [`Autoscaler::decide`] has no clock and no I/O: the same observations at the same times give the
//! same decisions, each with its reason in one line. The rules follow those of Kubernetes'
//! HorizontalPodAutoscaler where these suit connections that last for hours:
//!
//! - The room grows as soon as its load needs more nodes, but at most doubles, or gets four more
//!   nodes, within 15 seconds. While nodes refuse clients, it grows by half at a time.
//! - It shrinks to the largest number that was needed within a window, and by at most a quarter each
//!   minute. It never shrinks while a node is silent or the room is unwell: little load may then just
//!   mean that clients cannot connect.

mod balance;
mod forecast;
mod need;

use std::{collections::VecDeque, time::Duration};

pub use balance::{MOVE_INTERVAL, clients_to_keep};
pub use need::{Load, Targets};

use forecast::Forecast;
use need::Need;

/// Period in which a room grows at most by [`most_after_growth`].
const GROWTH_PERIOD: Duration = Duration::from_secs(15);
/// Period in which a room shrinks at most to [`least_after_shrinking`].
const SHRINKING_PERIOD: Duration = Duration::from_secs(60);
/// Time that new nodes have to relieve those that are late, before more of them are added.
const RELIEF_PERIOD: Duration = Duration::from_secs(30);
/// Two observations that are further apart leave a gap in which nothing is known about the load.
const MAX_GAP: Duration = Duration::from_secs(10);

/// The bounds and targets of a room, as its author sets them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    pub min: u32,
    pub max: u32,
    pub targets: Targets,
    /// The room grows while most of its nodes are later than this, in milliseconds.
    pub max_delay_ms: Option<u32>,
    /// The room grows for the load that it will have after this time, if that can be foreseen.
    pub look_ahead: Option<Duration>,
    /// Spare capacity for the next clients, in percent of the load.
    pub headroom_percent: u32,
    /// How long more nodes must have been needed before the room grows.
    pub grow_after: Duration,
    /// How long fewer nodes must have been enough before the room shrinks.
    pub shrink_after: Duration,
}

/// A room at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observation {
    /// Number of nodes that the room is to have now.
    pub replicas: u32,
    /// Load of each node; `None` if it does not serve or its last report is old.
    pub nodes: Vec<Option<Load>>,
    /// Whether clients can use the room, and no change of its nodes is in progress.
    pub is_well: bool,
}

/// The number of nodes that a room should have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    pub replicas: u32,
    /// Why, in one line.
    pub reason: String,
}

/// The observations of one room that still matter.
#[derive(Clone, Debug, Default)]
pub struct Autoscaler {
    samples: VecDeque<Sample>,
    forecast: Forecast,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Duration,
    replicas: u32,
    needed: u32,
}

impl Autoscaler {
    /// Decides on the number of nodes. `now` is the time since any fixed moment; it never goes back.
    pub fn decide(&mut self, policy: &Policy, observation: &Observation, now: Duration) -> Decision {
        let Observation { replicas, nodes, is_well } = observation;
        let mut need = need::need(policy, nodes);
        // Nobody knows how many clients wait outside. A new estimate follows once the next nodes serve.
        if *is_well && nodes.iter().flatten().any(|load| load.is_overrun) {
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
        self.record(policy, Sample { at: now, replicas: *replicas, needed: need.replicas }, now);
        let decision = |replicas, why: &str| Decision { replicas, reason: format!("{}{why}", need.reason) };
        if *replicas < policy.min || *replicas > policy.max {
            let replicas = (*replicas).clamp(policy.min, policy.max);
            return decision(replicas, "; the room is outside of its bounds");
        }
        if need.replicas > *replicas {
            let lasting = self.within(policy.grow_after, now).map(|sample| sample.needed).min();
            let wanted = lasting.filter(|_| self.covers(policy.grow_after, now)).unwrap_or(*replicas);
            if wanted <= *replicas {
                return decision(*replicas, "; the room grows if that lasts");
            }
            let before = self.within(GROWTH_PERIOD, now).map(|sample| sample.replicas).min();
            let most = most_after_growth(before.unwrap_or(*replicas)).max(*replicas);
            let limited = if wanted > most { "; not all of them at once" } else { "" };
            return decision(wanted.min(most), limited);
        }
        if need.replicas < *replicas {
            if !is_well || nodes.iter().any(Option::is_none) || nodes.len() < *replicas as usize {
                return decision(
                    *replicas,
                    "; the room does not shrink while a node is missing or it is unwell",
                );
            }
            let lasting = self.within(policy.shrink_after, now).map(|sample| sample.needed).max();
            let wanted = lasting.filter(|_| self.covers(policy.shrink_after, now)).unwrap_or(*replicas);
            if wanted >= *replicas {
                return decision(*replicas, "; the room shrinks if that lasts");
            }
            let before = self.within(SHRINKING_PERIOD, now).map(|sample| sample.replicas).max();
            let least = least_after_shrinking(before.unwrap_or(*replicas)).min(*replicas);
            let limited = if wanted < least { "; not all of them at once" } else { "" };
            return decision(wanted.max(least), limited);
        }
        decision(*replicas, "")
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
        let is_new = self.within(RELIEF_PERIOD, now).any(|sample| sample.replicas < replicas);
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
        // After a gap, the load in between is unknown, so the windows start again.
        if self.samples.back().is_some_and(|last| now.saturating_sub(last.at) > MAX_GAP) {
            self.samples.clear();
            self.forecast = Forecast::default();
        }
        self.samples.push_back(sample);
        let longest = policy.grow_after.max(policy.shrink_after).max(SHRINKING_PERIOD);
        // One older sample stays, which shows that the window is covered.
        while self.samples.get(1).is_some_and(|second| now.saturating_sub(second.at) > longest) {
            self.samples.pop_front();
        }
    }

    fn within(&self, window: Duration, now: Duration) -> impl Iterator<Item = &Sample> {
        self.samples.iter().filter(move |sample| now.saturating_sub(sample.at) <= window)
    }

    /// Whether the load has been known for a whole window.
    fn covers(&self, window: Duration, now: Duration) -> bool {
        self.samples.front().is_some_and(|first| now.saturating_sub(first.at) >= window)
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

#[cfg(test)]
mod tests;
