//! Applies a reconcile's plan to the model, as the API server and the chat nodes would.

use std::{collections::BTreeMap, sync::Arc};

use api::names;
use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::PersistentVolumeClaim};
use kube::{Resource, ResourceExt};
use serde_json::json;

use super::{Model, stateful::resize_claim};
use crate::{
    build::Objects,
    reconcile::{
        apply::{Outcome, Rejection},
        observe::{Observed, data_record},
        plan::{
            CertificateWrite, Plan, Step, Target,
            common::{difference, revisions},
            object_key,
        },
    },
};

impl Model {
    pub(super) fn apply(&mut self, plan: Plan) -> Outcome {
        let Plan {
            dead_pods,
            chat_defaults: _,
            create_missing_secret,
            adopt_secret,
            certificates,
            objects,
            backup,
            delete_network_policies,
            default_replicas,
            step,
            blocked_by,
            claim_patches,
            data_record_update,
            identity_list,
            config_refreshes,
            relocations,
            hibernation_notices,
        } = plan;
        for target in dead_pods {
            let pod = self.observed.pods.iter().find(|pod| pod.uid().as_ref() == Some(&target.uid)).cloned();
            self.mark_unready(&pod.expect("the pod was seen"));
        }
        self.notified_of_hibernation.extend(hibernation_notices.into_iter().map(|notice| notice.pod));
        for patch in claim_patches {
            let claim = self.claim_mut(&patch.claim.uid);
            merge(claim.labels_mut(), patch.labels);
            merge(claim.annotations_mut(), patch.annotations);
        }
        for refresh in config_refreshes {
            self.reload_config(&refresh.pod.uid);
        }
        assert_eq!(relocations, [], "all nodes of the model have equally many clients");
        let workload_written = objects.stateful_set.is_some() || objects.deployment.is_some();
        let mut outcome = Outcome {
            workload_written,
            config_written: objects.config_map.is_some(),
            blocked_by,
            ..Outcome::default()
        };
        self.apply_certificates(certificates, &mut outcome);
        if create_missing_secret && !std::mem::replace(&mut self.has_store_secret, true) {
            outcome.written.push("Secret".into());
        }
        if adopt_secret {
            assert!(self.has_store_secret, "the Secret exists as long as the store");
            outcome.written.push("Secret".into());
        }
        self.delete_network_policies(&delete_network_policies);
        self.apply_objects(objects, data_record_update.map(|(_, record)| record), &mut outcome);
        apply_object(identity_list, &mut self.observed.identity_list, &mut self.versions, &mut outcome);
        self.apply_backup(backup, &mut outcome);
        if let Some(replicas) = default_replicas {
            self.room.spec.replicas = Some(replicas);
            outcome.written.push("replicas".into());
        }
        if let Some(step) = step {
            self.apply_step(step, &mut outcome);
        }
        outcome
    }

    /// Makes the chat node in the pod `uid` load the current configuration.
    ///
    /// A real node applies a new fault tolerance only after a restart. If no rollout restarts the pod, the operator
    /// restarts the pod after a timeout. The model applies the new value without that wait.
    fn reload_config(&mut self, uid: &str) {
        self.config_revisions.remove(uid);
        let Observed { objects, pods, .. } = &self.observed;
        let status = objects.stateful_set.as_ref().and_then(|set| set.status.as_ref());
        let Some(revision) = status.and_then(|status| status.update_revision.as_deref()) else { return };
        let is_current = pods
            .iter()
            .any(|pod| pod.uid().as_deref() == Some(uid) && !revisions::is_outdated(pod, revision));
        let config = objects.config_map.as_deref().and_then(crate::build::read_config).filter(|_| is_current);
        if let Some((revision, failures)) =
            config.and_then(|config| config.revision.zip(config.log.tolerate()))
        {
            self.cluster.record_config(revision, failures);
        }
    }

    /// Returns the PVC with the given UID. Panics if it does not exist.
    fn claim_mut(&mut self, uid: &str) -> &mut PersistentVolumeClaim {
        let Observed { claims, store_claims, other_claims, .. } = &mut self.observed;
        let mut claims = claims.iter_mut().chain(store_claims).chain(other_claims);
        let claim = claims.find(|claim| claim.uid().as_deref() == Some(uid));
        Arc::make_mut(claim.expect("the claim was seen"))
    }

    fn apply_certificates(&mut self, certificates: Option<CertificateWrite>, outcome: &mut Outcome) {
        match certificates {
            Some(CertificateWrite::CreateMissing(_)) if self.certificates.is_some() => {}
            Some(CertificateWrite::Apply(secrets) | CertificateWrite::CreateMissing(secrets)) => {
                outcome.written.extend(secrets.iter().map(|secret| format!("Secret {}", secret.name_any())));
                self.certificates = Some(secrets);
            }
            None => {}
        }
    }

    fn delete_network_policies(&mut self, targets: &[Target]) {
        let is_deleted = |uid: Option<String>| targets.iter().any(|target| Some(&target.uid) == uid.as_ref());
        let found = &mut self.observed.objects;
        for policy in [&mut found.network_policy, &mut found.store_network_policy] {
            policy.take_if(|policy| is_deleted(policy.uid()));
        }
    }

    /// Stores `objects` in the simulated API server.
    ///
    /// `new_data_record` is a new value for the ConfigMap annotation that identifies the room's data. If it is
    /// `None`, the annotation is preserved.
    fn apply_objects(&mut self, objects: Objects, new_data_record: Option<String>, outcome: &mut Outcome) {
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
            store_config_map,
            store_disruption_budget,
        } = objects;
        if let (Some(new), Some(old)) = (&deployment, &self.observed.objects.deployment) {
            self.assert_deletion_costs(new, old);
        }
        let found = &mut self.observed.objects;
        let versions = &mut self.versions;
        apply_object(service_account, &mut found.service_account, versions, outcome);
        let record = new_data_record.or_else(|| data_record::current_annotation(found).cloned());
        apply_object(config_map, &mut found.config_map, versions, outcome);
        if let Some((config_map, record)) = found.config_map.as_mut().zip(record) {
            Arc::make_mut(config_map).annotations_mut().insert(names::DATA_RECORD_ANNOTATION.into(), record);
        }
        apply_object(client_service, &mut found.client_service, versions, outcome);
        apply_object(network_policy, &mut found.network_policy, versions, outcome);
        apply_object(peer_service, &mut found.peer_service, versions, outcome);
        apply_object(disruption_budget, &mut found.disruption_budget, versions, outcome);
        apply_object(store_service, &mut found.store_service, versions, outcome);
        apply_object(store_network_policy, &mut found.store_network_policy, versions, outcome);
        apply_object(store_config_map, &mut found.store_config_map, versions, outcome);
        apply_object(store_disruption_budget, &mut found.store_disruption_budget, versions, outcome);
        apply_object(store_stateful_set, &mut found.store_stateful_set, versions, outcome);
        apply_object(deployment, &mut found.deployment, versions, outcome);
        self.apply_stateful_set(stateful_set, outcome);
    }

    /// Stores the chat nodes' StatefulSet, if it has changed. Panics if the change is invalid or would remove
    /// the pod of a Raft member.
    fn apply_stateful_set(&mut self, stateful_set: Option<Arc<StatefulSet>>, outcome: &mut Outcome) {
        let found = &mut self.observed.objects;
        if let (Some(new), Some(old)) = (&stateful_set, &found.stateful_set) {
            assert_eq!(
                json!(new.spec.volume_claim_templates.as_ref().map(|claims| claims[0].spec.clone())),
                json!(old.spec.volume_claim_templates.as_ref().map(|claims| claims[0].spec.clone())),
                "the API server rejects a changed claim template"
            );
            let kept = new.spec.replicas.unwrap_or_default();
            let is_scaled_away = |member: &&contract::status::Member| {
                let ordinal = names::ordinal("lounge", &member.name);
                ordinal >= Some(kept) && ordinal < old.spec.replicas
            };
            let member = self.cluster.members.iter().find(is_scaled_away);
            let hibernates = kept == 0 && new.annotations().contains_key(names::AWAKE_REPLICAS_ANNOTATION);
            assert!(member.is_none() || hibernates, "the pod of a member is removed: {member:?}");
        }
        // The status that the controller wrote for the old spec stays until it has processed the
        // new one.
        let old_status = found.stateful_set.as_ref().and_then(|set| set.status.clone());
        let applied = stateful_set.clone();
        apply_object(stateful_set, &mut found.stateful_set, &mut self.versions, outcome);
        if let (Some(policy), Some(applied), Some(set)) =
            (self.admission_policy, applied, &mut found.stateful_set)
        {
            policy(Arc::make_mut(set));
            let mutation =
                difference::mutation_hash(applied.as_ref(), set.as_ref()).expect("the policy changes it");
            self.observed.mutations.insert(object_key(set.as_ref()), mutation);
        }
        if let Some(set) = found.stateful_set.as_mut().filter(|set| set.status.is_none()) {
            Arc::make_mut(set).status = old_status;
        }
    }

    fn apply_step(&mut self, step: Step, outcome: &mut Outcome) {
        match &step {
            Step::DeleteStuckPod { target, .. } => self.delete_stuck_pod(target),
            Step::DiscardRevision { revision, stuck_pod } => {
                self.revisions.remove(revision);
                self.delete_stuck_pod(stuck_pod);
            }
            Step::Bootstrap { pod, uid, member } => {
                if let Err(message) = self.bootstrap_cluster(pod, uid, member) {
                    outcome.rejected_request = Some(Rejection { object: pod.clone(), message });
                    return;
                }
            }
            Step::RemoveMember { member, .. } => {
                // The operator cannot know of a Kubernetes node that failed a moment ago.
                let believed = self.nodes_believed_running();
                self.cluster.remove_member(member, &believed);
            }
            Step::UnsafeRecovery { pod, request, .. } => {
                let is_needless = self.cluster.has_majority_of_disks();
                let running = self.running_nodes();
                let host = &running[pod].host;
                if let Err(why) = self.cluster.unsafe_recovery(&names::pvc(pod), pod, host, request) {
                    outcome.rejected_request = Some(Rejection { object: pod.clone(), message: why });
                    return;
                }
                assert!(!is_needless, "a needless unsafe recovery from {pod}");
            }
            Step::RestartNode { target } => {
                let running = self.running_nodes();
                assert!(
                    self.observed.pods.len() == 1 || self.cluster.is_up_to_date(&running),
                    "a node is restarted while another one is behind"
                );
                self.terminate_pod(&target.name);
            }
            Step::MoveToAnotherHost { target } => {
                let believed = self.nodes_believed_running();
                assert!(self.cluster.is_up_to_date(&believed), "a node is moved while another one is behind");
                self.terminate_pod(&target.name);
            }
            Step::UpdateStoreServer { target } => self.evict_store_server(target),
            Step::RestartRemovedNode { target } => self.restart_removed_member(target),
            Step::DeleteClaim { target, .. } => self.delete_released_claim(target),
            Step::ReplaceStatefulSet { target, .. } => {
                assert_eq!(
                    self.live_pods().count(),
                    self.observed.pods.len(),
                    "a pod that is being stopped is not adopted"
                );
                let Objects { stateful_set, store_stateful_set, .. } = &mut self.observed.objects;
                let set = stateful_set.take().or_else(|| store_stateful_set.take());
                assert_eq!(set.and_then(|set| set.uid()), Some(target.uid.clone()));
            }
            Step::ExpandVolume { target, size } | Step::CancelExpansion { target, size } => {
                if !self.allows_volume_expansion {
                    let message = "the class does not allow it".into();
                    outcome.rejected_expansion = Some(Rejection { object: target.name.clone(), message });
                    return;
                }
                for claim in self.observed.claims.iter_mut().chain(&mut self.observed.store_claims) {
                    if claim.uid().as_ref() == Some(&target.uid) {
                        resize_claim(Arc::make_mut(claim), size, self.max_volume_size);
                    }
                }
            }
            Step::MarkTemporaryReplacement { target } => {
                let mut pods = self.observed.pods.iter_mut();
                let pod = pods.find(|pod| pod.uid().as_ref() == Some(&target.uid)).expect("the pod was seen");
                Arc::make_mut(pod).labels_mut().insert(names::REPLACEMENT_POD_LABEL.into(), "true".into());
            }
            Step::SetZoneSpreadExemption { target, is_exempt } => {
                let mut pods = self.observed.pods.iter_mut();
                let pod = pods.find(|pod| pod.uid().as_ref() == Some(&target.uid)).expect("the pod was seen");
                let labels = Arc::make_mut(pod).labels_mut();
                labels.remove(names::ZONE_SPREAD_EXEMPT_LABEL);
                labels.extend(is_exempt.then(|| (names::ZONE_SPREAD_EXEMPT_LABEL.into(), "true".into())));
            }
            Step::ReplaceVolume { claim, pod, .. } => {
                self.restart_removed_member(pod);
                self.cluster.disks.remove(&claim.name);
                self.observed.claims.retain(|found| found.uid().as_ref() != Some(&claim.uid));
            }
            Step::MarkRestoredClaimUsed { target } => {
                let mut claims = self.observed.claims.iter_mut();
                let claim = claims.find(|claim| claim.uid().as_ref() == Some(&target.uid));
                let claim = Arc::make_mut(claim.expect("the claim was seen"));
                claim.annotations_mut().insert(names::PVC_IN_USE_ANNOTATION.into(), target.uid.clone());
            }
            Step::SetClaimOwners { claims, .. } => {
                for owned in claims {
                    self.claim_mut(&owned.claim.uid).metadata.owner_references = Some(owned.owners.clone());
                }
            }
            Step::NarrowDisruptionBudget { max_unavailable, .. } => {
                let budget = Arc::make_mut(
                    self.observed.objects.disruption_budget.as_mut().expect("the budget was seen"),
                );
                budget.spec.as_mut().expect("a spec").max_unavailable =
                    serde_json::from_value(json!(max_unavailable)).ok();
            }
            Step::SetDeletionCosts { deletion_costs } => self.set_deletion_costs(deletion_costs),
        }
        outcome.step_taken = Some(step);
    }

    fn delete_stuck_pod(&mut self, target: &Target) {
        let mut all_pods = self.observed.pods.iter().chain(&self.observed.store_pods);
        let pod = all_pods.find(|pod| pod.uid().as_ref() == Some(&target.uid));
        assert!(!workloads::pods::is_ready(pod.expect("the pod was seen")), "a ready pod is never deleted");
        self.observed.store_pods.retain(|pod| pod.uid().as_ref() != Some(&target.uid));
        self.observed.pods.retain(|pod| pod.uid().as_ref() != Some(&target.uid));
        self.observed.nodes.remove(&target.uid);
    }

    /// Bootstraps the Raft cluster on `member`. Panics unless the room's status already records that member.
    fn bootstrap_cluster(&mut self, pod: &str, uid: &str, member: &str) -> Result<(), String> {
        let found = self.observed.pods.iter().find(|pod| pod.uid().as_deref() == Some(uid));
        assert_eq!(found.expect("the pod was seen").name_any(), pod);
        let recorded = self.room.status.as_ref().and_then(|status| status.bootstrap.as_ref());
        assert_eq!(
            recorded.map(|bootstrap| bootstrap.member.as_str()),
            Some(member),
            "the member is recorded first"
        );
        let host = self.host_of_pod(pod);
        self.cluster.bootstrap(&names::pvc(pod), pod, &host, member)
    }

    /// Deletes the pod of a former Raft member. Panics if the pod's chat node is still a member.
    fn restart_removed_member(&mut self, target: &Target) {
        let pod = self.observed.pods.iter().find(|pod| pod.uid().as_ref() == Some(&target.uid)).cloned();
        let pod = pod.expect("the pod was seen");
        let member = &self.cluster.disks[&names::pvc(&pod.name_any())].member;
        assert!(
            !self.cluster.members.iter().any(|found| found.id == *member),
            "a member is restarted as if it was removed"
        );
        self.remove_pod(&pod);
    }

    /// Deletes a PVC and its data. Panics if the PVC is still in use or belongs to a Raft member.
    fn delete_released_claim(&mut self, target: &Target) {
        self.assert_safe_to_delete(&target.name);
        let disk = self.cluster.disks.remove(&target.name);
        let member = disk.map(|disk| disk.member);
        assert!(
            !self.cluster.members.iter().any(|found| Some(&found.id) == member.as_ref()),
            "a volume of a member is never deleted"
        );
        self.observed.claims.retain(|claim| claim.uid().as_ref() != Some(&target.uid));
    }
}

/// Applies a JSON merge patch to labels or annotations.
fn merge(entries: &mut BTreeMap<String, String>, changes: BTreeMap<String, Option<String>>) {
    for (key, value) in changes {
        match value {
            Some(value) => entries.insert(key, value),
            None => entries.remove(&key),
        };
    }
}

/// Simulates a server-side apply. If `change` is `Some`, it replaces the stored object, `found`, and the
/// write is recorded in `outcome`.
///
/// `versions` is the counter from which resource versions are assigned.
pub(super) fn apply_object<K>(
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
