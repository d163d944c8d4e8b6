//! Leader election through heartbeats: determines which nodes are alive, and when to replace a dead
//! leader. Pure; the caller passes the time.

use std::{collections::BTreeMap, time::Duration};

use chat_entry::ids::Incarnation;

use super::{failure_detector::FailureDetector, store::Heartbeat};

#[derive(Debug, Default)]
pub struct LeaderElection {
    failure_detector: FailureDetector,
    /// The leader as the store last named it; empty when there is none.
    leader: String,
    expired_peers: Vec<Incarnation>,
}

/// Changes that a heartbeat requests from the store, besides counting it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeartbeatRequest {
    /// The leader to replace, as the store named it; empty when there is none. `None` leaves the
    /// leader as it is.
    pub take_over_from: Option<String>,
    /// Nodes whose counters are to be removed.
    pub expired_peers: Vec<Incarnation>,
}

impl LeaderElection {
    /// Returns the changes that this node's next heartbeat requests.
    pub fn heartbeat_request(&mut self, me: Incarnation, now: Duration) -> HeartbeatRequest {
        let leads = self.leader == me.0.to_string();
        let expired_peers = if leads { std::mem::take(&mut self.expired_peers) } else { Vec::new() };
        let gone = match self.leader.parse().map(Incarnation) {
            Ok(leader) => leader != me && self.failure_detector.is_dead(leader, now),
            Err(_) => true,
        };
        HeartbeatRequest { take_over_from: gone.then(|| self.leader.clone()), expired_peers }
    }

    /// Handles the store's answer to a heartbeat: the leader, and the counters of all nodes.
    pub fn on_heartbeat_reply(
        &mut self,
        me: Incarnation,
        leader: &str,
        counts: &BTreeMap<Incarnation, u64>,
        now: Duration,
    ) -> Heartbeat {
        let alive = self.failure_detector.observe(counts, now);
        leader.clone_into(&mut self.leader);
        self.expired_peers = self.failure_detector.expired(now);
        Heartbeat { leads: leader == me.0.to_string(), alive, is_full: false }
    }
}
