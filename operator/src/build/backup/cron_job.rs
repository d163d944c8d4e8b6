//! CronJob that takes the backups.

use contract::ports;
use k8s_openapi::{
    api::batch::v1::{CronJob, CronJobSpec, JobSpec, JobTemplateSpec},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};

use super::{
    metadata_of,
    pod::{self, Task},
};
use crate::{
    build::volumes,
    names,
    node_tls::NODE_NAME,
    validate::{Backup, Room},
};

const CERTIFICATES_VOLUME: &str = "certificates";
const CERTIFICATES_DIRECTORY: &str = "/etc/chat-backup";
/// Long enough for the only node of a room to restart.
const WAIT_FOR_NODE: &str = "2m";
/// The node that sends a backup may stop meanwhile.
const RETRIES: i32 = 2;

pub(super) fn build(room: &Room, backup: &Backup, has_nodes: bool) -> CronJob {
    let Backup { spec, keep_for, timeout } = backup;
    let name = names::backup(&room.name);
    let mut args = vec![
        "backup".to_owned(),
        format!("{name}.{}.svc:{}", room.namespace, ports::CONTROL),
        format!("--to={}", pod::folder(&spec.to, &room.namespace, &room.name)),
        format!("--label={}", names::short_uid(&room.owner.uid)),
        format!("--keep={}", spec.keep),
        format!("--certificates={CERTIFICATES_DIRECTORY}"),
        format!("--name={NODE_NAME}"),
        format!("--wait={WAIT_FOR_NODE}"),
    ];
    args.extend(keep_for.map(|keep_for| format!("--keep-for={keep_for}")));
    let task = Task {
        args,
        place: &spec.to,
        only_reads: false,
        resources: spec.resources.as_ref(),
        env: Vec::new(),
        volumes: vec![volumes::secret(
            CERTIFICATES_VOLUME,
            &names::backup_secret(&room.name, &room.identity),
        )],
        mounts: vec![volumes::read_only(CERTIFICATES_VOLUME, CERTIFICATES_DIRECTORY)],
        // The pod of a failed attempt stays, and says why.
        restart_policy: "Never",
    };
    let job = JobSpec {
        backoff_limit: Some(RETRIES),
        active_deadline_seconds: i64::try_from(timeout.as_secs()).ok(),
        template: pod::template(room, task),
        ..JobSpec::default()
    };
    CronJob {
        metadata: metadata_of(room, name),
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
                    ..ObjectMeta::default()
                }),
                spec: Some(job),
            },
            starting_deadline_seconds: None,
        },
        status: None,
    }
}
