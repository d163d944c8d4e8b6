//! Unsafe recovery, for a room that has permanently lost most disks of a shard. One member continues the room
//! with the data that it has.
//!
//! The members regularly poll each other for the ends of their logs. Each member therefore knows which
//! members are reachable, what a recovery would lose, and which member has the most complete logs.
//!
//! The member that is asked to recover the room first becomes the only voter of the shards that still have a
//! quorum. It uses regular membership changes for this, so those shards lose nothing. It then persists the ID
//! of the new cluster, and its process exits. The next start carries out the recovery
//! (`../../storage/data_dir/unsafe_recovery.rs`).

pub(crate) mod state;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use chat_entry::ids::{MemberId, ShardId};
use chat_log::identity::{ClusterId, IdentityError};
use contract::status::{QuorumLoss, ShardLoss};
use futures::future::join_all;
use openraft::{EntryPayload, RaftMetrics};

use crate::{
    admin::{AdminError, AdminOutcome, MembershipError, format_member_id},
    membership::unsafe_recovery::state::RecoveryRequest,
    network::{
        error::RpcError,
        leader_client::{LeaderError, call_leader},
        messages::{LogEnd, Request, Response, decode, encode},
        request_handler::SOLE_VOTER_TIMEOUT,
    },
    node::{Node, threads},
    storage::group_log::InMemoryLog,
    types::TypeConfig,
};

/// Interval at which the other members are polled for the ends of their logs.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for a member's response to a poll.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a requested recovery is retried before it is cancelled.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Placeholder for the last log position of a member that sent an unexpected response.
///
/// The placeholder is the maximum value, so that the member counts as having the most complete log.
const UNKNOWN_LOG_END: LogEnd = LogEnd { term: u64::MAX, length: u64::MAX };

/// The reason why a request for an unsafe recovery is not accepted.
#[derive(Debug, thiserror::Error)]
enum RequestError {
    #[error("this node belongs to cluster {own}, not {abandoned_cluster}")]
    OtherCluster { own: ClusterId, abandoned_cluster: ClusterId },
    #[error("this node does not know yet which members are reachable: try again")]
    ReachabilityUnknown,
    #[error("nothing is lost: a majority of the voters of every shard is reachable")]
    NothingLost,
    #[error("the member {member} is reachable and holds more data: start the unsafe recovery there")]
    BetterMember { member: String },
    #[error("the disk of this node is full or stalled")]
    UnhealthyDisk,
}

impl Node {
    /// Returns the shards that have lost their quorum, and the data that would be lost if this member forced
    /// a recovery.
    ///
    /// Returns `None` if every shard has a quorum, or if it is not known yet which members are reachable. A node that
    /// is still catching up may know voters that it does not know as members, and has not polled.
    pub(crate) fn quorum_loss(&self) -> Option<QuorumLoss> {
        let now = self.now();
        if !self.unsafe_recovery.is_reachability_known(now) {
            return None;
        }
        let others = self.unsafe_recovery.reachable_members(now);
        let reachable: BTreeSet<u64> = others.keys().copied().chain([self.me.0]).collect();
        let voters: Vec<_> = self.groups.iter().map(|group| required_voter_sets(&group.metrics())).collect();
        let lost = groups_without_quorum(&voters, &reachable);
        let unreachable = self.members().into_keys().filter(|id| !reachable.contains(id));
        let unreachable_members: Vec<_> = unreachable.map(format_member_id).collect();
        if lost.is_empty() || unreachable_members.is_empty() {
            return None;
        }
        let of_shard = |shard: &u16| ShardLoss {
            shard: *shard,
            last_ms: self.groups[usize::from(*shard)].log.inspect(last_entry_time_ms),
        };
        let (history_elsewhere, history_lost) = self.shards_with_missing_history();
        Some(QuorumLoss {
            history_elsewhere,
            history_lost,
            unreachable_members,
            preferred_member: more_complete_member(&lost, &self.log_ends(), &others)
                .map(format_member_id)
                .unwrap_or_default(),
            shards: lost.iter().map(of_shard).collect(),
        })
    }

    /// Validates and records a request for an unsafe recovery after a loss of quorum.
    ///
    /// In an unsafe recovery, this member forms a new cluster from its own data.
    pub(crate) fn start_unsafe_recovery(
        &self,
        member: MemberId,
        abandoned_cluster: ClusterId,
    ) -> Result<AdminOutcome, AdminError> {
        let reject = |error: RequestError| Err(AdminError::Rejected(error.into()));
        if member != self.me {
            return Err(AdminError::Rejected(
                MembershipError::OtherMember { own: self.me, requested: member }.into(),
            ));
        }
        if abandoned_cluster != self.cluster {
            return reject(RequestError::OtherCluster { own: self.cluster, abandoned_cluster });
        }
        if self.unsafe_recovery.is_requested() {
            return Ok(AdminOutcome::AlreadyDone);
        }
        if !self.unsafe_recovery.is_reachability_known(self.now()) {
            return Err(AdminError::Failed(RequestError::ReachabilityUnknown.into()));
        }
        let Some(loss) = self.quorum_loss() else {
            return reject(RequestError::NothingLost);
        };
        if !loss.preferred_member.is_empty() {
            return reject(RequestError::BetterMember { member: loss.preferred_member });
        }
        if !self.is_disk_healthy() {
            return Err(AdminError::Failed(RequestError::UnhealthyDisk.into()));
        }
        self.unsafe_recovery.state().request = RecoveryRequest::ReceivedAt(self.now());
        tracing::warn!(?loss, "unsafe recovery from this member was requested");
        Ok(AdminOutcome::Accepted)
    }
}

/// Polls the other members for the ends of their logs, and carries out an unsafe recovery when one is
/// requested. Runs until it is dropped.
pub(crate) async fn run_unsafe_recovery(node: Arc<Node>) {
    loop {
        node.unsafe_recovery.state().polling_since.get_or_insert(node.now());
        let others: Vec<_> = node.members().into_keys().filter(|id| *id != node.me.0).collect();
        let ask = |id: u64| {
            let call = node.peers.call(MemberId(id), encode(&Request::GetLogEnds), RESPONSE_TIMEOUT);
            async move { (id, call.await) }
        };
        for (id, answer) in join_all(others.into_iter().map(ask)).await {
            let Ok(answer) = answer else { continue };
            let ends = match decode(&answer) {
                Ok(Response::LogEnds(ends)) => ends,
                _ => Vec::new(),
            };
            node.unsafe_recovery.state().last_responses.insert(id, (node.now(), ends));
        }
        let request = node.unsafe_recovery.state().request;
        if let RecoveryRequest::ReceivedAt(at) = request
            && let Err(reason) = try_prepare_recovery(&node).await
        {
            tracing::info!(%reason, "the unsafe recovery is not possible yet");
            // A request must not wait for another outage after the members have returned.
            let is_obsolete = matches!(reason, PrepareError::QuorumRegained);
            if is_obsolete || node.now().saturating_sub(at) >= RECOVERY_TIMEOUT {
                tracing::warn!(%reason, "the unsafe recovery was cancelled");
                node.unsafe_recovery.state().request = RecoveryRequest::None;
            }
        }
        node.timer.sleep_aligned(POLL_INTERVAL).await;
    }
}

/// The reason why a requested recovery is not recorded on disk yet.
#[derive(Debug, thiserror::Error)]
enum PrepareError {
    #[error("every shard has a quorum again")]
    QuorumRegained,
    #[error("the member {member} is reachable again and holds more data")]
    BetterMember { member: String },
    #[error("this member is becoming the only voter of shard {shard}")]
    BecomingSoleVoter { shard: ShardId },
    #[error("writing the identity file panicked")]
    Panicked,
    #[error(transparent)]
    Leader(#[from] LeaderError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

/// Performs the next step in preparing a requested unsafe recovery.
///
/// Returns `Ok` once the recovery is recorded on disk. Otherwise, returns the reason why the caller must try
/// again.
async fn try_prepare_recovery(node: &Arc<Node>) -> Result<(), PrepareError> {
    let loss = node.quorum_loss().ok_or(PrepareError::QuorumRegained)?;
    if !loss.preferred_member.is_empty() {
        return Err(PrepareError::BetterMember { member: loss.preferred_member });
    }
    let is_lost = |shard: ShardId| loss.shards.iter().any(|loss| loss.shard == shard.0);
    for (shard, group) in node.shards().zip(&node.groups).filter(|(shard, _)| !is_lost(*shard)) {
        if group.is_confirmed_leader(node.me.0) && group.membership().voter_ids().eq([node.me.0]) {
            continue;
        }
        match call_leader(node, shard, || Request::MakeSoleVoter(shard.0), SOLE_VOTER_TIMEOUT).await? {
            Response::Done => return Err(PrepareError::BecomingSoleVoter { shard }),
            other => return Err(LeaderError::from(RpcError::from_response(other)).into()),
        }
    }
    let persisting = Arc::clone(node);
    let now_ms = node.settings.clock.now_ms();
    let written =
        threads::run_blocking(&*node.settings.threads, move || persisting.unsafe_recovery.persist(now_ms))
            .await;
    let successor = written.ok_or(PrepareError::Panicked)??;
    tracing::warn!(before = %node.cluster, %successor, "the node restarts to carry out the unsafe recovery");
    Ok(())
}

/// Returns every voter set in which a candidate may need a majority to become the leader.
///
/// The result covers both the latest and the last committed membership, because an uncommitted change may
/// have reached only this node.
fn required_voter_sets(metrics: &RaftMetrics<TypeConfig>) -> Vec<BTreeSet<u64>> {
    [&metrics.membership_config, &metrics.committed_membership_config]
        .into_iter()
        .flat_map(|stored| stored.membership().get_joint_config().clone())
        .collect()
}

/// Returns the IDs of the groups whose reachable voters do not form a quorum.
fn groups_without_quorum(voters: &[Vec<BTreeSet<u64>>], reachable: &BTreeSet<u64>) -> Vec<u16> {
    let has_majority = |set: &BTreeSet<u64>| 2 * set.intersection(reachable).count() > set.len();
    (0..)
        .zip(voters)
        .filter(|(_, joint_config)| !joint_config.iter().all(has_majority))
        .map(|(group, _)| group)
        .collect()
}

/// Returns the peer that has the most complete logs for the Raft groups in `lost_groups`, or `None` if no
/// peer is ahead of this member.
///
/// Logs are compared in shard order. The directory shard, which stores users and accounts, comes first:
/// entries of other shards are unusable without the directory entries that they depend on.
fn more_complete_member(
    lost_groups: &[u16],
    own: &[LogEnd],
    others: &BTreeMap<u64, Vec<LogEnd>>,
) -> Option<u64> {
    let lost_ends = |ends: &[LogEnd]| -> Vec<LogEnd> {
        lost_groups
            .iter()
            .map(|group| ends.get(usize::from(*group)).copied().unwrap_or(UNKNOWN_LOG_END))
            .collect()
    };
    let (most, id) = others.iter().map(|(id, ends)| (lost_ends(ends), *id)).max()?;
    (most > lost_ends(own)).then_some(id)
}

fn last_entry_time_ms(log: &InMemoryLog) -> u64 {
    let made = log.entries.iter().rev().find_map(|entry| match &entry.payload {
        EntryPayload::Normal(batch) => Some(batch.time_ms),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    });
    made.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        storage::record::log_id,
        types::{Membership, StoredMembership},
    };

    fn end(term: u64, length: u64) -> LogEnd {
        LogEnd { term, length }
    }

    #[test]
    fn a_joint_config_needs_a_quorum_of_both_voter_sets() {
        let set = |ids: &[u64]| ids.iter().copied().collect::<BTreeSet<_>>();
        let voters = [
            vec![set(&[1, 2, 3])],
            vec![set(&[1, 4, 5])],
            vec![set(&[1, 2, 3]), set(&[1, 4, 5])],
            vec![set(&[1])],
        ];
        assert_eq!(groups_without_quorum(&voters, &set(&[1, 2])), [1, 2]);
        assert_eq!(groups_without_quorum(&voters, &set(&[1, 2, 4])), [0_u16; 0]);
    }

    #[test]
    fn an_uncommitted_change_of_voters_does_not_replace_the_majority_that_the_others_need() {
        let stored = |index: u64, sets: &[&[u64]]| {
            let sets = sets.iter().map(|set| set.iter().copied().collect()).collect();
            let membership = Membership::new_with_defaults(sets, BTreeSet::from([5]));
            Arc::new(StoredMembership::new(Some(log_id(1, index)), membership))
        };
        let mut metrics = RaftMetrics::new_initial(5);
        assert!(required_voter_sets(&metrics).is_empty(), "there is no membership yet");
        metrics.membership_config = stored(9, &[&[1, 2, 3]]);
        metrics.committed_membership_config = stored(8, &[&[1], &[1, 2, 3]]);
        let lost = |metrics: &RaftMetrics<TypeConfig>| {
            groups_without_quorum(&[required_voter_sets(metrics)], &BTreeSet::from([2, 3, 5]))
        };
        assert_eq!(lost(&metrics), [0], "the members 2 and 3 may still need member 1");
        metrics.committed_membership_config = stored(9, &[&[1, 2, 3]]);
        assert_eq!(lost(&metrics), [0_u16; 0]);
    }

    #[test]
    fn the_most_complete_log_has_the_latest_term_then_the_most_entries() {
        let own = [end(3, 10), end(3, 10)];
        let with =
            |ends: &[LogEnd]| more_complete_member(&[0, 1], &own, &BTreeMap::from([(7, ends.to_vec())]));
        assert_eq!(with(&own), None, "equal logs are not more complete");
        assert_eq!(with(&[end(3, 10), end(4, 2)]), Some(7));
        assert_eq!(with(&[end(3, 10), end(3, 11)]), Some(7));
        assert_eq!(with(&[end(3, 9), end(3, 11)]), None);
        assert_eq!(with(&[]), Some(7), "its log ends are unknown");
        let others = BTreeMap::from([(7, vec![end(3, 11), end(3, 11)]), (8, vec![end(3, 12), end(3, 0)])]);
        assert_eq!(more_complete_member(&[0, 1], &own, &others), Some(8));
        assert_eq!(more_complete_member(&[1], &own, &others), Some(7), "a group with a quorum loses nothing");
    }
}
