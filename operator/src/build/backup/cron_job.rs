//! CronJob that takes the backups.

use contract::duration::Span;
use k8s_openapi::{
    api::batch::v1::{CronJob, CronJobSpec, JobSpec, JobTemplateSpec},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};

use super::{
    metadata_of,
    pod::{self, NodeAccess, Task},
};
use crate::{
    build::hash,
    names,
    validate::{Backup, Room},
};

pub const KEEP_FLAG: &str = "--keep=";
pub const KEEP_FOR_FLAG: &str = "--keep-for=";

/// Time for which an attempt waits before it fails and says why. Long enough for the only node of a room, or a server
/// of S3, to restart.
const WAIT_SECONDS: u64 = 120;

pub(super) fn build(room: &Room, backup: &Backup, has_nodes: bool) -> CronJob {
    let Backup { spec, keep_for, timeout, recipients, label, lowered, .. } = backup;
    let name = names::backup(&room.name);
    let NodeAccess { address, flags: [certificates, node_name], volume, mount } = NodeAccess::of(room);
    let mut args = vec![
        "backup".to_owned(),
        address,
        format!("--to={}", pod::folder(&spec.to, &room.namespace, &room.name)),
        format!("--label={label}"),
        format!("{KEEP_FLAG}{}", spec.keep),
        certificates,
        node_name,
        format!("--wait={}", Span::from_secs(WAIT_SECONDS.min(timeout.as_secs() / 2))),
    ];
    args.extend(keep_for.map(|keep_for| format!("{KEEP_FOR_FLAG}{keep_for}")));
    // Flags and no variables: an older image must refuse them, and not store a plain backup.
    args.extend(recipients.iter().map(|key| format!("--recipient={key}")));
    let task = Task {
        args,
        place: &spec.to,
        only_reads: false,
        resources: spec.resources.as_ref(),
        env: Vec::new(),
        volumes: vec![volume],
        mounts: vec![mount],
        // Beside a sidecar a pod never fails, so the Job would start no second one.
        restart_policy: "OnFailure",
    };
    let job = JobSpec {
        // The deadline alone ends the attempts.
        backoff_limit: Some(i32::MAX),
        active_deadline_seconds: i64::try_from(timeout.as_secs()).ok(),
        template: pod::template(room, task),
        ..JobSpec::default()
    };
    let mut metadata = metadata_of(room, name);
    metadata.annotations =
        lowered.clone().map(|text| [(names::LOWERED_RETENTION_ANNOTATION.into(), text)].into());
    CronJob {
        metadata,
        spec: CronJobSpec {
            schedule: spec.schedule.trim().to_owned(),
            time_zone: Some(spec.time_zone.clone()),
            // Kubernetes makes up for a missed backup when nodes run again.
            suspend: Some(spec.suspend || !has_nodes),
            concurrency_policy: Some("Forbid".into()),
            successful_jobs_history_limit: Some(1),
            failed_jobs_history_limit: Some(1),
            job_template: JobTemplateSpec {
                metadata: Some(ObjectMeta {
                    labels: Some(names::backup_labels(&room.name)),
                    annotations: Some(
                        [
                            (names::TEMPLATE_ANNOTATION.into(), hash(&job)),
                            (names::DESTINATION_ANNOTATION.into(), spec.to.describe()),
                        ]
                        .into(),
                    ),
                    ..ObjectMeta::default()
                }),
                spec: Some(job),
            },
            starting_deadline_seconds: None,
        },
        status: None,
    }
}
