//! Limits the audit lines that failures cause, by counting the excess in summaries. Successes are never limited.

use std::{collections::BTreeMap, mem, net::IpAddr, time::Duration};

use chat_protocol::name::network_of;
use chat_session::{Actor, AuditAction, AuditEvent};

/// The period to which the limits apply, and at whose end the summaries are written.
pub(super) const WINDOW: Duration = Duration::from_secs(10);
/// Maximum number of individual failures of one action from one IPv4 address or IPv6 /64 network.
const MAX_FAILURES_PER_SOURCE: usize = 10;
/// Maximum number of individual failures from all sources.
const MAX_FAILURES: usize = 100;
/// Number of summaries after which a new summary omits the address.
const MAX_SUMMARIES_WITH_ADDRESS: usize = 50;
/// Number of summaries after which a new summary also omits the account. That leaves the action and the reason, which
/// have a fixed number of values.
const MAX_SUMMARIES_WITH_ACCOUNT: usize = 100;

/// The failures of the current window.
#[derive(Default)]
pub(super) struct FloodFilter {
    passed: usize,
    passed_by_source: BTreeMap<(AuditAction, Option<IpAddr>), usize>,
    summaries: BTreeMap<AuditEvent, u64>,
}

impl FloodFilter {
    /// Returns `event` if it must be written now. Otherwise counts it in a summary.
    pub(super) fn pass_or_count(&mut self, event: AuditEvent) -> Option<AuditEvent> {
        let Some(reason) = event.failure.filter(|_| !self.try_pass(&event)) else { return Some(event) };
        let mut summary =
            AuditEvent::new(event.action).failed(reason).by(Actor { nick: None, ..event.actor });
        if !self.has_capacity_for(&summary, MAX_SUMMARIES_WITH_ADDRESS) {
            summary.actor.address = None;
        }
        if !self.has_capacity_for(&summary, MAX_SUMMARIES_WITH_ACCOUNT) {
            summary.actor.account = None;
        }
        *self.summaries.entry(summary).or_default() += event.count.unwrap_or(1);
        None
    }

    /// Returns the summaries, and resets the limits.
    pub(super) fn end_window(&mut self) -> impl Iterator<Item = AuditEvent> + use<> {
        mem::take(self).summaries.into_iter().map(|(event, count)| AuditEvent { count: Some(count), ..event })
    }

    fn try_pass(&mut self, failure: &AuditEvent) -> bool {
        if self.passed == MAX_FAILURES {
            return false;
        }
        let network = failure.actor.address.as_ref().and_then(|address| address.parse().ok()).map(network_of);
        let passed_from_source = self.passed_by_source.entry((failure.action, network)).or_default();
        if *passed_from_source == MAX_FAILURES_PER_SOURCE {
            return false;
        }
        *passed_from_source += 1;
        self.passed += 1;
        true
    }

    fn has_capacity_for(&self, summary: &AuditEvent, limit: usize) -> bool {
        self.summaries.len() < limit || self.summaries.contains_key(summary)
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn success(account: u32, address: u32) -> AuditEvent {
        let address = Some(Ipv4Addr::from_bits(address).to_string());
        AuditEvent::new(AuditAction::SignIn).by(Actor {
            account: Some(format!("user{account}")),
            nick: None,
            address,
        })
    }

    fn failure(account: u32, address: u32) -> AuditEvent {
        success(account, address).failed("wrong-password")
    }

    #[test]
    fn one_address_does_not_hide_the_failures_of_another() {
        let mut floods = FloodFilter::default();
        assert_eq!((0..1_000).filter_map(|_| floods.pass_or_count(failure(1, 1))).count(), 10);
        assert!(floods.pass_or_count(failure(1, 2)).is_some());
        assert_eq!(Vec::from_iter(floods.end_window()), [AuditEvent { count: Some(990), ..failure(1, 1) }]);
        assert!(floods.pass_or_count(failure(1, 1)).is_some());
    }

    #[test]
    fn a_distributed_flood_is_counted_in_few_lines_and_hides_no_success() {
        let mut floods = FloodFilter::default();
        let mut lines = Vec::from_iter((0..20_000).filter_map(|n| floods.pass_or_count(failure(n, n))));
        assert!((0..1_000).all(|_| floods.pass_or_count(success(1, 1)).is_some()));
        lines.extend(floods.end_window());
        assert_eq!(lines.len(), 201);
        assert_eq!(lines.iter().map(|line| line.count.unwrap_or(1)).sum::<u64>(), 20_000);
    }
}
