//! Derives the `Ready`, `Reconciling` and `Stalled` conditions from the result of a reconcile. Performs no
//! I/O.

use api::{
    ZoneTolerance,
    condition_types::{self, TRANSIENT_REASONS},
    names,
    reason::{ReasonAndMessage, kubectl_command},
};
use jiff::Timestamp;
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use kube::ResourceExt;
use workloads::pods::{PodProblem, UNSCHEDULABLE};

use super::{
    backup,
    nodes::{self, NodeOverview},
    split_history, stateful,
    status::ReconcileResult,
    steps, storage_class, store, volumes, zones,
};
use crate::{
    build,
    nodes::reported_status,
    reconcile::{
        apply::Outcome,
        observe::Observed,
        plan::{StatefulView, backup::restore_blocks_startup, config_reload, membership, rollout, scale},
        validate::UserError,
    },
    room::{Room, RoomMode, Store},
};

/// State from which a room's `Ready`, `Reconciling` and `Stalled` conditions are built.
pub(super) struct Readiness {
    pub ready: bool,
    /// Whether the `Ready` condition is `Unknown`. This happens when pods pass their readiness probe but do
    /// not respond to the operator.
    pub is_unknown: bool,
    /// Reason and message of the `Ready` condition.
    pub detail: ReasonAndMessage,
    /// Reason and message of the `Reconciling` condition, if a change is in progress or the operator is
    /// waiting for something.
    pub reconciling: Option<ReasonAndMessage>,
    /// Reason and message of the `Stalled` condition, if a problem requires manual intervention.
    pub stalled: Option<ReasonAndMessage>,
}

impl Readiness {
    /// Returns the readiness of a room that is not ready, but is expected to make progress without
    /// intervention.
    pub(super) fn waiting(detail: ReasonAndMessage) -> Self {
        Self { reconciling: Some(detail.clone()), stalled: None, ..Self::stalled(detail) }
    }

    /// Returns the readiness of a room that is not ready and requires manual intervention.
    pub(super) fn stalled(detail: ReasonAndMessage) -> Self {
        Self {
            ready: false,
            is_unknown: false,
            detail: detail.clone(),
            reconciling: None,
            stalled: Some(detail),
        }
    }
}

pub(super) fn readiness(
    nodes: &NodeOverview,
    observed: &Observed,
    view: Option<&StatefulView<'_>>,
    zone_tolerance: Option<&ZoneTolerance>,
    result: ReconcileResult<'_>,
    now: Timestamp,
) -> Readiness {
    let (room, outcome) = match result {
        ReconcileResult::Invalid(errors) => return invalid_spec_readiness(errors, nodes),
        ReconcileResult::Applied(room, outcome) => (room, outcome),
    };
    if let Some(object) = observed.terminating.first() {
        let message = format!(
            "{object}, which belongs to an earlier ChatRoom with the same name, is still being deleted"
        );
        let detail = ReasonAndMessage::new(condition_types::WAITING_FOR_DELETION, message);
        return Readiness::waiting(detail);
    }
    if restore_blocks_startup(room, observed) {
        let waiting = || Readiness::waiting(backup::restore_progress(observed, now));
        return volumes::expansion_rejected(room, outcome).map_or_else(waiting, Readiness::stalled);
    }
    let quorum_lost = |view| {
        // A lost quorum is not reported while the operator is already repairing the room.
        let is_handled = outcome.step_taken.is_some() || outcome.rejected_request.is_some();
        stateful::majority_lost_reason(view, &room.namespace).filter(|_| !is_handled)
    };
    let diverged = |view| stateful::diverged_reason(view, &room.namespace);
    let volume_fault = |view| {
        stateful::volume_fault_reason(view, &room.namespace)
            .or_else(|| quorum_lost(view))
            .or_else(|| diverged(view))
    };
    if let Some(detail) = view.and_then(volume_fault) {
        return Readiness::stalled(detail);
    }
    let desired = desired_nodes(room, observed);
    let ready = desired > 0 && nodes.serving >= desired;
    let problem = nodes.problem.as_ref();
    let detail = if ready {
        ReasonAndMessage::new(
            condition_types::SERVING,
            [
                client_addresses(room),
                fault_tolerance_caveat(room, desired),
                store_caveats(room, observed),
                image_caveat(room),
                zones::ready_caveat(zone_tolerance),
                lost_pod_caveat(nodes, view),
            ]
            .concat(),
        )
    } else {
        not_ready_reason(room, nodes, desired)
    };
    let stalled = problem
        .filter(|problem| problem.is_permanent)
        .map(|problem| problem.detail.clone())
        .or_else(|| stateful::stopped_rollout_reason(view?, observed, now))
        .or_else(|| storage_class::stalled_reason(view?, observed, now))
        .or_else(|| volumes::expansion_rejected(room, outcome))
        .or_else(|| split_history::stalled_reason(room, view?))
        .or_else(|| deployment_deadline_exceeded_reason(nodes, observed));
    let reconciling = if room.paused || stalled.is_some() {
        None
    } else {
        let history = || split_history::reconciling_reason(room, view?, observed, now);
        let promotion = || stateful::pending_promotion_reason(view.filter(|_| ready)?);
        match (reconciling_reason(room, observed, view, outcome).or_else(history).or_else(promotion), problem)
        {
            (Some(detail), Some(problem)) => Some(append_node_problem(detail, problem)),
            (Some(detail), None) => Some(detail),
            (None, problem) => problem
                .and_then(|problem| reconciling_reason_for_problem(problem, nodes, view, desired, ready)),
        }
    };
    let is_unknown = !ready && desired > 0 && nodes.serving + nodes.unknown >= desired;
    Readiness { ready, is_unknown, detail, reconciling, stalled }
}

/// Returns the number of chat nodes that the operator should run for the room.
pub(super) fn desired_nodes(room: &Room, observed: &Observed) -> i32 {
    match &room.mode {
        RoomMode::Stateful(stateful) => {
            membership::desired_replicas(room.spec_replicas, stateful.voters(), observed)
        }
        RoomMode::Stateless(_) if room.paused => scale::current_replicas(observed)
            .unwrap_or_else(|| scale::desired_replicas(room.spec_replicas, observed)),
        RoomMode::Stateless(_) => scale::desired_replicas(room.spec_replicas, observed),
    }
}

/// Returns the reason and message of the `Ready` condition for a room that is not ready.
fn not_ready_reason(room: &Room, nodes: &NodeOverview, desired: i32) -> ReasonAndMessage {
    if desired == 0 {
        return ReasonAndMessage::new(
            condition_types::SCALED_TO_ZERO,
            format!(
                "spec.replicas is 0, so no node is running and clients cannot wake the room. To start a node, run {}",
                kubectl_command(&room.namespace, &format!("scale chatroom {} --replicas=1", room.name))
            ),
        );
    }
    let known = if nodes.unknown > 0 { "known to be " } else { "" };
    let serving = format!("{} of {desired} nodes are {known}serving", nodes.serving);
    match &nodes.problem {
        Some(problem) if desired == 1 => problem.detail.clone(),
        Some(PodProblem { detail, .. }) => {
            ReasonAndMessage::new(&detail.reason, format!("{serving}: {}", detail.message))
        }
        None => ReasonAndMessage::new(
            condition_types::SCALING,
            format!("{serving}: waiting for {} to start the remaining nodes", describe_workload(room)),
        ),
    }
}

fn describe_workload(room: &Room) -> String {
    match room.mode {
        RoomMode::Stateful(_) => format!("StatefulSet {}", names::stateful_set(&room.name)),
        RoomMode::Stateless(_) => format!("Deployment {}", names::deployment(&room.name)),
    }
}

/// Appends a chat node's `problem` to the progress message in `detail`, unless the problem is transient or
/// already mentioned.
///
/// This tells the user why a change is stuck while the room keeps serving, for example because its newest
/// node cannot start.
fn append_node_problem(detail: ReasonAndMessage, problem: &PodProblem) -> ReasonAndMessage {
    let ReasonAndMessage { reason, message } = &problem.detail;
    if TRANSIENT_REASONS.contains(&reason.as_str()) || detail.message.contains(message) {
        return detail;
    }
    ReasonAndMessage::new(reason, format!("{}: {message}", detail.message))
}

/// Converts a chat node's problem to the reason and message of the `Reconciling` condition.
///
/// Returns `None` if the room does not need that node, for example because it was replaced.
fn reconciling_reason_for_problem(
    problem: &PodProblem,
    nodes: &NodeOverview,
    view: Option<&StatefulView<'_>>,
    desired: i32,
    ready: bool,
) -> Option<ReasonAndMessage> {
    let reason = &problem.detail.reason;
    let affects_only_lost_pods = match view {
        Some(view) => {
            let not_serving = nodes.rows.len() - usize::try_from(nodes.serving).unwrap_or_default();
            not_serving > 0 && not_serving == view.scale_plan.abandoned_ordinals.len()
        }
        None => reason == condition_types::NODE_LOST,
    };
    let settled = (ready && affects_only_lost_pods) || (desired == 0 && reason == condition_types::CREATING);
    (!settled).then(|| problem.detail.clone())
}

/// Returns a warning about a pod that is tied to an unavailable Kubernetes node, or an empty string if
/// there is no such pod.
///
/// The warning is appended to the `Ready` message, because no other condition reports the pod once it has
/// been replaced.
fn lost_pod_caveat(nodes: &NodeOverview, view: Option<&StatefulView<'_>>) -> String {
    let lost = nodes.problem.iter().filter(|problem| problem.detail.reason == condition_types::NODE_LOST);
    // The lost pod uses up the one disruption that the PodDisruptionBudget allows.
    let drains = if view.is_some() {
        ". Until then, drains of the room's other Kubernetes nodes are blocked"
    } else {
        ""
    };
    let stranded = view.and_then(|view| view.scale_plan.stranded_pod_warning.as_ref());
    let warnings = lost.map(|problem| &problem.detail.message).chain(stranded);
    warnings.map(|warning| format!("; {warning}{drains}")).collect()
}

/// Returns a warning if a stateful room runs several chat nodes but is configured to tolerate no node
/// failure.
///
/// The warning is a suffix for the `Ready` message, and is empty if it does not apply.
fn fault_tolerance_caveat(room: &Room, nodes: i32) -> String {
    match room.stateful() {
        Some(stateful) if stateful.effective_tolerance == 0 && nodes > 1 => format!(
            "; each message is stored on only one node's volume, although {nodes} nodes are running: to \
             survive a node failure, set spec.mode.stateful.tolerate.nodeFailures to 1"
        ),
        _ => String::new(),
    }
}

fn image_caveat(room: &Room) -> String {
    if !room.keeps_newer_image {
        return String::new();
    }
    format!(
        "; the nodes keep image {}, because this operator's default node image is too old to read their log: upgrade the \
         operator",
        room.image
    )
}

/// Returns a suffix for the `Ready` message that lists the limitations of a stateless room's database, such
/// as weak durability.
fn store_caveats(room: &Room, observed: &Observed) -> String {
    let managed = match &room.mode {
        RoomMode::Stateful(_) => return String::new(),
        RoomMode::Stateless(store) => matches!(store, Store::Managed(_)),
    };
    let evaluation = managed.then(|| "its store is a single small server, for evaluation only".to_owned());
    let weak = store::durability_caveat(managed, observed);
    [evaluation, weak].into_iter().flatten().map(|detail| format!("; {detail}")).collect()
}

/// Returns a `ProgressDeadlineExceeded` reason if the room's Deployment has exceeded its progress deadline.
fn deployment_deadline_exceeded_reason(
    nodes: &NodeOverview,
    observed: &Observed,
) -> Option<ReasonAndMessage> {
    let deployment = observed.objects.deployment.as_deref()?;
    let status = deployment.status.as_ref()?;
    let not_progressing = nodes::deployment_condition(deployment, "Progressing", "False")?;
    if status.observed_generation < deployment.metadata.generation {
        return None;
    }
    let why = match &nodes.problem {
        Some(problem) => problem.detail.message.clone(),
        None => not_progressing.message.clone().unwrap_or_default(),
    };
    let lacks_capacity = nodes.problem.as_ref().is_some_and(|problem| {
        [UNSCHEDULABLE, condition_types::PODS_REFUSED].contains(&problem.detail.reason.as_str())
    });
    let is_rolling = status.updated_replicas < status.replicas;
    let can_spare_node = nodes.serving > 1 && Some(nodes.serving) >= deployment.spec.replicas;
    let remedy = if lacks_capacity && is_rolling && can_spare_node {
        ". If there is no capacity for an extra pod, set spec.mode.stateless.maxUnavailable to 1"
    } else {
        ""
    };
    Some(ReasonAndMessage::new(
        condition_types::DEADLINE_EXCEEDED,
        format!(
            "Deployment {} is not making progress: {}{remedy}",
            deployment.name_any(),
            why.trim_end_matches('.')
        ),
    ))
}

fn invalid_spec_readiness(errors: &[UserError], nodes: &NodeOverview) -> Readiness {
    let reason = match errors.first() {
        Some(UserError::NameTaken { .. } | UserError::ClaimTaken { .. }) => condition_types::NAME_TAKEN,
        Some(UserError::IdentityAmbiguous { .. }) => condition_types::IDENTITY_AMBIGUOUS,
        _ => condition_types::INVALID_SPEC,
    };
    let mut message = errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");
    if nodes.serving > 0 {
        message.push_str(". The running nodes are left unchanged");
    }
    Readiness::stalled(ReasonAndMessage::new(reason, message))
}

fn client_addresses(room: &Room) -> String {
    let host = format!("{}.{}", names::client_service(&room.name), room.namespace);
    let addresses: Vec<_> = room
        .ports
        .service_ports()
        .into_iter()
        .map(|(name, port)| format!("{host}:{port} ({name})"))
        .collect();
    format!("clients can connect to {}", addresses.join(" and "))
}

/// Returns the reason and message of the `Reconciling` condition, or `None` if the room matches its spec.
///
/// A room can be reconciling while it serves clients.
fn reconciling_reason(
    room: &Room,
    observed: &Observed,
    view: Option<&StatefulView<'_>>,
    outcome: &Outcome,
) -> Option<ReasonAndMessage> {
    if let Some(rejection) = &outcome.rejected_request {
        let message =
            format!("{} did not accept a request from the operator: {}", rejection.object, rejection.message);
        return Some(ReasonAndMessage::new(condition_types::NODE_REFUSES, message));
    }
    if let Some(progress) = view.and_then(|view| storage_class::reconciling_reason(view, observed)) {
        return Some(progress);
    }
    if let Some(step) = &outcome.step_taken {
        let steps::StepDescription { reason, message, .. } =
            steps::describe(step, desired_nodes(room, observed));
        return Some(ReasonAndMessage::new(reason, message));
    }
    if outcome.workload_written {
        let message = format!("the operator has just changed {}", describe_workload(room));
        return Some(ReasonAndMessage::new(condition_types::ROLLING, message));
    }
    if outcome.config_written {
        let message = "the operator has just changed the configuration of the nodes";
        return Some(ReasonAndMessage::new(condition_types::RECONFIGURING, message));
    }
    if let Some(deployment) = observed.objects.deployment.as_deref() {
        if let Some(hold_reason) = &observed.rollout_hold_reason {
            let message =
                format!("the rollout of Deployment {} is on hold: {hold_reason}", deployment.name_any());
            return Some(ReasonAndMessage::new(condition_types::ROLLING, message));
        }
        return deployment_progress(deployment, desired_nodes(room, observed))
            .or_else(|| store_rollout_progress(observed, outcome))
            .or_else(|| pending_settings_reason(observed))
            .or_else(|| volumes::expansion_progress(room, observed));
    }
    let set = observed.objects.stateful_set.as_deref()?;
    stateful_set_progress(set)
        .or_else(|| stateful::reconciling_reason(view?))
        .or_else(|| pending_settings_reason(observed))
        .or_else(|| volumes::expansion_progress(room, observed))
}

/// Returns a `Rolling` reason while the pod of the operator-managed database is being updated to the current
/// spec.
fn store_rollout_progress(observed: &Observed, outcome: &Outcome) -> Option<ReasonAndMessage> {
    let set = observed.objects.store_stateful_set.as_deref()?;
    let message = format!("the pod of StatefulSet {} is being updated to the new spec", set.name_any());
    (outcome.store_written || !rollout::is_rolled_out(set))
        .then(|| ReasonAndMessage::new(condition_types::ROLLING, message))
}

/// Describes the Deployment's rollout or scaling progress, or returns `None` if both are complete.
fn deployment_progress(deployment: &Deployment, desired: i32) -> Option<ReasonAndMessage> {
    let name = deployment.name_any();
    let status = deployment.status.as_ref();
    if status.and_then(|status| status.observed_generation) < deployment.metadata.generation {
        return Some(ReasonAndMessage::new(
            condition_types::ROLLING,
            format!("Kubernetes has not processed the latest change to Deployment {name} yet"),
        ));
    }
    let replicas = deployment.spec.replicas.unwrap_or_default();
    let current = status.and_then(|status| status.replicas).unwrap_or_default();
    let updated = status.and_then(|status| status.updated_replicas).unwrap_or_default();
    if current > updated || updated < replicas.min(current) {
        return Some(ReasonAndMessage::new(
            condition_types::ROLLING,
            format!("{updated} of {replicas} pods of Deployment {name} are updated to the new spec"),
        ));
    }
    (current != replicas || replicas != desired).then(|| {
        ReasonAndMessage::new(
            condition_types::SCALING,
            format!("Deployment {name} is being scaled to {desired} nodes and currently has {current}"),
        )
    })
}

/// Returns a reason for the `Reconciling` condition while the StatefulSet is being recreated, or while
/// Kubernetes has not observed its latest generation.
fn stateful_set_progress(set: &StatefulSet) -> Option<ReasonAndMessage> {
    let name = set.name_any();
    if set.metadata.deletion_timestamp.is_some() {
        return Some(ReasonAndMessage::new(
            condition_types::GROWING,
            format!("StatefulSet {name} is being recreated; its pods keep running"),
        ));
    }
    let status = set.status.as_ref();
    (status.and_then(|status| status.observed_generation) < set.metadata.generation).then(|| {
        ReasonAndMessage::new(
            condition_types::ROLLING,
            format!("Kubernetes has not processed the latest change to StatefulSet {name} yet"),
        )
    })
}

/// Returns a reason for the `Reconciling` condition while any chat node runs with outdated configuration or
/// chat settings.
fn pending_settings_reason(observed: &Observed) -> Option<ReasonAndMessage> {
    if let Some((pod, _)) = config_reload::pods_with_stale_config(observed).next() {
        let name = pod.name_any();
        let logs = kubectl_command(&observed.namespace, &format!("logs {name}"));
        let message = format!(
            "node {name} has not loaded the new configuration yet, and will be restarted unless it does so \
             within three minutes: see {logs}"
        );
        return Some(ReasonAndMessage::new(condition_types::RECONFIGURING, message));
    }
    let config = observed.objects.config_map.as_deref().and_then(build::read_config)?;
    let desired = config.revision?;
    let behind = observed.pods.iter().find(|pod| {
        let view = pod.uid().and_then(|uid| observed.nodes.get(&uid));
        reported_status(view)
            .is_some_and(|status| store::has_opened_log(status) && status.settings_revision < desired)
    })?;
    Some(ReasonAndMessage::new(
        condition_types::ROLLING,
        format!("node {} has not applied the latest chat settings yet", behind.name_any()),
    ))
}
