//! Protects elections from a member whose disk was rolled back to an earlier state.
//!
//! Such a member has lost entries that it acknowledged. Its vote could elect a leader that is missing them as
//! well, and the entries would be lost. At each start, a member therefore asks its peers what it had
//! acknowledged. It votes only for candidates that have those entries, and does not become a candidate until
//! it has them again.
//!
//! Only a leader knows what a member has acknowledged, and that leader may have been the member itself, or a
//! process that has exited. So every entry that a peer knows to be committed counts as well. This prevents no
//! legitimate election, because Raft never elects a candidate that is missing a committed entry.
//!
//! The member has lost its votes too. It could vote twice in a term, or complete the quorum of a leader that
//! it helped to replace. It therefore advances to the latest term of its peers before it responds to any
//! candidate or leader.

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{Arc, Mutex},
    time::Duration,
};

use chat_entry::{
    ids::{MemberId, ShardId},
    planted_bug,
};
use futures::future::{join, join_all};
use openraft::{async_runtime::WatchReceiver, raft::VoteRequest};
use tokio::{sync::watch, time};

use crate::{
    network::messages::{LogEnd, Request, Response},
    node::{Node, group::Group},
    storage::record::term,
    types::{LogId, Vote},
};

/// Timeout for asking a peer, at startup, which log entries this member had acknowledged.
///
/// The value allows five round trips between distant nodes, including the TCP, TLS and protocol handshakes.
/// An unresponsive peer delays this member's first vote by this long.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How long a member that is missing acknowledged entries waits for a leader before it logs a warning.
const NO_LEADER_WARNING_DELAY: Duration = Duration::from_secs(10);
const RECORD_INTERVAL: Duration = Duration::from_secs(1);

/// Tracks how much of each shard's log the members have acknowledged, to detect a disk that was rolled back.
pub(crate) struct AckTracker {
    /// How far each member has acknowledged the log while this node was the leader. Keyed by member ID, with
    /// one element per shard.
    acked_by_member: Mutex<BTreeMap<u64, Vec<LogEnd>>>,
    /// For each shard, how far this member may have acknowledged the log before it restarted. `None` until
    /// the peers have been asked.
    acked_before_start: watch::Sender<Option<Vec<LogEnd>>>,
    /// Whether the node started with an empty log. Such a node does not know its peers until a leader
    /// contacts it.
    is_new: bool,
}

/// What the peers report about this member's acknowledgements and votes before it restarted. Each vector has
/// one element per shard.
struct PeerReports {
    /// For each shard, how far this member is known to have acknowledged the log.
    known_acked: Vec<LogEnd>,
    /// For each shard, an upper bound on how far this member has acknowledged the log.
    possibly_acked: Vec<LogEnd>,
    /// For each shard, the highest Raft term that a peer reported. This member may already have voted in that
    /// term.
    terms: Vec<u64>,
}

impl AckTracker {
    pub(crate) fn new(directory: &Group) -> Self {
        let is_new = directory.log.inspect(|log| log.last().is_none());
        Self { acked_by_member: Mutex::default(), acked_before_start: watch::Sender::new(None), is_new }
    }

    /// Releases the requests that wait for an aborted startup query. They would keep the data directory locked.
    ///
    /// Call this only when the member no longer takes part in Raft.
    pub(crate) fn cancel_query(&self) {
        self.acked_before_start.send_replace(Some(Vec::new()));
    }

    /// Waits until this member has adopted the latest Raft terms that its peers reported at startup. It must
    /// not respond to a leader before then.
    ///
    /// Returns immediately if the node started with an empty log.
    pub(crate) async fn wait_for_peer_terms(&self) {
        if !self.is_new {
            // Cannot fail, because `self` owns the sender.
            let _ = self.acked_before_start.subscribe().wait_for(Option::is_some).await;
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the candidate is missing acknowledged entries of shard {0}")]
pub(crate) struct CandidateBehind(ShardId);

impl LogEnd {
    /// Creates the `LogEnd` of a log whose last entry has the ID `last`.
    pub(crate) fn from_last_log_id(last: &LogId) -> Self {
        Self { term: term(last), length: last.index + 1 }
    }
}

impl Node {
    fn record_acknowledged(&self) {
        let mut by_others =
            self.acknowledged.acked_by_member.lock().expect("no thread panics while it holds them");
        for (shard, group) in self.groups.iter().enumerate() {
            for (member, matched) in group.metrics().replication.into_iter().flatten() {
                let ends =
                    by_others.entry(member).or_insert_with(|| vec![LogEnd::default(); self.groups.len()]);
                ends[shard] =
                    ends[shard].max(matched.as_ref().map_or_else(LogEnd::default, LogEnd::from_last_log_id));
            }
        }
    }

    /// Handles a restarted member's query for the log entries that it had acknowledged to this node.
    pub(crate) fn handle_acknowledged_request(&self, member: MemberId) -> Response {
        self.record_acknowledged();
        let by_others =
            self.acknowledged.acked_by_member.lock().expect("no thread panics while it holds them");
        let committed = |group: &Group| {
            group
                .log
                .inspect(|log| log.committed.as_ref().map_or_else(LogEnd::default, LogEnd::from_last_log_id))
        };
        Response::Acknowledged {
            by_member: by_others.get(&member.0).cloned().unwrap_or_default(),
            committed: self.groups.iter().map(committed).collect(),
            terms: self.groups.iter().map(|group| group.metrics().current_term).collect(),
        }
    }

    async fn query_acknowledged(&self) -> PeerReports {
        let others = self.members().into_keys().filter(|id| *id != self.me.0);
        let ask = async |id| match self
            .call_peer(MemberId(id), &Request::GetAcknowledged, RESPONSE_TIMEOUT)
            .await
        {
            Ok(Response::Acknowledged { by_member, committed, terms }) => Some((by_member, committed, terms)),
            _ => None,
        };
        let none = vec![LogEnd::default(); self.groups.len()];
        let mut all =
            PeerReports { terms: vec![0; none.len()], known_acked: none.clone(), possibly_acked: none };
        for (by_member, committed, terms) in join_all(others.map(ask)).await.into_iter().flatten() {
            merge_max(&mut all.known_acked, &by_member);
            merge_max(&mut all.possibly_acked, &by_member);
            merge_max(&mut all.possibly_acked, &committed);
            merge_max(&mut all.terms, &terms);
        }
        all
    }

    /// Returns whether the startup query has finished, in which this member asks its peers which log entries
    /// it had acknowledged. The member does not vote before then.
    pub fn has_queried_acknowledged(&self) -> bool {
        self.acknowledged.acked_before_start.borrow().is_some()
    }

    /// Returns whether this member's log of `shard` may be missing entries that the member had acknowledged
    /// before it restarted.
    pub(crate) fn is_missing_acknowledged(&self, shard: ShardId) -> bool {
        let before = self.acknowledged.acked_before_start.borrow();
        let before = before.as_ref().and_then(|before| before.get(usize::from(shard.0)));
        self.log_ends().get(usize::from(shard.0)) < before
    }

    /// Checks a vote request from a candidate whose last log entry is `last`.
    ///
    /// Returns the reason for denying the vote if the candidate is missing entries that this member may have
    /// acknowledged before it started. Returns `None` if the normal Raft rules apply.
    pub(crate) async fn reason_to_deny_vote(
        &self,
        shard: ShardId,
        last: Option<&LogId>,
    ) -> Option<CandidateBehind> {
        let mut before = self.acknowledged.acked_before_start.subscribe();
        let before = before.wait_for(Option::is_some).await.ok()?;
        let before = *before.as_ref()?.get(usize::from(shard.0))?;
        let is_behind = last.map_or_else(LogEnd::default, LogEnd::from_last_log_id) < before;
        is_behind.then_some(CandidateBehind(shard))
    }
}

/// Runs the task that protects elections from a rolled-back disk.
///
/// At startup, the task asks the peers which entries this member had acknowledged, and enables elections once
/// the member has those entries. It also records the acknowledgements of other members, until it is dropped.
pub(crate) async fn track_acknowledged(node: Arc<Node>) {
    for group in &node.groups {
        group.raft.runtime_config().elect(false);
    }
    // Wait until Raft reports the membership from the disk. A new node learns the membership when it is
    // admitted.
    let mut metrics = node.directory().raft.metrics();
    while metrics.borrow_and_update().membership_config.membership().nodes().next().is_none() {
        if metrics.changed().await.is_err() {
            return;
        }
    }
    node.update_peer_addresses();
    // The comparison is sent first, so that a peer with a conflicting log rejects the query. This member would
    // otherwise wait for entries that it can never accept.
    let ((), reports) = join(node.compare_all_logs(), node.query_acknowledged()).await;
    let PeerReports { known_acked, possibly_acked: mut before, mut terms } = reports;
    planted_bug!(VoteWithStaleDisk => before.clear());
    planted_bug!(StaleTermKept => terms.clear());
    join_all(node.groups.iter().zip(terms).map(|(group, term)| advance_to_term(group, term))).await;
    node.acknowledged.acked_before_start.send_replace(Some(before));
    let lacking = node.log_ends().into_iter().zip(known_acked).filter(|(end, certain)| end < certain).count();
    if lacking > 0 {
        tracing::warn!(
            shards = lacking,
            "this member's disk lacks entries that it had acknowledged: the disk was rolled back, or it loses \
             flushed writes. Until the member has these entries again, it does not become leader, and does not vote \
             for candidates that are missing them"
        );
    }
    let recording = async {
        loop {
            node.record_acknowledged();
            node.timer.sleep_aligned(RECORD_INTERVAL).await;
        }
    };
    let groups = node.shards().zip(&node.groups);
    join(
        join_all(groups.map(|(shard, group)| enable_elections_when_caught_up(&node, shard, group))),
        recording,
    )
    .await;
}

/// Raises this member's term in `group` to `term`, by casting a vote for an unused member ID.
///
/// Afterwards, the member rejects leaders of earlier terms, and cannot vote for a real candidate in `term`.
async fn advance_to_term(group: &Group, term: u64) {
    let (own, last) = group.log.inspect(|log| (log.vote, log.last()));
    if term > own.map_or(0, |vote| vote.leader_id.term) {
        // For a while after startup, Raft rejects vote requests unless the stored leader asked for a
        // transfer.
        let request =
            VoteRequest { vote: Vote::new(term, 0), last_log_id: last, leadership_transfer_from: own };
        // Fails only if the group has stopped, and then the node stops as well.
        let _ = group.raft.vote(request).await;
    }
}

/// Waits until this member has all entries of `shard` that it may have acknowledged before it restarted, then
/// allows it to start elections.
async fn enable_elections_when_caught_up(node: &Node, shard: ShardId, group: &Group) {
    let mut metrics = group.raft.metrics();
    let mut complete = pin!(async {
        // A sole voter has no leader that could send it the missing entries.
        while node.is_missing_acknowledged(shard) && !group.membership().voter_ids().eq([node.me.0]) {
            if metrics.changed().await.is_err() {
                return;
            }
        }
        group.raft.runtime_config().elect(!node.is_shutting_down());
    });
    while time::timeout(NO_LEADER_WARNING_DELAY, &mut complete).await.is_err() {
        if !group.timer.has_heard_leader(NO_LEADER_WARNING_DELAY) {
            tracing::warn!(
                %shard,
                "this member is missing acknowledged entries and has no leader. It does not vote for candidates that \
                 are also missing them: bring back the nodes that have the entries. If those nodes are permanently \
                 lost, restart this node to give up the entries"
            );
            return complete.await;
        }
    }
}

/// Replaces each element of `values` with the maximum of itself and the corresponding element of `others`.
fn merge_max<T: Copy + Ord>(values: &mut [T], others: &[T]) {
    for (value, other) in values.iter_mut().zip(others) {
        *value = (*value).max(*other);
    }
}
