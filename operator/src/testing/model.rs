//! Model of the API server, and of a reconcile against it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use contract::feature_level;
use k8s_openapi::{
    api::{apps::v1::StatefulSet, core::v1::Secret, discovery::v1::EndpointSlice},
    apimachinery::pkg::apis::meta::v1::Time,
    jiff::{SignedDuration, Timestamp},
};
use kube::{Resource, ResourceExt};
use serde_json::json;

use super::{
    NOW,
    cluster::Nodes,
    defaults,
    stateful::{Revisions, resize},
};
use crate::{
    api::{ChatRoom, ChatRoomStatus, Mode},
    apply::{Outcome, Rejection},
    build::Objects,
    data_record, names,
    observe::{Observed, adoption},
    plan::{CertificateWrite, Plan, StatefulView, Step, difference, object_key, plan},
    report::{
        status::{ReconcileResult, status},
        status_to_write,
    },
    validate::{Defaults, Stateful, validate},
};

/// Images with this text in their name cannot be pulled.
pub(crate) const BAD_IMAGE: &str = "bad";

pub(crate) struct Model {
    pub room: ChatRoom,
    pub observed: Observed,
    pub now: Timestamp,
    /// Settings of the operator.
    pub defaults: Defaults,
    pub allows_volume_expansion: bool,
    /// Maximum size to which a volume can be expanded.
    pub max_volume_size: &'static str,
    /// The configuration revision that each chat node has loaded, keyed by pod UID. `None` simulates nodes
    /// that read their configuration only at startup.
    pub config_revisions: Option<std::collections::BTreeMap<String, u64>>,
    /// Whether the StatefulSet controller refuses to replace an outdated pod until it is ready, as some
    /// Kubernetes versions do.
    pub waits_for_bad_pods: bool,
    /// Simulated admission policy that mutates a stateful room's StatefulSet.
    pub policy: Option<fn(&mut StatefulSet)>,
    /// Whether the Secret of the managed store exists.
    pub has_store_secret: bool,
    /// The certificate Secrets, or `None` if they have not been created.
    pub certificates: Option<Vec<Secret>>,
    /// Why the nodes cannot reach their store; `None` if they can.
    pub store_error: Option<String>,
    /// The data ID of the store, and the number of events in the store.
    pub store_data: (Option<&'static str>, u64),
    /// Feature level that the nodes of a stateful room report.
    pub feature_level: u16,
    /// The simulated Raft cluster of a stateful room.
    pub cluster: Nodes,
    /// Kubernetes nodes that are down.
    pub hosts_down: BTreeSet<String>,
    /// Kubernetes nodes that are down and were deleted from the cluster.
    pub(super) hosts_deleted: BTreeSet<String>,
    /// Names of the pods whose chat nodes were notified that the room is hibernating.
    pub notified_of_hibernation: Vec<String>,
    /// Whether the operator may read Kubernetes nodes.
    pub can_read_nodes: bool,
    /// UID of the pod that is running on each volume, keyed by PVC name.
    pub(super) processes: BTreeMap<String, String>,
    pub(super) revisions: Revisions,
    pub(super) versions: u64,
}

/// Everything that one reconcile wrote.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Writes {
    pub objects: Vec<String>,
    pub step: Option<Step>,
    pub status: bool,
}

impl Writes {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Model {
    pub(crate) fn new(room: ChatRoom) -> Self {
        let cluster = Stateful::from_chat_room(&room, &Observed::default())
            .map_or_else(Nodes::default, |stateful| Nodes::new(stateful.shards));
        Self {
            room,
            observed: Observed { namespace: "default".into(), ..Observed::default() },
            now: NOW,
            defaults: defaults(),
            allows_volume_expansion: true,
            max_volume_size: "1Ei",
            config_revisions: None,
            waits_for_bad_pods: false,
            policy: None,
            has_store_secret: false,
            certificates: None,
            store_error: None,
            store_data: (Some("0000000a"), 100),
            feature_level: feature_level::SUPPORTED,
            cluster,
            hosts_down: BTreeSet::new(),
            hosts_deleted: BTreeSet::new(),
            notified_of_hibernation: Vec::new(),
            can_read_nodes: true,
            processes: BTreeMap::new(),
            revisions: Revisions::new(),
            versions: 10,
        }
    }

    /// Edits the room's spec and increments its generation, like an update by a user.
    pub(crate) fn edit(&mut self, change: impl FnOnce(&mut crate::api::ChatRoomSpec)) {
        change(&mut self.room.spec);
        *self.room.metadata.generation.as_mut().expect("a stored room has one") += 1;
    }

    pub(crate) fn status(&self) -> &ChatRoomStatus {
        self.room.status.as_ref().expect("the room was reconciled")
    }

    /// Deletes the room, orphaning its objects, and recreates it with a new UID. This simulates
    /// `kubectl delete --cascade=orphan`, or a restore from a cluster backup.
    pub(crate) fn recreate_orphaning_objects(&mut self) {
        self.room.metadata.uid = Some("another-uid".into());
        self.room.metadata.creation_timestamp = Some(Time(self.now));
        self.room.status = None;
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
        } = &mut self.observed.objects;
        disown(service_account);
        disown(config_map);
        disown(client_service);
        disown(network_policy);
        disown(stateful_set);
        disown(peer_service);
        disown(deployment);
        disown(disruption_budget);
        disown(store_service);
        disown(store_network_policy);
        disown(store_stateful_set);
    }

    /// Runs one reconcile of the operator.
    pub(crate) fn reconcile(&mut self) -> Writes {
        self.now += SignedDuration::from_secs(1);
        self.observed.volume_hosts = self.volume_hosts();
        self.observed.identity =
            adoption::identity(&self.room, &self.observed.objects, self.observed.store_claim.as_deref());
        let mut writes = Writes::default();
        // As in the controller, the status describes what was observed before the plan was applied.
        let (chat_room, observed, now) = (self.room.clone(), self.with_config_revisions(), self.now);
        let view = StatefulView::from_room(&chat_room, &observed, now);
        let status_after = |result| status(&chat_room, &observed, view.as_ref(), result, now);
        let fresh = match validate(&chat_room, &observed, &self.defaults) {
            Err(errors) => status_after(ReconcileResult::Invalid(&errors)),
            Ok(room) => {
                let plan = plan(&room, &observed, view.as_ref(), now);
                let outcome = self.apply(plan);
                writes.objects.clone_from(&outcome.written);
                writes.step.clone_from(&outcome.step_taken);
                status_after(ReconcileResult::Applied(&room, &outcome))
            }
        };
        let (reported, _) = status_to_write(self.room.status.as_ref(), fresh, self.now);
        writes.status = reported.is_some();
        self.room.status = reported.or(self.room.status.take());
        writes
    }

    /// Returns the observed state with each chat node's configuration revision filled in. A new or refreshed
    /// node loads the current revision first.
    fn with_config_revisions(&mut self) -> Observed {
        let mut observed = self.observed.clone();
        let Some(read) = &mut self.config_revisions else { return observed };
        let config = self.observed.objects.config_map.as_deref().and_then(crate::build::read_config);
        let current = config.and_then(|config| config.revision).unwrap_or_default();
        for (uid, view) in &mut observed.nodes {
            if let crate::nodes::NodeView::Reported(status) = view {
                let revision = *read.entry(uid.clone()).or_insert(current);
                (status.config_revision, status.settings_revision) = (Some(revision), revision);
            }
        }
        observed
    }

    /// Alternates between reconciles and simulated Kubernetes steps until nothing changes. Panics after 200
    /// rounds.
    pub(crate) fn settle(&mut self) {
        for _ in 0..200 {
            let wrote = !self.reconcile().is_empty();
            let acted = self.step_kubernetes();
            if !wrote && !acted {
                return;
            }
        }
        panic!("the room does not settle; the last status: {:#?}", self.room.status);
    }

    fn apply(&mut self, plan: Plan) -> Outcome {
        let Plan {
            create_missing_secret,
            adopt_secret,
            certificates,
            objects,
            backup,
            delete_network_policies,
            default_replicas,
            step,
            claim_annotations: protect_claims,
            copy_data_record,
            config_refreshes: refreshes,
            relocations,
            hibernation_notices: notices,
        } = plan;
        self.notified_of_hibernation.extend(notices.into_iter().map(|notice| notice.pod));
        for protected in protect_claims {
            let mut claims = self.observed.claims.iter_mut().chain(&mut self.observed.store_claim);
            let claim = claims.find(|claim| claim.uid().as_ref() == Some(&protected.claim.uid));
            Arc::make_mut(claim.expect("the claim was seen")).annotations_mut().extend(protected.missing);
        }
        for refresh in refreshes {
            self.config_revisions.iter_mut().for_each(|read| _ = read.remove(&refresh.pod.uid));
        }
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
        } = objects;
        let workload_written = stateful_set.is_some() || deployment.is_some();
        assert_eq!(relocations, [], "all nodes of the model have equally many clients");
        let mut outcome =
            Outcome { workload_written, config_written: config_map.is_some(), ..Outcome::default() };
        match certificates {
            Some(CertificateWrite::CreateMissing(_)) if self.certificates.is_some() => {}
            Some(CertificateWrite::Apply(secrets) | CertificateWrite::CreateMissing(secrets)) => {
                outcome.written.extend(secrets.iter().map(|secret| format!("Secret {}", secret.name_any())));
                self.certificates = Some(secrets);
            }
            None => {}
        }
        if create_missing_secret && !std::mem::replace(&mut self.has_store_secret, true) {
            outcome.written.push("Secret".into());
        }
        if adopt_secret {
            assert!(self.has_store_secret, "the Secret exists as long as the store");
            outcome.written.push("Secret".into());
        }
        if let (Some(new), Some(old)) = (&deployment, &self.observed.objects.deployment) {
            self.assert_deletion_costs(new, old);
        }
        let found = &mut self.observed.objects;
        for policy in [&mut found.network_policy, &mut found.store_network_policy] {
            let is_deleted = |uid: Option<String>| {
                delete_network_policies.iter().any(|target| Some(&target.uid) == uid.as_ref())
            };
            policy.take_if(|policy| is_deleted(policy.uid()));
        }
        let versions = &mut self.versions;
        store(service_account, &mut found.service_account, versions, &mut outcome);
        let record = copy_data_record
            .map(|(_, text)| text)
            .or_else(|| data_record::current_annotation(found).cloned());
        store(config_map, &mut found.config_map, versions, &mut outcome);
        if let Some((config_map, record)) = found.config_map.as_mut().zip(record) {
            Arc::make_mut(config_map).annotations_mut().insert(names::DATA_RECORD_ANNOTATION.into(), record);
        }
        store(client_service, &mut found.client_service, versions, &mut outcome);
        store(network_policy, &mut found.network_policy, versions, &mut outcome);
        store(peer_service, &mut found.peer_service, versions, &mut outcome);
        store(disruption_budget, &mut found.disruption_budget, versions, &mut outcome);
        store(store_service, &mut found.store_service, versions, &mut outcome);
        store(store_network_policy, &mut found.store_network_policy, versions, &mut outcome);
        store(store_stateful_set, &mut found.store_stateful_set, versions, &mut outcome);
        store(deployment, &mut found.deployment, versions, &mut outcome);
        if let (Some(new), Some(old)) = (&stateful_set, &found.stateful_set) {
            assert_eq!(
                json!(new.spec.volume_claim_templates.as_ref().map(|claims| claims[0].spec.clone())),
                json!(old.spec.volume_claim_templates.as_ref().map(|claims| claims[0].spec.clone())),
                "the API server rejects a changed claim template"
            );
            let kept = new.spec.replicas.unwrap_or_default();
            let going = |member: &&contract::status::Member| {
                let ordinal = names::ordinal("lounge", &member.name);
                ordinal >= Some(kept) && ordinal < old.spec.replicas
            };
            let member = self.cluster.members.iter().find(going);
            let hibernates = kept == 0 && new.annotations().contains_key(names::AWAKE_REPLICAS_ANNOTATION);
            assert!(member.is_none() || hibernates, "the pod of a member is removed: {member:?}");
        }
        // The status that the controller wrote for the old spec stays until it has processed the
        // new one.
        let old_status = found.stateful_set.as_ref().and_then(|set| set.status.clone());
        let applied = stateful_set.clone();
        store(stateful_set, &mut found.stateful_set, versions, &mut outcome);
        if let (Some(policy), Some(applied), Some(set)) = (self.policy, applied, &mut found.stateful_set) {
            policy(Arc::make_mut(set));
            let mutation =
                difference::mutation_hash(applied.as_ref(), set.as_ref()).expect("the policy changes it");
            self.observed.mutations.insert(object_key(set.as_ref()), mutation);
        }
        if let Some(set) = found.stateful_set.as_mut().filter(|set| set.status.is_none()) {
            Arc::make_mut(set).status = old_status;
        }
        self.apply_backup(backup, &mut outcome);
        if let Some(replicas) = default_replicas {
            self.room.spec.replicas = Some(replicas);
            outcome.written.push("replicas".into());
        }
        if let Some(step) = step {
            self.step(step, &mut outcome);
        }
        outcome
    }

    fn step(&mut self, step: Step, outcome: &mut Outcome) {
        match &step {
            Step::DeleteStuckPod { target, .. } => {
                let pod = self.observed.pods.iter().find(|pod| pod.uid().as_ref() == Some(&target.uid));
                assert!(
                    !crate::pods::is_ready(pod.expect("the pod was seen")),
                    "a ready pod is never deleted"
                );
                self.observed.pods.retain(|pod| pod.uid().as_ref() != Some(&target.uid));
                self.observed.nodes.remove(&target.uid);
            }
            Step::Bootstrap { pod, uid, member } => {
                let found = self.observed.pods.iter().find(|pod| pod.uid().as_ref() == Some(uid));
                let name = found.expect("the pod was seen").name_any();
                assert_eq!(&name, pod);
                let recorded = self.room.status.as_ref().and_then(|status| status.bootstrap.as_ref());
                assert_eq!(
                    recorded.map(|bootstrap| &bootstrap.member),
                    Some(member),
                    "the member is recorded first"
                );
                if let Err(why) = self.cluster.bootstrap(&names::claim(&name), &name, "host-0", member) {
                    outcome.rejected_request = Some(Rejection { object: name, message: why });
                    return;
                }
            }
            Step::RemoveMember { member, .. } => {
                // The operator cannot know of a Kubernetes node that failed a moment ago.
                let believed = self.believed_running();
                self.cluster.remove(member, &believed);
            }
            Step::UnsafeRecovery { pod, request, .. } => {
                let running = self.running();
                let host = &running[pod].1;
                if let Err(why) = self.cluster.unsafe_recovery(&names::claim(pod), pod, host, request) {
                    outcome.rejected_request = Some(Rejection { object: pod.clone(), message: why });
                    return;
                }
            }
            Step::RestartNode { target } => {
                let running = self.running();
                assert!(
                    self.observed.pods.len() == 1 || self.cluster.is_up_to_date(&running),
                    "a node is restarted while another one is behind"
                );
                self.terminate_pod(&target.name);
            }
            Step::RestartRemoved { target } => {
                let pod =
                    self.observed.pods.iter().find(|pod| pod.uid().as_ref() == Some(&target.uid)).cloned();
                let pod = pod.expect("the pod was seen");
                let member = &self.cluster.disks[&names::claim(&pod.name_any())].member;
                assert!(
                    !self.cluster.members.iter().any(|found| found.id == *member),
                    "a member is restarted as if it was removed"
                );
                self.remove_pod(&pod);
            }
            Step::DeleteClaim { target, .. } => {
                self.assert_released(&target.name);
                let disk = self.cluster.disks.remove(&target.name);
                let member = disk.map(|disk| disk.member);
                assert!(
                    !self.cluster.members.iter().any(|found| Some(&found.id) == member.as_ref()),
                    "a volume of a member is never deleted"
                );
                self.observed.claims.retain(|claim| claim.uid().as_ref() != Some(&target.uid));
            }
            Step::ReplaceStatefulSet { target, .. } => {
                assert_eq!(
                    self.live().count(),
                    self.observed.pods.len(),
                    "a pod that is being stopped is not adopted"
                );
                let set = self.observed.objects.stateful_set.take();
                assert_eq!(set.and_then(|set| set.uid()), Some(target.uid.clone()));
            }
            Step::ExpandVolume { target, size } | Step::WithdrawExpansion { target, size } => {
                if !self.allows_volume_expansion {
                    let message = "the class does not allow it".into();
                    outcome.volume_expansion_rejected =
                        Some(Rejection { object: target.name.clone(), message });
                    return;
                }
                for claim in &mut self.observed.claims {
                    if claim.uid().as_ref() == Some(&target.uid) {
                        resize(Arc::make_mut(claim), size, self.max_volume_size);
                    }
                }
            }
            Step::MarkAdditional { target } => {
                let mut pods = self.observed.pods.iter_mut();
                let pod = pods.find(|pod| pod.uid().as_ref() == Some(&target.uid)).expect("the pod was seen");
                Arc::make_mut(pod).labels_mut().insert(names::ADDITIONAL_LABEL.into(), "true".into());
            }
            Step::MarkRestored { target } => {
                let mut claims = self.observed.claims.iter_mut();
                let claim = claims.find(|claim| claim.uid().as_ref() == Some(&target.uid));
                let claim = Arc::make_mut(claim.expect("the claim was seen"));
                claim.annotations_mut().insert(names::USED_CLAIM_ANNOTATION.into(), target.uid.clone());
            }
            Step::SetClaimOwners { claims, .. } => {
                for owned in claims {
                    let mut found = self.observed.claims.iter_mut().chain(&mut self.observed.store_claim);
                    let found = found.find(|claim| claim.uid().as_ref() == Some(&owned.claim.uid));
                    let claim = Arc::make_mut(found.expect("the claim was seen"));
                    claim.metadata.owner_references = Some(owned.owners.clone());
                }
            }
            Step::SetDeletionCosts { deletion_costs } => self.set_deletion_costs(deletion_costs),
        }
        outcome.step_taken = Some(step);
    }

    /// Runs one step of the Kubernetes controllers. Returns whether anything changed.
    pub(crate) fn step_kubernetes(&mut self) -> bool {
        match self.room.spec.mode {
            Mode::Stateful(_) => self.step_stateful(),
            Mode::Stateless(_) => self.step_stateless(),
        }
    }
}

fn disown<K: Resource + Clone>(object: &mut Option<Arc<K>>) {
    if let Some(object) = object {
        Arc::make_mut(object).meta_mut().owner_references = None;
    }
}

/// Simulates a server-side apply: stores `change`, if any, in `found` and records the write in `outcome`.
pub(super) fn store<K>(
    change: Option<Arc<K>>,
    found: &mut Option<Arc<K>>,
    versions: &mut u64,
    outcome: &mut Outcome,
) where
    K: Resource<DynamicType = ()> + Clone,
{
    let Some(mut change) = change else { return };
    let object = Arc::make_mut(&mut change);
    *versions += 1;
    outcome.written.push(format!("{} {}", K::kind(&()), object.name_any()));
    let uid = found.as_ref().and_then(|found| found.uid()).unwrap_or_else(|| format!("uid-{versions}"));
    object.meta_mut().uid = Some(uid);
    object.meta_mut().resource_version = Some(versions.to_string());
    object.meta_mut().generation = i64::try_from(*versions).ok();
    *found = Some(change);
}

pub(crate) fn endpoint(uid: &str) -> EndpointSlice {
    serde_json::from_value(json!({
        "metadata": {"labels": {names::SERVICE_NAME_LABEL: "lounge"}},
        "addressType": "IPv4",
        "endpoints": [{"addresses": ["10.0.0.1"], "conditions": {"ready": true}, "targetRef": {"uid": uid}}],
    }))
    .expect("a slice")
}
