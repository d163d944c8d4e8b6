//! Number of nodes and members of a stateful room. To scale up, the StatefulSet gets more replicas,
//! and the new nodes ask to join. To scale down, the member is removed first, and its pod is
//! deleted once no node counts it as a member any more.
//!
//! Members whose volume is empty, or whose Kubernetes node is gone, are removed too.

use std::cmp::Reverse;

use contract::status::{Member, Membership};
use jiff::Timestamp;
use kube::ResourceExt;

use super::{Step, Target, bootstrap::may_hold_cluster, hibernation, restored_volumes};
use crate::{
    api::Retain,
    cluster_view::{ClusterNode, ClusterView, DIRECTORY},
    names,
    nodes::NodeView,
    observe::{KubernetesNode, Observed},
    pods,
    validate::Stateful,
};

/// Replicas of a stateful room, and its next change of members.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ScalePlan {
    /// Replicas of the StatefulSet.
    pub replicas: i32,
    /// Replicas after all changes of members are done.
    pub target: i32,
    pub step: Option<Step>,
    /// Reason why the current change of members has to wait.
    pub blocked_by: Option<String>,
    /// Reason why the room cannot shrink. That may last, so nothing waits for it.
    pub lack_of_space: Option<String>,
    /// Ordinals of pods that remain on a dead Kubernetes node, although others have taken their place. Nothing waits
    /// for them.
    pub written_off: Vec<i32>,
}

/// Number of nodes that a stateful room should have: the current number if `spec.replicas` is not
/// set, and never fewer than its voters.
pub fn desired_replicas(spec_replicas: Option<i32>, voters: u16, observed: &Observed) -> i32 {
    spec_replicas.or_else(|| replicas(observed)).unwrap_or_default().max(i32::from(voters))
}

/// Current replicas of the StatefulSet; those that it had before, if it hibernates.
pub fn replicas(observed: &Observed) -> Option<i32> {
    let set = observed.objects.stateful_set.as_deref()?;
    hibernation::awake_replicas(observed).or(set.spec.replicas)
}

pub(super) fn scale_plan(
    stateful: &Stateful,
    cluster_view: &ClusterView<'_>,
    spec_replicas: Option<i32>,
    observed: &Observed,
    now: Timestamp,
) -> ScalePlan {
    let desired = desired_replicas(spec_replicas, stateful.voters(), observed);
    let lost = lost(stateful, cluster_view, now);
    let target = target(stateful, cluster_view, observed, &lost, desired, now);
    let planner = MembershipPlanner { stateful, observed, cluster_view, desired, target };
    let replicas = planner.replicas();
    let lack_of_space = planner.lack_of_space();
    let (step, blocked_by) = planner.step(&lost, replicas, lack_of_space.is_none());
    let is_written_off = |node: &&ClusterNode<'_>| {
        pods::is_lost(node.pod, now) && was_replaced(node, stateful, cluster_view, observed, now)
    };
    let written_off = cluster_view.nodes.iter().filter(is_written_off).map(|node| node.ordinal).collect();
    ScalePlan { replicas, target, step, blocked_by, lack_of_space, written_off }
}

/// Members that are not alive and whose pods are bound to a Kubernetes node that is not available
/// either.
fn lost<'a>(stateful: &Stateful, cluster_view: &ClusterView<'a>, now: Timestamp) -> Vec<&'a Member> {
    let is_lost = |member: &&Member| {
        let node = cluster_view.ordinal_of(member).and_then(|ordinal| cluster_view.node(ordinal));
        !cluster_view.is_alive(member) && node.is_some_and(|node| is_replacement_due(node, stateful, now))
    };
    cluster_view.members().iter().filter(is_lost).collect()
}

/// Whether the node has been unavailable long enough to be replaced.
fn is_replacement_due(node: &ClusterNode<'_>, stateful: &Stateful, now: Timestamp) -> bool {
    pods::replacement_due_at(node.pod, stateful.replace_after).is_some_and(|at| at <= now)
}

/// Replicas with which the room has the desired number of nodes, not counting those that are
/// unavailable. At most `f` lost members are replaced: if more are lost, no new member can be
/// admitted.
fn target(
    stateful: &Stateful,
    cluster_view: &ClusterView<'_>,
    observed: &Observed,
    lost: &[&Member],
    desired: i32,
    now: Timestamp,
) -> i32 {
    let mut replaced = 0;
    let mut available = 0;
    let mut has_replacement = |ordinal: i32| {
        if lost.iter().any(|member| cluster_view.ordinal_of(member) == Some(ordinal)) {
            replaced += 1;
            return replaced <= stateful.tolerate;
        }
        cluster_view
            .node(ordinal)
            .is_some_and(|node| was_replaced(node, stateful, cluster_view, observed, now))
    };
    let mut ordinal = 0;
    while available < desired {
        available += i32::from(!has_replacement(ordinal));
        ordinal += 1;
    }
    ordinal
}

/// Whether an unavailable node was removed from the room because another one has replaced it, or cannot
/// join it with its volume. A node whose pod was never scheduled does not count.
fn was_replaced(
    node: &ClusterNode<'_>,
    stateful: &Stateful,
    cluster_view: &ClusterView<'_>,
    observed: &Observed,
    now: Timestamp,
) -> bool {
    let is_member =
        || cluster_view.members().iter().any(|member| cluster_view.ordinal_of(member) == Some(node.ordinal));
    let claim = names::claim(&node.pod.name_any());
    let is_due = is_replacement_due(node, stateful, now);
    let is_unavailable = match observed.volume_hosts.get(&claim).map(|host| &host.state) {
        // Its volume is left over from a larger room, and has nothing to wait for.
        Some(KubernetesNode::Tainted { .. } | KubernetesNode::Gone) => true,
        Some(KubernetesNode::Forbidden) => is_due,
        Some(KubernetesNode::Schedulable) | None => is_due && !node.is_active(),
    };
    cluster_view.directory.is_some() && !is_member() && is_unavailable
}

pub(super) struct MembershipPlanner<'a> {
    pub(super) stateful: &'a Stateful,
    pub(super) observed: &'a Observed,
    pub(super) cluster_view: &'a ClusterView<'a>,
    /// Number of nodes that the room should have permanently.
    pub(super) desired: i32,
    /// `desired` plus the additional nodes that stand in for others.
    target: i32,
}

impl MembershipPlanner<'_> {
    fn cluster(&self) -> Option<&str> {
        self.stateful.cluster.as_deref()
    }

    /// Replicas of the StatefulSet. They always cover every ordinal whose node may be a member, so
    /// that a pod that was removed by hand comes back. A room that is restored first needs the node
    /// whose volume it has, however few nodes it is to have later.
    fn replicas(&self) -> i32 {
        let nodes = &self.cluster_view.nodes;
        let after_last = nodes.iter().map(|node| node.ordinal + 1).max().unwrap_or_default();
        let present = replicas(self.observed).unwrap_or(after_last);
        let named = self.cluster_view.referenced_ordinals(self.cluster());
        let in_directory = || {
            let members = self.cluster_view.members().iter();
            members.filter_map(|member| self.cluster_view.ordinal_of(member)).collect()
        };
        // Nodes that have not caught up may still list former members. That does not bring back a
        // pod if the directory's leader knows better.
        let back = if self.cluster_view.directory.is_some() { in_directory() } else { named.clone() };
        let back = back.into_iter().filter(|&ordinal| ordinal < present || self.has_pod_or_claim(ordinal));
        let held = if self.may_scale_down() {
            named.into_iter().filter(|&ordinal| ordinal < present).max()
        } else {
            Some(present - 1)
        };
        let restored = if self.cluster().is_none() {
            restored_volumes::ordinals(&self.cluster_view.room, self.observed)
        } else {
            Vec::new()
        };
        back.chain(held).chain(restored).map(|ordinal| ordinal + 1).fold(self.target, i32::max)
    }

    /// Whether the members are known: the directory's leader reports them, or the room is not
    /// bootstrapped.
    fn may_scale_down(&self) -> bool {
        let nodes = &self.cluster_view.nodes;
        let is_not_bootstrapped = self.cluster().is_none()
            && self.stateful.bootstrap_member.is_none()
            && !may_hold_cluster(self.cluster_view, self.observed);
        !nodes.iter().any(|node| node.view == Some(&NodeView::Connecting))
            && (is_not_bootstrapped || self.cluster_view.directory.is_some())
    }

    /// Whether a pod or a claim with that ordinal still exists.
    fn has_pod_or_claim(&self, ordinal: i32) -> bool {
        let claim = names::claim(&names::pod(&self.cluster_view.room, ordinal));
        self.cluster_view.node(ordinal).is_some()
            || self.observed.claims.iter().any(|found| found.name_any() == claim)
    }

    fn step(&self, lost: &[&Member], replicas: i32, history_fits: bool) -> (Option<Step>, Option<String>) {
        if self.cluster_view.directory.is_none() {
            let blocked_by = (replicas > self.target).then(|| {
                "the members of the room are not known: the directory has no leader that a majority of its \
                 voters confirms"
                    .into()
            });
            return (None, blocked_by);
        }
        let gone = self.gone().find(|member| self.is_dead(member));
        let gone = gone.and_then(|member| self.remove_member(member, "its volume is gone"));
        if let Some(step) = gone.or_else(|| self.replace(lost)) {
            return (Some(step), None);
        }
        if let Some(member) = self.gone().next() {
            let name = &member.name;
            let blocked_by = format!(
                "the volume of node {name} is gone, and without it a shard has no majority of its voters. Restore the \
                 volume, or bring the other nodes back"
            );
            return (None, Some(blocked_by));
        }
        let (step, blocked_by) = self.scale_down(history_fits);
        let step =
            step.or_else(|| self.restart_removed(replicas)).or_else(|| self.delete_unused_claim(replicas));
        match (step, self.stranded()) {
            (None, Some(Ok(step))) => (Some(step), blocked_by),
            (None, Some(Err(stranded))) => (None, Some(stranded)),
            (step, _) => (step, blocked_by),
        }
    }

    /// Members whose pods have come back with another volume, or are gone together with their
    /// volumes.
    fn gone(&self) -> impl Iterator<Item = &Member> {
        let is_gone = |member: &&Member| {
            let Some(ordinal) = self.cluster_view.ordinal_of(member) else { return false };
            match self.cluster_view.node(ordinal) {
                Some(node) => node.has_empty_volume() && node.member().is_some_and(|id| id != member.id),
                None => ordinal >= self.target && !self.has_pod_or_claim(ordinal),
            }
        };
        self.cluster_view
            .members()
            .iter()
            .filter(|member| !self.cluster_view.is_alive(member) && !member.leaving)
            .filter(is_gone)
    }

    /// Removes a member whose Kubernetes node is off, once another node has taken its place.
    fn replace(&self, lost: &[&Member]) -> Option<Step> {
        let member = lost.iter().find(|member| self.is_dead(member))?;
        (self.alive_members() >= usize::from(self.stateful.voters()))
            .then(|| {
                self.remove_member(
                    member,
                    "its Kubernetes node is not answering, and another node has replaced it",
                )
            })
            .flatten()
    }

    /// Whether a member is dead and can be removed: it is not alive, it is not leaving already, and
    /// the room can spare it.
    fn is_dead(&self, member: &Member) -> bool {
        !self.cluster_view.is_alive(member)
            && !member.leaving
            && self.cluster_view.can_spare(&member.id, self.stateful)
    }

    /// Number of members that are alive and not leaving.
    fn alive_members(&self) -> usize {
        self.cluster_view
            .members()
            .iter()
            .filter(|member| self.cluster_view.is_alive(member) && !member.leaving)
            .count()
    }

    /// The members beyond the target, in the order in which they leave.
    fn surplus(&self) -> Vec<&Member> {
        let ordinal = |member: &&Member| self.cluster_view.ordinal_of(member);
        let mut surplus: Vec<_> = self
            .cluster_view
            .members()
            .iter()
            .filter(|member| ordinal(member) >= Some(self.target))
            .collect();
        surplus.sort_by_key(|member| Reverse(ordinal(member)));
        surplus
    }

    /// Before the first member leaves, the history has to fit on the last that stay.
    fn lack_of_space(&self) -> Option<String> {
        let surplus = self.surplus();
        let next = *surplus.first()?;
        let without = |leaving: &[&Member]| self.cluster_view.lack_of_space_without(leaving, self.stateful);
        let why = without(&surplus).or_else(|| without(&[next]))?;
        Some(format!("node {} cannot be removed: {why}", next.name))
    }

    /// Removes the surplus member with the highest ordinal, if every shard has full redundancy
    /// without it.
    fn scale_down(&self, history_fits: bool) -> (Option<Step>, Option<String>) {
        let members = self.cluster_view.members();
        if let Some(member) = members.iter().find(|member| member.leaving) {
            return (
                None,
                Some(format!(
                    "node {} is leaving the room and handing its shards to other nodes{}",
                    member.name,
                    self.cluster_view
                        .moving_history()
                        .map(|moving| format!(": {moving}"))
                        .unwrap_or_default()
                )),
            );
        }
        if !history_fits {
            return (None, None);
        }
        let Some(&member) = self.surplus().first() else {
            let first = self.cluster_view.nodes.iter().find(|node| node.ordinal >= self.target);
            return (
                None,
                first.map(|node| {
                    format!("pod {} is no longer needed and is about to be removed", node.pod.name_any())
                }),
            );
        };
        let cannot_remove = |why: String| Some(format!("node {} cannot be removed yet: {why}", member.name));
        let left = self.alive_members() - usize::from(self.cluster_view.is_alive(member));
        if left < usize::try_from(self.desired).unwrap_or_default() {
            let why = format!("only {left} of {} members would be left", self.desired);
            return (None, cannot_remove(why));
        }
        match self.cluster_view.redundancy_gap(self.stateful, Some(&member.id)) {
            Some(why) => (None, cannot_remove(why)),
            None => (self.remove_member(member, "the room needs fewer nodes now"), None),
        }
    }

    fn remove_member(&self, member: &Member, because: &str) -> Option<Step> {
        let through = self.member_to_ask(&member.id)?;
        Some(Step::RemoveMember {
            pod: through.pod.name_any(),
            uid: through.pod.uid().unwrap_or_default(),
            member: member.id.clone(),
            name: member.name.clone(),
            because: because.into(),
        })
    }

    /// Returns the node that receives the request: the directory's leader, unless it is the member
    /// to remove. Any member accepts the request.
    fn member_to_ask(&self, removed: &str) -> Option<&ClusterNode<'_>> {
        let is_member = |node: &&ClusterNode<'_>| {
            node.membership() == Some(Membership::Member) && node.member().is_some_and(|id| id != removed)
        };
        let leader = self.cluster_view.leader(DIRECTORY);
        let leads = |node: &&ClusterNode<'_>| node.member() == leader;
        let nodes = &self.cluster_view.nodes;
        nodes.iter().filter(is_member).find(leads).or_else(|| nodes.iter().find(is_member))
    }

    /// Restarts a node that was removed but is desired again: it then has an empty volume and asks
    /// to join.
    fn restart_removed(&self, replicas: i32) -> Option<Step> {
        let node = self.cluster_view.nodes.iter().find(|node| {
            let is_removed =
                node.member().is_some_and(|id| !self.cluster_view.is_referenced(id, self.cluster()));
            node.ordinal < replicas.min(self.target)
                && node.is_active()
                && node.membership() == Some(Membership::Removed)
                && is_removed
        })?;
        Some(Step::RestartRemoved { target: Target::of(node.pod) })
    }

    /// Deletes the claim of an ordinal that is no longer used, unless volumes are retained.
    fn delete_unused_claim(&self, replicas: i32) -> Option<Step> {
        if self.stateful.volume.retain == Retain::Retain {
            return None;
        }
        let named = self.cluster_view.referenced_ordinals(self.cluster());
        let unused = |ordinal: &i32| {
            *ordinal >= replicas
                && *ordinal >= self::replicas(self.observed).unwrap_or(i32::MAX)
                && self.cluster_view.node(*ordinal).is_none()
                && !named.contains(ordinal)
        };
        let claim = self.observed.claims.iter().find(|claim| {
            // The room owns an older claim only if it has found its own data there.
            let is_of_earlier_room = claim.metadata.creation_timestamp < self.stateful.created
                && claim.owner_references().is_empty();
            claim.metadata.deletion_timestamp.is_none()
                && !is_of_earlier_room
                && names::claim_ordinal(&self.cluster_view.room, &claim.name_any())
                    .is_some_and(|it| unused(&it))
        })?;
        let because = "no member uses it any more".into();
        Some(Step::DeleteClaim { target: Target::of(claim.as_ref()), because })
    }
}
