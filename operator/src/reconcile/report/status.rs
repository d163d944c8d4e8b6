//! Builds the status of a room. Performs no I/O.

use std::collections::BTreeSet;

use api::{
    Bootstrap, ChatRoom, ChatRoomStatus, ClusterIdentity, ConditionDetails, Mode,
    condition_types::{self, ConditionStatus, RoomCondition},
    names,
    reason::ReasonAndMessage,
};
use chat_features::FeatureLevel;
use k8s_openapi::{
    apimachinery::pkg::apis::meta::v1::{Condition, Time},
    jiff::{SignedDuration, Timestamp},
};
use kube::{Resource, ResourceExt};
use workloads::pods;

use super::{
    backup,
    conditions::{Readiness, desired_nodes, readiness},
    data_loss, deletions, earlier_rooms, failed_writes, failover, failover_capacity,
    guarantees::guarantees,
    hibernation::Hibernation,
    managed_accounts::AccountProblems,
    nodes::{self, NodeOverview},
    pinned_feature_level::PinnedFeatureLevel,
    redundancy, retention, sign_in, store, volumes, zones,
};
use crate::{
    compatibility,
    nodes::reported_status,
    reconcile::{
        apply::Outcome,
        observe::{Observed, data_record::DataRecord, restore},
        plan::{self, StatefulView},
        validate::UserError,
    },
    room::{Room, Stateful},
};

/// How long a room may take to become ready before it counts as stalled.
const PROGRESS_DEADLINE: SignedDuration = SignedDuration::from_mins(10);

/// Result of a reconcile.
#[derive(Clone, Copy, Debug)]
pub enum ReconcileResult<'a> {
    /// The spec is invalid, so no plan was applied.
    Invalid(&'a [UserError]),
    /// The plan was applied, although the API server may have rejected some writes.
    Applied(&'a Room, &'a Outcome),
}

/// Builds a room's status from the observed state and the result of a reconcile.
///
/// The result always has the current connection counts. The caller limits how often they are written.
pub fn status(
    chat_room: &ChatRoom,
    observed: &Observed,
    view: Option<&StatefulView<'_>>,
    result: ReconcileResult<'_>,
    now: Timestamp,
) -> ChatRoomStatus {
    let name = chat_room.name_any();
    let generation = chat_room.metadata.generation.unwrap_or_default();
    let old = chat_room.status.as_ref();
    let old_conditions = old.map(|status| status.conditions.as_slice()).unwrap_or_default();
    let old_details = old.map(compatibility::condition_details).unwrap_or_default();
    let mode = &chat_room.spec.mode;
    let nodes = nodes::summarize(&name, mode, observed, now);
    let feature_level = feature_level(observed, old);
    let (valid, outcome) = result.applied().unzip();
    let pinned_level = valid.and_then(|room| PinnedFeatureLevel::detect(&room.config, feature_level));
    let account_problems = AccountProblems::detect(&chat_room.spec.chat.accounts, observed);
    let lockout = lockout_reason(pinned_level.as_ref(), account_problems.as_ref());
    let zone_tolerance = view.map(zones::zone_tolerance);
    let readiness = readiness(&nodes, observed, view, zone_tolerance.as_ref(), result, now);
    let readiness = with_lockout_and_write_errors(readiness, lockout, result, old_conditions, &old_details);
    let closed = super::closing::closed_condition(chat_room, observed, now);
    let readiness = super::closing::adjust_readiness(readiness, closed.as_ref(), observed);
    let hibernation = Hibernation::detect(chat_room, observed, now);
    let old_conditions = &*reset_ready_on_restart(old_conditions, &readiness, hibernation.is_some());
    let (deadline_exceeded, readiness) = match &hibernation {
        Some(hibernation) => (None, hibernation.adjust_readiness(readiness)),
        None => (deadline_exceeded_reason(&readiness, old_conditions, now), readiness),
    };
    let last_backup = backup::last_successful_backup(chat_room, observed, now);
    let volumes_missing = hibernation.as_ref().is_some_and(Hibernation::has_lost_all_volumes);
    let (DataRecord { data, loss }, is_loss_accepted) =
        data_loss::update_record(chat_room, observed, view, last_backup.as_ref(), volumes_missing, now);
    let stalled = readiness
        .stalled
        .clone()
        .or(deadline_exceeded)
        .or_else(|| loss.as_ref().map(|_| data_loss::stalled_reason()))
        .or_else(|| sign_in::missing_settings_reason(&chat_room.spec.chat.accounts, observed));
    let summary = summary(&readiness, stalled.as_ref(), result);
    let message = status_message(&readiness, stalled.as_ref());
    let rolled_out = rolled_out_condition(&readiness, stalled.as_ref(), chat_room.spec.paused);
    let mut room_conditions = room_conditions(&readiness, stalled);
    let below_tolerance =
        view.and_then(|view| below_tolerance_condition(chat_room.spec.replicas, &view.stateful));
    room_conditions.extend(below_tolerance.or_else(|| cpu_growth_limited_condition(chat_room, observed)));
    room_conditions.push(rolled_out);
    room_conditions.extend(closed);
    room_conditions.extend(volumes::volume_deleted_condition(observed));
    room_conditions.extend(earlier_rooms::volumes_kept_condition(chat_room, observed, view));
    let (bootstrap, cluster) =
        if is_loss_accepted { (None, None) } else { bootstrap_status(result, observed, view, old) };
    room_conditions
        .extend(loss.as_ref().map(|loss| data_loss::data_lost_condition(chat_room, observed, loss)));
    room_conditions.extend(retention::retention_held_condition(observed));
    room_conditions.extend(store::reachable_condition(mode, observed, now));
    let is_autoscaled = chat_room.spec.autoscaling.is_some();
    room_conditions.extend(autoscaler_conflict_condition(&name, is_autoscaled, &observed.autoscalers));
    room_conditions.extend(pinned_level.map(|pinned| pinned.condition()));
    let serving_level = feature_level.filter(|_| nodes.serving + nodes.unknown > 0);
    room_conditions.extend(sign_in::unrestricted_condition(result, observed, serving_level, old_conditions));
    room_conditions.extend(accounts_invalid_condition(chat_room, observed, account_problems, old_conditions));
    room_conditions.extend(super::hooks::hooks_invalid_condition(chat_room, observed, old_conditions));
    room_conditions.extend(super::files::available_condition(chat_room, valid, observed, now));
    room_conditions.extend(super::files::cleanup_blocked_condition(chat_room, observed, old_conditions));
    let (pending_deletions, deletion_pending) = deletions::pending_deletions_status(chat_room, observed);
    room_conditions.extend(deletion_pending);
    let (history, history_limited) = super::history::history_status(chat_room, valid, view, observed);
    room_conditions.extend(history_limited);
    room_conditions.extend(super::space::storage_pressure_condition(chat_room, observed));
    room_conditions.extend(super::space::memory_pressure_condition(chat_room, observed));
    room_conditions.extend(super::damaged_history::history_damaged_condition(chat_room, observed, view));
    room_conditions.extend(super::certificates::expiring_condition(chat_room, observed, now));
    let restore = restore::restore_result(chat_room, observed);
    let backup_failure = backup::job_failure(chat_room, observed, old_details.backup_failure.as_ref(), now);
    room_conditions.extend(backup::backed_up_condition(
        chat_room,
        observed,
        backup_failure.as_ref(),
        outcome,
        now,
    ));
    let recorded_failure = old_details.archive_failure.as_ref();
    let (archived, archive_failure) =
        super::log_archive::archived_condition(chat_room, observed, recorded_failure, outcome, now).unzip();
    room_conditions.extend(archived);
    room_conditions.extend(backup::restored_condition(chat_room, observed, restore.as_ref(), now));
    let mut exceeded_capacity = old_details.failover_capacity;
    if let Some(room) = valid {
        let desired = desired_nodes(room, observed);
        let limited = failover_capacity::failover_limited_condition(
            room,
            is_autoscaled,
            desired,
            &nodes,
            exceeded_capacity,
        );
        if let Some((condition, capacity)) = limited {
            room_conditions.push(condition);
            exceeded_capacity = Some(capacity);
        }
        room_conditions.extend(super::memory_limit::memory_limit_low_condition(room));
    } else {
        room_conditions.extend(carry_over_spec_warnings(old_conditions));
    }
    let guarantees = guarantees(chat_room, view, zone_tolerance, &nodes, observed, old, now);
    room_conditions.extend(redundancy::redundancy_lost_condition(
        &guarantees,
        observed,
        view,
        outcome,
        old_conditions,
        now,
    ));
    if let Some(hibernation) = &hibernation {
        hibernation.adjust_conditions(&mut room_conditions);
    }
    let is_failover_limited =
        room_conditions.iter().any(|condition| condition.type_ == condition_types::FAILOVER_LIMITED);
    let condition_details = ConditionDetails {
        backup_failure,
        archive_failure: archive_failure.flatten(),
        failed_write_object: outcome
            .and_then(|outcome| failed_writes::failed_write_object(&room_conditions, &outcome.failed_writes)),
        failover_capacity: exceeded_capacity.filter(|_| is_failover_limited),
        diverged_pods: view.map(|view| view.diverged_pods.clone()).unwrap_or_default(),
        lost_disks: view.and_then(|view| Some(view.majority_loss.as_ref()?.disks.clone())),
        spread_attempt: view.and_then(|view| view.host_spread.attempt.clone()),
    };
    let scaling_decision = || observed.scaling.decision.clone().or_else(|| old?.autoscaling.clone());
    ChatRoomStatus {
        observed_generation: generation,
        crd_revisions: old.map(|status| status.crd_revisions.clone()).unwrap_or_default(),
        summary,
        message,
        identity: observed.identity.clone(),
        mode: Some(mode_name(mode).into()),
        replicas: i32::try_from(nodes.rows.len()).unwrap_or(i32::MAX) - nodes.stopping,
        terminating_replicas: nodes.stopping,
        selector: names::selector_text(&name),
        ready_replicas: nodes.serving,
        connections: nodes.rows.iter().map(|row| row.connections).fold(0, u32::saturating_add),
        counters_at: None,
        autoscaling: if is_autoscaled { scaling_decision() } else { None },
        version: version(&nodes),
        feature_level: feature_level.map(|level| level.0),
        volume_size: volumes::min_allowed_size(observed),
        guarantees: Some(guarantees),
        bootstrap,
        cluster,
        last_failover: failover::latest_failover(view.map_or(&[], |view| &view.cluster.nodes), old),
        last_backup,
        data,
        data_loss: loss,
        next_backup_at: backup::next_run_at(chat_room, observed, now),
        backup_deadline: backup::next_backup_deadline(chat_room, observed, now),
        last_archive_gap: super::log_archive::last_gap(chat_room, observed),
        restore,
        history,
        storage: super::space::storage_status(chat_room, observed),
        pending_deletions,
        nodes: nodes.rows,
        condition_details,
        conditions: condition_types::with_transition_times(
            room_conditions,
            old_conditions,
            generation,
            &Time(now),
        ),
    }
}

impl<'a> ReconcileResult<'a> {
    /// Returns the validated room and the outcome of applying its plan, or `None` if the spec is invalid.
    fn applied(self) -> Option<(&'a Room, &'a Outcome)> {
        match self {
            Self::Invalid(_) => None,
            Self::Applied(room, outcome) => Some((room, outcome)),
        }
    }
}

/// Updates `readiness` with any sign-in lockout, and with errors from writing Kubernetes objects.
///
/// `lockout` is set if no client can sign in to the room. A room that is otherwise ready is then reported as
/// stalled.
fn with_lockout_and_write_errors(
    readiness: Readiness,
    lockout: Option<ReasonAndMessage>,
    result: ReconcileResult<'_>,
    old_conditions: &[Condition],
    old_details: &ConditionDetails,
) -> Readiness {
    let readiness = match lockout {
        Some(lockout) if readiness.ready => Readiness::stalled(lockout),
        _ => readiness,
    };
    match result.applied() {
        Some((_, outcome)) => {
            let failed_write_object = old_details.failed_write_object.as_deref();
            failed_writes::add_to_readiness(
                readiness,
                &outcome.failed_writes,
                old_conditions,
                failed_write_object,
            )
        }
        None => readiness,
    }
}

/// Returns the text for `status.message`.
///
/// This is normally the message of the `Ready` condition. If the room is ready but also `Stalled` or
/// `Reconciling`, that condition's message is used instead.
fn status_message(readiness: &Readiness, stalled: Option<&ReasonAndMessage>) -> String {
    match stalled.or(readiness.reconciling.as_ref()) {
        Some(detail) if readiness.ready => detail.message.clone(),
        _ => readiness.detail.message.clone(),
    }
}

/// Returns the reason why the room requires an account but no client can sign in, or `None` if clients are
/// not locked out.
fn lockout_reason(
    pinned_level: Option<&PinnedFeatureLevel>,
    account_problems: Option<&AccountProblems<'_>>,
) -> Option<ReasonAndMessage> {
    pinned_level.and_then(PinnedFeatureLevel::lockout_reason).or_else(|| account_problems?.lockout_reason())
}

/// Returns the `AccountsInvalid` condition if the accounts Secret has problems.
///
/// While no chat node can report on the Secret, the previous condition is kept.
fn accounts_invalid_condition(
    chat_room: &ChatRoom,
    observed: &Observed,
    problems: Option<AccountProblems<'_>>,
    old_conditions: &[Condition],
) -> Option<RoomCondition> {
    let has_secret = chat_room.spec.chat.accounts.secret_name.is_some();
    if has_secret && nodes::up_to_date_statuses(observed).next().is_none() {
        return carry_over_warning(old_conditions, condition_types::ACCOUNTS_INVALID);
    }
    problems.map(|problems| problems.condition())
}

fn mode_name(mode: &Mode) -> &'static str {
    match mode {
        Mode::Stateful(_) => "stateful",
        Mode::Stateless(_) => "stateless",
    }
}

/// Returns the `old` conditions, but drops `Ready` if the room is resuming after being paused, hibernated,
/// closed or scaled to zero.
///
/// The progress deadline is measured from the last transition of `Ready`, so dropping the condition restarts
/// the deadline.
fn reset_ready_on_restart(old: &[Condition], readiness: &Readiness, is_hibernating: bool) -> Vec<Condition> {
    let stop_reasons = [
        condition_types::SCALED_TO_ZERO,
        condition_types::PAUSED,
        condition_types::HIBERNATING,
        condition_types::CLOSED,
    ];
    let is_stale_stop = |old: &Condition| {
        old.type_ == condition_types::READY
            && stop_reasons.contains(&old.reason.as_str())
            && old.reason != readiness.detail.reason
            && !is_hibernating
    };
    old.iter().filter(|old| !is_stale_stop(old)).cloned().collect()
}

/// Copies a warning condition from the previous status, if it was present. Used when the warning cannot be
/// re-evaluated at the moment.
pub(super) fn carry_over_warning(old: &[Condition], type_: &'static str) -> Option<RoomCondition> {
    let old = condition_types::find(old, type_)?;
    let detail = ReasonAndMessage::new(&old.reason, old.message.clone());
    Some(RoomCondition { type_, status: ConditionStatus::True, detail })
}

/// Returns the previous status's warnings about the spec.
///
/// These warnings still apply while the spec is invalid, because the chat nodes keep running with the last
/// valid spec.
fn carry_over_spec_warnings(old: &[Condition]) -> impl Iterator<Item = RoomCondition> {
    let types = [
        condition_types::SETTINGS_IGNORED,
        condition_types::FAILOVER_LIMITED,
        condition_types::MEMORY_LIMIT_LOW,
    ];
    types.into_iter().filter_map(move |type_| carry_over_warning(old, type_))
}

/// Returns the time at which the room exceeds its progress deadline, or `None` if the room is ready or has no
/// `Ready` condition.
fn progress_deadline(conditions: &[Condition]) -> Option<Timestamp> {
    let ready = condition_types::find(conditions, condition_types::READY)?;
    (ready.status != "True").then(|| ready.last_transition_time.0 + PROGRESS_DEADLINE)
}

/// Returns the next time at which the status must be recomputed because a deadline expires or a backup is
/// due.
pub fn next_status_change_at(
    status: &ChatRoomStatus,
    observed: &Observed,
    view: Option<&StatefulView<'_>>,
    now: Timestamp,
) -> Option<Timestamp> {
    let times = |pod| {
        let replacement = view.and_then(|view| pods::replacement_due_at(pod, view.stateful.replace_after));
        [
            pods::lost_at(pod),
            replacement,
            pods::ready_deadline(pod),
            plan::zone_spread::suspension_due_at(pod),
        ]
        .into_iter()
        .flatten()
    };
    let pods = observed.pods.iter().flat_map(|pod| times(pod));
    let store = observed.store_pods.iter().filter_map(|pod| pods::lost_at(pod));
    let backups = status.next_backup_at.iter().chain(&status.backup_deadline).map(|at| at.0);
    progress_deadline(&status.conditions)
        .into_iter()
        .chain(pods)
        .chain(store)
        .chain(backups)
        .chain(plan::dead_pods::recheck_times(observed))
        .chain(
            status
                .guarantees
                .as_ref()
                .and_then(|guarantees| redundancy::grace_period_end(guarantees, observed)),
        )
        .chain(retention::reduction_deadline(observed))
        .chain(status.condition_details.lost_disks.as_ref().map(plan::unsafe_recovery::confirmation_time))
        .filter(|&at| at > now)
        .min()
}

/// Returns a `ProgressDeadlineExceeded` reason if the room has been reconciling without becoming ready for
/// `PROGRESS_DEADLINE`.
fn deadline_exceeded_reason(
    readiness: &Readiness,
    old: &[Condition],
    now: Timestamp,
) -> Option<ReasonAndMessage> {
    let late = !readiness.ready
        && readiness.reconciling.is_some()
        && progress_deadline(old).is_some_and(|at| at <= now);
    late.then(|| {
        ReasonAndMessage::new(
            condition_types::DEADLINE_EXCEEDED,
            format!(
                "not ready for over {} minutes: {}",
                PROGRESS_DEADLINE.as_mins(),
                readiness.detail.message
            ),
        )
    })
}

fn summary(readiness: &Readiness, stalled: Option<&ReasonAndMessage>, result: ReconcileResult<'_>) -> String {
    let paused = matches!(result, ReconcileResult::Applied(room, _) if room.paused);
    match stalled {
        _ if paused => condition_types::PAUSED.into(),
        Some(stalled) if readiness.detail.reason == condition_types::HIBERNATED => stalled.reason.clone(),
        _ if !readiness.ready => readiness.detail.reason.clone(),
        Some(stalled) => stalled.reason.clone(),
        None => readiness.reconciling.as_ref().unwrap_or(&readiness.detail).reason.clone(),
    }
}

fn room_conditions(readiness: &Readiness, stalled: Option<ReasonAndMessage>) -> Vec<RoomCondition> {
    let room_condition = |type_, detail| RoomCondition { type_, status: ConditionStatus::True, detail };
    let status = if readiness.is_unknown { ConditionStatus::Unknown } else { readiness.ready.into() };
    let mut room_conditions =
        vec![RoomCondition { type_: condition_types::READY, status, detail: readiness.detail.clone() }];
    match (stalled, &readiness.reconciling) {
        (Some(stalled), _) => room_conditions.push(room_condition(condition_types::STALLED, stalled)),
        (None, Some(reconciling)) => {
            room_conditions.push(room_condition(condition_types::RECONCILING, reconciling.clone()));
        }
        (None, None) => {}
    }
    room_conditions
}

/// Builds the `RolledOut` condition, which deployment pipelines can wait for.
///
/// The other conditions are unsuitable: `Ready` stays true during a rollout, and `kubectl wait` cannot wait
/// for `Reconciling` to disappear.
fn rolled_out_condition(
    readiness: &Readiness,
    stalled: Option<&ReasonAndMessage>,
    paused: bool,
) -> RoomCondition {
    let paused = paused.then(|| {
        ReasonAndMessage::new(
            condition_types::PAUSED,
            "changes to the spec are not applied while spec.paused is true",
        )
    });
    let not_ready = (!readiness.ready).then_some(&readiness.detail);
    let blocker = paused.as_ref().or(stalled).or(readiness.reconciling.as_ref()).or(not_ready);
    let complete =
        || ReasonAndMessage::new(condition_types::COMPLETE, "all nodes are serving with the current spec");
    RoomCondition {
        type_: condition_types::ROLLED_OUT,
        status: blocker.is_none().into(),
        detail: blocker.cloned().unwrap_or_else(complete),
    }
}

/// Returns the new values of `status.bootstrap` and `status.cluster`.
///
/// They change only when the operator chooses the node that bootstraps a stateful room's Raft cluster, and
/// when it learns the cluster's ID.
fn bootstrap_status(
    result: ReconcileResult<'_>,
    observed: &Observed,
    view: Option<&StatefulView<'_>>,
    old: Option<&ChatRoomStatus>,
) -> (Option<Bootstrap>, Option<ClusterIdentity>) {
    let before = || {
        let old = old.map(|status| (status.bootstrap.clone(), status.cluster.clone()));
        old.unwrap_or_default()
    };
    let ReconcileResult::Applied(room, _) = result else { return before() };
    let Some(view) = view.filter(|_| !room.paused && observed.terminating.is_empty()) else {
        return before();
    };
    match view.bootstrap.clone() {
        plan::bootstrap::Bootstrap::Record { member } => (Some(Bootstrap { member }), None),
        plan::bootstrap::Bootstrap::Adopt { id } => (None, Some(ClusterIdentity { id })),
        _ => before(),
    }
}

/// Returns the `ScalingLimited` condition if the autoscaler has stopped adding nodes because they did not help.
fn cpu_growth_limited_condition(chat_room: &ChatRoom, observed: &Observed) -> Option<RoomCondition> {
    let remedy = if chat_room.spec.autoscaling.as_ref()?.cpu_per_node.is_some() {
        "give the nodes more CPU in spec.node.resources and raise spec.autoscaling.cpuPerNode"
    } else {
        "give the nodes more CPU in spec.node.resources"
    };
    let measurements = observed.scaling.scale_up_blocked_reason.as_ref()?;
    Some(RoomCondition {
        type_: condition_types::SCALING_LIMITED,
        status: ConditionStatus::True,
        detail: ReasonAndMessage::new(
            condition_types::MORE_NODES_DO_NOT_HELP,
            format!(
                "the autoscaler adds no more nodes for CPU usage or delay, because {measurements}. Every node \
                 processes every message: {remedy}, or reduce the rate of messages"
            ),
        ),
    })
}

/// Returns the `ScalingLimited` condition if a stateful room runs more nodes than `spec.replicas` for its quorum.
fn below_tolerance_condition(spec_replicas: Option<i32>, stateful: &Stateful) -> Option<RoomCondition> {
    let voters = i32::from(stateful.voters());
    let spec_replicas = spec_replicas.filter(|&spec_replicas| spec_replicas < voters)?;
    let why = if voters == 1 {
        "a stateful room needs at least one node; to stop it, set spec.hibernated to true".to_owned()
    } else {
        format!(
            "spec.mode.stateful.tolerate.nodeFailures is {}, which requires {voters} nodes to keep a quorum",
            stateful.effective_tolerance
        )
    };
    let running =
        if voters == 1 { "1 node is running".to_owned() } else { format!("{voters} nodes are running") };
    Some(RoomCondition {
        type_: condition_types::SCALING_LIMITED,
        status: ConditionStatus::True,
        detail: ReasonAndMessage::new(
            condition_types::BELOW_TOLERANCE,
            format!("spec.replicas is {spec_replicas}, but {running}: {why}"),
        ),
    })
}

/// Returns the `AutoscalerConflict` condition if a HorizontalPodAutoscaler (HPA) competes with the operator.
///
/// There are two kinds of conflict:
/// - The HPA targets the room's Deployment or StatefulSet instead of the ChatRoom.
/// - The HPA targets the ChatRoom, but the built-in autoscaler is enabled too.
///
/// `autoscalers` contains the name and target kind of each HPA.
fn autoscaler_conflict_condition(
    room: &str,
    has_builtin_autoscaler: bool,
    autoscalers: &[(String, String)],
) -> Option<RoomCondition> {
    let is_chat_room = |kind: &str| kind == ChatRoom::kind(&());
    let (autoscaler, kind) =
        autoscalers.iter().find(|(_, kind)| has_builtin_autoscaler || !is_chat_room(kind))?;
    let detail = if is_chat_room(kind) {
        ReasonAndMessage::new(
            condition_types::TWO_AUTOSCALERS,
            format!(
                "both spec.autoscaling and the HorizontalPodAutoscaler {autoscaler} set the number of nodes: remove one \
                 of them"
            ),
        )
    } else {
        ReasonAndMessage::new(
            condition_types::TARGETS_WORKLOAD,
            format!(
                "the HorizontalPodAutoscaler {autoscaler} scales {kind} {room}, whose replicas are managed \
                 by the operator: target the ChatRoom instead (scaleTargetRef: {{apiVersion: \
                 chatroom.dev/v1alpha1, kind: ChatRoom, name: {room}}}). With KEDA, change the target in the \
                 ScaledObject"
            ),
        )
    };
    Some(RoomCondition { type_: condition_types::AUTOSCALER_CONFLICT, status: ConditionStatus::True, detail })
}

fn version(nodes: &NodeOverview) -> Option<String> {
    let versions: BTreeSet<&str> = nodes.rows.iter().filter_map(|row| row.version.as_deref()).collect();
    (!versions.is_empty()).then(|| versions.into_iter().collect::<Vec<_>>().join(", "))
}

/// Returns the feature level of the room's log.
///
/// The level never decreases, so this is the highest level in the previous status or in any chat node's
/// report.
fn feature_level(observed: &Observed, old: Option<&ChatRoomStatus>) -> Option<FeatureLevel> {
    let levels = observed.nodes.values().filter_map(|view| reported_status(Some(view)));
    let levels = levels.map(|status| status.feature_level).filter(|level| *level > FeatureLevel::FIRST);
    levels.chain(old.and_then(|status| status.feature_level).map(FeatureLevel)).max()
}
