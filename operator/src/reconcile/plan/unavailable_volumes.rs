//! Handles stranded chat nodes, whose pods cannot be scheduled because their volumes are on Kubernetes nodes or in
//! zones that accept no pods.
//!
//! If the Kubernetes node is permanently gone and no chat node lists the member any more, the PVC can be
//! deleted. The pod then gets an empty volume elsewhere and joins as a new member. "Permanently gone" means
//! that the Node object is deleted or tainted as out of service. Kubernetes itself removes the pods that are
//! bound to that node.

use api::{Retain, names, reason::kubectl_command};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt;
use workloads::pods;

use super::{Step, Target, claim_ownership, membership::MembershipPlanner};
use crate::reconcile::observe::{KubernetesNodeState, VolumeLocation, cluster_view::ClusterNode};

impl MembershipPlanner<'_> {
    /// Returns the next recovery step for a chat node that cannot start because its volume is on an
    /// unavailable Kubernetes node.
    ///
    /// Returns `Some(Err(message))` if an administrator must intervene, and `None` if there is nothing to do.
    pub(super) fn unavailable_volume_step(&self) -> Option<Result<Step, String>> {
        let all = self.cluster_view.nodes.iter().filter_map(|node| {
            // A pod that has been replaced blocks nothing.
            let is_abandoned = self.abandoned_ordinals.contains(&node.ordinal);
            self.resolve_stranded(node).filter(|resolution| resolution.is_ok() || !is_abandoned)
        });
        // Prefer nodes that the operator can fix by itself.
        let (steps, blocked_by): (Vec<_>, Vec<_>) = all.partition(Result::is_ok);
        steps.into_iter().chain(blocked_by).next()
    }

    /// Returns the instructions for a stranded pod that has been replaced, if an administrator must release it.
    pub(super) fn stranded_pod_warning(&self) -> Option<String> {
        let mut abandoned =
            self.abandoned_ordinals.iter().filter_map(|ordinal| self.cluster_view.node(*ordinal));
        abandoned.find_map(|node| self.resolve_stranded(node)?.err())
    }

    /// Returns the PVC of a pod if the pod is unschedulable and the PVC is not being deleted.
    fn unschedulable_pod_claim(&self, pod: &Pod) -> Option<&PersistentVolumeClaim> {
        pods::unschedulable_since(pod)?;
        self.observed.claim_of(&pod.name_any()).filter(|claim| claim.metadata.deletion_timestamp.is_none())
    }

    /// Returns the next step for a stranded node, or instructions for an administrator.
    ///
    /// The operator deletes only a volume whose Kubernetes node is gone. For any other volume, it only explains why
    /// the pod is pending.
    fn resolve_stranded(&self, node: &ClusterNode<'_>) -> Option<Result<Step, String>> {
        let claim = self.unschedulable_pod_claim(node.pod)?;
        let pod = node.pod.name_any();
        let location = self.observed.volume_location(node.pod)?;
        let is_replaced = match location {
            VolumeLocation::Host { name, state: KubernetesNodeState::Tainted { taint } } => {
                return Some(Err(describe_tainted_host(&pod, name, taint)));
            }
            VolumeLocation::Host { state: KubernetesNodeState::Gone, .. } => {
                self.cluster_view.is_removed(node.ordinal, self.stateful.cluster_id.as_deref())
            }
            _ => self.abandoned_ordinals.contains(&node.ordinal),
        };
        if !is_replaced {
            return None;
        }
        if let Some(additional) = self.unlabelled_replacement_pod() {
            return Some(Ok(Step::MarkTemporaryReplacement { target: Target::from_object(additional) }));
        }
        let delete_claim =
            kubectl_command(&self.observed.namespace, &format!("delete pvc {}", claim.name_any()));
        let cause = match location {
            VolumeLocation::Host { name, state: KubernetesNodeState::Gone } => {
                return Some(self.release_lost_volume(&pod, claim, name, &delete_claim));
            }
            VolumeLocation::Host { name, .. } => {
                format!("its volume is on Kubernetes node {name}, where the pod does not fit")
            }
            VolumeLocation::Zone(zone) => {
                format!("its volume is in zone {zone}, where no Kubernetes node accepts the pod")
            }
            VolumeLocation::Anywhere => {
                "no Kubernetes node that can attach its volume accepts the pod".to_owned()
            }
            VolumeLocation::Unreadable { provisioned_for } => format!(
                "its volume may be tied to Kubernetes node {} or its zone, which this operator has no permission to \
                 read",
                provisioned_for.as_deref().unwrap_or("(unknown)")
            ),
        };
        let alternative = if self.is_volume_dispensable() {
            format!(
                "If that will not happen, run {delete_claim}. The chat node then rejoins the room with an empty volume"
            )
        } else {
            "Keep its volume, which may have data that the running nodes lack".to_owned()
        };
        Some(Err(format!(
            "pod {pod} cannot be scheduled: {cause}. The pod starts once there is capacity. {alternative}"
        )))
    }

    /// Returns whether the running nodes have a quorum and the history of every shard.
    fn is_volume_dispensable(&self) -> bool {
        self.cluster_view.all_shards_have_leader(self.stateful)
            && !self.cluster_view.may_be_missing_history(self.stateful)
    }

    /// Returns the step that deletes a PVC whose Kubernetes node, `host`, is gone. If the PVC must be kept, returns
    /// instructions with the command `delete_claim` instead.
    fn release_lost_volume(
        &self,
        pod: &str,
        claim: &PersistentVolumeClaim,
        host: &str,
        delete_claim: &str,
    ) -> Result<Step, String> {
        let reason_to_keep = if self.stateful.volume.retain == Retain::Retain {
            "storage.retain prevents the operator from deleting the PersistentVolumeClaim. Run"
        } else if !claim_ownership::is_owned_by(claim, &self.stateful.room_uid) {
            "this room has never used the volume. If you no longer need its data, run"
        } else if self.cluster_view.may_be_missing_history(self.stateful) {
            "the volume may have the only copy of some history. If you cannot recover the disk, run"
        } else {
            let because = format!(
                "its volume is on Kubernetes node {host}, which is gone, and its chat node is no longer a Raft member"
            );
            return Ok(Step::DeleteClaim { target: Target::from_object(claim), because });
        };
        Err(format!(
            "pod {pod} cannot be scheduled: its volume is on Kubernetes node {host}, which is gone, and \
             {reason_to_keep} {delete_claim}. The chat node then rejoins the room with an empty volume"
        ))
    }

    /// Returns a temporary replacement pod that does not have [`names::REPLACEMENT_POD_LABEL`] yet.
    ///
    /// The label excludes the pod from pod spreading. Otherwise, the scheduler would avoid the temporary
    /// pod's Kubernetes node, and could put two permanent pods on the same Kubernetes node.
    pub(super) fn unlabelled_replacement_pod(&self) -> Option<&Pod> {
        let nodes =
            self.cluster_view.nodes.iter().filter(|node| node.ordinal >= self.desired && node.is_active());
        nodes.map(|node| node.pod).find(|pod| !pod.labels().contains_key(names::REPLACEMENT_POD_LABEL))
    }
}

/// Returns the instructions for a pod whose volume is on the Kubernetes node `host`, which has `taint`.
fn describe_tainted_host(pod: &str, host: &str, taint: &str) -> String {
    if taint == names::CORDON_TAINT {
        format!(
            "pod {pod} cannot be scheduled: its volume is on Kubernetes node {host}, which is cordoned. Run \
             `kubectl uncordon {host}` after the maintenance. If {host} is permanently gone, run `kubectl \
             delete node {host}`"
        )
    } else {
        format!(
            "pod {pod} cannot be scheduled: its volume is on Kubernetes node {host}, which has the taint \
             {taint}. Bring {host} back online. If it is permanently gone, run `kubectl delete node {host}`"
        )
    }
}
