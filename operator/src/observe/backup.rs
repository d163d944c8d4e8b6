//! The observed state of a room's backups and of its restore.
//!
//! The pods of these Jobs lack the room's label, since earlier operators take all pods with it for nodes. So no cache
//! has them: they are read while a Job has something to tell.

use std::sync::Arc;

use contract::backup::Report;
use jiff::Timestamp;
use k8s_openapi::api::{
    batch::v1::{CronJob, Job},
    core::v1::Pod,
};
use kube::{Api, ResourceExt, api::ListParams};

use super::{Caches, Lookup, refused_pods};
use crate::{api::ChatRoom, build::backup::BackupObjects, cron, error::Error, jobs, names, pods};

#[derive(Clone, Debug, Default)]
pub struct ObservedBackups {
    pub objects: BackupObjects,
    /// Jobs that take a backup, oldest first; without those that the status has left behind.
    pub runs: Vec<JobRun>,
    /// Whether `runs` may lack Jobs, since the operator has just started.
    pub is_incomplete: bool,
    /// Whether the time of a run has come, and Kubernetes has not created its Job.
    pub awaits_job: bool,
    /// Why Kubernetes cannot create that Job.
    pub job_refusal: Option<String>,
    /// The Job of `objects.restore_job`.
    pub restore: Option<JobRun>,
}

/// A Job with its pods.
#[derive(Clone, Debug, Default)]
pub struct JobRun {
    pub job: Arc<Job>,
    /// Oldest first.
    pub pods: Vec<Pod>,
    /// Why Kubernetes creates no pod for it.
    pub refusal: Option<String>,
}

impl JobRun {
    /// Whether the work is done. The Job itself never ends while a sidecar runs, or a pod is on a dead Kubernetes node.
    pub fn has_succeeded(&self) -> bool {
        jobs::is_complete(&self.job) || self.report().is_some()
    }

    /// The report of the pod that succeeded.
    pub fn report(&self) -> Option<Report> {
        let ends = self.pods.iter().filter_map(pods::last_exit);
        ends.filter(|ended| ended.exit_code == 0)
            .find_map(|ended| serde_json::from_str(ended.message.as_ref()?).ok())
    }
}

impl ObservedBackups {
    /// Whether a pod may change, which no watch reports.
    pub fn is_running(&self) -> bool {
        self.runs.iter().chain(&self.restore).any(|run| !jobs::has_ended(&run.job))
    }
}

pub(super) async fn observe(lookup: &mut Lookup<'_>, caches: &Caches) -> Result<ObservedBackups, Error> {
    let room = lookup.room;
    let name = room.name_any();
    let (backup, restore) = (names::backup(&name), names::restore_job(&name));
    let backs_up = room.spec.backup.is_some();
    let restores = crate::restore::is_unrecorded(room);
    let objects = BackupObjects {
        cron_job: lookup.optional(&caches.cron_jobs, &backup, backs_up).await?,
        service: lookup.optional(&caches.services, &backup, backs_up || restores).await?,
        network_policy: lookup.optional(&caches.network_policies, &backup, backs_up || restores).await?,
        restore_job: lookup.optional(&caches.jobs.cache, &restore, restores).await?,
        restore_claim: None,
    };
    let is_incomplete = !caches.has_jobs();
    let all = caches.jobs.of_room(&room.namespace().unwrap_or_default(), &name);
    let cron_job = objects.cron_job.as_ref().filter(|_| backs_up).and_then(|cron_job| cron_job.uid());
    let is_scheduled =
        |job: &Job| job.owner_references().iter().any(|owner| Some(&owner.uid) == cron_job.as_ref());
    let mut news: Vec<_> =
        all.iter().map(|job| job.unpack()).filter(|job| is_scheduled(job) && is_news(job, room)).collect();
    news.sort_by_key(ResourceExt::creation_timestamp);
    let mut runs = Vec::new();
    for job in news {
        runs.push(with_pods(lookup, job.into()).await?);
    }
    let restore = match &objects.restore_job {
        Some(job) => Some(with_pods(lookup, Arc::clone(job)).await?),
        None => None,
    };
    let awaited = objects.cron_job.as_deref().and_then(|cron_job| Some((cron_job, awaited_run(cron_job)?)));
    let mut job_refusal = None;
    if let Some((cron_job, since)) = awaited {
        let namespace = room.namespace().unwrap_or_default();
        let event = refused_pods::last_failure(lookup.client, &namespace, cron_job).await?;
        let event = event.filter(|event| event.last_timestamp.as_ref().is_some_and(|at| at.0 >= since));
        job_refusal = event.and_then(|event| event.message);
    }
    let awaits_job = awaited.is_some();
    Ok(ObservedBackups { objects, runs, is_incomplete, awaits_job, job_refusal, restore })
}

/// The time of a run that should have a Job by now.
fn awaited_run(cron_job: &CronJob) -> Option<Timestamp> {
    let mut active = cron_job.status.iter().flat_map(|status| status.active.iter().flatten());
    cron::pending_run(cron_job).filter(|at| *at <= Timestamp::now() && active.next().is_none())
}

/// Whether a Job runs, or has ended after the last good backup was taken, and did not take it.
fn is_news(job: &Job, room: &ChatRoom) -> bool {
    let Some(last) = room.status.as_ref().and_then(|status| status.last_backup.as_ref()) else { return true };
    // People give the next Job the name of the last one.
    let is_last =
        job.name_any() == last.job && job.creation_timestamp().is_some_and(|at| at <= last.taken_at);
    // A clock may have been ahead.
    let is_later = |ended| ended >= last.taken_at.0 || last.taken_at.0 > Timestamp::now();
    jobs::ended_at(job).is_none_or(|ended| !is_last && is_later(ended))
}

async fn with_pods(lookup: &Lookup<'_>, job: Arc<Job>) -> Result<JobRun, Error> {
    let namespace = job.namespace().unwrap_or_default();
    let of_job =
        ListParams::default().labels(&format!("{}={}", jobs::UID_LABEL, job.uid().unwrap_or_default()));
    let listed = Api::<Pod>::namespaced(lookup.client.clone(), &namespace).list(&of_job).await;
    let mut pods = listed.map_err(|source| Error::read("pods of Job", &job.name_any(), source))?.items;
    pods.sort_by_key(ResourceExt::creation_timestamp);
    let refusal = if pods.is_empty() && !jobs::is_complete(&job) {
        refused_pods::of(lookup.client, &namespace, job.as_ref()).await?
    } else {
        None
    };
    Ok(JobRun { job, pods, refusal })
}
