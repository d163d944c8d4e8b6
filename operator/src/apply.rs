//! Fourth stage of a reconcile: applies the plan in a fixed order. It writes the room's objects, then the
//! default replicas, and then executes the plan's step.
//!
//! A failed write blocks only the objects that would be unsafe without the failed object (see
//! `failed_write.rs`).
//!
//! Only NetworkPolicies and backup objects are deleted when the spec no longer requires them. Whether a room
//! has any other kind of object depends only on immutable fields of its spec.

mod backup;
mod failed_write;
mod hibernation;
mod secrets;

use std::sync::Arc;

use futures::future::join_all;
use k8s_openapi::{
    NamespaceResourceScope,
    api::{
        apps::v1::StatefulSet,
        autoscaling::v1::{Scale, ScaleSpec},
        core::v1::{ConfigMap, PersistentVolumeClaim, Pod},
        networking::v1::NetworkPolicy,
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{
    Api, Client, Resource, ResourceExt,
    api::{DeleteParams, Patch, PatchParams, PostParams, Preconditions},
};

use crate::{
    api::ChatRoom,
    build::{self, Objects},
    error::{Error, rejection_message},
    metrics::Metrics,
    names,
    nodes::NodeRequest,
    observe::{Caches, Observed},
    plan::{
        CertificateWrite, ClaimAnnotations, ClaimOwners, DeletionCost, Plan, Relocation, Step, Target,
        backup::BackupPlan, difference, hibernation::HibernationNotice, object_key,
    },
    validate::Room,
};
use failed_write::WriteResult;
use secrets::MissingCertificates;

pub use failed_write::{FailedWrite, FailureCause, ObjectPurpose};

/// Result of applying a plan.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outcome {
    /// Kind and name of each object that was written, in the order of the writes.
    pub written: Vec<String>,
    /// Whether the chat nodes' StatefulSet or Deployment was written, which makes its observed status stale.
    pub workload_written: bool,
    /// Whether the chat nodes' ConfigMap was written. If so, the observed chat nodes still have the previous
    /// configuration.
    pub config_written: bool,
    /// Whether the managed store's StatefulSet was written.
    pub store_written: bool,
    /// The action that was executed, such as restarting a pod. `None` if no action was planned, or if it
    /// failed or was skipped.
    pub step_taken: Option<Step>,
    /// Whether the request that was sent to a chat node repeated a request that the node had already
    /// accepted.
    pub is_duplicate_request: bool,
    /// Writes that failed or were skipped, each with its cause.
    pub failed_writes: Vec<FailedWrite>,
    /// The API server's rejection of a request to expand a PersistentVolumeClaim, if any.
    pub rejected_expansion: Option<Rejection>,
    /// Whether clients are being moved between chat nodes to balance the load.
    pub is_rebalancing: bool,
    /// A request that a chat node rejected or did not receive.
    pub rejected_request: Option<Rejection>,
}

/// A request that the API server or a chat node rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// Kind and name of the affected object or chat node.
    pub object: String,
    /// The error message.
    pub message: String,
}

/// Applies a plan to the cluster. `observed` is the state from which the plan was computed.
///
/// Returns the outcome, together with an error if the reconcile must be retried. That error is the first
/// transient API error, or an internal error.
pub async fn apply(
    client: &Client,
    caches: &Caches,
    metrics: &Metrics,
    chat_room: &ChatRoom,
    room: &Room,
    observed: &Observed,
    plan: Plan,
) -> (Outcome, Option<Error>) {
    let Plan {
        create_missing_secret,
        adopt_secret,
        certificates,
        objects,
        backup,
        delete_network_policies,
        default_replicas,
        step,
        claim_annotations,
        copy_data_record,
        config_refreshes,
        relocations,
        hibernation_notices,
    } = plan;
    let mut writer = Writer {
        client,
        caches,
        metrics,
        chat_room,
        namespace: &room.namespace,
        foreign_objects: &observed.foreign_objects,
        outcome: Outcome::default(),
        error: None,
    };
    let changes = ObjectChanges {
        create_missing_secret,
        adopt_secret,
        certificates,
        objects,
        backup,
        delete_network_policies,
        hibernation_notices,
    };
    let can_replace_pods = writer.write_objects(room, observed, changes).await;
    if let Some(replicas) = default_replicas {
        writer.set_default_replicas(chat_room, replicas).await;
    }
    if let Some(step) = step.filter(|step| can_replace_pods || needs_no_new_pod(step)) {
        writer.execute_step(step).await;
    }
    // These patches come after the step, whose precondition may be the resource version of a PVC.
    for ClaimAnnotations { claim, missing } in &claim_annotations {
        writer.annotate_claim(claim, serde_json::json!(missing)).await;
    }
    if let Some((config_map, record)) = &copy_data_record {
        let metadata = serde_json::json!({"annotations": {names::DATA_RECORD_ANNOTATION: record}});
        writer.patch_metadata::<ConfigMap>("ConfigMap", config_map, metadata).await;
    }
    for refresh in &config_refreshes {
        let metadata =
            serde_json::json!({"annotations": {names::REFRESHED_ANNOTATION: refresh.at.to_string()}});
        writer.patch_metadata::<Pod>("Pod", &refresh.pod, metadata).await;
    }
    writer.move_clients(&relocations).await;
    (writer.outcome, writer.error)
}

/// Returns whether a step can run without creating a pod.
///
/// Only such steps are safe while the StatefulSet or Deployment is outdated.
fn needs_no_new_pod(step: &Step) -> bool {
    matches!(
        step,
        Step::Bootstrap { .. }
            | Step::UnsafeRecovery { .. }
            | Step::MarkRestoredClaimUsed { .. }
            | Step::SetClaimOwners { .. }
            | Step::ExpandVolume { .. }
            | Step::WithdrawExpansion { .. }
    )
}

/// Sets a room's `spec.replicas` through the `/scale` subresource, as an external autoscaler would.
///
/// Returns `false` if nothing was written, which happens in two cases:
/// - The installed CRD is older than the operator.
/// - Another client modified the room first, possibly its replicas. That triggers another reconcile.
pub async fn write_scale(
    client: &Client,
    metrics: &Metrics,
    chat_room: &ChatRoom,
    replicas: i32,
) -> Result<bool, Error> {
    if !crate::outdated_crds::is_crd_current(client, chat_room).await? {
        return Ok(false);
    }
    let ObjectMeta { name, namespace, uid, resource_version, .. } = chat_room.metadata.clone();
    let name = name.unwrap_or_default();
    let api = Api::<ChatRoom>::namespaced(client.clone(), namespace.as_deref().unwrap_or_default());
    let scale = Scale {
        metadata: ObjectMeta {
            name: Some(name.clone()),
            namespace,
            uid,
            resource_version,
            ..ObjectMeta::default()
        },
        spec: Some(ScaleSpec { replicas: Some(replicas) }),
        status: None,
    };
    let params = PostParams { field_manager: Some(names::OPERATOR.into()), ..PostParams::default() };
    metrics.count_write("Scale");
    match api.replace_scale(&name, &params, &scale).await {
        Ok(_) => Ok(true),
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(false),
        Err(error) => Err(Error::write("scale of ChatRoom", &name, error)),
    }
}

/// The part of a [`Plan`] that creates, updates or deletes the room's objects.
struct ObjectChanges {
    create_missing_secret: bool,
    adopt_secret: bool,
    certificates: Option<CertificateWrite>,
    objects: Objects,
    backup: BackupPlan,
    delete_network_policies: Vec<Target>,
    hibernation_notices: Vec<HibernationNotice>,
}

/// Performs the API writes of one reconcile and collects their results.
struct Writer<'a> {
    client: &'a Client,
    caches: &'a Caches,
    metrics: &'a Metrics,
    chat_room: &'a ChatRoom,
    namespace: &'a str,
    /// Existing objects that this room does not own, but whose names it needs. See
    /// [`Observed::foreign_objects`].
    foreign_objects: &'a [String],
    outcome: Outcome,
    error: Option<Error>,
}

impl Writer<'_> {
    fn api<K: Resource<DynamicType = (), Scope = NamespaceResourceScope>>(&self) -> Api<K> {
        Api::namespaced(self.client.clone(), self.namespace)
    }

    /// Writes the room's Kubernetes objects in dependency order.
    ///
    /// Returns whether it is safe to replace pods. That is the case if the StatefulSet or Deployment is up to
    /// date and the objects that its pods need are in place.
    async fn write_objects(&mut self, room: &Room, observed: &Observed, changes: ObjectChanges) -> bool {
        let Objects {
            service_account,
            mut config_map,
            client_service,
            network_policy,
            stateful_set,
            peer_service,
            deployment,
            disruption_budget,
            store_service,
            store_network_policy,
            store_stateful_set,
        } = changes.objects;
        let existing = &observed.objects;

        let missing_certificates = self.write_certificates(room, changes.certificates).await;
        if missing_certificates != MissingCertificates::default()
            && let Some(config_map) = &mut config_map
        {
            // The annotation would record that the Secrets were written.
            Arc::make_mut(config_map).annotations_mut().remove(names::CERTIFICATES_HASH_ANNOTATION);
        }
        let account =
            self.write(ObjectPurpose::Chat, service_account, existing.service_account.as_deref(), None).await;
        let config = self.write(ObjectPurpose::Chat, config_map, existing.config_map.as_deref(), None).await;
        for target in &changes.delete_network_policies {
            self.delete::<NetworkPolicy>("NetworkPolicy", target, DeleteParams::default()).await;
        }
        let policy =
            self.write(ObjectPurpose::Chat, network_policy, existing.network_policy.as_deref(), None).await;
        let store_policy = self
            .write(ObjectPurpose::Chat, store_network_policy, existing.store_network_policy.as_deref(), None)
            .await;

        if let Some(store) = room.managed_store()
            && changes.create_missing_secret
        {
            match generate_password() {
                Ok(password) => {
                    self.create_missing_secret(
                        ObjectPurpose::Chat,
                        &build::store_secret(room, store, &password),
                    )
                    .await;
                }
                Err(bug) => self.error = Some(bug),
            }
        }
        let mut unadopted_secret = None;
        if let Some(store) = room.managed_store()
            && changes.adopt_secret
            && !self.adopt_secret(&store.secret, &room.owner).await
        {
            // The Secret is adopted only while the store has no owner, so the store's write must wait.
            unadopted_secret = Some(format!("Secret {}", store.secret));
        }
        let store_service =
            self.write(ObjectPurpose::Chat, store_service, existing.store_service.as_deref(), None).await;
        // The first pod must not start without its NetworkPolicy. Once pods run, blocking updates protects nothing.
        let store_blocker = account
            .missing()
            .or(store_policy.missing().filter(|_| observed.store_pods.is_empty()))
            .or(unadopted_secret.as_deref());
        let store = self
            .write(
                ObjectPurpose::Chat,
                store_stateful_set,
                existing.store_stateful_set.as_deref(),
                store_blocker,
            )
            .await;

        let peers =
            self.write(ObjectPurpose::Chat, peer_service, existing.peer_service.as_deref(), None).await;
        self.write(ObjectPurpose::Chat, client_service, existing.client_service.as_deref(), None).await;
        self.write(
            ObjectPurpose::Maintenance,
            disruption_budget,
            existing.disruption_budget.as_deref(),
            None,
        )
        .await;
        // A Service that has the store's name but belongs to someone else would receive the store's password.
        let log_blocker = account.missing().or(config.missing_or_outdated()).or(store_service.missing());
        let nodes_blocker = log_blocker
            .or(missing_certificates.node_secret.as_deref())
            .or(peers.missing())
            .or(policy.missing().filter(|_| observed.pods.is_empty()));
        if nodes_blocker.is_none() {
            self.announce_hibernation(&changes.hibernation_notices).await;
        }
        let stateful_set = self
            .write(ObjectPurpose::Chat, stateful_set, existing.stateful_set.as_deref(), nodes_blocker)
            .await;
        let deployment =
            self.write(ObjectPurpose::Chat, deployment, existing.deployment.as_deref(), nodes_blocker).await;
        self.outcome.config_written = config == WriteResult::Changed;
        self.outcome.store_written = store == WriteResult::Changed;
        self.outcome.workload_written =
            stateful_set == WriteResult::Changed || deployment == WriteResult::Changed;

        let backup_blocker = account.missing().or(missing_certificates.backup_secret.as_deref());
        self.apply_backup_plan(changes.backup, &observed.backups.objects, backup_blocker, log_blocker).await;
        nodes_blocker.or(stateful_set.missing_or_outdated()).or(deployment.missing_or_outdated()).is_none()
    }

    /// Creates or updates an object with server-side apply. Does nothing if `desired` is `None`.
    ///
    /// The write is skipped and recorded as failed in two cases:
    /// - An object that the room does not own already has the same name.
    /// - `blocked_by` is set. It names a dependency that could not be written.
    async fn write<K>(
        &mut self,
        purpose: ObjectPurpose,
        desired: Option<Arc<K>>,
        existing: Option<&K>,
        blocked_by: Option<&str>,
    ) -> WriteResult
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
        K: Clone + std::fmt::Debug + serde::Serialize + serde::de::DeserializeOwned,
    {
        let Some(object) = desired else { return WriteResult::Unchanged };
        let kind = K::kind(&());
        let name = object.meta().name.clone().unwrap_or_default();
        let key = format!("{kind} {name}");
        let namespaced_key = format!("{kind} {}/{name}", self.namespace);
        let unwritten = if existing.is_some() {
            WriteResult::Outdated(key.clone())
        } else {
            WriteResult::Missing(key.clone())
        };
        if self.foreign_objects.contains(&namespaced_key) {
            let cause = FailureCause::NameTaken;
            self.outcome.failed_writes.push(FailedWrite { object: namespaced_key, purpose, cause });
            return unwritten;
        }
        if let Some(dependency) = blocked_by {
            let cause = FailureCause::BlockedBy(dependency.to_owned());
            self.outcome.failed_writes.push(FailedWrite { object: key, purpose, cause });
            return unwritten;
        }
        self.metrics.count_write(&kind);
        // Forced: the operator owns these fields, even if another client has changed them.
        let params = PatchParams::apply(names::OPERATOR).force();
        match self.api::<K>().patch(&name, &params, &Patch::Apply(object.as_ref())).await {
            Ok(stored) => {
                let mutation = difference::mutation_hash(object.as_ref(), &stored);
                self.caches.record_mutation(self.chat_room, &object_key(object.as_ref()), mutation);
                if existing.is_some_and(|existing| existing.resource_version() == stored.resource_version()) {
                    return WriteResult::Unchanged;
                }
                self.outcome.written.push(key);
                WriteResult::Changed
            }
            Err(error) => {
                self.record_failure(purpose, &kind, &name, error);
                unwritten
            }
        }
    }

    /// Records a failed write in the outcome. If the error may be transient, also stores it so that the
    /// reconcile is retried.
    fn record_failure(&mut self, purpose: ObjectPurpose, kind: &str, name: &str, error: kube::Error) {
        let cause = match (rejection_message(&error), &error) {
            (Some(message), _) => FailureCause::Rejected(message),
            (None, kube::Error::Api(status)) => FailureCause::Failed(status.message.clone()),
            (None, error) => FailureCause::Failed(error.to_string()),
        };
        if let FailureCause::Failed(_) = cause {
            self.error.get_or_insert(Error::write(kind, name, error));
        }
        self.outcome.failed_writes.push(FailedWrite { object: format!("{kind} {name}"), purpose, cause });
    }

    /// Returns whether a write to an existing object succeeded, and records the failure otherwise.
    ///
    /// 404 and 409 responses are not recorded: the object was deleted or modified, so the watch triggers
    /// another reconcile.
    fn check_write_result<T>(&mut self, kind: &str, target: &Target, result: kube::Result<T>) -> bool {
        match result {
            Ok(_) => return true,
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => {}
            Err(error) => self.record_failure(ObjectPurpose::Maintenance, kind, &target.name, error),
        }
        false
    }

    /// Sets `spec.replicas` to its default value. The `/scale` subresource cannot be read while that field is
    /// unset.
    async fn set_default_replicas(&mut self, chat_room: &ChatRoom, replicas: i32) {
        let name = chat_room.name_any();
        match write_scale(self.client, self.metrics, chat_room, replicas).await {
            Ok(true) => self.outcome.written.push(format!("replicas of ChatRoom {name}")),
            Ok(false) => {}
            Err(Error::Transient { source, .. }) => {
                self.record_failure(ObjectPurpose::Maintenance, "replicas of ChatRoom", &name, source);
            }
            Err(bug) => self.error = Some(bug),
        }
    }

    async fn execute_step(&mut self, step: Step) {
        let done = match &step {
            Step::Bootstrap { pod, uid, member } => {
                self.send_request(pod, uid, NodeRequest::Bootstrap { member }).await
            }
            Step::RemoveMember { pod, uid, member, .. } => {
                self.send_request(pod, uid, NodeRequest::Remove { member }).await
            }
            Step::UnsafeRecovery { pod, uid, request, .. } => {
                self.send_request(pod, uid, NodeRequest::UnsafeRecovery(request)).await
            }
            Step::DeleteStuckPod { target, .. }
            | Step::RestartRemoved { target }
            | Step::RestartNode { target } => {
                self.delete::<Pod>("Pod", target, DeleteParams::default()).await
            }
            Step::DeleteClaim { target, .. } => {
                let params = DeleteParams::default();
                self.delete::<PersistentVolumeClaim>("PersistentVolumeClaim", target, params).await
            }
            Step::ReplaceStatefulSet { target, .. } => {
                self.delete::<StatefulSet>("StatefulSet", target, DeleteParams::orphan()).await
            }
            Step::ExpandVolume { target, size } => self.expand_volume(target, size).await,
            Step::WithdrawExpansion { target, size } => self.cancel_expansion(target, size).await,
            Step::MarkAdditional { target } => {
                let mark = serde_json::json!({"labels": {names::REPLACEMENT_POD_LABEL: "true"}});
                self.patch_metadata::<Pod>("Pod", target, mark).await
            }
            Step::MarkRestoredClaimUsed { target } => {
                self.annotate_claim(target, serde_json::json!({names::PVC_IN_USE_ANNOTATION: target.uid}))
                    .await
            }
            Step::SetClaimOwners { claims, .. } => self.set_claim_owners(claims).await,
            Step::SetDeletionCosts { deletion_costs } => self.set_deletion_costs(deletion_costs).await,
        };
        if done {
            self.outcome.step_taken = Some(step);
        }
    }

    /// Asks overloaded chat nodes to move clients to other chat nodes. A later reconcile retries failed
    /// requests.
    async fn move_clients(&mut self, relocations: &[Relocation]) {
        let Some(first) = relocations.first() else { return };
        self.outcome.is_rebalancing = true;
        if !first.is_due || !self.caches.node_monitor.try_start_rebalance(&first.uid) {
            return;
        }
        // Send the requests concurrently, because each request assumes how many clients the other nodes keep.
        join_all(relocations.iter().map(async |Relocation { pod, uid, request, is_due: _ }| {
            match self.caches.node_monitor.send_request(uid, NodeRequest::MoveClients(request)).await {
                Ok(_) => {
                    tracing::info!(
                        pod,
                        ?request,
                        "asked an overloaded chat node to move clients to other nodes"
                    );
                }
                Err(error) => {
                    tracing::info!(pod, error, "failed to ask a chat node to move clients to other nodes")
                }
            }
        }))
        .await;
    }

    /// Sends a request to a chat node and returns whether the node accepted it. A failure is recorded in the
    /// outcome, and a later reconcile retries the request.
    async fn send_request(&mut self, pod: &str, uid: &str, request: NodeRequest<'_>) -> bool {
        match self.caches.node_monitor.send_request(uid, request).await {
            Ok(is_new) => {
                self.outcome.is_duplicate_request = !is_new;
                true
            }
            Err(message) => {
                self.outcome.rejected_request = Some(Rejection { object: format!("node {pod}"), message });
                false
            }
        }
    }

    /// Deletes an object if it still has the UID and resource version in `target`. Returns whether the object
    /// was deleted.
    async fn delete<K>(&mut self, kind: &str, target: &Target, params: DeleteParams) -> bool
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
        K: Clone + std::fmt::Debug + serde::de::DeserializeOwned,
    {
        let params = params.preconditions(Preconditions {
            uid: Some(target.uid.clone()),
            resource_version: Some(target.resource_version.clone()),
        });
        self.metrics.count_write(kind);
        let result = self.api::<K>().delete(&target.name, &params).await;
        self.check_write_result(kind, target, result)
    }

    /// Sets the `pod-deletion-cost` annotation on pods. Returns whether any pod was changed.
    async fn set_deletion_costs(&mut self, deletion_costs: &[DeletionCost]) -> bool {
        let mut changed = false;
        for DeletionCost { pod, cost, computed_at } in deletion_costs {
            let annotations = serde_json::json!({"annotations": {
                names::DELETION_COST_ANNOTATION: cost.to_string(),
                names::DELETION_COST_TIME_ANNOTATION: computed_at.to_string(),
            }});
            changed |= self.patch_metadata::<Pod>("Pod", pod, annotations).await;
        }
        changed
    }

    /// Sets the owner references of PersistentVolumeClaims. Returns whether any PVC was changed.
    async fn set_claim_owners(&mut self, claims: &[ClaimOwners]) -> bool {
        let mut changed = false;
        for ClaimOwners { claim, owners } in claims {
            // The patch replaces all owner references, so the resource version guards against concurrent
            // changes by other clients.
            let owners =
                serde_json::json!({"ownerReferences": owners, "resourceVersion": claim.resource_version});
            changed |=
                self.patch_metadata::<PersistentVolumeClaim>("PersistentVolumeClaim", claim, owners).await;
        }
        changed
    }

    /// Merge-patches the metadata of an object and returns whether the patch succeeded.
    ///
    /// The resource version is checked only if `metadata` contains it, because a pod's frequent status
    /// updates would cause needless conflicts.
    async fn patch_metadata<K>(
        &mut self,
        kind: &str,
        target: &Target,
        mut metadata: serde_json::Value,
    ) -> bool
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
        K: Clone + std::fmt::Debug + serde::de::DeserializeOwned,
    {
        metadata["uid"] = target.uid.clone().into();
        let patch = Patch::Merge(serde_json::json!({"metadata": metadata}));
        let params = PatchParams { field_manager: Some(names::OPERATOR.into()), ..PatchParams::default() };
        self.metrics.count_write(kind);
        let result = self.api::<K>().patch_metadata(&target.name, &params, &patch).await;
        self.check_write_result(kind, target, result)
    }

    async fn annotate_claim(&mut self, claim: &Target, annotations: serde_json::Value) -> bool {
        let metadata = serde_json::json!({"annotations": annotations});
        self.patch_metadata::<PersistentVolumeClaim>("PersistentVolumeClaim", claim, metadata).await
    }

    /// Cancels a volume expansion by lowering the PVC's storage request to `size`. Returns whether that
    /// succeeded.
    ///
    /// Kubernetes before 1.32 rejects the change. In that case the larger request stays, and the operator
    /// does not retry.
    async fn cancel_expansion(&mut self, target: &Target, size: &str) -> bool {
        let is_withdrawn = self.expand_volume(target, size).await;
        if let Some(Rejection { object, message }) = self.outcome.rejected_expansion.take() {
            tracing::warn!(
                object,
                message,
                "failed to cancel the volume expansion; the PVC keeps the larger request"
            );
            self.annotate_claim(target, serde_json::json!({names::REQUESTED_SIZE_ANNOTATION: null})).await;
        }
        is_withdrawn
    }

    async fn expand_volume(&mut self, target: &Target, size: &str) -> bool {
        let patch = serde_json::json!({
            "metadata": {
                "uid": target.uid,
                "resourceVersion": target.resource_version,
                "annotations": {names::REQUESTED_SIZE_ANNOTATION: size},
            },
            "spec": {"resources": {"requests": {"storage": size}}},
        });
        let params = PatchParams { field_manager: Some(names::OPERATOR.into()), ..PatchParams::default() };
        self.metrics.count_write("PersistentVolumeClaim");
        let claims = self.api::<PersistentVolumeClaim>();
        let result = claims.patch(&target.name, &params, &Patch::Merge(patch)).await;
        if let Some(message) = result.as_ref().err().and_then(rejection_message) {
            let object = format!("PersistentVolumeClaim {}", target.name);
            self.outcome.rejected_expansion = Some(Rejection { object, message });
            return false;
        }
        self.check_write_result("PersistentVolumeClaim", target, result)
    }
}

/// Generates a password of 256 random bits, encoded as hexadecimal digits.
fn generate_password() -> Result<String, Error> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|error| {
        Error::Bug(format!("cannot get random numbers from the operating system: {error}"))
    })?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}
