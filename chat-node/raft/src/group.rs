//! The Raft group of one shard on this node: its configuration, and what its metrics say.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use chat_entry::ids::MemberId;
use openraft::{
    Config, ConfigError, LogIdOptionExt, Raft, SnapshotPolicy,
    async_runtime::{Instant, WatchReceiver},
    errors::RaftError,
    metrics::RaftMetrics,
};

use crate::{
    group_log::GroupLog,
    leader_history::LeaderHistory,
    network::Network,
    record::term,
    state_machine::StateMachine,
    timer::GroupTimer,
    types::{Membership, PeerNode, TypeConfig},
};

/// Time for a member to answer a heartbeat or an append. It limits the distance between nodes. openraft calls it the
/// heartbeat interval, and demands that it is shorter than the election timeout.
const APPEND_TIMEOUT_MS: u64 = 250;
/// Range of the election timeout. A follower starts an election after twice this time without a
/// heartbeat, since it first lets the leader's lease expire.
pub(crate) const ELECTION_TIMEOUT_MS: (u64, u64) = (300, 500);
/// A leader that has heard from no majority for this long does not know whether it still leads.
const LEADER_LEASE: Duration = Duration::from_millis(1_500);
/// A learner that lags by at most this many entries gets its vote.
const MAX_LEARNER_LAG: u64 = 256;
/// A member that has answered the group's leader within this time counts as reachable.
const REACHABLE_WITHIN: Duration = Duration::from_secs(1);

/// The Raft group of one shard.
pub struct Group {
    pub raft: Raft<TypeConfig, StateMachine>,
    pub state_machine: StateMachine,
    /// The log that Raft uses.
    pub(crate) log: GroupLog,
    pub(crate) leader_history: LeaderHistory,
    pub(crate) timer: GroupTimer,
}

impl Group {
    pub fn metrics(&self) -> RaftMetrics<TypeConfig> {
        self.raft.metrics().borrow_watched().clone()
    }

    /// Returns when a member other than `than` leads.
    pub(crate) async fn wait_for_other_leader(&self, than: Option<u64>) {
        let mut metrics = self.raft.server_metrics();
        while metrics.borrow_and_update().current_leader.is_none_or(|leader| Some(leader) == than) {
            if metrics.changed().await.is_err() {
                // The group has stopped, and the node stops as well.
                return std::future::pending().await;
            }
        }
    }

    /// Waits while this node leads and has the same proposal uncommitted. Voters with full disks answer heartbeats but commit
    /// nothing, and each retry would take more of the leader's memory.
    pub(crate) async fn wait_for_earlier_attempt(&self, me: u64, payload: &[u8]) {
        let mut metrics = self.raft.metrics();
        while metrics.borrow_and_update().current_leader == Some(me)
            && self.log.inspect(|log| log.has_uncommitted(payload))
        {
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }

    pub fn leader(&self) -> Option<u64> {
        self.raft.metrics().borrow_watched().current_leader
    }

    /// Whether this node leads the group and a majority has confirmed that recently.
    pub fn leads(&self, me: u64) -> bool {
        let Ok(leader) = self.raft.as_leader() else { return false };
        let alone = || {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.membership_config.voter_ids().eq([me])
        };
        leader.last_quorum_acked().is_some_and(|at| at.elapsed() < LEADER_LEASE) || alone()
    }

    pub fn membership(&self) -> Membership {
        self.raft.metrics().borrow_watched().membership_config.membership().clone()
    }

    pub fn members(&self) -> BTreeMap<u64, PeerNode> {
        self.membership().nodes().map(|(id, node)| (*id, node.clone())).collect()
    }

    /// The voter sets of the group: two while a change of voters is in progress, else one.
    pub(crate) fn joint_config(&self) -> Vec<BTreeSet<u64>> {
        self.raft.metrics().borrow_watched().membership_config.membership().get_joint_config().clone()
    }

    /// The members that have confirmed recently that they have all or nearly all of the group's
    /// log, according to its leader.
    pub fn caught_up(&self, me: u64) -> BTreeSet<u64> {
        let metrics = self.metrics();
        let last = metrics.last_log_index.map_or(0, |last| last + 1);
        let answered = |id: &u64| {
            let at = metrics.heartbeat.as_ref().and_then(|of| of.get(id).copied().flatten());
            at.is_some_and(|at| at.elapsed() < REACHABLE_WITHIN)
        };
        let mut caught_up: BTreeSet<_> = metrics
            .replication
            .iter()
            .flatten()
            .filter(|(id, matched)| matched.next_index() + MAX_LEARNER_LAG >= last && answered(id))
            .map(|(id, _)| *id)
            .collect();
        caught_up.insert(me);
        caught_up
    }
}

/// Until a leader has, a change of voters that an earlier leader began may still take effect.
pub(crate) fn has_committed_in_term(metrics: &RaftMetrics<TypeConfig>) -> bool {
    metrics.last_applied.as_ref().map(term) == Some(metrics.current_term)
}

pub(crate) fn is_membership_committed(metrics: &RaftMetrics<TypeConfig>) -> bool {
    metrics.membership_config.log_id() == metrics.committed_membership_config.log_id()
}

pub(crate) async fn start_group(
    group: u16,
    me: MemberId,
    log: GroupLog,
    state_machine: &StateMachine,
    network: Network,
) -> Result<Raft<TypeConfig, StateMachine>, RaftError<TypeConfig, ConfigError>> {
    Raft::new(me.0, Arc::new(config(group)), network, log, state_machine.clone()).await
}

fn config(group: u16) -> Config {
    let (election_timeout_min, election_timeout_max) = ELECTION_TIMEOUT_MS;
    let config = Config {
        cluster_name: format!("shard {group}"),
        heartbeat_interval: APPEND_TIMEOUT_MS,
        election_timeout_min,
        election_timeout_max,
        enable_pre_vote: Some(true),
        // The node's timer sends them.
        enable_heartbeat: false,
        // A former leader would stand for election at its start, before it has asked the others what its disk may have lost.
        enable_leader_restore: Some(false),
        // A member that lost a part of its log (an old copy of its data directory, or a disk that
        // did not flush) receives it again. Without this its leader would stop.
        allow_log_reversion: Some(true),
        install_snapshot_timeout: 10_000,
        max_payload_entries: 512,
        // The workers make the snapshots, and this node purges the entries that they cover.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        replication_lag_threshold: 512,
        ..Config::default()
    };
    config.validate().expect("these go together")
}
