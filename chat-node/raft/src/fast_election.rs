//! Elections that do not wait for the election timeout:
//!
//! - The leader's process has died, which breaks its connections at once. Each voter drops its lease.
//! - The leader of a busy group has been silent until its lease ran out.
//!
//! The voters stand for election one after the other.
//! Raft's rules stay the same: a candidate is not elected if its log is incomplete, or if a
//! majority still receives heartbeats from the leader.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use chat_entry::ids::{MemberId, ShardId};
use openraft::{RaftMetrics, async_runtime::WatchReceiver, raft::TransferLeaderRequest};
use tokio::{sync::broadcast::error::RecvError, time};

use crate::{group::Group, node::Node, runtime::Instant, types::TypeConfig};

/// Time within which the other voters notice the loss as well.
const NOTICE_DELAY: Duration = Duration::from_millis(5);
/// Duration of an election, after which the next voter stands.
const ELECTION_TURN: Duration = Duration::from_millis(20);
/// The same after half a second of silence. Beside that it costs little, and distant voters do not split the vote.
const PATIENT_TURN: Duration = Duration::from_millis(100);
/// Attempts of each voter. After that the regular election timeout applies.
const MAX_ATTEMPTS: u32 = 5;

/// Runs until the node is dropped.
pub async fn run_fast_elections(node: Weak<Node>) {
    let Some(mut lost_members) = node.upgrade().map(|node| node.peers.lost_members()) else { return };
    loop {
        let lost = match lost_members.recv().await {
            Ok(lost) => lost,
            Err(RecvError::Lagged(_)) => continue,
            Err(RecvError::Closed) => return,
        };
        let Some(node) = node.upgrade() else { return };
        let led = |group: &Group| group.leader() == Some(lost.0);
        // A single connection may also break between two healthy nodes.
        if node.groups.iter().any(led) && node.peers.is_process_gone(lost).await {
            tracing::info!(member = %lost, "a leader's process is gone");
            for (shard, _) in node.shards().zip(&node.groups).filter(|(_, group)| led(group)) {
                tokio::spawn(stand_for_election(Arc::clone(&node), shard, Absence::Dead(lost)));
            }
        }
    }
}

/// The reason to replace a leader.
#[derive(Clone, Copy)]
pub(crate) enum Absence {
    Dead(MemberId),
    SilentSince(Instant),
}

impl Absence {
    fn turn(self) -> Duration {
        match self {
            Self::Dead(_) => ELECTION_TURN,
            Self::SilentSince(_) => PATIENT_TURN,
        }
    }

    fn lasts(self, metrics: &RaftMetrics<TypeConfig>) -> bool {
        match self {
            Self::Dead(lost) => metrics.current_leader == Some(lost.0),
            Self::SilentSince(since) => metrics.last_leader_contact.is_some_and(|at| *at == since),
        }
    }
}

/// The number of voters that stand before this one; `None` if this node has no vote.
fn turn(me: MemberId, lost: u64, group: &Group) -> Option<u32> {
    let others =
        group.membership().voter_ids().filter(|id| *id != lost).collect::<std::collections::BTreeSet<_>>();
    let before = others.iter().position(|id| *id == me.0)?;
    u32::try_from(before).ok()
}

pub(crate) async fn stand_for_election(node: Arc<Node>, shard: ShardId, absence: Absence) {
    let Some(group) = node.group(shard) else { return };
    let Some(turn) = group.leader().and_then(|lost| turn(node.me, lost, group)) else { return };
    let vote = group.raft.metrics().borrow_watched().vote;
    let is_absent = || {
        let metrics = group.metrics();
        metrics.vote == vote && absence.lasts(&metrics)
    };
    if let Absence::Dead(lost) = absence {
        // Has the effect of the leader resigning: this node is free to vote for another one.
        let release = TransferLeaderRequest::new(vote, lost.0, None);
        if !is_absent() || group.raft.handle_transfer_leader(release).await.is_err() {
            return;
        }
        node.expect_election(group);
    }
    time::sleep(NOTICE_DELAY + absence.turn() * turn).await;
    for _ in 0..MAX_ATTEMPTS {
        let may_lead =
            !node.is_shutting_down() && node.knows_acknowledged() && !node.lacks_acknowledged(shard);
        if !is_absent() || !may_lead || group.raft.trigger().elect(true).await.is_err() {
            return;
        }
        time::sleep(absence.turn() * 3).await;
    }
}
