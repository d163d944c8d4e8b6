//! Reports the data that earlier rooms with the same name have left on volumes or in an external store. Performs no I/O.

use api::{
    ChatRoom,
    condition_types::{self, ConditionStatus, RoomCondition},
    names,
    reason::{ReasonAndMessage, kubectl_command},
};
use kube::ResourceExt;
use workloads::pods;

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
        claim_ownership::deletes_volumes(room)
            && !claim_ownership::has_ownership_evidence(claim, room, observed, view)
    });
    let kept: Vec<_> = of_other_mode
        .chain(unproven)
        .filter(|claim| !restore::is_pending_deletion(claim, room.uid().as_deref()))
        .map(|claim| claim.name_any())
        .collect();
    if kept.is_empty() {
        return None;
    }
    let is_starting = !observed.pods.iter().any(|pod| pods::is_ready(pod));
    let is_mounted = observed
        .pods
        .iter()
        .chain(&observed.store_pods)
        .any(|pod| kept.contains(&names::pvc(&pod.name_any())));
    let may_be_needed =
        observed.all_claims().any(|claim| kept.contains(&claim.name_any())) && (is_starting || is_mounted);
    let precondition = if may_be_needed {
        "This room may need the volumes, so do not delete them while it exists. To delete them afterwards"
    } else {
        "If you no longer need that data"
    };
    let message = format!(
        "these PersistentVolumeClaims may contain an earlier room's data, and are not deleted with this room unless it \
         serves that data: {}. {precondition}, run {}",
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
