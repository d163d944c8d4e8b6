//! The Kubernetes events of a room, which record the operator's actions and condition changes. Performs no I/O.

use api::{
    ChatRoomStatus, Failover,
    condition_types::{self, TRANSIENT_REASONS, find},
};
use contract::backup::ENCRYPTED_EXTENSION;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::runtime::events::{Event, EventType};

use super::{log_archive, other_backups, steps};
use crate::{kubernetes::events::event, reconcile::apply::Outcome};

/// Returns the Kubernetes events for the objects that a reconcile wrote and the action that it took.
pub fn for_outcome(outcome: &Outcome) -> Vec<Event> {
    let mut events = Vec::new();
    if !outcome.written.is_empty() {
        events.push(event(
            EventType::Normal,
            "Applied",
            "Apply",
            &format!("wrote {}", outcome.written.join(", ")),
        ));
    }
    if let Some(step) = outcome.step_taken.as_ref().filter(|_| !outcome.is_duplicate_request) {
        // The node count appears only in the condition's message, so any value works here.
        let steps::StepDescription { event_reason, event_action, note, .. } = steps::describe(step, 0);
        events.push(event(EventType::Normal, event_reason, event_action, &note));
    }
    events
}

/// Returns the Kubernetes events for a change of the room's status.
///
/// Events are produced for a leader failover, for a condition whose status or reason changed, and when
/// backups or their encryption are disabled. A normal startup or rollout produces no events for its
/// intermediate states.
pub fn for_status_change(old: Option<&ChatRoomStatus>, new: &ChatRoomStatus) -> Vec<Event> {
    let known = old.and_then(|status| status.last_failover.as_ref());
    let failover = new.last_failover.as_ref().filter(|failover| Some(*failover) != known);
    failover
        .map(failover_event)
        .into_iter()
        .chain(condition_events(old, new))
        .chain(backup_or_encryption_disabled_event(old, new))
        .chain(log_archive::warning_event(old, new))
        .chain(other_backups::left_behind_event(old, new))
        .collect()
}

/// Returns a warning event if backups or backup encryption were disabled.
///
/// An event is needed because no condition reports on a section that was removed from the spec.
fn backup_or_encryption_disabled_event(old: Option<&ChatRoomStatus>, new: &ChatRoomStatus) -> Option<Event> {
    let has_backups =
        |status: &ChatRoomStatus| find(&status.conditions, condition_types::BACKED_UP).is_some();
    let is_encrypted =
        |status: &ChatRoomStatus| Some(status.last_backup.as_ref()?.name.ends_with(ENCRYPTED_EXTENSION));
    let (reason, note) = if has_backups(old?) && !has_backups(new) {
        (
            "BackupsEnded",
            "spec.backup was removed, so no more backups will be taken. Existing backups are kept",
        )
    } else if is_encrypted(old?)? && !is_encrypted(new)? {
        (
            "EncryptionEnded",
            "the latest backup is not encrypted, but the previous one was: check spec.backup.encryption",
        )
    } else {
        return None;
    };
    Some(event(EventType::Warning, reason, "Observe", note))
}

fn failover_event(failover: &Failover) -> Event {
    let Failover { from, shards, leaderless_milliseconds, .. } = failover;
    let shards: Vec<_> = shards.iter().map(u16::to_string).collect();
    let note = format!(
        "{from}, the leader of shards {}, was lost: other nodes took over within {leaderless_milliseconds} ms",
        shards.join(", ")
    );
    event(EventType::Warning, "FailedOver", "Observe", &note)
}

fn condition_events(old: Option<&ChatRoomStatus>, new: &ChatRoomStatus) -> Vec<Event> {
    let old = old.map(|status| status.conditions.as_slice()).unwrap_or_default();
    new.conditions
        .iter()
        .filter(|condition| !TRANSIENT_REASONS.contains(&condition.reason.as_str()))
        .filter(|condition| {
            ![condition_types::RECONCILING, condition_types::ROLLED_OUT].contains(&&*condition.type_)
        })
        .filter(|condition| {
            condition.type_ != condition_types::STORE_REACHABLE || is_store_outage_or_recovery(old, condition)
        })
        // For these types, `Unknown` means that nothing has happened yet, or repeats what `Ready` says.
        .filter(|condition| {
            ![
                condition_types::BACKED_UP,
                condition_types::ARCHIVED,
                condition_types::RESTORED,
                condition_types::FILES_AVAILABLE,
            ]
            .contains(&&*condition.type_)
                || condition.status != "Unknown"
        })
        // Skip `Stalled` if `Ready` has the same reason, because `Ready` produces its own event.
        .filter(|condition| {
            condition.type_ != condition_types::STALLED
                || find(&new.conditions, condition_types::READY)
                    .is_none_or(|ready| ready.reason != condition.reason)
        })
        .filter(|condition| {
            find(old, &condition.type_)
                .is_none_or(|old| old.status != condition.status || old.reason != condition.reason)
        })
        .map(|condition| {
            let problem_types = [
                condition_types::STALLED,
                condition_types::SCALING_LIMITED,
                condition_types::REDUNDANCY_LOST,
                condition_types::FAILOVER_LIMITED,
                condition_types::MEMORY_LIMIT_LOW,
                condition_types::MEMORY_PRESSURE,
                condition_types::STORAGE_PRESSURE,
                condition_types::AUTOSCALER_CONFLICT,
                condition_types::DELETION_PENDING,
                condition_types::HISTORY_LIMITED,
                condition_types::HISTORY_DAMAGED,
                condition_types::ACCOUNTS_INVALID,
                condition_types::HOOKS_INVALID,
                condition_types::FILE_CLEANUP_BLOCKED,
                condition_types::CERTIFICATE_EXPIRING,
                condition_types::SETTINGS_IGNORED,
                condition_types::SIGN_IN_UNRESTRICTED,
                condition_types::VOLUME_DELETED,
                condition_types::DATA_LOST,
                condition_types::RETENTION_HELD,
            ];
            let good = !problem_types.contains(&condition.type_.as_str())
                && condition.status == "True"
                && ![
                    condition_types::EXPIRED_BACKUPS_KEPT,
                    condition_types::BACKUP_INCOMPLETE,
                    condition_types::HISTORIES_COMPETE,
                    condition_types::FILE_SPACE_LOW,
                ]
                .contains(&condition.reason.as_str());
            let type_ = if good { EventType::Normal } else { EventType::Warning };
            event(type_, &condition.reason, "Observe", &condition.message)
        })
        .collect()
}

/// Returns whether a `StoreReachable` condition reports an outage or a recovery from one.
///
/// The first successful connection and an `Unknown` status count as neither.
fn is_store_outage_or_recovery(old: &[Condition], new: &Condition) -> bool {
    let before = find(old, &new.type_).map(|condition| condition.status.as_str());
    match new.status.as_str() {
        "False" => true,
        "True" => before == Some("False"),
        _ => false,
    }
}
