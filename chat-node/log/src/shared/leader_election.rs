//! Heartbeat-based leader election. Determines which nodes are alive and when to replace a dead leader.
//!
//! The module does no I/O, and the caller supplies the current time.

use std::{collections::BTreeMap, time::Duration};

use chat_entry::ids::Incarnation;

use super::{failure_detector::FailureDetector, store::HeartbeatResponse};

#[derive(Debug, Default)]
pub struct LeaderElection {
    failure_detector: FailureDetector,
    /// The leader that the store last reported, or an empty string if there is no leader.
    leader: String,
    expired_peers: Vec<Incarnation>,
}

/// The changes that a heartbeat asks the store to make, in addition to incrementing the sender's counter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeartbeatRequest {
    /// The current leader's ID if this node wants to replace that leader, or `None` to leave the leader
    /// unchanged. The ID is an empty string if there is currently no leader.
    pub take_over_from: Option<String>,
    /// Dead nodes whose heartbeat counters the store should remove.
    pub expired_peers: Vec<Incarnation>,
}

impl LeaderElection {
    /// Returns the changes to request from the store with this node's next heartbeat.
    pub fn heartbeat_request(&mut self, me: Incarnation, now: Duration) -> HeartbeatRequest {
        let is_leader = self.leader == me.0.to_string();
        let expired_peers = if is_leader { std::mem::take(&mut self.expired_peers) } else { Vec::new() };
        let needs_new_leader = match self.leader.parse().map(Incarnation) {
            Ok(leader) => leader != me && self.failure_detector.is_dead(leader, now),
            Err(_) => true,
        };
        HeartbeatRequest { take_over_from: needs_new_leader.then(|| self.leader.clone()), expired_peers }
    }

    /// Processes the store's response to a heartbeat, which contains the leader and the heartbeat counters of
    /// all nodes. Returns the live nodes and whether this node is the leader.
    pub fn on_heartbeat_reply(
        &mut self,
        me: Incarnation,
        leader: &str,
        counts: &BTreeMap<Incarnation, u64>,
        now: Duration,
    ) -> HeartbeatResponse {
        let alive = self.failure_detector.observe(counts, now);
        leader.clone_into(&mut self.leader);
        self.expired_peers = self.failure_detector.expired_peers(now);
        HeartbeatResponse { is_leader: leader == me.0.to_string(), alive, is_full: false }
    }
}
