//! Log ends that each member has acknowledged to this node as a leader, and that this member had acknowledged before it
//! started.
//!
//! A member whose disk was put back to an earlier state has forgotten entries that it acknowledged. With its vote, a
//! node could lead that lacks them as well, and they would be lost. So it asks the others at each start. It votes only
//! for nodes that have as much as it once had, and does not stand for election itself before it has that again.
//!
//! Only a leader knows what a member has acknowledged, and that may have been the member itself, or a process that has
//! ended. So every entry that another node knows to be committed counts as well. That prevents no proper election:
//! Raft elects nobody who lacks such an entry.
//!
//! The member has forgotten its votes too. It could vote twice in a term, or give a majority to a leader that it has
//! helped to replace. So it moves on to the latest term of the others before it answers any candidate or leader.

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{Arc, Mutex},
    time::Duration,
};

use chat_entry::ids::{MemberId, ShardId};
use futures::future::{join, join_all};
use openraft::{async_runtime::WatchReceiver, raft::VoteRequest};
use tokio::{sync::watch, time};

use crate::{
    group::Group,
    messages::{Answer, LogEnd, Request},
    node::Node,
    record::term,
    types::{LogId, Vote},
};

/// Time for the others to answer: five round trips between distant nodes, as TCP, TLS and the hello come first. While a
/// member is silent, votes wait that long after a start.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Time without a leader after which a member says why it does not help to elect one.
const WARN_AFTER: Duration = Duration::from_secs(10);
const RECORD_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Acknowledged {
    /// By member, one end for each shard.
    by_others: Mutex<BTreeMap<u64, Vec<LogEnd>>>,
    /// The most that this member may have acknowledged; `None` until the others were asked.
    before: watch::Sender<Option<Vec<LogEnd>>>,
    /// Whether the node has started without a log. It learns from a leader whom it could ask.
    is_new: bool,
}

/// The answers of the others, each with one element per shard.
struct Answers {
    /// Log ends that this member has acknowledged.
    certain: Vec<LogEnd>,
    /// Log ends that it may have acknowledged.
    possible: Vec<LogEnd>,
    /// The latest terms in which it may have voted.
    terms: Vec<u64>,
}

impl Acknowledged {
    pub(crate) fn new(directory: &Group) -> Self {
        let is_new = directory.log.inspect(|log| log.last().is_none());
        Self { by_others: Mutex::default(), before: watch::Sender::new(None), is_new }
    }

    /// Waits until this member may answer a leader.
    pub(crate) async fn wait_for_terms(&self) {
        if !self.is_new {
            // The sender is `self`.
            let _ = self.before.subscribe().wait_for(Option::is_some).await;
        }
    }
}

impl LogEnd {
    pub(crate) fn behind(last: &LogId) -> Self {
        Self { term: term(last), length: last.index + 1 }
    }
}

impl Node {
    fn record_acknowledged(&self) {
        let mut by_others = self.acknowledged.by_others.lock().expect("no thread panics while it holds them");
        for (shard, group) in self.groups.iter().enumerate() {
            for (member, matched) in group.metrics().replication.into_iter().flatten() {
                let ends =
                    by_others.entry(member).or_insert_with(|| vec![LogEnd::default(); self.groups.len()]);
                ends[shard] = ends[shard].max(matched.as_ref().map_or_else(LogEnd::default, LogEnd::behind));
            }
        }
    }

    /// Answers a member that asks what it has acknowledged.
    pub(crate) fn acknowledged_by(&self, member: MemberId) -> Answer {
        self.record_acknowledged();
        let by_others = self.acknowledged.by_others.lock().expect("no thread panics while it holds them");
        let committed = |group: &Group| {
            group.log.inspect(|log| log.committed.as_ref().map_or_else(LogEnd::default, LogEnd::behind))
        };
        Answer::Acknowledged {
            by_member: by_others.get(&member.0).cloned().unwrap_or_default(),
            committed: self.groups.iter().map(committed).collect(),
            terms: self.groups.iter().map(|group| group.metrics().current_term).collect(),
        }
    }

    async fn ask_for_acknowledged(&self) -> Answers {
        let others = self.members().into_keys().filter(|id| *id != self.me.0);
        let ask = async |id| match self.ask(MemberId(id), &Request::Acknowledged, ANSWER_TIMEOUT).await {
            Answer::Acknowledged { by_member, committed, terms } => Some((by_member, committed, terms)),
            _ => None,
        };
        let none = vec![LogEnd::default(); self.groups.len()];
        let mut all = Answers { terms: vec![0; none.len()], certain: none.clone(), possible: none };
        for (by_member, committed, terms) in join_all(others.map(ask)).await.into_iter().flatten() {
            raise(&mut all.certain, &by_member);
            raise(&mut all.possible, &by_member);
            raise(&mut all.possible, &committed);
            raise(&mut all.terms, &terms);
        }
        all
    }

    /// Whether this member has asked the others what it had acknowledged. It does not vote before.
    pub fn knows_acknowledged(&self) -> bool {
        self.acknowledged.before.borrow().is_some()
    }

    /// Whether this member may have acknowledged entries of a shard that it does not have.
    pub(crate) fn lacks_acknowledged(&self, shard: ShardId) -> bool {
        let before = self.acknowledged.before.borrow();
        let before = before.as_ref().and_then(|before| before.get(usize::from(shard.0)));
        self.log_ends().get(usize::from(shard.0)) < before
    }

    /// Why this member must not vote for a candidate whose log ends with `last`.
    pub(crate) async fn reason_not_to_vote(&self, shard: ShardId, last: Option<&LogId>) -> Option<String> {
        let mut before = self.acknowledged.before.subscribe();
        let before = before.wait_for(Option::is_some).await.ok()?;
        let before = *before.as_ref()?.get(usize::from(shard.0))?;
        let is_behind = last.map_or_else(LogEnd::default, LogEnd::behind) < before;
        is_behind.then(|| format!("the candidate lacks entries of shard {shard} that were acknowledged"))
    }
}

/// Asks what this member has acknowledged before, then records what others do, until it is dropped.
pub(crate) async fn track_acknowledged(node: Arc<Node>) {
    for group in &node.groups {
        group.raft.runtime_config().elect(false);
    }
    // Raft has yet to report what it read from the disk. A new node learns of the others when it is admitted.
    let mut metrics = node.directory().raft.metrics();
    while metrics.borrow_and_update().membership_config.membership().nodes().next().is_none() {
        if metrics.changed().await.is_err() {
            return;
        }
    }
    node.update_peer_addresses();
    let Answers { certain, possible: before, terms } = node.ask_for_acknowledged().await;
    #[cfg(feature = "mutations")]
    let (before, terms) = {
        use chat_entry::known_bugs::{Mutation, is_active};
        let before = if is_active(Mutation::OldDiskVotes) { Vec::new() } else { before };
        (before, if is_active(Mutation::OldDiskForgetsTerm) { Vec::new() } else { terms })
    };
    join_all(node.groups.iter().zip(terms).map(|(group, term)| advance_to_term(group, term))).await;
    node.acknowledged.before.send_replace(Some(before));
    let lacking = node.log_ends().into_iter().zip(certain).filter(|(end, certain)| end < certain).count();
    if lacking > 0 {
        tracing::warn!(
            shards = lacking,
            "the disk of this member lacks entries that it had acknowledged: it was put back to an earlier state, or \
             does not keep what it reports as flushed. Until the member has them again, it does not lead, and votes \
             for nobody who lacks them"
        );
    }
    let recording = async {
        loop {
            node.record_acknowledged();
            node.timer.every(RECORD_INTERVAL).await;
        }
    };
    let groups = node.shards().zip(&node.groups);
    join(join_all(groups.map(|(shard, group)| allow_elections(&node, shard, group))), recording).await;
}

/// Makes this member refuse earlier leaders, and all candidates of this term: it votes for an ID that nobody has.
async fn advance_to_term(group: &Group, term: u64) {
    let (own, last) = group.log.inspect(|log| (log.vote, log.last()));
    if term > own.map_or(0, |vote| vote.leader_id.term) {
        // After a start, Raft refuses other votes for a while unless the leader on its disk has asked for them.
        let request =
            VoteRequest { vote: Vote::new(term, 0), last_log_id: last, leadership_transfer_from: own };
        // Fails only if the group has stopped, and then the node stops as well.
        let _ = group.raft.vote(request).await;
    }
}

/// Lets this member stand for election in a shard as soon as it lacks nothing there.
async fn allow_elections(node: &Node, shard: ShardId, group: &Group) {
    let mut metrics = group.raft.metrics();
    let mut complete = pin!(async {
        // Nobody else could send entries to the only voter.
        while node.lacks_acknowledged(shard) && !group.membership().voter_ids().eq([node.me.0]) {
            if metrics.changed().await.is_err() {
                return;
            }
        }
        group.raft.runtime_config().elect(!node.is_shutting_down());
    });
    while time::timeout(WARN_AFTER, &mut complete).await.is_err() {
        if !group.timer.has_heard_leader(WARN_AFTER) {
            tracing::warn!(
                %shard,
                "this member lacks acknowledged entries, and has no leader. It elects nobody who lacks them too: bring \
                 back the nodes that have them. If those are gone for good, restart this node, which gives the entries up"
            );
            return complete.await;
        }
    }
}

fn raise<T: Copy + Ord>(ends: &mut [T], to: &[T]) {
    for (end, to) in ends.iter_mut().zip(to) {
        *end = (*end).max(*to);
    }
}
