//! Reports a room's progress towards hibernation. Performs no I/O.

use jiff::Timestamp;
use kube::ResourceExt;

use super::{
    condition_types::{self, ConditionStatus, RoomCondition},
    conditions::Readiness,
    nodes,
};
use crate::{
    api::ChatRoom,
    data_record::DataRecord,
    names,
    observe::Observed,
    plan::hibernation::{self, HibernationBlocker},
    pods,
    reason::{ReasonAndMessage, kubectl_command},
};

/// Reasons for `Stalled` that concern the spec or the room's Kubernetes objects, and therefore also apply
/// while no pod is running.
const OBJECT_ERROR_REASONS: [&str; 3] =
    [condition_types::INVALID_SPEC, condition_types::NAME_TAKEN, condition_types::REFUSED];

/// State of a room that is hibernated or is entering hibernation.
pub(super) struct Hibernation<'a> {
    chat_room: &'a ChatRoom,
    observed: &'a Observed,
    phase: Phase,
}

enum Phase {
    /// The room is paused, so the operator does not stop its pods.
    Paused,
    Waiting(HibernationBlocker),
    Stopping,
    /// A pod cannot be stopped because its Kubernetes node is unresponsive.
    Stuck(ReasonAndMessage),
    Hibernated,
}

impl<'a> Hibernation<'a> {
    /// Returns the room's hibernation state, or `None` if hibernation is not requested. A hibernated room
    /// that is paused cannot wake, and keeps its state.
    pub(super) fn detect(chat_room: &'a ChatRoom, observed: &'a Observed, now: Timestamp) -> Option<Self> {
        let spec = &chat_room.spec;
        let cannot_wake = spec.paused && hibernation::replicas_before_hibernation(observed).is_some();
        if !spec.hibernated && !cannot_wake {
            return None;
        }
        let mut all_pods = observed.pods.iter().chain(&observed.store_pods);
        let lost = all_pods
            .find(|pod| pods::is_lost(pod, now))
            .and_then(|pod| nodes::terminating_problem(pod, true));
        let phase = match (hibernation::find_blocker(observed, now), lost) {
            _ if is_fully_stopped(observed) => Phase::Hibernated,
            _ if spec.paused => Phase::Paused,
            (Some(obstacle), _) => Phase::Waiting(obstacle),
            (None, Some(lost)) => Phase::Stuck(lost.detail),
            (None, None) => Phase::Stopping,
        };
        Some(Self { chat_room, observed, phase })
    }

    /// Adjusts `awake`, the readiness computed without regard to hibernation, so that intentionally stopped
    /// pods are not reported as a failure.
    pub(super) fn adjust_readiness(&self, awake: Readiness) -> Readiness {
        let stalled_by = awake.stalled.as_ref().map(|stalled| stalled.reason.as_str());
        let is_mixed =
            matches!(self.phase, Phase::Hibernated) && stalled_by == Some(condition_types::VOLUMES_MIXED);
        let is_faulty = OBJECT_ERROR_REASONS.contains(&awake.detail.reason.as_str());
        if is_mixed || is_faulty || !self.observed.terminating.is_empty() {
            return awake;
        }
        // Keep write errors, because they may be the reason why the pods do not stop.
        let stalled =
            awake.stalled.clone().filter(|stalled| OBJECT_ERROR_REASONS.contains(&stalled.reason.as_str()));
        let failing = awake.reconciling.clone().filter(|why| why.reason == condition_types::WRITE_FAILED);
        let own = self.readiness_in_phase(awake);
        Readiness { stalled: own.stalled.or(stalled), reconciling: failing.or(own.reconciling), ..own }
    }

    fn readiness_in_phase(&self, awake: Readiness) -> Readiness {
        let detail = self.detail();
        match &self.phase {
            Phase::Paused => awake,
            Phase::Waiting(HibernationBlocker::Job(_)) => Readiness { reconciling: Some(detail), ..awake },
            Phase::Waiting(HibernationBlocker::DeletedClaim(_)) => {
                let stalled = ReasonAndMessage::new(condition_types::CLAIM_DELETED, detail.message);
                Readiness { stalled: Some(stalled), ..awake }
            }
            Phase::Stopping => Readiness::waiting(detail),
            Phase::Stuck(lost) => Readiness::stalled(lost.clone()),
            Phase::Hibernated => Readiness { stalled: None, ..Readiness::stalled(detail) },
        }
    }

    /// Adds the `Hibernated` condition. Once all pods have stopped, also removes the conditions that only
    /// apply to running nodes, and warns about missing PVCs.
    pub(super) fn adjust_conditions(&self, conditions: &mut Vec<RoomCondition>) {
        let is_asleep = matches!(self.phase, Phase::Hibernated);
        if is_asleep {
            conditions.retain(|condition| match condition.type_ {
                condition_types::SCALING_LIMITED | condition_types::FAILOVER_LIMITED => false,
                // kstatus, which Helm and Flux use, waits forever while `Ready` is `False` or `Unknown`.
                condition_types::READY => condition.detail.reason != condition_types::HIBERNATED,
                _ => true,
            });
            conditions.extend(self.missing_claims_condition());
        }
        conditions.push(RoomCondition {
            type_: condition_types::HIBERNATED,
            status: is_asleep.into(),
            detail: self.detail(),
        });
    }

    fn detail(&self) -> ReasonAndMessage {
        let hibernating = |message: String| ReasonAndMessage::new(condition_types::HIBERNATING, message);
        match &self.phase {
            Phase::Paused => ReasonAndMessage::new(
                condition_types::PAUSED,
                "no pod is stopped or started while spec.paused is true",
            ),
            Phase::Waiting(HibernationBlocker::Job(job)) => {
                hibernating(format!("the room hibernates when Job {job} has ended"))
            }
            Phase::Waiting(HibernationBlocker::DeletedClaim(claim)) => hibernating(format!(
                "the room does not hibernate, because PersistentVolumeClaim {claim} was deleted and its volume would \
                 go with the pod: follow \"A claim was deleted\" in docs/operations.md"
            )),
            Phase::Stopping => {
                hibernating("the pods are being stopped, because spec.hibernated is true".into())
            }
            Phase::Stuck(lost) => hibernating(lost.message.clone()),
            Phase::Hibernated if !self.chat_room.spec.hibernated => {
                ReasonAndMessage::new(condition_types::PAUSED, "the room wakes when spec.paused is false")
            }
            Phase::Hibernated => {
                let patch = r#"--type merge --patch '{"spec":{"hibernated":false}}'"#;
                let wake = kubectl_command(
                    &self.observed.namespace,
                    &format!("patch chatroom {} {patch}", self.chat_room.name_any()),
                );
                ReasonAndMessage::new(
                    condition_types::HIBERNATED,
                    format!("no pod runs, because spec.hibernated is true. To wake the room: {wake}"),
                )
            }
        }
    }

    /// Returns the ID of the Raft cluster stored on the room's volumes, or `None` unless the room is stateful
    /// and has been bootstrapped.
    fn cluster_id(&self) -> Option<&str> {
        Some(&self.chat_room.status.as_ref()?.cluster.as_ref()?.id)
    }

    fn live_claim_names(&self) -> impl Iterator<Item = String> {
        let claims = self.observed.claims.iter();
        claims.filter(|claim| claim.metadata.deletion_timestamp.is_none()).map(|claim| claim.name_any())
    }

    /// Returns whether the room is hibernated and all volumes that held its data have been deleted.
    pub(super) fn has_lost_all_volumes(&self) -> bool {
        let Observed { objects, store_claim, .. } = self.observed;
        // A room that has never run has no PVCs either, but has lost nothing.
        let had_store = objects.store_stateful_set.is_some()
            && DataRecord::from_room(self.chat_room, objects)
                .data
                .is_some_and(|data| data.identity.is_some());
        let store_claim_missing =
            store_claim.as_ref().is_none_or(|claim| claim.metadata.deletion_timestamp.is_some());
        let node_claims_missing = self.cluster_id().is_some() && self.live_claim_names().next().is_none();
        matches!(self.phase, Phase::Hibernated) && (node_claims_missing || (had_store && store_claim_missing))
    }

    /// Returns a `VolumeDeleted` condition if any of the nodes' PVCs are missing. During hibernation, no pod
    /// protects the PVCs from deletion.
    fn missing_claims_condition(&self) -> Option<RoomCondition> {
        self.cluster_id()?;
        let room = self.chat_room.name_any();
        let missing: Vec<_> = (0..hibernation::replicas_before_hibernation(self.observed)?)
            .map(|ordinal| names::claim(&names::pod(&room, ordinal)))
            .filter(|name| !self.live_claim_names().any(|kept| kept == *name))
            .collect();
        let message = format!(
            "PersistentVolumeClaim {} is gone. When the room wakes, a node without a claim copies the data of the \
             others, if most volumes of each shard are left. Otherwise Stalled then says how to recover",
            missing.join(", ")
        );
        (!missing.is_empty()).then(|| RoomCondition {
            type_: condition_types::VOLUME_DELETED,
            status: ConditionStatus::True,
            detail: ReasonAndMessage::new(condition_types::CLAIM_DELETED, message),
        })
    }
}

/// Returns whether the room has no node pods, store pods or restore Job, and all its workloads are scaled to
/// zero.
fn is_fully_stopped(observed: &Observed) -> bool {
    let objects = &observed.objects;
    let sets = objects.stateful_set.iter().chain(&objects.store_stateful_set).map(|set| set.spec.replicas);
    let mut replicas = sets.chain(objects.deployment.iter().map(|deployment| deployment.spec.replicas));
    observed.pods.is_empty()
        && observed.store_pods.is_empty()
        && observed.backups.restore.is_none()
        && replicas.all(|replicas| replicas == Some(0))
}
