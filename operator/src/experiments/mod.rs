//! Controller for ChatExperiments. Each experiment gets a Job that runs `chatctl`, which creates the rooms,
//! generates client load, and reports its progress in the experiment's status.

mod objects;
mod status;

use std::{sync::Arc, time::Duration};

use futures::{FutureExt, StreamExt, future::BoxFuture, future::Shared};
use k8s_openapi::{
    api::{
        batch::v1::Job,
        core::v1::{Pod, ServiceAccount},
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

pub use status::{Phase, write as write_status};

use crate::{
    api::ChatExperiment,
    backoff, controller,
    error::{Error, rejection_message},
    jobs, names,
    observe::{managed_by_another, refused_pods},
    pods,
    scope_controller::log_reconcile_result,
    watch_scope::WatchScope,
};

/// Interval between attempts to list ChatExperiments at startup. Their CRD is newer than the ChatRoom CRD and
/// may be installed later.
const CRD_POLL_INTERVAL: Duration = Duration::from_secs(30);
/// Interval at which a new experiment is reconciled until its pod starts reporting progress.
const STARTUP_POLL_INTERVAL: Duration = Duration::from_secs(3);
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// A ChatExperiment that may have failed to deserialize. The guard keeps one malformed object from blocking
/// all other experiments.
type StoredExperiment = DeserializeGuard<ChatExperiment>;

/// Configuration of the pods that run experiments.
#[derive(Clone, Debug)]
pub struct RunnerConfig {
    /// Container image that contains `chatctl`.
    pub image: String,
    /// Name of the role that grants the experiment pods their permissions. It is a Role in each watched
    /// namespace, or a ClusterRole if the operator watches all namespaces.
    pub role: String,
}

struct Context {
    /// Context of the ChatRoom controller that watches the same namespaces.
    rooms: Arc<controller::Context>,
    runner: RunnerConfig,
    has_cluster_role: bool,
}

/// Runs the ChatExperiment controller for the namespaces in `scope` until `stopped` resolves.
pub async fn run(
    rooms: Arc<controller::Context>,
    scope: &WatchScope,
    runner: RunnerConfig,
    stopped: Shared<BoxFuture<'static, ()>>,
) {
    let client = rooms.client.clone();
    let experiments = scope.api::<StoredExperiment>(&client);
    tokio::select! {
        () = stopped.clone() => return,
        () = wait_until_listable(&experiments) => {}
    }
    let experiment_jobs = watcher::Config::default().labels(names::EXPERIMENT_LABEL);
    let context = Arc::new(Context { rooms, runner, has_cluster_role: *scope == WatchScope::AllNamespaces });
    Controller::new(experiments, watcher::Config::default())
        .owns(scope.api::<Job>(&client), experiment_jobs)
        .graceful_shutdown_on(stopped)
        .run(
            |experiment, context| reconcile(experiment, context).boxed(),
            |_, _, _| Action::requeue(backoff::with_jitter(RETRY_AFTER)),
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
        tracing::debug!(%error, "there are no experiments: their CRD or the permission is missing");
        tokio::time::sleep(CRD_POLL_INTERVAL).await;
    }
}

async fn reconcile(stored: Arc<StoredExperiment>, context: Arc<Context>) -> Result<Action, Error> {
    let controller::Context { client, caches, metrics, .. } = context.rooms.as_ref();
    if let Some(other) = managed_by_another(caches, &stored.namespace().unwrap_or_default()).await {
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
                "this operator cannot read the experiment"
            );
            return Ok(Action::await_change());
        }
    };
    let namespace = experiment.namespace().unwrap_or_default();
    if experiment.metadata.deletion_timestamp.is_some() {
        return Ok(Action::await_change());
    }
    let cluster = NamespacedClient { client: &context.rooms.client, namespace: &namespace };
    let name = experiment.name_any();
    let generation = experiment.metadata.generation.unwrap_or_default();
    let job_name = names::experiment_job(&name, generation);
    let current = cluster.prune_jobs_except(&name, &job_name).await?;
    let status = experiment.status.as_ref().filter(|status| status.observed_generation == generation);
    let failed_job = current.as_ref().filter(|job| jobs::failure_message(job).is_some());
    if status.is_some_and(status::is_finished) {
        // The rooms are deleted only after the status is final, so that the failure is reported even if the
        // deletion fails.
        if let Some(job) = failed_job {
            cluster.delete_rooms(job, &context.rooms.caches).await?;
        }
        return Ok(Action::await_change());
    }
    let Some(job) = current else {
        let reported = match cluster.start(experiment, context).await {
            Ok(()) => Phase::Starting(format!("the pod of Job {job_name} is starting")),
            // The cause may be a quota or an admission policy. Both can change, so keep retrying.
            Err(StartError::Rejected(why)) => Phase::Starting(why),
            Err(StartError::Other(error)) => return Err(error),
        };
        cluster.report_phase(experiment, reported).await?;
        return Ok(Action::requeue(STARTUP_POLL_INTERVAL));
    };
    if let Some(why) = jobs::failure_message(&job) {
        let logs = crate::reason::kubectl_command(&namespace, &format!("logs job/{job_name}"));
        let failed = Phase::Failed(format!("the Job {job_name} ended early ({why}): {logs} may say more"));
        cluster.report_phase(experiment, failed).await?;
        return Ok(Action::await_change());
    }
    if status.is_some_and(|status| status.summary != status::STARTING) {
        return Ok(Action::await_change());
    }
    if let Some(problem) = cluster.find_pod_problem(&job).await? {
        cluster.report_phase(experiment, Phase::Starting(problem)).await?;
    }
    Ok(Action::requeue(STARTUP_POLL_INTERVAL))
}

enum StartError {
    /// The API server rejected an object, and would reject the same request again. Holds the message for the
    /// status.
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

    /// Deletes the experiment's Jobs that belong to earlier versions of its spec, and returns the Job called
    /// `name` if it exists. The rooms of a deleted Job are garbage-collected with it.
    async fn prune_jobs_except(&self, experiment: &str, name: &str) -> Result<Option<Job>, Error> {
        let of_experiment =
            ListParams::default().labels(&format!("{}={experiment}", names::EXPERIMENT_LABEL));
        let jobs = self.api::<Job>();
        let found = jobs.list(&of_experiment).await;
        let found = found.map_err(|source| Error::read("Jobs of ChatExperiment", experiment, source))?;
        let (current, outdated): (Vec<_>, Vec<_>) =
            found.items.into_iter().partition(|job| job.name_any() == name);
        for job in outdated.iter().filter(|job| job.metadata.deletion_timestamp.is_none()) {
            let deleted = jobs.delete(&job.name_any(), &DeleteParams::background()).await;
            deleted.map_err(|source| Error::write("Job", &job.name_any(), source))?;
        }
        Ok(current.into_iter().next())
    }

    /// Deletes the rooms owned by a Job whose pod was killed before it could clean up. The Job is kept so
    /// that its logs stay available.
    async fn delete_rooms(&self, job: &Job, caches: &crate::observe::Caches) -> Result<(), Error> {
        let rooms = caches.rooms.state();
        let is_owned_by_job = |room: &&Arc<crate::observe::StoredRoom>| {
            room.owner_references().iter().any(|owner| Some(&owner.uid) == job.metadata.uid.as_ref())
        };
        for room in rooms.iter().filter(is_owned_by_job) {
            let same_uid = kube::api::Preconditions { uid: room.uid(), resource_version: None };
            let params = DeleteParams::background().preconditions(same_uid);
            match self.api::<crate::api::ChatRoom>().delete(&room.name_any(), &params).await {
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
        if let Some(problem) = found.iter().find_map(pods::problem) {
            return Ok(Some(problem.detail.message));
        }
        if !found.is_empty() {
            return Ok(None);
        }
        let why = refused_pods::last_failure_message(self.client, self.namespace, job).await?;
        Ok(why.map(|why| {
            format!("Kubernetes creates no pod for Job {name}: {why}; spec.load.resources may help")
        }))
    }

    async fn start(&self, experiment: &ChatExperiment, context: &Context) -> Result<(), StartError> {
        self.apply::<ServiceAccount>(&objects::service_account(experiment)).await?;
        let binding = objects::role_binding(experiment, &context.runner.role, context.has_cluster_role);
        self.apply::<RoleBinding>(&binding).await?;
        self.apply(&objects::network_policy(experiment)).await?;
        let job = objects::job(experiment, &context.runner.image, &context.rooms.defaults);
        match self.api::<Job>().create(&PostParams::default(), &job).await {
            Ok(_) => Ok(()),
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
            Err(error) => Err(to_start_error("Job", &job.name_any(), error)),
        }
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

    /// Writes `phase` to the experiment's status. A conflict is ignored, because the change that caused it
    /// triggers another reconcile.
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
