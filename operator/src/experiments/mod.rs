//! Controller for ChatExperiments. Each experiment gets a Job that runs `chatctl`, which creates the rooms,
//! generates client load, and reports its progress in the experiment's status.

mod objects;

use std::{sync::Arc, time::Duration};

use api::{
    ChatExperiment,
    experiment_status::{self, Phase, write_status},
    names,
};
use futures::{FutureExt, StreamExt, future::BoxFuture, future::Shared};
use k8s_openapi::{
    api::{
        batch::v1::Job,
        core::v1::{ConfigMap, Pod, ServiceAccount},
        rbac::v1::RoleBinding,
    },
    jiff::Timestamp,
};
use kube::{
    Api, Client, Resource, ResourceExt,
    api::{DeleteParams, ListParams, Patch, PatchParams, PostParams},
    core::{DeserializeGuard, NamespaceResourceScope},
    runtime::{Controller, controller::Action, watcher},
};
use serde::Serialize;
use workloads::{jobs, pods};

use crate::{
    kubernetes::{
        backoff,
        error::{Error, log_reconcile_result, rejection_message},
        watch_scope::WatchScope,
    },
    reconcile::{
        self,
        observe::{creation_errors, find_other_operator},
    },
};

/// Interval between attempts to list ChatExperiments at startup. The ChatExperiment CRD may be installed
/// after the operator has started.
const CRD_POLL_INTERVAL: Duration = Duration::from_secs(30);
/// Requeue interval for an experiment whose pod has not reported any progress yet.
const STARTUP_POLL_INTERVAL: Duration = Duration::from_secs(3);
/// Delay before a failed reconcile is retried.
const ERROR_REQUEUE_DELAY: Duration = Duration::from_secs(10);

/// A ChatExperiment, or the error from deserializing it. This keeps one malformed object from blocking all
/// other experiments.
type StoredExperiment = DeserializeGuard<ChatExperiment>;

/// Configuration of the pods that run experiments.
#[derive(Clone, Debug)]
pub struct RunnerConfig {
    /// Container image that contains `chatctl`.
    pub image: String,
    /// Name of the RBAC role that is bound to the experiment pods.
    ///
    /// It is a ClusterRole if the operator watches all namespaces, and a Role otherwise.
    pub role: String,
}

struct Context {
    /// Context of the ChatRoom controller that watches the same namespaces.
    room_context: Arc<reconcile::Context>,
    runner: RunnerConfig,
    has_cluster_role: bool,
}

/// Runs the ChatExperiment controller for the namespaces in `scope` until `stopped` resolves.
pub async fn run(
    room_context: Arc<reconcile::Context>,
    scope: &WatchScope,
    runner: RunnerConfig,
    stopped: Shared<BoxFuture<'static, ()>>,
) {
    let client = room_context.client.clone();
    let experiments = scope.api::<StoredExperiment>(&client);
    tokio::select! {
        () = stopped.clone() => return,
        () = wait_until_listable(&experiments) => {}
    }
    let experiment_jobs = watcher::Config::default().labels(names::EXPERIMENT_LABEL);
    let context =
        Arc::new(Context { room_context, runner, has_cluster_role: *scope == WatchScope::AllNamespaces });
    Controller::new(experiments, watcher::Config::default())
        .owns(scope.api::<Job>(&client), experiment_jobs)
        .graceful_shutdown_on(stopped)
        .run(
            |experiment, context| reconcile(experiment, context).boxed(),
            |_, _, _| Action::requeue(backoff::with_jitter(ERROR_REQUEUE_DELAY)),
            context,
        )
        .for_each(|result| {
            log_reconcile_result(result);
            futures::future::ready(())
        })
        .await;
}

/// Waits until listing ChatExperiments succeeds, which requires both the CRD and the RBAC permission.
async fn wait_until_listable(experiments: &Api<StoredExperiment>) {
    while let Err(error) = experiments.list_metadata(&ListParams::default().limit(1)).await {
        tracing::debug!(%error, "cannot list ChatExperiments; their CRD or the RBAC permission may be missing");
        tokio::time::sleep(CRD_POLL_INTERVAL).await;
    }
}

async fn reconcile(stored: Arc<StoredExperiment>, context: Arc<Context>) -> Result<Action, Error> {
    let reconcile::Context { client, caches, metrics, .. } = context.room_context.as_ref();
    if let Some(other) = find_other_operator(caches, &stored.namespace().unwrap_or_default()).await {
        return Ok(Action::requeue(other.abandoned_in));
    }
    metrics
        .outdated_crds
        .reconcile_if_current(client, stored, |complete| reconcile_stored(complete, &context))
        .await
}

async fn reconcile_stored(stored: Arc<StoredExperiment>, context: &Context) -> Result<Action, Error> {
    let experiment = match &stored.0 {
        Ok(experiment) => experiment,
        Err(invalid) => {
            tracing::warn!(
                experiment = stored.name_any(),
                error = invalid.error,
                "ignoring a ChatExperiment that this operator version cannot deserialize"
            );
            return Ok(Action::await_change());
        }
    };
    let namespace = experiment.namespace().unwrap_or_default();
    if experiment.metadata.deletion_timestamp.is_some() {
        return Ok(Action::await_change());
    }
    let cluster = NamespacedClient { client: &context.room_context.client, namespace: &namespace };
    let name = experiment.name_any();
    let generation = experiment.metadata.generation.unwrap_or_default();
    let job_name = names::experiment_job(&name, generation);
    let current = cluster.prune_jobs_except(&name, &job_name).await?;
    let status = experiment.status.as_ref().filter(|status| status.observed_generation == generation);
    let failed_job = current.as_ref().filter(|job| jobs::failure_message(job).is_some());
    if status.is_some_and(experiment_status::is_finished) {
        // The rooms are deleted only after the status is final, so that the failure is reported even if the
        // deletion fails.
        if let Some(job) = failed_job {
            cluster.delete_rooms(job, &context.room_context.caches).await?;
        }
        return Ok(Action::await_change());
    }
    let Some(job) = current else {
        if status.is_some_and(|status| status.summary == experiment_status::RUNNING) {
            // The Job may have failed and expired while no operator was running.
            let message = format!(
                "Job {job_name} was deleted before the experiment finished. To run the experiment again, \
                 recreate the ChatExperiment or change its spec"
            );
            cluster.report_phase(experiment, Phase::Failed(message)).await?;
            return Ok(Action::await_change());
        }
        let reported = match cluster.start(experiment, context).await {
            Ok(()) => Phase::Starting(format!("waiting for the pod of Job {job_name} to start")),
            // The cause may be a quota or an admission policy. Both can change, so keep retrying.
            Err(StartError::Rejected(why)) => Phase::Starting(why),
            Err(StartError::Other(error)) => return Err(error),
        };
        cluster.report_phase(experiment, reported).await?;
        return Ok(Action::requeue(STARTUP_POLL_INTERVAL));
    };
    if let Some(why) = jobs::failure_message(&job) {
        let logs = api::reason::kubectl_command(&namespace, &format!("logs job/{job_name}"));
        let failed = Phase::Failed(format!("Job {job_name} failed: {why}. For details, run {logs}"));
        cluster.report_phase(experiment, failed).await?;
        return Ok(Action::await_change());
    }
    if status.is_some_and(|status| status.summary != experiment_status::STARTING) {
        return Ok(Action::await_change());
    }
    if let Some(problem) = cluster.find_pod_problem(&job).await? {
        cluster.report_phase(experiment, Phase::Starting(problem)).await?;
    }
    Ok(Action::requeue(STARTUP_POLL_INTERVAL))
}

enum StartError {
    /// One of the experiment's objects cannot be created. Contains the message to show in the status.
    Rejected(String),
    Other(Error),
}

/// Kubernetes client scoped to the namespace of an experiment.
struct NamespacedClient<'a> {
    client: &'a Client,
    namespace: &'a str,
}

impl NamespacedClient<'_> {
    fn api<K: Resource<DynamicType = (), Scope = NamespaceResourceScope>>(&self) -> Api<K> {
        Api::namespaced(self.client.clone(), self.namespace)
    }

    /// Deletes all Jobs of an experiment except `current_name`, and returns that Job if it exists.
    ///
    /// The deleted Jobs were created for earlier generations of the spec. Their ChatRooms are
    /// garbage-collected with them.
    async fn prune_jobs_except(&self, experiment: &str, current_name: &str) -> Result<Option<Job>, Error> {
        let of_experiment =
            ListParams::default().labels(&format!("{}={experiment}", names::EXPERIMENT_LABEL));
        let jobs = self.api::<Job>();
        let found = jobs.list(&of_experiment).await;
        let found = found.map_err(|source| Error::read("Jobs of ChatExperiment", experiment, source))?;
        let (current, outdated): (Vec<_>, Vec<_>) =
            found.items.into_iter().partition(|job| job.name_any() == current_name);
        for job in outdated.iter().filter(|job| job.metadata.deletion_timestamp.is_none()) {
            let deleted = jobs.delete(&job.name_any(), &DeleteParams::background()).await;
            deleted.map_err(|source| Error::write("Job", &job.name_any(), source))?;
        }
        Ok(current.into_iter().next())
    }

    /// Deletes the ChatRooms that `job` owns.
    ///
    /// This cleans up after an experiment pod that was killed. The Job is kept so that its logs stay
    /// available.
    async fn delete_rooms(&self, job: &Job, caches: &crate::reconcile::observe::Caches) -> Result<(), Error> {
        let rooms = caches.rooms.state();
        let is_owned_by_job = |room: &&Arc<crate::kubernetes::rooms::StoredRoom>| {
            room.owner_references().iter().any(|owner| Some(&owner.uid) == job.metadata.uid.as_ref())
        };
        for room in rooms.iter().filter(is_owned_by_job) {
            let same_uid = kube::api::Preconditions { uid: room.uid(), resource_version: None };
            let params = DeleteParams::background().preconditions(same_uid);
            match self.api::<api::ChatRoom>().delete(&room.name_any(), &params).await {
                Ok(_) => {}
                Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => {}
                Err(error) => return Err(Error::write("ChatRoom", &room.name_any(), error)),
            }
        }
        Ok(())
    }

    /// Returns the reason why the Job's pod is not running, or `None` if no problem is known.
    async fn find_pod_problem(&self, job: &Job) -> Result<Option<String>, Error> {
        let name = job.name_any();
        let of_job = ListParams::default().labels(&format!("{}={name}", objects::JOB_NAME_LABEL));
        let found = self.api::<Pod>().list(&of_job).await;
        let found = found.map_err(|source| Error::read("pods of Job", &name, source))?.items;
        if let Some(problem) = found.iter().find_map(pods::find_problem) {
            return Ok(Some(problem.detail.message));
        }
        if !found.is_empty() {
            return Ok(None);
        }
        let why = creation_errors::last_failure_message(self.client, self.namespace, job).await?;
        Ok(why.map(|why| {
            format!(
                "Kubernetes cannot create the pod of Job {name}: {why}. If a quota or LimitRange is the cause, \
                 adjust spec.load.resources, or the resources in spec.loads"
            )
        }))
    }

    async fn start(&self, experiment: &ChatExperiment, context: &Context) -> Result<(), StartError> {
        self.check_results_name(&experiment.name_any()).await?;
        self.apply::<ServiceAccount>(&objects::service_account(experiment)).await?;
        let binding = objects::role_binding(experiment, &context.runner.role, context.has_cluster_role);
        self.apply::<RoleBinding>(&binding).await?;
        self.apply(&objects::network_policy(experiment)).await?;
        let job = objects::job(experiment, &context.runner.image, &context.room_context.defaults);
        match self.api::<Job>().create(&PostParams::default(), &job).await {
            Ok(_) => Ok(()),
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
            Err(error) => Err(to_start_error("Job", &job.name_any(), error)),
        }
    }

    /// Fails if an unrelated ConfigMap has the name of the experiment's results. The experiment would become its owner.
    async fn check_results_name(&self, experiment: &str) -> Result<(), StartError> {
        let name = names::experiment_results(experiment);
        let found = self.api::<ConfigMap>().get_metadata_opt(&name).await;
        let found = found.map_err(|source| StartError::Other(Error::read("ConfigMap", &name, source)))?;
        if found.is_some_and(|found| {
            found.labels().get(names::EXPERIMENT_LABEL).map(String::as_str) != Some(experiment)
        }) {
            return Err(StartError::Rejected(format!(
                "ConfigMap {name} exists and does not belong to this ChatExperiment: delete that object, or give the \
                 ChatExperiment a different name"
            )));
        }
        Ok(())
    }

    async fn apply<K>(&self, object: &K) -> Result<(), StartError>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
        K: Clone + std::fmt::Debug + Serialize + serde::de::DeserializeOwned,
    {
        let name = object.name_any();
        let params = PatchParams::apply(names::OPERATOR).force();
        let applied = self.api::<K>().patch(&name, &params, &Patch::Apply(object)).await;
        applied.map(drop).map_err(|error| to_start_error(&K::kind(&()), &name, error))
    }

    /// Writes `phase` to the experiment's status.
    ///
    /// Conflicts are ignored, because the conflicting update triggers another reconcile.
    async fn report_phase(&self, experiment: &ChatExperiment, phase: Phase) -> Result<(), Error> {
        let old = experiment.status.clone().unwrap_or_default();
        let progress = match old.observed_generation == experiment.metadata.generation.unwrap_or_default() {
            true => old.progress,
            false => String::new(),
        };
        let written = write_status(self.client, experiment, phase, progress, Timestamp::now()).await;
        match written {
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
            written => written
                .map_err(|source| Error::write("status of ChatExperiment", &experiment.name_any(), source)),
        }
    }
}

fn to_start_error(kind: &str, name: &str, error: kube::Error) -> StartError {
    match rejection_message(&error) {
        Some(why) => StartError::Rejected(format!("{kind} {name} was rejected: {why}")),
        None => StartError::Other(Error::write(kind, name, error)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::ApiServer;

    #[tokio::test]
    async fn experiment_whose_job_was_deleted_does_not_start_again() {
        const KEY: &str = "chatexperiments/rush";
        for (before, after) in [("Running", "Failed"), ("Failed", "Failed"), ("Complete", "Complete")] {
            let experiment = json!({
                "metadata": {"name": "rush", "namespace": "default", "uid": "rush-uid", "generation": 1},
                "spec": {"load": {"stages": []}, "arms": []},
                "status": {"observedGeneration": 1, "summary": before},
            });
            let server = ApiServer::default();
            server.store().objects.insert(KEY.into(), experiment.clone());
            let context = Context {
                room_context: server.start_operator().await.context,
                runner: RunnerConfig { image: "operator:1".into(), role: "runner".into() },
                has_cluster_role: false,
            };
            reconcile_stored(Arc::new(serde_json::from_value(experiment).unwrap()), &context).await.unwrap();
            assert_eq!(server.get(KEY).unwrap()["status"]["summary"], after);
        }
    }
}
