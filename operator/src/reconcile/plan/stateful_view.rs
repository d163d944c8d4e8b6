//! The state of a stateful room, derived from the observation once per reconcile. Both the plan and the
//! status are based on it.

use std::collections::BTreeSet;

use api::{ChatRoom, names};
use contract::status::Membership;
use jiff::Timestamp;
use kube::ResourceExt;

use super::{
    bootstrap::{Bootstrap, VolumeFault, plan_bootstrap},
    host_spread::{HostSpread, plan_host_spread},
    membership::{ScalePlan, scale_plan},
    rollout::{Rollout, rollout_state},
    unsafe_recovery::{MajorityLoss, find_majority_loss},
};
use crate::{
    reconcile::{
        observe::{
            Observed,
            cluster_view::{ClusterNode, ClusterView, cluster_view},
        },
        validate::stateful_settings,
    },
    room::Stateful,
};

/// The observed Raft state of a stateful room, and the next bootstrap, scaling and rollout actions.
#[derive(Clone, Debug)]
pub struct StatefulView<'a> {
    pub stateful: Stateful,
    pub cluster: ClusterView<'a>,
    pub bootstrap: Bootstrap,
    /// The loss of disks that has left a shard without a quorum.
    pub majority_loss: Option<MajorityLoss>,
    /// Names of the pods whose volumes have committed entries that the other members lack.
    pub diverged_pods: Vec<String>,
    pub scale_plan: ScalePlan,
    pub rollout: Rollout,
    pub host_spread: HostSpread,
}

impl<'a> StatefulView<'a> {
    /// Builds the view of a stateful room, or returns `None` for a stateless room. This works even if
    /// unrelated parts of the spec are invalid.
    pub fn from_room(chat_room: &ChatRoom, observed: &'a Observed, now: Timestamp) -> Option<Self> {
        let stateful = stateful_settings(chat_room, observed)?;
        let cluster = cluster_view(&chat_room.name_any(), stateful.cluster_id.as_deref(), observed);
        let mut scale_plan = scale_plan(&stateful, &cluster, chat_room.spec.replicas, observed, now);
        let diverged_pods = find_diverged_pods(chat_room, &cluster, observed);
        if let Some(pod) = diverged_pods.first() {
            // Until an administrator has chosen a side, no member is removed and no volume is deleted.
            scale_plan.step = None;
            scale_plan.blocked_by = Some(format!("the log of node {pod} has diverged"));
        }
        let view = Self {
            bootstrap: plan_bootstrap(&stateful, &cluster, observed),
            majority_loss: find_majority_loss(chat_room, &stateful, &cluster, observed, now),
            rollout: rollout_state(&stateful, &cluster, observed, &scale_plan, now),
            stateful,
            cluster,
            diverged_pods,
            scale_plan,
            host_spread: HostSpread::default(),
        };
        Some(Self { host_spread: plan_host_spread(chat_room, &view, observed, now), ..view })
    }

    /// Returns whether several of the room's volumes were restored from backups. Their data may be
    /// inconsistent, so the chat nodes must not start.
    pub(super) fn has_conflicting_restored_volumes(&self) -> bool {
        matches!(self.bootstrap, Bootstrap::VolumeFault(VolumeFault::SeveralVolumesRestored { .. }))
    }
}

/// Returns the pods whose nodes report a diverged log. A node that no longer reports stays in the list until its PVC
/// is deleted.
fn find_diverged_pods(chat_room: &ChatRoom, cluster: &ClusterView<'_>, observed: &Observed) -> Vec<String> {
    let has_read_volume =
        |node: &ClusterNode<'_>| node.member_id().is_some() && node.membership() != Some(Membership::Joining);
    let may_still_be_diverged = |pod: &&String| {
        let node = names::ordinal(&cluster.room, pod).and_then(|ordinal| cluster.node(ordinal));
        let has_claim =
            observed.claim_of(pod).is_some_and(|claim| claim.metadata.deletion_timestamp.is_none());
        has_claim && !node.is_some_and(has_read_volume)
    };
    let recorded = chat_room.status.iter().flat_map(|status| &status.condition_details.diverged_pods);
    let mut pods: BTreeSet<_> = recorded.filter(may_still_be_diverged).cloned().collect();
    let reporting =
        cluster.nodes.iter().filter(|node| node.cluster().is_some_and(|reported| reported.diverged));
    pods.extend(reporting.map(|node| node.pod.name_any()));
    pods.into_iter().collect()
}
