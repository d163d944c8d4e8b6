//! Plans the objects that take backups, and the restore.

use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::batch::v1::Job;
use kube::Resource;

use super::{Target, change};
use crate::{
    build::{self, backup::BackupObjects},
    jobs,
    observe::{JobRun, Observed},
    pods, restore,
    validate::Room,
};

/// Time in which Kubernetes ends a Job whose container has succeeded.
const ENDS_WITHIN: SignedDuration = SignedDuration::from_mins(1);

#[derive(Clone, Debug, Default, PartialEq)]
pub struct BackupPlan {
    pub write: BackupObjects,
    pub delete_cron_job: Option<Target>,
    pub delete_service: Option<Target>,
    pub delete_network_policy: Option<Target>,
    pub delete_backup_job: Option<Target>,
    pub delete_restore_job: Option<Target>,
}

/// Whether the room must not get nodes yet. A restore that is no longer wanted may still be writing.
pub fn holds_nodes(room: &Room, observed: &Observed) -> bool {
    let has_nodes = observed.objects.stateful_set.is_some() || observed.objects.deployment.is_some();
    let writes = observed
        .backups
        .restore
        .as_ref()
        .is_some_and(|run| !run.has_succeeded() && !jobs::has_ended(&run.job));
    room.pending_restore.is_some() || (writes && !has_nodes)
}

pub(super) fn plan(room: &Room, observed: &Observed, replicas: i32, now: Timestamp) -> BackupPlan {
    let desired = build::backup::objects(room, replicas > 0 && !holds_nodes(room, observed));
    let (found, mutations) = (&observed.backups.objects, &observed.mutations);
    // The Job's pod would keep a volume that is to go.
    let claim_goes = observed.claims.iter().any(|claim| restore::is_going(claim, Some(&room.owner.uid)));
    // A Job cannot be changed. One that has succeeded stays until the status has its result.
    let is_outdated = |job: &&Arc<Job>| match &desired.restore_job {
        Some(desired) => {
            claim_goes
                || jobs::has_ended(job)
                || build::template_hash(&job.metadata) != build::template_hash(&desired.metadata)
        }
        None => {
            !(room.is_restore_unrecorded
                && observed.backups.restore.as_ref().is_some_and(JobRun::has_succeeded))
        }
    };
    let may_restore = found.restore_job.is_none() && !claim_goes;
    let stuck_run = observed.backups.runs.iter().find(|run| never_ends(run, room, now));
    BackupPlan {
        delete_cron_job: unwanted(desired.cron_job.as_ref(), found.cron_job.as_ref()),
        delete_service: unwanted(desired.service.as_ref(), found.service.as_ref()),
        delete_network_policy: unwanted(desired.network_policy.as_ref(), found.network_policy.as_ref()),
        delete_restore_job: unwanted(None, found.restore_job.as_ref().filter(is_outdated)),
        delete_backup_job: unwanted(None, stuck_run.map(|run| &run.job)),
        write: BackupObjects {
            cron_job: change(desired.cron_job, mutations, found.cron_job.as_ref()),
            service: change(desired.service, mutations, found.service.as_ref()),
            network_policy: change(desired.network_policy, mutations, found.network_policy.as_ref()),
            restore_job: desired.restore_job.filter(|_| may_restore),
            restore_claim: desired.restore_claim.filter(|_| observed.claims.is_empty()),
        },
    }
}

/// Whether a Job has its result, but a sidecar or a pod on a dead Kubernetes node keeps it running, and with it the
/// CronJob from starting the next one.
fn never_ends(run: &JobRun, room: &Room, now: Timestamp) -> bool {
    let finished = run
        .pods
        .iter()
        .filter_map(pods::last_exit)
        .filter_map(|ended| Some(ended.finished_at.as_ref()?.0))
        .max();
    let is_recorded = run.has_succeeded() && room.last_backup_job == run.job.metadata.name;
    let lingers = is_recorded && finished.is_some_and(|at| at + ENDS_WITHIN <= now);
    let is_lost = jobs::is_failing(&run.job) && run.pods.iter().any(|pod| pods::is_lost(pod, now));
    !jobs::has_ended(&run.job) && (lingers || is_lost)
}

fn unwanted<K: Resource>(desired: Option<&Arc<K>>, found: Option<&Arc<K>>) -> Option<Target> {
    let found = found.filter(|found| desired.is_none() && found.meta().deletion_timestamp.is_none())?;
    Some(Target::of(found.as_ref()))
}
