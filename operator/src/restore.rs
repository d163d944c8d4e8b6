//! Decides whether a room is still to be restored. Pure.
//!
//! A room is restored once, before it has a node. The status records the result, so that nothing is ever restored over
//! a room that has begun.
//!
//! With split history, the first Job leaves the history out. A second one of the same name sends it to the running nodes.

use contract::backup::Report;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::{Resource, ResourceExt};

use crate::{
    api::{ChatRoom, OtherBackup, Restore, RestoreResult},
    build::backup::Stage,
    names,
    observe::{JobRun, Observed},
};

/// The result of `spec.restore`; `None` while that is open, or if the room never had one.
pub fn result(chat_room: &ChatRoom, observed: &Observed) -> Option<RestoreResult> {
    if let Some(recorded) = chat_room.status.as_ref().and_then(|status| status.restore.clone()) {
        let has_sent = |run: &JobRun| Stage::of(&run.job) == Stage::History && run.has_succeeded();
        let history_pending =
            recorded.history_pending && !observed.backups.restore.as_ref().is_some_and(has_sent);
        return Some(RestoreResult { history_pending, ..recorded });
    }
    let spec = chat_room.spec.restore.as_ref()?;
    let had_data = RestoreResult::default();
    let restored = RestoreResult { restored: true, ..RestoreResult::default() };
    match &observed.backups.restore {
        Some(run) if run.has_succeeded() => match run.report() {
            Some(Report::HasData) => Some(had_data),
            Some(Report::NoBackup) => Some(RestoreResult { began_empty: true, ..RestoreResult::default() }),
            Some(Report::Restored { name, others }) => Some(RestoreResult {
                backup: Some(name),
                others: OtherBackup::from_report(others),
                history_pending: Stage::of(&run.job) == Stage::WithoutHistory,
                ..restored
            }),
            // Somebody has deleted the pod. An optional restore runs again, to tell whether there is a backup, and
            // so does one whose history has to come from the same backup.
            Some(Report::Stored { .. }) | None => {
                (!spec.optional && Stage::of(&run.job) != Stage::WithoutHistory).then_some(restored)
            }
        },
        // What is left of a deleted room says nothing about this one.
        _ if !observed.terminating.is_empty() => None,
        _ => has_begun(chat_room, observed).then_some(had_data),
    }
}

/// The backup whose history is still to be sent, by its name: the folder may have a newer one by now.
pub fn pending_history(chat_room: &ChatRoom, observed: &Observed) -> Option<Restore> {
    // Until the status has the result of the first Job, that one must stay.
    chat_room.status.as_ref()?.restore.as_ref()?;
    let result = result(chat_room, observed).filter(|result| result.history_pending)?;
    Some(Restore { backup: result.backup, ..chat_room.spec.restore.clone()? })
}

/// Whether the spec names a backup, and the status has no final result yet.
pub fn is_unrecorded(chat_room: &ChatRoom) -> bool {
    chat_room.spec.restore.is_some()
        && chat_room
            .status
            .as_ref()
            .is_none_or(|status| status.restore.as_ref().is_none_or(|it| it.history_pending))
}

/// Whether the room has had nodes. The Job itself looks at a store, and at the first volume if it is the only one.
fn has_begun(chat_room: &ChatRoom, observed: &Observed) -> bool {
    let first = names::claim(&names::pod(&chat_room.name_any(), 0));
    let mut claims = observed.claims.iter().filter(|claim| !is_going(claim, chat_room.uid().as_deref()));
    observed.objects.stateful_set.is_some()
        || observed.objects.deployment.is_some()
        || chat_room
            .status
            .as_ref()
            .is_some_and(|status| status.feature_level.is_some() || status.cluster.is_some())
        || claims.any(|claim| claim.name_any() != first)
}

/// Whether a claim is being deleted, or is about to be, since it belongs to an earlier room of the same name.
pub fn is_going(claim: &PersistentVolumeClaim, room_uid: Option<&str>) -> bool {
    let mut owners = claim.owner_references().iter();
    claim.metadata.deletion_timestamp.is_some()
        || owners.any(|owner| owner.kind == ChatRoom::kind(&()) && Some(owner.uid.as_str()) != room_uid)
}
