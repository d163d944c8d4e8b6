//! Interprets what the chat nodes report about split history, where each member stores the message history of
//! only some shards.
//!
//! Determines which members store each shard's history, which copies are in progress, and whether the history
//! fits on the volumes.

use std::collections::{BTreeMap, BTreeSet};

use api::quantity;
use contract::{
    even_placement::{self, Candidate},
    history_size,
    split_history::{HistoryExtent, StoredHistory, format_shards},
    status::{Member, NodeState, RaftGroup},
};

use super::{ClusterNode, ClusterView, DIRECTORY_SHARD};
use crate::room::Stateful;

impl<'a> ClusterView<'a> {
    fn node_by_member_id(&self, id: &str) -> Option<&ClusterNode<'a>> {
        self.nodes.iter().find(|node| node.member_id() == Some(id))
    }

    fn stored_history(&self, id: &str) -> Option<&'a StoredHistory> {
        self.node_by_member_id(id)?.cluster()?.history.as_deref()
    }

    /// Returns each member's report of the message history that it stores, ordered by StatefulSet ordinal.
    pub fn history_reports(&self) -> impl Iterator<Item = (&'a Member, &'a StoredHistory)> {
        self.nodes
            .iter()
            .filter_map(|node| Some((self.member(node.member_id()?)?, node.cluster()?.history.as_deref()?)))
    }

    /// Returns the names of the members that have not reported which history they store.
    pub fn members_without_history_report(&self) -> Vec<&'a str> {
        let silent = self.members().iter().filter(|member| self.stored_history(&member.id).is_none());
        silent.map(|member| member.name.as_str()).collect()
    }

    fn has_incomplete_history(&self, id: &str, shard: u16) -> bool {
        self.stored_history(id).is_some_and(|stored| stored.shard(shard).extent != HistoryExtent::Whole)
    }

    /// Returns the live members that store the complete message history of a shard.
    ///
    /// A voter that is starting or unreachable cannot report what it stores. It is assumed to have the
    /// history if the shard's leader does.
    pub(super) fn members_with_history(&self, group: &'a RaftGroup) -> impl Iterator<Item = &'a Member> {
        self.members().iter().filter(move |member| {
            let status = self.node_by_member_id(&member.id).and_then(ClusterNode::status);
            let is_known = status.is_some_and(|status| status.state != NodeState::Recovering)
                || (group.voters.contains(&member.id)
                    && !self.has_incomplete_history(&group.leader, group.shard));
            self.is_alive(member) && is_known && !self.has_incomplete_history(&member.id, group.shard)
        })
    }

    pub(super) fn count_hosts_with_history(&self, group: &'a RaftGroup) -> usize {
        self.members_with_history(group).map(|member| &member.host).collect::<BTreeSet<_>>().len()
    }

    /// Returns the ID of a voter that still has to copy the shard's message history from another member, for
    /// example after a restore.
    ///
    /// Returns `None` if there is no such voter, or if no member has the history to copy from.
    pub(super) fn voter_without_history(&self, group: &'a RaftGroup) -> Option<&'a String> {
        let voter = group.voters.iter().find(|id| self.has_incomplete_history(id, group.shard))?;
        self.members_with_history(group).next().map(|_| voter)
    }

    /// Returns the shards that have a leader but whose older history is not stored on any live member.
    pub fn shards_with_missing_history(&self) -> Vec<u16> {
        let is_missing = |group: &&&'a RaftGroup| {
            self.directory_report.is_some()
                && self.has_incomplete_history(&group.leader, group.shard)
                && self.members_with_history(group).next().is_none()
        };
        self.groups.values().filter(is_missing).map(|group| group.shard).collect()
    }

    /// Returns whether the history is split, and some shard's history is not known to be on a live member.
    ///
    /// This includes shards without a leader. The volume of a former member may then have the only copy.
    pub fn may_be_missing_history(&self, stateful: &Stateful) -> bool {
        let is_stored = |shard: u16| {
            self.groups.get(&shard).is_some_and(|group| self.members_with_history(group).next().is_some())
        };
        self.history_reports().next().is_some() && !(1..=stateful.shards).all(is_stored)
    }

    /// Returns whether any shard has too few voters that store its message history.
    ///
    /// Pod readiness does not show this, because pods are ready while they copy history.
    pub fn is_history_under_replicated(&self, stateful: &Stateful) -> bool {
        self.history_reports().next().is_some()
            && self.groups.values().any(|group| {
                group.voters.len() < self.expected_voters(stateful).min(self.members().len())
                    || self.voter_without_history(group).is_some()
            })
    }

    /// Returns `(shard, history size in bytes)` for each of `shards`. If members report different sizes, the
    /// largest is used.
    pub fn history_sizes(&self, shards: impl IntoIterator<Item = u16>) -> Vec<(u16, u64)> {
        let size =
            |shard| self.history_reports().map(|(_, stored)| stored.shard(shard).bytes).max().unwrap_or(0);
        shards.into_iter().map(|shard| (shard, size(shard))).collect()
    }

    /// Describes the history copies that are in progress, or returns `None` if there are none.
    pub fn describe_history_copies(&self) -> Option<String> {
        let describe = |(member, stored): (&Member, &StoredHistory)| {
            let shards =
                Some(stored.shards_with(HistoryExtent::Copying)).filter(|shards| !shards.is_empty())?;
            let space = if stored.missing_disk_bytes(self.history_sizes(shards.clone())) > 0 {
                ", but is short of space: increase spec.mode.stateful.storage.size or add nodes"
            } else {
                ""
            };
            Some(format!("node {} is copying the history of {}{space}", member.name, format_shards(&shards)))
        };
        let copies: Vec<_> = self.history_reports().filter_map(describe).collect();
        (!copies.is_empty()).then(|| copies.join("; "))
    }

    /// Returns an error message for the user if the message history would not fit on the members that remain
    /// after `leaving` are removed.
    pub fn describe_history_shortage_without(
        &self,
        leaving: &[&Member],
        stateful: &Stateful,
    ) -> Option<String> {
        let placement = self.planned_placement(leaving, stateful);
        let shards_of = |member: &Member| {
            let own = placement.iter().filter(|(_, voters)| voters.contains(&member.id));
            own.map(|(group, _)| group.shard).collect()
        };
        let size = self.required_volume_size(stateful, shards_of)?;
        Some(format!(
            "the history does not fit on {} nodes: set spec.mode.stateful.storage.size to at least {size}, or keep more nodes",
            self.members().len() - leaving.len()
        ))
    }

    /// Returns whether the history has yet to reach the members that should store it.
    ///
    /// The nodes report a copy only while it runs, so this also covers the time before and between copies.
    /// Returns `false` while members are missing, because the final placement is unknown then.
    pub fn is_history_move_pending(&self, stateful: &Stateful) -> bool {
        if !stateful.splits_history {
            return self
                .history_reports()
                .any(|(_, stored)| !stored.shards_with(HistoryExtent::Newest).is_empty());
        }
        let is_split = self.history_reports().any(|(_, stored)| stored.is_split);
        let is_membership_complete = self.members().len() >= usize::from(stateful.voters())
            && self.members().iter().all(|member| self.is_alive(member));
        if !is_split || !is_membership_complete || !self.all_shards_have_leader(stateful) {
            return false;
        }
        let placement = self.planned_placement(&[], stateful);
        placement.iter().any(|(group, planned)| *planned != group.voters.iter().collect::<BTreeSet<_>>())
    }

    /// Returns each channel shard's Raft group with the IDs of the voters that the nodes will choose for it
    /// after `leaving` are removed.
    fn planned_placement(
        &self,
        leaving: &[&Member],
        stateful: &Stateful,
    ) -> Vec<(&'a RaftGroup, BTreeSet<&'a String>)> {
        let staying = self.members().iter().filter(|member| !leaving.contains(member));
        let candidates: BTreeMap<_, _> = staying
            .map(|member| {
                (
                    &member.id,
                    Candidate::new(&member.host, &member.zone, stateful.tolerates_zone_failure, true),
                )
            })
            .collect();
        let groups = || self.groups.values().copied().filter(|group| group.shard != DIRECTORY_SHARD);
        let current_voters: Vec<_> = groups().map(|group| group.voters.iter().collect()).collect();
        let planned_voters = even_placement::target_voters(&current_voters, &candidates, |members| {
            members.min(stateful.voters().into())
        });
        groups().zip(planned_voters).collect()
    }

    /// Returns the volume size needed to store the message history, as a Kubernetes quantity. Returns `None`
    /// if the current volumes are large enough.
    ///
    /// `shards_of` returns the shards whose history a member would store.
    pub fn required_volume_size(
        &self,
        stateful: &Stateful,
        shards_of: impl Fn(&Member) -> Vec<u16>,
    ) -> Option<String> {
        let shortfalls = self
            .history_reports()
            .map(|(member, stored)| stored.missing_disk_bytes(self.history_sizes(shards_of(member))));
        let shortfall = shortfalls.max().filter(|bytes| *bytes > 0)?;
        let size = quantity::parse_bytes(&stateful.volume.size.0).unwrap_or(0);
        Some(history_size::format_quantity(history_size::round_up(size + shortfall)))
    }
}
