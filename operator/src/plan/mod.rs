//! Third stage: plans the changes. Pure: the same room, observation and time give the same plan.
//!
//! A plan writes an object only if it differs from the existing one, and takes at most one
//! disruptive step.
//!
//! - Every room: whether an object differs (`difference.rs`), configuration reloads (`settings.rs`), the
//!   Service's traffic policy (`exposure.rs`), moving clients (`rebalance.rs`), `backup.rs` with
//!   `retention.rs`, `upgrade.rs`, `hibernation.rs`.
//! - Stateless rooms: `scale.rs`.
//! - Stateful rooms: `bootstrap.rs`, `membership.rs`, `rollout.rs`, `storage.rs`, `restored_volumes.rs`,
//!   volumes on lost Kubernetes nodes (`stranded.rs`), `unsafe_recovery.rs`.

pub mod backup;
pub mod bootstrap;
pub mod difference;
mod exposure;
pub mod hibernation;
pub mod membership;
mod rebalance;
mod restored_volumes;
pub mod retention;
pub mod rollout;
pub mod scale;
pub mod settings;
mod stateful_view;
pub mod storage;
mod stranded;
pub mod unsafe_recovery;
pub mod upgrade;

use std::{collections::BTreeMap, sync::Arc};

use jiff::Timestamp;
use k8s_openapi::{
    api::{core::v1::Secret, networking::v1::NetworkPolicy},
    apimachinery::pkg::apis::meta::v1::OwnerReference,
};
use kube::{Resource, ResourceExt};

use crate::{
    build::{self, BuildInputs, Objects},
    data_record, names,
    observe::{Mutations, Observed},
    pods,
    validate::{Room, Shape},
};
use bootstrap::Bootstrap;

pub use rebalance::Relocation;
pub use stateful_view::StatefulView;

/// Changes that a room needs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// Whether to create the managed store's Secret if it is missing. The Secret is never read, so
    /// the operator tries to create it whenever a pod may be waiting for it.
    pub create_missing_secret: bool,
    /// Whether to make the room the owner of the managed store's Secret, which the room adopts
    /// together with the store.
    pub adopt_secret: bool,
    /// Changes of the Secrets with certificates.
    pub certificates: Option<Certificates>,
    /// The objects to write.
    pub objects: Objects,
    pub backup: backup::BackupPlan,
    /// NetworkPolicies that the room should not have any more.
    pub delete_network_policies: Vec<Target>,
    /// Value to set in `spec.replicas`, if the room has none.
    pub default_replicas: Option<i32>,
    pub step: Option<Step>,
    /// Claims that a GitOps tool might prune.
    pub protect_claims: Vec<ClaimAnnotations>,
    /// A new copy of the [`data_record`] for the ConfigMap.
    pub copy_data_record: Option<(Target, String)>,
    /// Pods whose configuration file the kubelet is to refresh.
    pub refreshes: Vec<settings::Refresh>,
    /// Clients that nodes are to send to other nodes.
    pub relocations: Vec<Relocation>,
    /// Nodes that are told of the hibernation before the objects are written.
    pub notices: Vec<hibernation::Notice>,
}

/// The Secrets with certificates. They are never read; the ConfigMap records which ones were
/// applied last.
#[derive(Clone, Debug, PartialEq)]
pub enum Certificates {
    /// Others were applied last: apply these.
    Apply(Vec<Secret>),
    /// These were applied last, but a pod may be waiting for them: create those that are missing.
    CreateMissing(Vec<Secret>),
}

/// A disruptive step. Each one names the exact object that it was decided for, so that a stale view
/// does no harm.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Send the bootstrap request to the member that the status records.
    Bootstrap { pod: String, uid: String, member: String },
    /// Ask a node to remove a member from the room.
    RemoveMember { pod: String, uid: String, member: String, name: String, because: String },
    /// Ask a node to continue the room alone, because most disks of a shard are gone.
    UnsafeRecovery {
        pod: String,
        uid: String,
        request: contract::status::UnsafeRecoveryRequest,
        loss: contract::status::QuorumLoss,
    },
    /// Delete the pod of a node that was removed from the room but is desired again. The restarted
    /// node joins as a new member.
    RestartRemoved { target: Target },
    /// Delete a claim that no member uses any more.
    DeleteClaim { target: Target, because: String },
    /// Label a pod that stands in for another one, so that it does not keep other pods off its
    /// Kubernetes node.
    MarkAdditional { target: Target },
    /// Record on a claim with a restored volume that a member of the room uses it.
    MarkRestored { target: Target },
    /// Delete a pod that has an outdated revision and cannot become ready, since it delays its own
    /// replacement.
    DeleteStuckPod { target: Target, because: String },
    /// Restart a node, so that it reads its configuration: the number of node failures to tolerate, a
    /// file that it has not taken over, or a template that Kubernetes does not roll out.
    RestartNode { target: Target },
    /// Set deletion costs, by which Kubernetes decides which pods to stop first. The replicas are
    /// lowered only after that.
    SetDeletionCosts { deletion_costs: Vec<DeletionCost> },
    /// Request a larger volume.
    ExpandVolume { target: Target, size: String },
    /// Request less than before for a volume that has not grown.
    WithdrawExpansion { target: Target, size: String },
    /// Set or remove the room as an owner of claims, which decides whether they are deleted with
    /// it.
    SetClaimOwners { claims: Vec<ClaimOwners>, keep: bool },
    /// Delete the StatefulSet without its pods, so that it can be recreated.
    ReplaceStatefulSet { target: Target, because: RecreateReason },
}

/// A claim and the owner references that it should have.
#[derive(Clone, Debug, PartialEq)]
pub struct ClaimOwners {
    pub claim: Target,
    pub owners: Vec<OwnerReference>,
}

/// A claim and the annotations to add to it.
#[derive(Clone, Debug, PartialEq)]
pub struct ClaimAnnotations {
    pub claim: Target,
    pub missing: BTreeMap<String, String>,
}

/// Why a StatefulSet has to be recreated: this cannot be changed in place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecreateReason {
    /// The size in its volume claim template.
    ClaimSize,
    /// The previous pod template, from which pods are created until the rollout reaches them. This
    /// pod does not run with it.
    OldTemplate { pod: String },
}

/// Deletion cost of a pod: pods with a lower cost are stopped first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletionCost {
    pub pod: Target,
    pub cost: i32,
    /// When the cost was determined, in seconds since 1970.
    pub at: i64,
}

/// An object at a specific resource version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    pub name: String,
    pub uid: String,
    pub resource_version: String,
}

impl Target {
    fn of(object: &impl Resource) -> Self {
        let meta = object.meta();
        Self {
            name: meta.name.clone().unwrap_or_default(),
            uid: meta.uid.clone().unwrap_or_default(),
            resource_version: meta.resource_version.clone().unwrap_or_default(),
        }
    }
}

/// Replicas of a stateless room that specifies none and has no nodes yet.
const FIRST_REPLICAS: i32 = 1;

/// Plans the changes of a room. `view` is the view of a stateful room.
pub fn plan(room: &Room, observed: &Observed, view: Option<&StatefulView<'_>>, now: Timestamp) -> Plan {
    let set_claim_owners = storage::set_claim_owners(room, view, observed, now);
    let protect_claims = storage::unprotected_claims(room, observed, now);
    let changed_record =
        room.data_record.clone().filter(|text| Some(text) != data_record::copy_in(&observed.objects));
    let copy_data_record = observed.objects.config_map.as_deref().map(Target::of).zip(changed_record);
    if room.paused || !observed.terminating.is_empty() || view.is_some_and(StatefulView::must_not_start) {
        // Volumes that are to be retained must be safe even if the room is deleted now.
        let step = set_claim_owners.filter(|step| matches!(step, Step::SetClaimOwners { keep: true, .. }));
        return Plan { step, protect_claims, copy_data_record, ..Plan::default() };
    }
    let Size { replicas, partition, step } = match view {
        Some(view) => stateful_size(room, view, observed),
        None => {
            let scaling = scale::scaling(room, observed, now);
            Size { replicas: scaling.replicas, partition: 0, step: scaling.step }
        }
    };
    let secrets = build::certificate_secrets(room, now);
    let control = build::hash(&secrets);
    let applied = observed.objects.config_map.as_deref().and_then(build::control_hash);
    let certificates = if applied != Some(control.as_str()) {
        Some(Certificates::Apply(secrets))
    } else {
        let mut backup_pods =
            observed.backups.runs.iter().chain(&observed.backups.restore).flat_map(|run| &run.pods);
        (node_waits_for_volumes(observed) || backup_pods.any(pods::waits_for_volumes))
            .then_some(Certificates::CreateMissing(secrets))
    };
    let build_inputs = BuildInputs {
        control,
        revision: settings::revision(room, observed.objects.config_map.as_deref(), now),
        template_size: storage::template_size(room, observed),
        limits_store_cpu: limits_store_cpu(room, observed),
        is_upgrade: upgrade::is_upgrade(room, observed),
        awaits_history: view.is_some_and(|view| view.cluster.awaits_history(&view.stateful)),
        is_held: observed.held_by.is_some(),
        traffic_policy: exposure::traffic_policy(room, observed.objects.client_service.as_deref()),
        replicas,
        partition,
    };
    let mut desired = build::objects(room, &build_inputs);
    if backup::holds_nodes(room, observed) {
        (desired.stateful_set, desired.deployment) = (None, None);
    }
    if observed.store_pods.iter().any(|pod| storage::deleted_claim(pod, observed).is_some()) {
        // A new template would restart the store, and its volume would go with the pod.
        desired.store_stateful_set = None;
    }
    let stops_pods = hibernation::stops_pods(room, observed, now);
    if stops_pods {
        hibernation::stop_pods(room, &mut desired, observed, now);
    }
    let first = room.stateful().map_or(FIRST_REPLICAS, |stateful| i32::from(stateful.voters()));
    // Steps that bring the room forward come first: a rejected volume expansion must not block
    // them.
    let (before, after) = match room.shape {
        Shape::Stateful(_) => (step, None),
        Shape::Stateless(_) => (None, step),
    };
    // Members, pods and volumes stay as they are until the workload has its replicas again.
    let is_awake = !stops_pods && hibernation::awake_replicas(observed).is_none();
    let while_awake = rollout::step(view, observed, now)
        .or(before)
        .or_else(|| storage::step(room, observed))
        .or(after)
        .or_else(|| settings::restart(view, observed, now));
    let step = set_claim_owners.or(while_awake.filter(|_| is_awake));
    let relocations = if step.is_none() && is_awake {
        rebalance::relocations(room, observed, replicas, now)
    } else {
        Vec::new()
    };
    Plan {
        create_missing_secret: secret_may_be_missing(room, observed),
        adopt_secret: adopts_secret(room, observed),
        certificates,
        objects: changes(desired, &observed.objects, &observed.mutations),
        backup: backup::plan(room, observed, replicas, now),
        delete_network_policies: unwanted_network_policies(room, &observed.objects),
        default_replicas: room
            .spec_replicas
            .is_none()
            .then(|| membership::replicas(observed).or_else(|| scale::replicas(observed)).unwrap_or(first)),
        step,
        protect_claims,
        copy_data_record,
        refreshes: settings::refreshes(observed, now),
        relocations,
        notices: if stops_pods { hibernation::notices(observed) } else { Vec::new() },
    }
}

/// Replicas, partition of the rollout, and the step that scaling needs.
struct Size {
    replicas: i32,
    partition: i32,
    step: Option<Step>,
}

fn stateful_size(room: &Room, view: &StatefulView<'_>, observed: &Observed) -> Size {
    let StatefulView { stateful, cluster, bootstrap, recovery: _, scale_plan, rollout } = view;
    let template = build::node_template_hash(room);
    let set = observed.objects.stateful_set.as_deref();
    let bootstrap_step = match bootstrap.clone() {
        Bootstrap::Request { pod, uid, member } => Some(Step::Bootstrap { pod, uid, member }),
        _ => None,
    };
    Size {
        replicas: scale_plan.replicas,
        partition: rollout::next_partition(set, &template, scale_plan.replicas, rollout),
        step: bootstrap_step
            .or_else(|| unsafe_recovery::step(stateful, cluster, observed))
            .or_else(|| restored_volumes::step(stateful, cluster, observed))
            .or_else(|| scale_plan.step.clone())
            .or_else(|| rollout::spread_tolerance(view, observed)),
    }
}

/// Whether the managed store gets a CPU limit: from the moment on at which a quota demands one. Without a need, a limit
/// could exceed what a LimitRange allows.
fn limits_store_cpu(room: &Room, observed: &Observed) -> bool {
    let is_demanded = |why: &String| why.contains("must specify") && why.contains("limits.cpu");
    observed.refused_pods.get(&names::store(&room.name)).is_some_and(is_demanded)
        || observed
            .objects
            .store_stateful_set
            .as_deref()
            .is_some_and(|set| set.annotations().contains_key(names::CPU_LIMITED_ANNOTATION))
}

fn node_waits_for_volumes(observed: &Observed) -> bool {
    observed.pods.iter().any(|pod| pods::waits_for_volumes(pod))
}

/// Whether a pod is waiting, or is about to wait, for the store's Secret.
fn secret_may_be_missing(room: &Room, observed: &Observed) -> bool {
    let pod_waits = || {
        node_waits_for_volumes(observed) || observed.store_pods.iter().any(|pod| pods::waits_for_volumes(pod))
    };
    room.managed_store().is_some() && (observed.objects.store_stateful_set.is_none() || pod_waits())
}

/// Whether the store's Secret may be that of an earlier room: without an owner, or about to be deleted with it.
fn adopts_secret(room: &Room, observed: &Observed) -> bool {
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
    found.filter(is_unwanted).map(|policy| Target::of(policy.as_ref())).collect()
}

/// Returns the objects that have to be written.
fn changes(desired: Objects, found: &Objects, mutations: &Mutations) -> Objects {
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
        service_account: change(service_account, mutations, found.service_account.as_ref()),
        config_map: change(config_map, mutations, found.config_map.as_ref()),
        client_service: change(client_service, mutations, found.client_service.as_ref()),
        network_policy: change(network_policy, mutations, found.network_policy.as_ref()),
        stateful_set: change(stateful_set, mutations, found.stateful_set.as_ref()),
        peer_service: change(peer_service, mutations, found.peer_service.as_ref()),
        deployment: change(deployment, mutations, found.deployment.as_ref()),
        disruption_budget: change(disruption_budget, mutations, found.disruption_budget.as_ref()),
        store_service: change(store_service, mutations, found.store_service.as_ref()),
        store_network_policy: change(store_network_policy, mutations, found.store_network_policy.as_ref()),
        store_stateful_set: change(store_stateful_set, mutations, found.store_stateful_set.as_ref()),
    }
}

/// Returns the object to write, if it differs from the existing one. An object that is being
/// deleted has to disappear first.
fn change<K>(desired: Option<Arc<K>>, mutations: &Mutations, found: Option<&Arc<K>>) -> Option<Arc<K>>
where
    K: Resource<DynamicType = ()> + Clone + serde::Serialize,
{
    let desired = difference::with_applied_hash(desired?);
    let Some(found) = found else { return Some(desired) };
    if found.meta().deletion_timestamp.is_some() {
        return None;
    }
    let mutation = difference::mutation(desired.as_ref(), found.as_ref())?;
    (mutations.get(&object_key(desired.as_ref())) != Some(&mutation)).then_some(desired)
}

/// Kind and name of an object, by which [`Mutations`] list it.
pub fn object_key<K: Resource<DynamicType = ()>>(object: &K) -> String {
    format!("{} {}", K::kind(&()), object.name_any())
}

#[cfg(test)]
mod tests;
