//! Reports the data that earlier rooms with the same name have left on volumes or in an external store. Performs no I/O.

use api::{
    ChatRoom,
    condition_types::{self, ConditionStatus, RoomCondition},
    names,
    reason::{ReasonAndMessage, kubectl_command},
};
use kube::ResourceExt;

use crate::reconcile::{
    observe::{Observed, identity_list, restore},
    plan::{StatefulView, claim_ownership},
};

/// Maximum number of identities listed in a status message.
const MAX_LISTED_IDENTITIES: usize = 3;

/// Returns the `VolumesKept` condition if there are PVCs of the other mode, or PVCs to which `retain: Delete` does not
/// apply.
pub(super) fn volumes_kept_condition(
    room: &ChatRoom,
    observed: &Observed,
    view: Option<&StatefulView<'_>>,
) -> Option<RoomCondition> {
    let name = room.name_any();
    let of_other_mode = observed.other_claims.iter().filter(|claim| {
        claim.name_any() == names::store_pvc(&name) || names::pvc_ordinal(&name, &claim.name_any()).is_some()
    });
    let unproven = observed.all_claims().filter(|claim| {
        claim_ownership::deletes_volumes(room) && !claim_ownership::is_own(claim, room, observed, view)
    });
    let kept: Vec<_> = of_other_mode
        .chain(unproven)
        .filter(|claim| !restore::is_pending_deletion(claim, room.uid().as_deref()))
        .map(|claim| claim.name_any())
        .collect();
    if kept.is_empty() {
        return None;
    }
    // A room without pods may be about to start on its PVCs.
    let may_be_in_use = observed.all_claims().any(|claim| kept.contains(&claim.name_any()))
        && (observed.pods.is_empty()
            || observed
                .pods
                .iter()
                .chain(&observed.store_pods)
                .any(|pod| kept.contains(&names::pvc(&pod.name_any()))));
    let when = if may_be_in_use { " after you have deleted this room" } else { "" };
    let message = format!(
        "PersistentVolumeClaim {} may contain an earlier room's data that this room has not served, and will not be \
         deleted with this room. If you no longer need that data, run {}{when}",
        kept.join(", "),
        kubectl_command(&observed.namespace, &format!("delete pvc {}", kept.join(" "))),
    );
    Some(RoomCondition {
        type_: condition_types::VOLUMES_KEPT,
        status: ConditionStatus::True,
        detail: ReasonAndMessage::new(condition_types::EARLIER_VOLUMES, message),
    })
}

/// Returns the `EarlierDataUnused` condition if rooms of this name have used an external store under other identities,
/// and the user has not chosen an identity.
pub(super) fn earlier_data_unused_condition(room: &ChatRoom, observed: &Observed) -> Option<RoomCondition> {
    let annotation = names::IDENTITY_ANNOTATION;
    if room.annotations().get(annotation).is_some_and(|chosen| !chosen.trim().is_empty()) {
        return None;
    }
    let name = room.name_any();
    let own = observed.identity.clone().or_else(|| room.uid())?;
    let mut earlier = identity_list::entries(observed);
    earlier.retain(|(identity, _)| *identity != own);
    if earlier.is_empty() {
        return None;
    }
    let newest = earlier.iter().take(MAX_LISTED_IDENTITIES);
    let listed: Vec<_> =
        newest.map(|(identity, description)| format!("{identity} ({description})")).collect();
    let message = format!(
        "this room does not use the data that an earlier room with the same name stored under the identity {}. To \
         continue with that data, delete this ChatRoom and create it again with the annotation {annotation} set to \
         that identity. To continue with the current data, run {}. Neither choice deletes data, and ConfigMap {} \
         lists all identities",
        listed.join(" or "),
        kubectl_command(
            &observed.namespace,
            &format!("annotate chatroom {name} --overwrite {annotation}={own}")
        ),
        names::identity_list(&name),
    );
    Some(RoomCondition {
        type_: condition_types::EARLIER_DATA_UNUSED,
        status: ConditionStatus::True,
        detail: ReasonAndMessage::new(condition_types::NEW_IDENTITY, message),
    })
}
