//! Heartbeat-based failure detector.
//!
//! Each node increments its own heartbeat counter in the store, and considers a peer dead when the peer's
//! counter stops changing. A node measures time only with its own monotonic clock, and trusts no other host's
//! clock.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use chat_entry::ids::Incarnation;

/// How long a node's heartbeat counter may stay unchanged before the node is considered dead.
pub const FAILURE_TIMEOUT: Duration = Duration::from_secs(5);

/// Minimum number of times that a heartbeat counter must be observed unchanged before its node is considered
/// dead.
///
/// Elapsed time alone is not enough, because the observing node may itself have been paused.
const MIN_OBSERVATIONS: u32 = 4;

/// Time after a node's last heartbeat at which the dead node's counter is removed from the store.
const DEAD_PEER_RETENTION: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub struct FailureDetector {
    peers: BTreeMap<Incarnation, PeerHeartbeat>,
}

#[derive(Debug)]
struct PeerHeartbeat {
    count: u64,
    /// When the heartbeat counter was last seen to change.
    changed_at: Duration,
    observations: u32,
    /// The end of the grace period that the peer was granted since its counter last changed, if any.
    grace_until: Option<Duration>,
}

impl PeerHeartbeat {
    fn new(count: u64, now: Duration) -> Self {
        Self { count, changed_at: now, observations: 0, grace_until: None }
    }

    fn is_alive(&self, now: Duration) -> bool {
        let has_recent_heartbeat = now.saturating_sub(self.changed_at) < FAILURE_TIMEOUT;
        let is_in_grace_period = self.grace_until.is_some_and(|until| now < until);
        has_recent_heartbeat || is_in_grace_period || self.observations < MIN_OBSERVATIONS
    }
}

impl FailureDetector {
    /// Records the current heartbeat counters of all nodes, and returns the nodes that are alive.
    pub fn observe(&mut self, counts: &BTreeMap<Incarnation, u64>, now: Duration) -> BTreeSet<Incarnation> {
        self.peers.retain(|incarnation, _| counts.contains_key(incarnation));
        for (incarnation, count) in counts {
            let peer = self.peers.entry(*incarnation).or_insert(PeerHeartbeat::new(*count, now));
            if peer.count == *count {
                peer.observations = peer.observations.saturating_add(1);
            } else {
                *peer = PeerHeartbeat::new(*count, now);
            }
        }
        self.peers
            .iter()
            .filter(|(_, peer)| peer.is_alive(now))
            .map(|(incarnation, _)| *incarnation)
            .collect()
    }

    /// Treats the peers that are alive now as alive for at least `period`.
    ///
    /// A peer gets at most one grace period until its next heartbeat, so repeated calls cannot hide a dead peer.
    pub(super) fn grant_grace_period(&mut self, period: Duration, now: Duration) {
        for peer in self.peers.values_mut().filter(|peer| peer.is_alive(now)) {
            peer.grace_until.get_or_insert(now + period);
        }
    }

    /// Returns whether the node is considered dead. An unknown node counts as dead.
    pub fn is_dead(&self, incarnation: Incarnation, now: Duration) -> bool {
        self.peers.get(&incarnation).is_none_or(|peer| !peer.is_alive(now))
    }

    /// Returns the nodes that have been dead long enough for their heartbeat counters to be removed.
    pub fn expired_peers(&self, now: Duration) -> Vec<Incarnation> {
        let is_expired = |peer: &PeerHeartbeat| {
            !peer.is_alive(now) && now.saturating_sub(peer.changed_at) > DEAD_PEER_RETENTION
        };
        self.peers.iter().filter(|(_, peer)| is_expired(peer)).map(|(incarnation, _)| *incarnation).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(pairs: &[(u64, u64)]) -> BTreeMap<Incarnation, u64> {
        pairs.iter().map(|(incarnation, count)| (Incarnation(*incarnation), *count)).collect()
    }

    fn secs(secs: u64) -> Duration {
        Duration::from_secs(secs)
    }

    #[test]
    fn a_peer_without_heartbeats_is_declared_dead() {
        let mut failure_detector = FailureDetector::default();
        for second in 0..5 {
            let alive = failure_detector.observe(&counts(&[(1, second), (2, 7)]), secs(second));
            assert_eq!(alive.len(), 2, "at {second} s");
        }
        assert_eq!(failure_detector.observe(&counts(&[(1, 9), (2, 7)]), secs(5)), [Incarnation(1)].into());
        assert!(
            failure_detector.is_dead(Incarnation(2), secs(5))
                && failure_detector.is_dead(Incarnation(3), secs(5))
        );
        // The node was only slow.
        assert_eq!(failure_detector.observe(&counts(&[(1, 10), (2, 8)]), secs(6)).len(), 2);
    }

    #[test]
    fn a_paused_node_declares_no_peer_dead() {
        let mut failure_detector = FailureDetector::default();
        failure_detector.observe(&counts(&[(1, 1), (2, 7)]), secs(0));
        assert_eq!(failure_detector.observe(&counts(&[(1, 2), (2, 7)]), secs(600)).len(), 2);
        for second in 601..604 {
            failure_detector.observe(&counts(&[(1, second), (2, 7)]), secs(second));
        }
        assert_eq!(
            failure_detector.observe(&counts(&[(1, 900), (2, 7)]), secs(604)),
            [Incarnation(1)].into()
        );
    }

    #[test]
    fn dead_peers_expire() {
        let mut failure_detector = FailureDetector::default();
        for second in 0..70 {
            assert!(failure_detector.expired_peers(secs(second)).is_empty() || second > 60);
            failure_detector.observe(&counts(&[(1, second), (2, 7)]), secs(second));
        }
        assert_eq!(failure_detector.expired_peers(secs(70)), [Incarnation(2)]);
    }
}
