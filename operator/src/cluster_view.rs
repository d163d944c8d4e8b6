//! Combines the reports of a stateful room's nodes: who votes in and leads each shard, and what is
//! missing. Pure.
//!
//! The report of a single node may be outdated. The report of a shard's leader counts while a
//! majority of the shard's voters names that leader in that term: no other leader can have been
//! elected meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use contract::status::{Cluster, Group, Member, Membership, NodeStatus};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;

use crate::{names, nodes::NodeView, observe::Observed, validate::Stateful};

mod history;

/// Number of the directory, the shard with the sessions and the nodes themselves.
pub const DIRECTORY: u16 = 0;

/// A pod of the room and the last known state of its node.
#[derive(Clone, Copy, Debug)]
pub struct ClusterNode<'a> {
    pub ordinal: i32,
    pub pod: &'a Pod,
    pub view: Option<&'a NodeView>,
}

impl<'a> ClusterNode<'a> {
    pub fn status(&self) -> Option<&'a NodeStatus> {
        match self.view {
            Some(NodeView::Reported(status)) => Some(status),
            _ => None,
        }
    }

    pub fn cluster(&self) -> Option<&'a Cluster> {
        self.status()?.cluster.as_ref()
    }

    pub fn membership(&self) -> Option<Membership> {
        Some(self.cluster()?.membership)
    }

    /// Returns the member id of the node, if it has opened its log.
    pub fn member(&self) -> Option<&'a str> {
        self.status().map(|status| status.member.as_str()).filter(|member| !member.is_empty())
    }

    /// Whether Kubernetes is not about to delete the pod.
    pub fn is_active(&self) -> bool {
        self.pod.metadata.deletion_timestamp.is_none()
    }

    /// Whether the node reports that its volume is empty. A node that has not opened its log yet
    /// names no member id and does not know.
    pub fn has_empty_volume(&self) -> bool {
        let has_empty_volume =
            |cluster: &Cluster| cluster.membership == Membership::Waiting && cluster.id.is_empty();
        self.member().is_some() && self.cluster().is_some_and(has_empty_volume)
    }
}

/// Returns the nodes of the room in the order of their ordinals.
fn nodes<'a>(room: &str, observed: &'a Observed) -> Vec<ClusterNode<'a>> {
    let node = |pod: &'a std::sync::Arc<Pod>| {
        let view = pod.uid().and_then(|uid| observed.nodes.get(&uid));
        Some(ClusterNode { ordinal: names::ordinal(room, &pod.name_any())?, pod, view })
    };
    let mut nodes: Vec<_> = observed.pods.iter().filter_map(node).collect();
    nodes.sort_by_key(|node| node.ordinal);
    nodes
}

/// Combined view of the nodes of one room.
#[derive(Clone, Debug)]
pub struct ClusterView<'a> {
    pub nodes: Vec<ClusterNode<'a>>,
    /// Report of the directory's leader, which knows the members. `None` while no leader is
    /// confirmed by a majority.
    pub directory: Option<&'a Cluster>,
    /// Each shard as its leader reports it, if a majority confirms that leader.
    groups: BTreeMap<u16, &'a Group>,
    /// Name of the room.
    pub room: String,
}

/// Combines the reports of all nodes that take part in the cluster. Nodes whose volumes hold
/// another cluster, and removed nodes, are ignored.
pub fn cluster_view<'a>(room: &str, cluster: Option<&str>, observed: &'a Observed) -> ClusterView<'a> {
    let nodes = nodes(room, observed);
    let reports: Vec<(&str, &Cluster)> =
        nodes.iter().filter_map(|node| Some((node.member()?, reported_cluster(node, cluster)?))).collect();
    let mut groups = BTreeMap::new();
    let mut directory = None;
    for &(id, reported) in &reports {
        for group in reported.groups.iter().filter(|group| group.leader == id) {
            if !leads_by_majority(group, &reports) {
                continue;
            }
            groups.insert(group.shard, group);
            if group.shard == DIRECTORY {
                directory = Some(reported);
            }
        }
    }
    ClusterView { nodes, directory, groups, room: room.to_owned() }
}

/// Returns the report of a node on the cluster with that id, if the node takes part in it.
fn reported_cluster<'a>(node: &ClusterNode<'a>, id: Option<&str>) -> Option<&'a Cluster> {
    let reported = node.cluster()?;
    let takes_part = match reported.membership {
        Membership::Joining | Membership::Member | Membership::Leaving => true,
        Membership::Waiting | Membership::Removed => false,
    };
    (takes_part && Some(reported.id.as_str()) == id).then_some(reported)
}

fn leads_by_majority(group: &Group, reports: &[(&str, &Cluster)]) -> bool {
    let agrees = |id: &str| {
        let reported = reports.iter().find(|(reporter, _)| *reporter == id);
        reported
            .and_then(|(_, reported)| reported.groups.iter().find(|reported| reported.shard == group.shard))
            .is_some_and(|reported| reported.leader == group.leader && reported.term == group.term)
    };
    let voters = group.voters.iter().filter(|voter| agrees(voter)).count();
    2 * voters > group.voters.len()
}

impl<'a> ClusterView<'a> {
    pub fn members(&self) -> &'a [Member] {
        self.directory.map(|directory| directory.members.as_slice()).unwrap_or_default()
    }

    pub fn node(&self, ordinal: i32) -> Option<&ClusterNode<'a>> {
        self.nodes.iter().find(|node| node.ordinal == ordinal)
    }

    pub fn ordinal_of(&self, member: &Member) -> Option<i32> {
        names::ordinal(&self.room, &member.name)
    }

    /// Returns the ordinals of all members that any participating node names, and of the
    /// participating nodes themselves.
    pub fn referenced_ordinals(&self, cluster: Option<&str>) -> BTreeSet<i32> {
        let reported =
            self.nodes.iter().filter_map(|node| Some((node.ordinal, reported_cluster(node, cluster)?)));
        reported
            .flat_map(|(ordinal, reported)| {
                let named = reported.members.iter().filter_map(|member| self.ordinal_of(member));
                named.chain([ordinal]).collect::<Vec<_>>()
            })
            .collect()
    }

    /// Whether the member with that ordinal has left the cluster: no participating node names it,
    /// every voter and learner is known to be another member, and the directory has a confirmed
    /// leader.
    pub fn is_removed(&self, ordinal: i32, cluster: Option<&str>) -> bool {
        let reported = || self.nodes.iter().filter_map(|node| reported_cluster(node, cluster));
        let mut voters_and_learners = reported()
            .flat_map(|reported| &reported.groups)
            .flat_map(|group| group.voters.iter().chain(&group.learners));
        self.directory.is_some()
            && !self.referenced_ordinals(cluster).contains(&ordinal)
            && voters_and_learners.all(|replica| self.member(replica).is_some())
    }

    /// Whether any participating node still names this member as a member, voter or learner.
    pub fn is_referenced(&self, id: &str, cluster: Option<&str>) -> bool {
        self.nodes.iter().filter_map(|node| reported_cluster(node, cluster)).any(|reported| {
            reported.members.iter().any(|member| member.id == id)
                || reported
                    .groups
                    .iter()
                    .any(|group| group.voters.iter().chain(&group.learners).any(|replica| replica == id))
        })
    }

    /// Whether every shard has a leader that a majority of its voters confirms.
    pub fn is_led(&self, stateful: &Stateful) -> bool {
        self.first_without_leader(stateful).is_none()
    }

    fn first_without_leader(&self, stateful: &Stateful) -> Option<u16> {
        (DIRECTORY..=stateful.shards).find(|shard| !self.groups.contains_key(shard))
    }

    /// Describes what keeps a shard from full redundancy; `None` if nothing does. The member
    /// `ignored` does not count, because it is about to be removed.
    pub fn redundancy_gap(&self, stateful: &Stateful, ignored: Option<&str>) -> Option<String> {
        if let Some(shard) = self.first_without_leader(stateful) {
            return Some(format!(
                "{} has no leader that a majority of its voters confirms",
                shard_name(shard)
            ));
        }
        let counts = |id: &str| Some(id) != ignored;
        let dead = self.members().iter().find(|member| counts(&member.id) && !self.is_alive(member));
        if let Some(member) = dead {
            return Some(format!("the directory's leader receives no heartbeats from node {}", member.name));
        }
        // The leader notices it only after some seconds.
        let has_no_pod =
            |member: &&Member| self.ordinal_of(member).is_some_and(|ordinal| self.node(ordinal).is_none());
        if let Some(member) = self.members().iter().filter(|member| counts(&member.id)).find(has_no_pod) {
            return Some(format!("node {} has no pod at the moment", member.name));
        }
        self.groups.values().find_map(|group| {
            let name = shard_name(group.shard);
            let (voters, desired) = (group.voters.len(), self.expected_voters(stateful));
            if voters < desired {
                return Some(format!("{name} has {voters} of {desired} voters"));
            }
            if let Some(id) = self.voter_without_history(group) {
                return Some(format!("node {} has not copied the history of {name} yet", self.name_of(id)));
            }
            let behind = group.voters.iter().find(|id| counts(id) && !self.is_current(group, id))?;
            Some(format!("node {} has not caught up with {name} yet", self.name_of(behind)))
        })
    }

    /// Number of voters that each shard should have by now. If the spec has raised the tolerance, the
    /// room agrees on that only after the first node has restarted with the new configuration.
    fn expected_voters(&self, stateful: &Stateful) -> usize {
        let agreed = self.directory.and_then(|directory| directory.tolerate);
        2 * usize::from(agreed.unwrap_or(stateful.tolerate).min(stateful.tolerate)) + 1
    }

    /// Returns how many hosts may fail at once, whichever they are, so that every shard still has a
    /// majority of up-to-date voters, and its history. Returns `None` while a shard has no such majority.
    pub fn tolerated_failures(&self, stateful: &Stateful) -> Option<i32> {
        if !self.is_led(stateful) {
            return None;
        }
        self.groups.values().map(|group| self.group_tolerated_failures(group)).min().flatten()
    }

    fn group_tolerated_failures(&self, group: &'a Group) -> Option<i32> {
        let mut on_host: BTreeMap<&str, usize> = BTreeMap::new();
        for id in group.voters.iter().filter(|id| self.is_current(group, id)) {
            // All voters whose host is unknown are assumed to share one host, which is the worst
            // case.
            let host = self.member(id).map_or("", |member| member.host.as_str());
            *on_host.entry(host).or_default() += 1;
        }
        let mut hosts: Vec<_> = on_host.into_values().collect();
        hosts.sort_unstable();
        let mut left: usize = hosts.iter().sum();
        let mut survived = None;
        while 2 * left > group.voters.len() {
            survived = Some(survived.map_or(0, |count: i32| count + 1));
            left -= hosts.pop().unwrap_or(left);
        }
        Some(survived?.min(self.hosts_with_history(group).saturating_sub(1).try_into().unwrap_or(i32::MAX)))
    }

    /// Whether every shard keeps a majority of up-to-date voters without this dead member.
    pub fn can_spare(&self, id: &str, stateful: &Stateful) -> bool {
        self.is_led(stateful)
            && self.groups.values().filter(|group| group.voters.iter().any(|voter| voter == id)).all(
                |group| {
                    let others = group.voters.iter().filter(|voter| *voter != id);
                    let good = others.filter(|voter| self.is_current(group, voter)).count();
                    2 * good > group.voters.len()
                },
            )
    }

    /// Whether a voter is alive and up to date. A leader is always up to date.
    fn is_current(&self, group: &Group, id: &str) -> bool {
        (group.leader == id || group.current.iter().any(|current| current == id))
            && self.member(id).is_some_and(|member| self.is_alive(member))
    }

    /// Whether the directory's leader receives heartbeats from a member, or is that member.
    pub fn is_alive(&self, member: &Member) -> bool {
        member.alive || self.leader(DIRECTORY) == Some(member.id.as_str())
    }

    pub fn member(&self, id: &str) -> Option<&'a Member> {
        self.members().iter().find(|member| member.id == id)
    }

    fn name_of<'b>(&self, id: &'b str) -> &'b str
    where
        'a: 'b,
    {
        self.member(id).map_or(id, |member| member.name.as_str())
    }

    /// Returns the member id of a shard's leader.
    pub fn leader(&self, shard: u16) -> Option<&'a str> {
        self.groups.get(&shard).map(|group| group.leader.as_str())
    }
}

fn shard_name(shard: u16) -> String {
    if shard == DIRECTORY { "the directory".into() } else { format!("shard {shard}") }
}

#[cfg(test)]
mod tests;
