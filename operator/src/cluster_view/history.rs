//! Split history in the reports of the nodes: where each shard's history is, what moves, and what would fit.

use std::collections::{BTreeMap, BTreeSet};

use contract::{
    even_placement::{self, Candidate},
    history_size,
    split_history::{HistoryExtent, StoredHistory, name_shards},
    status::{Group, Member, NodeState},
};

use super::{ClusterNode, ClusterView, DIRECTORY};
use crate::{quantity, validate::Stateful};

impl<'a> ClusterView<'a> {
    fn node_of(&self, id: &str) -> Option<&ClusterNode<'a>> {
        self.nodes.iter().find(|node| node.member() == Some(id))
    }

    fn stored_by(&self, id: &str) -> Option<&'a StoredHistory> {
        self.node_of(id)?.cluster()?.history.as_deref()
    }

    /// The members that report a part of the history, in the order of their ordinals.
    pub fn history_parts(&self) -> impl Iterator<Item = (&'a Member, &'a StoredHistory)> {
        self.nodes
            .iter()
            .filter_map(|node| Some((self.member(node.member()?)?, node.cluster()?.history.as_deref()?)))
    }

    fn lacks_history(&self, id: &str, shard: u16) -> bool {
        self.stored_by(id).is_some_and(|stored| stored.shard(shard).extent != HistoryExtent::Whole)
    }

    /// The members that are alive and have all history of a shard. One that is starting or does not answer the operator
    /// has it if it is a voter, and the leader has it.
    fn holders(&self, group: &'a Group) -> impl Iterator<Item = &'a Member> {
        self.members().iter().filter(move |member| {
            let status = self.node_of(&member.id).and_then(ClusterNode::status);
            let is_known = status.is_some_and(|status| status.state != NodeState::Recovering)
                || (group.voters.contains(&member.id) && !self.lacks_history(&group.leader, group.shard));
            self.is_alive(member) && is_known && !self.lacks_history(&member.id, group.shard)
        })
    }

    pub(super) fn hosts_with_history(&self, group: &'a Group) -> usize {
        self.holders(group).map(|member| &member.host).collect::<BTreeSet<_>>().len()
    }

    /// A voter that has yet to copy the history, as after a restore. Nothing waits for history that no member has.
    pub(super) fn voter_without_history(&self, group: &'a Group) -> Option<&'a String> {
        let voter = group.voters.iter().find(|id| self.lacks_history(id, group.shard))?;
        self.holders(group).next().map(|_| voter)
    }

    /// The shards that have a leader, and whose older history no member has.
    pub fn missing_history(&self) -> Vec<u16> {
        let is_missing = |group: &&&'a Group| {
            self.directory.is_some()
                && self.lacks_history(&group.leader, group.shard)
                && self.holders(group).next().is_none()
        };
        self.groups.values().filter(is_missing).map(|group| group.shard).collect()
    }

    /// Whether a shard has too few voters with its history. Their pods are ready while they copy it.
    pub fn awaits_history(&self, stateful: &Stateful) -> bool {
        self.history_parts().next().is_some()
            && self.groups.values().any(|group| {
                group.voters.len() < self.expected_voters(stateful).min(self.members().len())
                    || self.voter_without_history(group).is_some()
            })
    }

    /// These shards, each with the size of its history.
    pub fn sized(&self, shards: impl IntoIterator<Item = u16>) -> Vec<(u16, u64)> {
        let size =
            |shard| self.history_parts().map(|(_, stored)| stored.shard(shard).bytes).max().unwrap_or(0);
        shards.into_iter().map(|shard| (shard, size(shard))).collect()
    }

    /// Describes the copies that are under way; `None` if there are none.
    pub fn moving_history(&self) -> Option<String> {
        let describe = |(member, stored): (&Member, &StoredHistory)| {
            let shards =
                Some(stored.shards_with(HistoryExtent::Copying)).filter(|shards| !shards.is_empty())?;
            let space = if stored.shortfall(self.sized(shards.clone())) > 0 {
                ", and is short of space for it: raise spec.mode.stateful.storage.size, or add nodes"
            } else {
                ""
            };
            Some(format!("node {} is copying the history of {}{space}", member.name, name_shards(&shards)))
        };
        let copies: Vec<_> = self.history_parts().filter_map(describe).collect();
        (!copies.is_empty()).then(|| copies.join("; "))
    }

    /// Why the history would not fit on the other members; `None` if it would.
    pub fn lack_of_space_without(&self, leaving: &[&Member], stateful: &Stateful) -> Option<String> {
        let staying = self.members().iter().filter(|member| !leaving.contains(member));
        let candidates: BTreeMap<_, _> = staying
            .map(|member| {
                (&member.id, Candidate { host: &member.host, zone: &member.zone, is_available: true })
            })
            .collect();
        let groups = || self.groups.values().filter(|group| group.shard != DIRECTORY);
        let present: Vec<_> = groups().map(|group| group.voters.iter().collect()).collect();
        let placed =
            even_placement::voters(&present, &candidates, |members| members.min(stateful.voters().into()));
        let shards_of = |member: &Member| {
            let own = groups().zip(&placed).filter(|(_, voters)| voters.contains(&member.id));
            own.map(|(group, _)| group.shard).collect()
        };
        let size = self.needed_size(stateful, shards_of)?;
        Some(format!(
            "the history does not fit on {} nodes: set spec.mode.stateful.storage.size to at least {size}, or keep more nodes",
            candidates.len()
        ))
    }

    /// The size that the volumes need if each member stores these shards; `None` if they are large enough.
    pub fn needed_size(
        &self,
        stateful: &Stateful,
        shards_of: impl Fn(&Member) -> Vec<u16>,
    ) -> Option<String> {
        let shortfalls =
            self.history_parts().map(|(member, stored)| stored.shortfall(self.sized(shards_of(member))));
        let shortfall = shortfalls.max().filter(|bytes| *bytes > 0)?;
        let size = quantity::bytes(&stateful.volume.size.0).unwrap_or(0);
        Some(history_size::text(history_size::round_up(size + shortfall)))
    }
}
