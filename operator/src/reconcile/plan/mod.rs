//! Third stage of a reconcile: plans every write to the cluster, other than the status and events. Planning is pure:
//! the same room, observation and time produce the same plan.
//!
//! A plan writes an object only if it differs from the existing object, and contains at most one [`Step`]. The table in
//! `rules.rs` chooses that step. The rules are in `common/`, `stateless/` and `stateful/`, by the rooms that they apply to.

pub mod common;
mod rules;
pub mod stateful;
pub mod stateless;
mod step;

use std::sync::Arc;

use api::ChatRoom;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::ConfigMap;

use crate::{
    build::{self, Objects, backup::BackupObjects},
    reconcile::observe::{Observed, data_record, identity_list},
    room::Room,
};
use common::{
    backup, claim_metadata, claim_ownership, config_reload, dead_pods, hibernation, objects, rebalance,
    rollback_defaults, secrets, upgrade,
};
use rules::{Decision, Inputs};
use stateful::{membership, rollout};
use stateless::scale;

pub use common::{
    claim_metadata::{ClaimPatch, MetadataChanges},
    objects::object_key,
    rebalance::Relocation,
    secrets::CertificateWrite,
};
pub use stateful::StatefulView;
pub use step::{ClaimOwners, DeletionCost, Destination, RecreateReason, Step, Target};

/// The changes that one reconcile applies to a room.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// Pods to take out of the Service, because the room has declared their chat nodes dead.
    pub dead_pods: Vec<Target>,
    /// Defaults to merge into `spec.chat`, because a rollback of the operator would change them.
    pub chat_defaults: Option<serde_json::Value>,
    /// Whether to try to create the Secret of the managed store.
    ///
    /// The operator never reads Secrets, so it cannot check whether this Secret exists. It tries to create
    /// the Secret whenever a pod may be waiting for it.
    pub create_missing_secret: bool,
    /// Whether to make this room the owner of the managed store's Secret.
    ///
    /// This is needed when a recreated room takes over the store of a deleted room.
    pub adopt_secret: bool,
    /// The certificate Secrets to write, if any.
    pub certificates: Option<CertificateWrite>,
    /// The Kubernetes objects to create or update.
    pub objects: Objects,
    pub backup: backup::BackupPlan,
    /// NetworkPolicies to delete because the spec disables them.
    pub delete_network_policies: Vec<Target>,
    /// Default value to write to `spec.replicas`. `None` if that field is already set.
    pub default_replicas: Option<i32>,
    pub step: Option<Step>,
    /// The reason why a change of the Raft membership has to wait, for the room's status.
    pub blocked_by: Option<String>,
    /// Changes to the labels and annotations of PVCs.
    pub claim_patches: Vec<ClaimPatch>,
    /// Pending update of the ConfigMap annotation that is used to detect data loss: the ConfigMap, and the
    /// serialized [`data_record`].
    ///
    /// `None` if the annotation is up to date or there is nothing to store.
    pub data_record_update: Option<(Target, String)>,
    /// The ConfigMap with the [`identity_list`], if the room's identity must be added to it.
    pub identity_list: Option<Arc<ConfigMap>>,
    /// Pods to annotate so that the kubelet refreshes their mounted configuration file.
    pub config_refreshes: Vec<config_reload::ConfigRefresh>,
    /// Requests that ask chat nodes to move some of their clients to other nodes.
    pub relocations: Vec<Relocation>,
    /// Requests that warn the chat nodes that the room is about to hibernate (scale to zero). They are sent
    /// before `objects` is written.
    pub hibernation_notices: Vec<hibernation::HibernationNotice>,
}

impl Plan {
    /// Returns whether the plan makes the room the owner of an object or a PVC.
    pub fn writes_owner_references(&self) -> bool {
        self.objects != Objects::default()
            || self.backup.write != BackupObjects::default()
            || self.create_missing_secret
            || self.adopt_secret
            || self.certificates.is_some()
            || matches!(self.step, Some(Step::SetClaimOwners { keep: false, .. }))
    }
}

/// Plans the changes that bring a room closer to its spec. `room` is `None` if the spec is invalid, and `view` is `None`
/// for a stateless room.
pub fn plan(
    chat_room: &ChatRoom,
    room: Option<&Room>,
    observed: &Observed,
    view: Option<&StatefulView<'_>>,
    now: Timestamp,
) -> Plan {
    // Until the workload is marked, a change of the spec would make the upgrade look like an edit, which skips the queue.
    let may_change_spec = || !room.is_some_and(|room| upgrade::is_about_to_start(room, observed));
    // These changes protect clients and data, so they need no valid spec. The room may be deleted at any time.
    let protection = Plan {
        dead_pods: dead_pods::find_dead_pods(chat_room, observed, view, now),
        chat_defaults: rollback_defaults::missing_fields(&chat_room.spec.chat).filter(|_| may_change_spec()),
        step: claim_ownership::release_step(chat_room, observed, view)
            .or_else(|| membership::narrow_disruption_budget(view?)),
        ..Plan::default()
    };
    let Some(room) = room else { return protection };
    let changed_record = room
        .data_record
        .clone()
        .filter(|text| Some(text) != data_record::current_annotation(&observed.objects));
    let records = Plan {
        claim_patches: claim_metadata::claim_patches(chat_room, room, observed, view, now),
        data_record_update: observed
            .objects
            .config_map
            .as_deref()
            .map(Target::from_object)
            .zip(changed_record),
        identity_list: identity_list::pending_update(chat_room, observed),
        ..protection
    };
    let is_on_hold = room.paused
        || !observed.terminating.is_empty()
        || view.is_some_and(StatefulView::has_conflicting_restored_volumes);
    if is_on_hold {
        records
    } else {
        plan_workload(&Inputs { chat_room, room, observed, view, now }, records)
    }
}

/// Adds the room's objects and its next step to `records`.
///
/// The planner chooses the step, decides the number of nodes, builds all objects with `desired_objects`, and selects
/// those that differ from the cluster with `changed_objects`.
fn plan_workload(inputs: &Inputs<'_>, records: Plan) -> Plan {
    let &Inputs { room, observed, view, now, .. } = inputs;
    let Decision { step, blocked_by, is_changing_membership } = rules::decide(inputs);
    let workload = match view {
        Some(view) => objects::Workload {
            replicas: view.scale_plan.replicas,
            partition: rollout::next_partition(view, room, is_changing_membership),
        },
        None => {
            objects::Workload { replicas: scale::plan_scaling(room, observed, now).replicas, partition: 0 }
        }
    };
    let secrets = build::certificate_secrets(room, now);
    let certificates_hash = api::hash(&secrets);
    let desired = objects::desired_objects(inputs, &workload, &certificates_hash);

    // An eviction may be rejected indefinitely, so clients do not wait for it.
    let may_rebalance = inputs.is_awake()
        && matches!(step, None | Some(Step::MoveToAnotherHost { .. } | Step::UpdateStoreServer { .. }));
    let initial_replicas =
        room.stateful().map_or(scale::DEFAULT_REPLICAS, |stateful| stateful.voters().into());
    let current_replicas =
        membership::current_replicas(observed).or_else(|| scale::current_replicas(observed));
    Plan {
        create_missing_secret: secrets::secret_may_be_missing(room, observed),
        adopt_secret: secrets::should_adopt_secret(room, observed),
        certificates: secrets::certificate_write(secrets, &certificates_hash, observed),
        objects: objects::changed_objects(desired, &observed.objects, &observed.mutations),
        backup: backup::plan(room, observed, workload.replicas, now),
        delete_network_policies: objects::unwanted_network_policies(room, &observed.objects),
        default_replicas: room.spec_replicas.is_none().then(|| current_replicas.unwrap_or(initial_replicas)),
        step,
        blocked_by,
        config_refreshes: config_reload::due_config_refreshes(observed, now),
        relocations: if may_rebalance {
            rebalance::relocations(room, observed, workload.replicas, now)
        } else {
            Vec::new()
        },
        hibernation_notices: if hibernation::should_stop_pods(room, observed, now) {
            hibernation::hibernation_notices(observed)
        } else {
            Vec::new()
        },
        ..records
    }
}

#[cfg(test)]
mod tests;
