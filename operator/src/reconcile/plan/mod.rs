//! Third stage of a reconcile: plans the changes. Planning is pure: the same room, observation and time
//! produce the same plan.
//!
//! A plan writes an object only if it differs from the existing object, and contains at most one disruptive
//! step.
//!
//! - Every room: object comparison (`difference.rs`), configuration reloads (`config_reload.rs`), the Service's
//!   traffic policy (`traffic_policy.rs`), moving clients (`rebalance.rs`), `backup.rs` with `retention.rs`,
//!   `archiver.rs`, `upgrade.rs`, `hibernation.rs`, `claim_ownership.rs`, `claim_metadata.rs`, `dead_pods.rs`.
//! - Stateless rooms: `scale.rs`.
//! - Stateful rooms: `bootstrap.rs`, `membership.rs`, `rollout.rs`, `storage.rs`, `restored_volumes.rs`,
//!   volumes on lost Kubernetes nodes (`unavailable_volumes.rs`), `unsafe_recovery.rs`, `zone_moves.rs`,
//!   `zone_spread.rs`, `host_spread.rs`, `unschedulable_update.rs`, `storage_class/`, `volume_moves.rs`.

mod archiver;
pub mod backup;
pub mod bootstrap;
mod claim_metadata;
pub mod claim_ownership;
pub mod config_reload;
pub mod dead_pods;
pub mod difference;
pub mod hibernation;
pub mod host_spread;
pub mod membership;
mod rebalance;
mod restored_volumes;
pub mod retention;
pub mod rollout;
pub mod scale;
mod stateful_view;
pub mod storage;
pub mod storage_class;
mod traffic_policy;
mod unavailable_volumes;
pub mod unsafe_recovery;
pub mod unschedulable_update;
pub mod upgrade;
mod volume_moves;
mod zone_moves;
pub mod zone_spread;

use std::sync::Arc;

use api::{ChatRoom, names};
use jiff::Timestamp;
use k8s_openapi::{
    api::{
        core::v1::{ConfigMap, Secret},
        networking::v1::NetworkPolicy,
    },
    apimachinery::pkg::apis::meta::v1::OwnerReference,
};
use kube::{Resource, ResourceExt};
use workloads::pods;

use crate::{
    build::{self, BuildInputs, Objects},
    reconcile::observe::{MutatedHashes, Observed, data_record, identity_list},
    room::{Room, RoomMode},
};
use bootstrap::Bootstrap;

pub use claim_metadata::{ClaimPatch, MetadataChanges};
pub use rebalance::Relocation;
pub use stateful_view::StatefulView;
pub use volume_moves::Destination;

/// The changes that one reconcile applies to a room.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// Whether to try to create the Secret of the operator-managed Valkey store.
    ///
    /// The operator never reads Secrets, so it cannot check whether this Secret exists. It tries to create
    /// the Secret whenever a pod may be waiting for it.
    pub create_missing_secret: bool,
    /// Whether to make this room the owner of the Valkey store's Secret.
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
    /// Returns whether the plan writes a StatefulSet, from which Kubernetes creates missing PVCs.
    pub fn may_create_claims(&self) -> bool {
        self.objects.stateful_set.is_some() || self.objects.store_stateful_set.is_some()
    }
}

/// The write operation to perform on the room's certificate Secrets.
///
/// The operator never reads Secrets. It detects changes with a hash of the last applied Secrets, which is
/// stored in the ConfigMap.
#[derive(Clone, Debug, PartialEq)]
pub enum CertificateWrite {
    /// Apply these Secrets, because they differ from the last applied version.
    Apply(Vec<Secret>),
    /// Create these Secrets if they do not exist. They are unchanged, but a pod may be waiting to mount them.
    CreateMissing(Vec<Secret>),
}

/// A disruptive action, such as deleting a pod.
///
/// A step refers to the exact object that it was planned for. It therefore cannot affect the wrong object if
/// the plan was based on a stale cache.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Ask the chat node in `pod` to bootstrap the Raft cluster. Its `member` ID is already recorded in the
    /// room's status.
    Bootstrap { pod: String, uid: String, member: String },
    /// Ask the chat node in `pod` to remove `member` from the room's Raft membership.
    RemoveMember { pod: String, uid: String, member: String, name: String, because: String },
    /// Force a chat node to continue as the only member of a new Raft cluster, because a shard has
    /// permanently lost its quorum.
    UnsafeRecovery {
        pod: String,
        uid: String,
        request: contract::status::UnsafeRecoveryRequest,
        loss: contract::status::QuorumLoss,
    },
    /// Delete the pod of a chat node that was removed from the Raft cluster but is needed again. The
    /// restarted node joins as a new member.
    RestartRemovedNode { target: Target },
    /// Delete a PVC that no Raft member uses any more.
    DeleteClaim { target: Target, because: String },
    /// Label a pod as a temporary replacement for an unavailable pod. The label excludes it from the topology
    /// spread constraints of the room's other pods.
    MarkTemporaryReplacement { target: Target },
    /// Add or remove the label that exempts a pod from the zone spread constraint.
    SetZoneSpreadExemption { target: Target, is_exempt: bool },
    /// Delete the PVC and the pod of a removed Raft member, so that its node joins again with a new volume.
    ReplaceVolume { claim: Target, pod: Target, destination: Destination },
    /// Evict a pod that shares a Kubernetes node with another voter, so that it is scheduled to a free one.
    ///
    /// If the room has a lost pod that was replaced, its PodDisruptionBudget rejects all evictions, including those of
    /// drains. The pod is then deleted instead.
    MoveToAnotherHost { target: Target, has_lost_pod: bool },
    /// Annotate a PVC that was restored from a backup as being in use by a Raft member.
    MarkRestoredClaimUsed { target: Target },
    /// Delete an outdated pod that cannot become ready, so that it is recreated from the current template.
    DeleteStuckPod { target: Target, because: String },
    /// Delete the ControllerRevision of the previous pod template, and then a pod that cannot run with that
    /// template. Without the revision, Kubernetes creates every pod from the latest template.
    DiscardRevision { revision: String, stuck_pod: Target },
    /// Delete a pod so that its chat node restarts with the current configuration.
    ///
    /// This is used when:
    /// - the number of tolerated node failures has changed,
    /// - the node has failed to reload its configuration file, or
    /// - Kubernetes does not roll out the new pod template.
    RestartNode { target: Target },
    /// Set pod deletion costs before a scale-down, so that Kubernetes removes the pods with the fewest
    /// clients first.
    SetDeletionCosts { deletion_costs: Vec<DeletionCost> },
    /// Raise the storage request of a PVC to `size`.
    ExpandVolume { target: Target, size: String },
    /// Cancel a volume expansion that has not completed, by lowering the PVC's storage request to `size`.
    CancelExpansion { target: Target, size: String },
    /// Update the owner references of PVCs, which determine whether the PVCs are deleted with the room.
    ///
    /// The room is removed as an owner if `keep` is true, and added otherwise.
    SetClaimOwners { claims: Vec<ClaimOwners>, keep: bool },
    /// Delete the StatefulSet but orphan its pods, so that the StatefulSet can be recreated.
    ReplaceStatefulSet { target: Target, because: RecreateReason },
}

/// A PVC and the owner references that it should have.
#[derive(Clone, Debug, PartialEq)]
pub struct ClaimOwners {
    pub claim: Target,
    pub owners: Vec<OwnerReference>,
}

/// The reason why a StatefulSet must be recreated instead of updated in place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecreateReason {
    /// The storage size in the volume claim template has changed, and that template is immutable.
    ClaimSize,
    /// The StorageClass in the volume claim template has changed.
    StorageClass,
    /// A rollout is stuck because `pod` uses the previous pod template and cannot become ready. Recreating
    /// the StatefulSet discards that template.
    OldTemplate { pod: String },
}

/// Deletion cost of a pod: pods with a lower cost are stopped first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletionCost {
    pub pod: Target,
    pub cost: i32,
    /// Time at which the cost was computed, as a Unix timestamp in seconds.
    pub computed_at: i64,
}

/// Reference to a Kubernetes object at a specific UID and resource version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    pub name: String,
    pub uid: String,
    pub resource_version: String,
}

impl Target {
    fn from_object(object: &impl Resource) -> Self {
        let meta = object.meta();
        Self {
            name: meta.name.clone().unwrap_or_default(),
            uid: meta.uid.clone().unwrap_or_default(),
            resource_version: meta.resource_version.clone().unwrap_or_default(),
        }
    }
}

/// Default replica count of a new stateless room that does not set `spec.replicas`.
const DEFAULT_STATELESS_REPLICAS: i32 = 1;

/// Plans the changes that bring a room closer to its spec. `view` is `None` for a stateless room.
pub fn plan(
    chat_room: &ChatRoom,
    room: &Room,
    observed: &Observed,
    view: Option<&StatefulView<'_>>,
    now: Timestamp,
) -> Plan {
    let release_claims = claim_ownership::release_step(chat_room, observed, view);
    let identity_list = identity_list::pending_update(chat_room, observed);
    let claim_patches = claim_metadata::claim_patches(chat_room, room, observed, view, now);
    let changed_record = room
        .data_record
        .clone()
        .filter(|text| Some(text) != data_record::current_annotation(&observed.objects));
    let data_record_update =
        observed.objects.config_map.as_deref().map(Target::from_object).zip(changed_record);
    let is_on_hold = room.paused
        || !observed.terminating.is_empty()
        || view.is_some_and(StatefulView::has_conflicting_restored_volumes);
    if is_on_hold {
        // Volumes that are to be retained must be safe even if the room is deleted now.
        return Plan {
            step: release_claims,
            claim_patches,
            data_record_update,
            identity_list,
            ..Plan::default()
        };
    }
    let WorkloadPlan { replicas, partition, step } = match view {
        Some(view) => plan_stateful_workload(room, view, observed),
        None => {
            let scaling = scale::plan_scaling(room, observed, now);
            WorkloadPlan { replicas: scaling.replicas, partition: 0, step: scaling.step }
        }
    };
    let secrets = build::certificate_secrets(room, now);
    let certificates_hash = api::hash(&secrets);
    let applied = observed.objects.config_map.as_deref().and_then(build::certificates_hash);
    let certificates = if applied != Some(certificates_hash.as_str()) {
        Some(CertificateWrite::Apply(secrets))
    } else {
        let runs = observed.backups.runs.iter().chain(&observed.backups.restore);
        let mut backup_pods = runs.flat_map(|run| &run.pods).chain(&observed.backups.archiver_pods);
        (node_waits_for_volumes(observed) || backup_pods.any(pods::is_waiting_for_volumes))
            .then_some(CertificateWrite::CreateMissing(secrets))
    };
    let build_inputs = BuildInputs {
        certificates_hash,
        revision: config_reload::config_revision(room, observed.objects.config_map.as_deref(), now),
        claim_template: storage::existing_claim_template(room, observed),
        store_template_size: observed
            .objects
            .store_stateful_set
            .as_deref()
            .and_then(storage::template_size)
            .cloned(),
        store_volume_size: storage::store_volume_size(room, observed),
        store_arguments: storage::store_arguments(observed).unwrap_or_default(),
        store_used_bytes: (chat_room.status.as_ref())
            .and_then(|status| api::quantity::parse_bytes(&status.storage.as_ref()?.used)),
        needs_store_cpu_limit: needs_store_cpu_limit(room, observed),
        is_upgrade: upgrade::is_upgrade(room, observed),
        is_history_under_replicated: view
            .is_some_and(|view| view.cluster.is_history_under_replicated(&view.stateful)),
        is_rollout_paused: observed.rollout_hold_reason.is_some(),
        traffic_policy: traffic_policy::traffic_policy(room, observed.objects.client_service.as_deref()),
        max_unavailable: scale::max_unavailable(chat_room, observed, replicas),
        replicas,
        partition,
    };
    let mut desired = build::objects(room, &build_inputs);
    if backup::restore_blocks_startup(room, observed) {
        desired.stateful_set = None;
        desired.deployment = None;
    }
    if observed.store_pods.iter().any(|pod| storage::terminating_claim(pod, observed).is_some()) {
        // A new template would restart the store, and its deleted PVC would disappear with the pod.
        desired.store_stateful_set = None;
    }
    let stops_pods = hibernation::should_stop_pods(room, observed, now);
    if stops_pods {
        hibernation::stop_pods(room, &mut desired, observed, now);
    }
    let initial_replicas =
        room.stateful().map_or(DEFAULT_STATELESS_REPLICAS, |stateful| i32::from(stateful.voters()));
    // Bootstrap and membership changes take priority over storage steps, so that a rejected volume expansion
    // cannot block them.
    let (before_storage, after_storage) = match room.mode {
        RoomMode::Stateful(_) => (step, None),
        RoomMode::Stateless(_) => (None, step),
    };
    // Leave members, pods and volumes unchanged until the workload has woken from hibernation.
    let is_awake = !stops_pods && hibernation::replicas_before_hibernation(observed).is_none();
    // The exemptions come first, because the scheduler must count the right pods before a pod is recreated.
    let while_awake = view
        .and_then(|view| zone_spread::update_exemption(view, observed, now))
        .or_else(|| storage_class::claims::next_template_or_claim_step(room.volume()?, observed))
        .or_else(|| storage::delete_unbindable_claim(room, observed))
        .or_else(|| rollout::unblock_rollout_step(view, observed, now))
        .or(before_storage)
        .or_else(|| storage::resize_step(room, observed))
        .or(after_storage)
        .or_else(|| config_reload::restart_stale_node(view, observed, now))
        .or_else(|| storage::resize_store_step(room, observed));
    let step = release_claims
        .or_else(|| claim_ownership::adopt_step(chat_room, observed, view, now))
        .or(while_awake.filter(|_| is_awake));
    let relocations = if step.is_none() && is_awake {
        rebalance::relocations(room, observed, replicas, now)
    } else {
        Vec::new()
    };
    let objects = changed_objects(desired, &observed.objects, &observed.mutations);
    // The move comes last, because its eviction may be rejected indefinitely.
    let host_move = view.and_then(|view| view.host_spread.step.clone());
    let step = step.or(host_move.filter(|_| is_awake && objects.stateful_set.is_none()));
    Plan {
        create_missing_secret: secret_may_be_missing(room, observed),
        adopt_secret: should_adopt_secret(room, observed),
        certificates,
        objects,
        backup: backup::plan(room, observed, replicas, now),
        delete_network_policies: unwanted_network_policies(room, &observed.objects),
        default_replicas: room.spec_replicas.is_none().then(|| {
            membership::current_replicas(observed)
                .or_else(|| scale::current_replicas(observed))
                .unwrap_or(initial_replicas)
        }),
        step,
        claim_patches,
        data_record_update,
        identity_list,
        config_refreshes: config_reload::due_config_refreshes(observed, now),
        relocations,
        hibernation_notices: if stops_pods { hibernation::hibernation_notices(observed) } else { Vec::new() },
    }
}

/// The planned replica count and rollout partition of a room's workload, and the next scaling step.
struct WorkloadPlan {
    replicas: i32,
    partition: i32,
    step: Option<Step>,
}

fn plan_stateful_workload(room: &Room, view: &StatefulView<'_>, observed: &Observed) -> WorkloadPlan {
    let StatefulView { stateful, cluster, bootstrap, scale_plan, rollout, .. } = view;
    let template = build::node_template_hash(room);
    let bootstrap_step = match bootstrap.clone() {
        Bootstrap::Request { pod, uid, member } => Some(Step::Bootstrap { pod, uid, member }),
        _ => None,
    };
    WorkloadPlan {
        replicas: scale_plan.replicas,
        partition: rollout::next_partition(observed, &template, scale_plan.replicas, rollout),
        step: bootstrap_step
            .or_else(|| unsafe_recovery::recovery_step(view))
            .or_else(|| restored_volumes::mark_used_step(stateful, cluster, observed))
            .or_else(|| scale_plan.step.clone())
            .or_else(|| rollout::restart_to_apply_node_failures(view, observed)),
    }
}

/// Returns whether to set a CPU limit on the operator-managed Valkey store.
///
/// There is no limit by default, because it could exceed the maximum that a LimitRange allows. The limit is
/// added once a ResourceQuota requires it, and is never removed.
fn needs_store_cpu_limit(room: &Room, observed: &Observed) -> bool {
    let requires_cpu_limit = |error: &String| error.contains("must specify") && error.contains("limits.cpu");
    observed.pod_creation_errors.get(&names::store(&room.name)).is_some_and(requires_cpu_limit)
        || observed
            .objects
            .store_stateful_set
            .as_deref()
            .is_some_and(|set| set.annotations().contains_key(names::CPU_LIMITED_ANNOTATION))
}

fn node_waits_for_volumes(observed: &Observed) -> bool {
    observed.pods.iter().any(|pod| pods::is_waiting_for_volumes(pod))
}

/// Returns whether the Secret of the operator-managed Valkey store may be missing.
///
/// This is assumed if the store has not been created yet, or if a pod is waiting for its volumes.
fn secret_may_be_missing(room: &Room, observed: &Observed) -> bool {
    let pod_waits = || {
        node_waits_for_volumes(observed)
            || observed.store_pods.iter().any(|pod| pods::is_waiting_for_volumes(pod))
    };
    room.managed_store().is_some() && (observed.objects.store_stateful_set.is_none() || pod_waits())
}

/// Returns whether the room should become the owner of the Valkey store's Secret.
///
/// This applies when the room takes over the store of a deleted room with the same name. The Secret may then
/// have no owner, or be about to be garbage-collected.
fn should_adopt_secret(room: &Room, observed: &Observed) -> bool {
    match &observed.objects.store_stateful_set {
        Some(store) => store.owner_references().is_empty(),
        None => room.managed_store().is_some() && room.identity != room.owner.uid,
    }
}

fn unwanted_network_policies(room: &Room, found: &Objects) -> Vec<Target> {
    let found = [&found.network_policy, &found.store_network_policy].into_iter().flatten();
    let is_unwanted = |policy: &&Arc<NetworkPolicy>| {
        !room.network_policy.enabled && policy.metadata.deletion_timestamp.is_none()
    };
    found.filter(is_unwanted).map(|policy| Target::from_object(policy.as_ref())).collect()
}

/// Returns the desired objects that are missing from the cluster or differ from the existing objects.
fn changed_objects(desired: Objects, found: &Objects, mutations: &MutatedHashes) -> Objects {
    let Objects {
        service_account,
        config_map,
        client_service,
        network_policy,
        stateful_set,
        peer_service,
        deployment,
        disruption_budget,
        store_service,
        store_network_policy,
        store_stateful_set,
    } = desired;
    Objects {
        service_account: changed_object(service_account, mutations, found.service_account.as_ref()),
        config_map: changed_object(config_map, mutations, found.config_map.as_ref()),
        client_service: changed_object(client_service, mutations, found.client_service.as_ref()),
        network_policy: changed_object(network_policy, mutations, found.network_policy.as_ref()),
        stateful_set: changed_object(stateful_set, mutations, found.stateful_set.as_ref()),
        peer_service: changed_object(peer_service, mutations, found.peer_service.as_ref()),
        deployment: changed_object(deployment, mutations, found.deployment.as_ref()),
        disruption_budget: changed_object(disruption_budget, mutations, found.disruption_budget.as_ref()),
        store_service: changed_object(store_service, mutations, found.store_service.as_ref()),
        store_network_policy: changed_object(
            store_network_policy,
            mutations,
            found.store_network_policy.as_ref(),
        ),
        store_stateful_set: changed_object(store_stateful_set, mutations, found.store_stateful_set.as_ref()),
    }
}

/// Returns the `desired` object if it must be created or updated, or `None` if the `found` object is up to
/// date or still being deleted.
///
/// Differences that admission policies have caused, as recorded in `mutations`, are ignored.
fn changed_object<K>(
    desired: Option<Arc<K>>,
    mutations: &MutatedHashes,
    found: Option<&Arc<K>>,
) -> Option<Arc<K>>
where
    K: Resource<DynamicType = ()> + Clone + serde::Serialize,
{
    let desired = difference::with_applied_hash(desired?);
    let Some(found) = found else { return Some(desired) };
    if found.meta().deletion_timestamp.is_some() {
        return None;
    }
    let mutation = difference::mutation_hash(desired.as_ref(), found.as_ref())?;
    (mutations.get(&object_key(desired.as_ref())) != Some(&mutation)).then_some(desired)
}

/// Returns a key that consists of the object's kind and name, as used in the [`MutatedHashes`] map.
pub fn object_key<K: Resource<DynamicType = ()>>(object: &K) -> String {
    format!("{} {}", K::kind(&()), object.name_any())
}

#[cfg(test)]
mod tests;
