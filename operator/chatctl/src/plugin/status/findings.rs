//! Derives a deduplicated list of problems and notes from a room's status. Performs no I/O.

use api::{
    MemberState, Survival,
    condition_types::{
        ARCHIVED, BACKED_UP, BACKUP_INCOMPLETE, BACKUP_SUSPENDED, BELOW_TOLERANCE, BOOTSTRAPPING,
        CERTIFICATE_EXPIRES_SOON, CERTIFICATE_EXPIRING, CHANGING_MEMBERS, CLOSED, CLOSING, DATA_LEFT_BEHIND,
        EXPIRED_BACKUPS_KEPT, FILE_SPACE_LOW, FILES_AVAILABLE, GROWING, HIBERNATED, HIBERNATING,
        HISTORIES_COMPETE, INHERITED_FILES, NO_BACKUP, NO_BACKUP_YET, PAUSED, READY, RECONCILING,
        RECONFIGURING, REDUNDANCY_LOST, RESTORED, ROLLED_OUT, ROLLING, ROOM_HAD_DATA, SCALED_TO_ZERO,
        SCALING_LIMITED, STALLED, STORE_REACHABLE, TRANSIENT_REASONS, VOLUMES_KEPT,
    },
    reason::kubectl_command,
};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::{api::core::v1::Pod, apimachinery::pkg::apis::meta::v1::Condition};
use kube::ResourceExt;
use serde::Serialize;
use workloads::pods;

use crate::plugin::{installation, room::Room};

/// Condition types for which `True` is the healthy state.
///
/// Conditions of all other types are always shown to the user, including unknown types from a later operator
/// version.
const POSITIVE_CONDITIONS: [&str; 7] =
    [READY, ROLLED_OUT, STORE_REACHABLE, BACKED_UP, ARCHIVED, RESTORED, FILES_AVAILABLE];
/// Condition reasons for states that are intentional or harmless. They are reported as notes instead of
/// problems.
const HARMLESS_REASONS: [&str; 11] = [
    CLOSED,
    CLOSING,
    HIBERNATED,
    HIBERNATING,
    PAUSED,
    SCALED_TO_ZERO,
    NO_BACKUP,
    NO_BACKUP_YET,
    EXPIRED_BACKUPS_KEPT,
    ROOM_HAD_DATA,
    INHERITED_FILES,
];
/// Condition reasons that indicate a routine change in progress.
const ROUTINE_CHANGE_REASONS: [&str; 5] = [ROLLING, RECONFIGURING, CHANGING_MEMBERS, GROWING, BOOTSTRAPPING];
/// Minimum length of a repeated message suffix that is replaced with "see above". Shorter suffixes may match
/// by coincidence.
const MIN_REPEATED_SUFFIX_BYTES: usize = 30;
/// Time after a rollout during which lost redundancy is only a note. The chat nodes are still balancing voters
/// and leaders then, and the operator cannot confirm a shard's redundancy during a leadership transfer.
const REDUNDANCY_GRACE_PERIOD: SignedDuration = SignedDuration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Severity {
    Problem,
    Note,
}

#[derive(Debug, Serialize)]
pub(super) struct Finding {
    pub(super) severity: Severity,
    pub(super) reason: String,
    /// Description of the problem or note, including how to fix it.
    pub(super) message: String,
    /// The conditions that this finding is based on, such as `Ready=False`.
    pub(super) conditions: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) since: Option<Timestamp>,
}

impl Finding {
    fn problem(reason: &str, message: String) -> Self {
        Self {
            severity: Severity::Problem,
            reason: reason.into(),
            message,
            conditions: Vec::new(),
            since: None,
        }
    }
}

/// Checks whether the room's status is out of date compared with its spec or its pods. Returns a problem to
/// report if it is.
pub(super) fn detect_stale_status(room: &Room, pods: Option<&[Pod]>) -> Option<Finding> {
    let status = &room.status;
    let is_ready =
        |pods: &[Pod], name: &str| pods.iter().any(|pod| pod.name_any() == name && pods::is_ready(pod));
    let why = if status.conditions.is_empty() {
        "no operator has reported on this room yet".to_owned()
    } else if !room.is_generation_observed() {
        format!(
            "no operator has observed the current spec: the status is for generation {}, but the spec is at generation {}",
            status.observed_generation,
            room.object.metadata.generation.unwrap_or_default()
        )
    } else {
        room.true_condition(READY)?;
        let (pods, serving) = (pods?, || status.nodes.iter().filter(|row| row.state == MemberState::Serving));
        // During a change, the status lags slightly behind the pods.
        let is_changing =
            room.true_condition(RECONCILING).is_some() && serving().any(|row| is_ready(pods, &row.pod));
        let gone = serving().find(|row| !is_changing && !is_ready(pods, &row.pod))?;
        format!("the status lists node {} as serving, but its pod is missing or not ready", gone.pod)
    };
    let message = format!(
        "{why}. If this persists, run {}, and check that an operator is running and watches this namespace: `kubectl \
         get pods --all-namespaces --selector {}`",
        kubectl_command(&room.namespace(), &format!("events --for chatroom/{}", room.name())),
        installation::selector()
    );
    Some(Finding::problem("StatusIsStale", message))
}

/// Returns the problems and notes derived from a room's status, with problems first.
pub(super) fn collect_findings(room: &Room, now: Timestamp) -> Vec<Finding> {
    // `detect_lost_redundancy` reports the condition `RedundancyLost`.
    let is_listed = |condition: &&Condition| !is_good(condition) && condition.type_ != REDUNDANCY_LOST;
    let mut conditions: Vec<_> = room.status.conditions.iter().filter(is_listed).collect();
    // A finding gets the reason of its first condition.
    conditions.sort_by_key(|condition| match condition.type_.as_str() {
        READY => 0,
        STALLED => 1,
        ROLLED_OUT => 3,
        _ => 2,
    });
    let mut findings = Vec::new();
    if room.object.metadata.deletion_timestamp.is_some() {
        findings.push(Finding::problem("Deleting", "the ChatRoom is being deleted".into()));
    }
    findings.extend(room.outdated_crd_message().map(|why| Finding::problem("CrdOutdated", why.into())));
    for condition in conditions {
        add_condition(&mut findings, condition, severity(condition, room));
    }
    findings.extend(detect_lost_redundancy(room, now));
    findings.extend(detect_data_left_behind(room));
    findings.sort_by_key(|finding| finding.severity);
    shorten_repetitions(&mut findings);
    findings
}

fn is_good(condition: &Condition) -> bool {
    POSITIVE_CONDITIONS.contains(&condition.type_.as_str())
        && condition.status == "True"
        && ![EXPIRED_BACKUPS_KEPT, BACKUP_INCOMPLETE, HISTORIES_COMPETE, FILE_SPACE_LOW]
            .contains(&condition.reason.as_str())
}

fn severity(condition: &Condition, room: &Room) -> Severity {
    let reason = condition.reason.as_str();
    let is_stopped = room.true_condition(HIBERNATED).is_some() || room.status.summary == SCALED_TO_ZERO;
    let is_harmless = match condition.type_.as_str() {
        // A stuck change has the reason of whatever blocks it, so it does not match these lists.
        RECONCILING | ROLLED_OUT => {
            ROUTINE_CHANGE_REASONS.contains(&reason) || TRANSIENT_REASONS.contains(&reason)
        }
        // A room without nodes gets no new messages.
        BACKED_UP => reason == BACKUP_SUSPENDED && is_stopped,
        // The first report is pending, or another condition explains why no chat node is serving.
        ARCHIVED | FILES_AVAILABLE => condition.status == "Unknown",
        STORE_REACHABLE | RESTORED => condition.status == "Unknown" && is_stopped,
        // Short-lived certificates are always close to their expiry.
        CERTIFICATE_EXPIRING => reason == CERTIFICATE_EXPIRES_SOON,
        SCALING_LIMITED => reason == BELOW_TOLERANCE,
        type_ => type_ == VOLUMES_KEPT,
    };
    if is_harmless || HARMLESS_REASONS.contains(&reason) { Severity::Note } else { Severity::Problem }
}

/// Adds a finding for `condition`. If an existing finding has an overlapping message, merges the condition
/// into that finding instead.
fn add_condition(findings: &mut Vec<Finding>, condition: &Condition, severity: Severity) {
    let Condition { type_, status, reason, message, last_transition_time, .. } = condition;
    let label = format!("{type_}={status}");
    let is_same = |finding: &&mut Finding| {
        let (short, long) = if message.len() < finding.message.len() {
            (message, &finding.message)
        } else {
            (&finding.message, message)
        };
        !short.is_empty() && long.contains(short.as_str())
    };
    let Some(finding) = findings.iter_mut().find(is_same) else {
        return findings.push(Finding {
            severity,
            reason: reason.clone(),
            message: message.clone(),
            conditions: vec![label],
            since: Some(last_transition_time.0),
        });
    };
    if message.len() > finding.message.len() {
        finding.message.clone_from(message);
    }
    finding.severity = finding.severity.min(severity);
    finding.conditions.push(label);
}

/// Replaces the end of a message with "see above" if an earlier finding contains the same text. Several
/// conditions often end with the same cause.
fn shorten_repetitions(findings: &mut [Finding]) {
    for at in 1..findings.len() {
        let (earlier, later) = findings.split_at_mut(at);
        let message = &mut later[0].message;
        let is_repeated = |end: &str| {
            end.len() >= MIN_REPEATED_SUFFIX_BYTES
                && earlier.iter().any(|finding| finding.message.contains(end))
        };
        let cut = message
            .match_indices(": ")
            .map(|(colon, _)| colon)
            .find(|colon| is_repeated(&message[colon + 2..]));
        if let Some(colon) = cut {
            message.replace_range(colon.., ": see above");
        }
    }
}

/// Returns a note if the room's restore may have left data behind. This is only a note, because a restore to an
/// earlier time does so on purpose.
fn detect_data_left_behind(room: &Room) -> Option<Finding> {
    room.status.restore.as_ref().filter(|result| result.may_lack_data())?;
    let message = room.true_condition(RESTORED)?.message.clone();
    Some(Finding { severity: Severity::Note, ..Finding::problem(DATA_LEFT_BEHIND, message) })
}

/// Returns a finding if the room tolerates fewer failures than its spec declares.
fn detect_lost_redundancy(room: &Room, now: Timestamp) -> Option<Finding> {
    if let Some(condition) = room.true_condition(REDUNDANCY_LOST) {
        return Some(Finding {
            conditions: vec![format!("{REDUNDANCY_LOST}=True")],
            since: Some(condition.last_transition_time.0),
            ..Finding::problem(REDUNDANCY_LOST, condition.message.clone())
        });
    }
    // The operator sets the condition only after a grace period, and versions before 0.7.0 never set it.
    room.true_condition(READY).filter(|_| room.true_condition(RECONCILING).is_none())?;
    let guarantees = room.status.guarantees.as_ref()?;
    let since = guarantees.redundancy_lost_since.as_ref()?.0;
    let failed_zones = guarantees
        .zones
        .as_ref()
        .filter(|zones| zones.declared > 0 && zones.survives_failure == Survival::False);
    let message = match failed_zones {
        Some(zones) => format!("the room would not survive the failure of a zone: {}", zones.message),
        None => "the room tolerates fewer failures than declared: a chat node is catching up, or several chat nodes \
                 share a Kubernetes node. If this persists, run each chat node on a separate Kubernetes node"
            .to_owned(),
    };
    let is_settling = room.true_condition(ROLLED_OUT).is_some_and(|rolled_out| {
        now.duration_since(rolled_out.last_transition_time.0).abs() < REDUNDANCY_GRACE_PERIOD
    });
    let severity = if is_settling { Severity::Note } else { Severity::Problem };
    Some(Finding { severity, since: Some(since), ..Finding::problem(REDUNDANCY_LOST, message) })
}
