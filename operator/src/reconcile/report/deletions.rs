//! Reports data that the nodes will delete when its grace period expires. Performs no I/O.

use api::{
    ChatRoom, PendingDeletion,
    condition_types::{self, ConditionStatus, RoomCondition},
    names,
    reason::{ReasonAndMessage, kubectl_command},
};
use contract::deletion::{DeletionId, DeletionKind, PendingDeletions};
use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::ResourceExt;

use super::nodes;
use crate::reconcile::{observe::Observed, validate::confirmed_deletions};

/// Returns `status.pendingDeletions`, and the `DeletionPending` condition if any data is scheduled for
/// deletion.
///
/// If no chat node reports a status, the previous values are kept. The deletions are still scheduled, because
/// they are stored in the room's replicated log.
pub(super) fn pending_deletions_status(
    room: &ChatRoom,
    observed: &Observed,
) -> (Vec<PendingDeletion>, Option<RoomCondition>) {
    let condition = |reason: &str, message: String| RoomCondition {
        type_: condition_types::DELETION_PENDING,
        status: ConditionStatus::True,
        detail: ReasonAndMessage::new(reason, message),
    };
    let Some(node) = nodes::up_to_date_statuses(observed).next() else {
        let Some(old) = &room.status else { return (Vec::new(), None) };
        let previous = condition_types::find(&old.conditions, condition_types::DELETION_PENDING);
        return (
            old.pending_deletions.clone(),
            previous.map(|old| condition(&old.reason, old.message.clone())),
        );
    };
    let Some(pending) = &node.pending_deletions else { return (Vec::new(), None) };
    let listed = pending.next.iter().map(|next| PendingDeletion {
        kind: format!("{:?}", next.kind),
        name: next.name.clone(),
        delete_at: Time(timestamp_from_millis(next.due_ms)),
        id: next.id.to_string(),
    });
    // Users drop channels all the time. The reason lets alerts distinguish that from a mistake in the settings.
    let dropped_count = pending.next.iter().filter(|next| next.kind == DeletionKind::DroppedChannel).count();
    let has_only_dropped_channels = dropped_count == pending.count as usize;
    let reason = if has_only_dropped_channels {
        condition_types::CHANNELS_DROPPED
    } else {
        condition_types::GRACE_PERIOD
    };
    (listed.collect(), Some(condition(reason, pending_deletions_message(room, pending))))
}

/// Converts Unix milliseconds to a timestamp, rounding up because Kubernetes stores whole seconds.
fn timestamp_from_millis(ms: u64) -> Timestamp {
    Timestamp::from_second(ms.div_ceil(1000).cast_signed()).unwrap_or(Timestamp::MAX)
}

fn pending_deletions_message(room: &ChatRoom, pending: &PendingDeletions) -> String {
    let first = timestamp_from_millis(pending.next.first().map_or(0, |next| next.due_ms));
    let annotation = names::DELETE_NOW_ANNOTATION;
    let confirm = kubectl_command(
        &room.namespace().unwrap_or_default(),
        &format!("annotate chatroom {} --overwrite {annotation}={}", room.name_any(), pending.all),
    );
    let annotation_error = confirmed_deletions(room).find_map(Result::<DeletionId, _>::err);
    let annotation_error = annotation_error
        .map(|problem| format!("in the annotation {annotation}, {problem}. "))
        .unwrap_or_default();
    format!(
        "{annotation_error}scheduled for deletion, starting at {first}: {}. To keep the data, undo the \
         change. To delete everything in status.pendingDeletions now, run {confirm}",
        pending.describe()
    )
}
