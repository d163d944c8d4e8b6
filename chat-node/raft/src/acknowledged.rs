//! Log ends that each member has acknowledged to this node as a leader, and that this member had acknowledged before it
//! started.
//!
//! A member whose disk was put back to an earlier state has forgotten entries that it acknowledged. With its vote, a
//! node could lead that lacks them as well, and they would be lost. So it asks the others at each start. It votes only
//! for nodes that have as much as it once had, and does not stand for election itself before it has that again.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use chat_state::ids::{MemberId, ShardId};
use futures::future::join_all;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;

use crate::{
    messages::{Answer, LogEnd, Request, decode, encode},
    node::Node,
    record::term,
    types::LogId,
};

/// Time for the others to answer. Votes wait that long after a start.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
const RECORD_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Acknowledged {
    /// By member, one end for each shard.
    by_others: Mutex<BTreeMap<u64, Vec<LogEnd>>>,
    /// The same for this member, from the others; `None` until they were asked.
    before: watch::Sender<Option<Vec<LogEnd>>>,
}

impl Default for Acknowledged {
    fn default() -> Self {
        Self { by_others: Mutex::default(), before: watch::Sender::new(None) }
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

    /// Log ends that a member has acknowledged to this node since this one started, one for each shard.
    pub(crate) fn acknowledged_by(&self, member: MemberId) -> Vec<LogEnd> {
        self.record_acknowledged();
        let by_others = self.acknowledged.by_others.lock().expect("no thread panics while it holds them");
        by_others.get(&member.0).cloned().unwrap_or_default()
    }

    async fn ask_for_acknowledged(&self) -> Vec<LogEnd> {
        let others = self.members().into_keys().filter(|id| *id != self.me.0);
        let ask = async |id| {
            let answer =
                self.peers.call(MemberId(id), encode(&Request::Acknowledged), ANSWER_TIMEOUT).await.ok()?;
            match decode(&answer) {
                Ok(Answer::LogEnds(ends)) => Some(ends),
                _ => None,
            }
        };
        let mut before = vec![LogEnd::default(); self.groups.len()];
        for ends in join_all(others.map(ask)).await.into_iter().flatten() {
            for (before, end) in before.iter_mut().zip(ends) {
                *before = end.max(*before);
            }
        }
        before
    }

    /// Whether this member has acknowledged entries of a shard that it does not have any more.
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
        is_behind.then(|| {
            format!(
                "this member had acknowledged entries of shard {shard} that neither it nor the candidate has"
            )
        })
    }
}

/// Asks what this member has acknowledged before, then records what others do, until it is dropped.
pub(crate) async fn track_acknowledged(node: Arc<Node>) {
    // Raft has yet to report what it read from the disk. A new node learns of the others when it is admitted.
    let mut metrics = node.directory().raft.metrics();
    while metrics.borrow_and_update().membership_config.membership().nodes().next().is_none() {
        if metrics.changed().await.is_err() {
            return;
        }
    }
    node.update_peer_addresses();
    let before = node.ask_for_acknowledged().await;
    node.acknowledged.before.send_replace(Some(before));
    let mut lacking: Vec<ShardId> = node.shards().filter(|shard| node.lacks_acknowledged(*shard)).collect();
    if !lacking.is_empty() {
        tracing::warn!(
            shards = lacking.len(),
            "the disk of this member lacks entries that it had acknowledged: it was put back to an earlier state, or \
             does not keep what it reports as flushed. Until the member has them again, it does not lead, and votes \
             for nobody who lacks them"
        );
    }
    let set_elections = |shard: &ShardId, on| {
        if let Some(group) = node.group(*shard) {
            group.raft.runtime_config().elect(on && !node.is_shutting_down());
        }
    };
    lacking.iter().for_each(|shard| set_elections(shard, false));
    loop {
        node.record_acknowledged();
        node.timer.every(RECORD_INTERVAL).await;
        lacking.retain(|shard| {
            let still = node.lacks_acknowledged(*shard);
            if !still {
                set_elections(shard, true);
            }
            still
        });
    }
}
