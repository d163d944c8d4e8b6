//! Configures and checks split history, the mode in which only a shard's voters store its messages. Every
//! voter must have the shard's complete history.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use chat_history::Catalog;
use chat_raft::{node::Node, split_history::SplitOptions, types::LogId};
use chat_state::ids::ShardId;
use contract::split_history::HistoryExtent;
use openraft::async_runtime::WatchReceiver;

use super::{Cluster, SimHost};
use crate::violation::{Violation, ensure};

/// Interval between checks of the message history on a node's disk.
///
/// It must be shorter than the time needed to copy a shard's history. Otherwise, a voter with incomplete
/// history could finish its copy between two checks and go unnoticed.
const CHECK_INTERVAL_MS: u64 = 100;

#[derive(Default)]
pub(super) struct HistoryChecker {
    is_active: bool,
    /// For each shard, the newest committed Raft membership that any node has reported, as
    /// `(log ID, voter IDs)`.
    voters: BTreeMap<ShardId, (Option<LogId>, BTreeSet<u64>)>,
    next_check_ms: BTreeMap<usize, u64>,
    /// The `(member ID, shard)` pairs for which a non-voting member was seen to lack part of the shard's
    /// history. A pair is removed when the member becomes a voter.
    missing_history: BTreeSet<(u64, ShardId)>,
    /// Number of completed history transfers. A transfer is complete when a member that lacked part of a
    /// shard's history has copied it and become a voter.
    completed_transfers: u64,
}

impl SimHost {
    pub(super) fn apply_split_options(&self) {
        if let Some(process) = &self.process {
            process.control.set_split_options(SplitOptions {
                is_enabled: self.splits_history,
                abandon_history_of: None,
            });
        }
    }
}

impl Cluster {
    pub(crate) fn set_split_history(&mut self, slots: Range<usize>, is_on: bool) {
        for host in &mut self.hosts[slots] {
            host.splits_history = is_on;
            host.apply_split_options();
        }
    }

    pub(super) fn check_history(&mut self, slot: usize, node: &Node) -> Result<(), Violation> {
        let checker = &mut self.history_checker;
        checker.is_active |= self.hosts[slot].splits_history;
        if !checker.is_active {
            return Ok(());
        }
        let is_due = checker.next_check_ms.get(&slot).is_none_or(|at| *at <= self.now_ms);
        for (shard, group) in node.shards().zip(&node.groups).skip(1) {
            let committed = group.raft.metrics().borrow_watched().committed_membership_config.clone();
            let (known_log_id, voters) = checker.voters.entry(shard).or_default();
            if *committed.log_id() > *known_log_id {
                *known_log_id = *committed.log_id();
                *voters = committed.voter_ids().collect();
            }
            let Some(Ok(Catalog { cutoff, .. })) =
                is_due.then(|| Catalog::read_latest(&node.snapshots, shard))
            else {
                continue;
            };
            checker.next_check_ms.insert(slot, self.now_ms + CHECK_INTERVAL_MS);
            // A corrupted or rolled-back disk may start from a snapshot that predates its copy of the
            // history.
            if voters.contains(&node.me.0) && !self.disk_checker.exempt_members.contains(&node.me.0) {
                ensure!(
                    cutoff.is_none(),
                    Acknowledged,
                    "node {slot} is a voter of shard {shard}, but is missing history up to {cutoff:?}"
                );
                checker.completed_transfers += u64::from(checker.missing_history.remove(&(node.me.0, shard)));
            } else if !cutoff.is_none() {
                checker.missing_history.insert((node.me.0, shard));
            }
        }
        Ok(())
    }

    pub(crate) fn has_partial_history(&self) -> bool {
        !self.history_checker.missing_history.is_empty()
    }

    pub(crate) fn histories_moved(&self) -> u64 {
        self.history_checker.completed_transfers
    }

    fn all_nodes(&self, predicate: impl Fn(&Node) -> bool) -> bool {
        let mut processes = self.hosts.iter().filter_map(|host| host.process.as_ref());
        processes.all(|process| process.inspect(|control| control.node().is_none_or(|node| predicate(&node))))
    }

    pub(super) fn voters_have_history(&self) -> bool {
        self.all_nodes(|node| {
            let votes = |shard| {
                self.history_checker.voters.get(&shard).is_some_and(|(_, ids)| ids.contains(&node.me.0))
            };
            let mut shards = node.stored_history().into_iter().flat_map(|stored| stored.shards);
            shards.all(|own| own.extent == HistoryExtent::Whole || !votes(ShardId(own.shard)))
        })
    }

    /// Returns whether the distribution of message history is stable: no copy is in progress, and any history
    /// that a node does not store is available from a reachable member.
    pub(crate) fn is_history_settled(&self) -> bool {
        self.all_nodes(|node| {
            node.stored_history().is_none_or(|stored| stored.shards_with(HistoryExtent::Copying).is_empty())
                && node.shards_with_missing_history().1.is_empty()
        })
    }
}
