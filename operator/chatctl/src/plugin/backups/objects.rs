//! Builds the Job that lists backups and its NetworkPolicy, using the operator's builders. Performs no I/O.

use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use contract::backup::SEARCH_ROOT_VARIABLE;
use k8s_openapi::{
    api::{
        batch::v1::{Job, JobSpec},
        core::v1::EnvVar,
        networking::v1::NetworkPolicy,
    },
    apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta},
};
use kube::{Resource, ResourceExt};
use operator::{
    api::{BackupLocation, ChatRoom},
    build::backup::{self, pod},
    jobs, names,
    observe::Observed,
    validate::{Defaults, Room, validate},
};
use serde_json::{Value, json};

use super::source::Source;

/// Seconds after which Kubernetes deletes the finished Job. This cleans up if the plugin was killed or lost
/// its connection.
const JOB_TTL_SECONDS: i32 = 60;
/// Time limit of the Job if the command itself has no timeout.
const FALLBACK_JOB_TIMEOUT: Duration = Duration::from_hours(1);

pub(super) struct Objects {
    pub(super) job: Job,
    /// The NetworkPolicy for the Job's pod, if one is needed. It must be passed through
    /// [`scope_policy_to_job`] before it is created.
    pub(super) policy: Option<NetworkPolicy>,
    /// Human-readable location of the backups.
    pub(super) location: String,
}

/// Builds the Job that lists backups, and its NetworkPolicy.
///
/// `has_service_account` is whether the room's ServiceAccount exists. It does not exist once the room has
/// been deleted.
pub(super) fn build_list_job(
    source: &Source,
    namespace: &str,
    defaults: &Defaults,
    has_service_account: bool,
    timeout: Duration,
) -> Result<Objects> {
    let room = minimal_room(source, namespace, defaults)?;
    let settings = &room.backup.as_ref().context("the room has no backup location")?.spec;
    let directory = pod::backup_directory(&settings.to, &source.backed_up_namespace, &source.backed_up_room);
    let root = directory.strip_suffix(&format!("/{}/{}", source.backed_up_namespace, source.backed_up_room));
    let task = pod::PodOptions {
        // The list is read from the pod's log, because a long list does not fit into the pod's status.
        args: vec!["backups".into(), format!("--from={directory}"), "--output=json".into()],
        location: &settings.to,
        read_only: true,
        resources: settings.resources.as_ref(),
        env: vec![EnvVar {
            name: SEARCH_ROOT_VARIABLE.into(),
            value: root.map(str::to_owned),
            value_from: None,
        }],
        volumes: Vec::new(),
        mounts: Vec::new(),
        restart_policy: "Never",
    };
    let mut template = pod::template(&room, task);
    let spec = template.spec.get_or_insert_default();
    spec.service_account_name
        .take_if(|name| !has_service_account && *name == names::service_account(&room.name));
    let job = Job {
        metadata: ObjectMeta {
            generate_name: Some(format!("{}-backups-", room.name)),
            labels: Some(names::backup_pod_labels(&room.name)),
            ..ObjectMeta::default()
        },
        spec: Some(JobSpec {
            backoff_limit: Some(0),
            // Add a margin, so that the command's own timeout expires first and gives a better message.
            active_deadline_seconds: i64::try_from(
                if timeout.is_zero() { FALLBACK_JOB_TIMEOUT } else { timeout }.as_secs(),
            )
            .ok()
            .map(|seconds| seconds.saturating_add(JOB_TTL_SECONDS.into())),
            ttl_seconds_after_finished: Some(JOB_TTL_SECONDS),
            template,
            ..JobSpec::default()
        }),
        status: None,
    };
    Ok(match &settings.to {
        BackupLocation::S3(_) => {
            let policy = backup::objects(&room, false).network_policy.as_deref().cloned();
            Objects { job, policy, location: directory }
        }
        BackupLocation::Volume(volume) => {
            let Source { backed_up_namespace, backed_up_room, .. } = source;
            let location =
                format!("{backed_up_namespace}/{backed_up_room} on the volume {}", volume.claim_name);
            Objects { job, policy: None, location }
        }
    })
}

/// Restricts a room's backup NetworkPolicy to the pod of `job`. The Job becomes the policy's owner, so both
/// are deleted together.
pub(super) fn scope_policy_to_job(mut policy: NetworkPolicy, job: &Job) -> NetworkPolicy {
    policy.metadata = ObjectMeta {
        name: job.metadata.name.clone(),
        labels: job.metadata.labels.clone(),
        owner_references: job.owner_ref(&()).map(|owner| vec![owner]),
        ..ObjectMeta::default()
    };
    let labels = [(jobs::UID_LABEL.to_owned(), job.uid().unwrap_or_default())];
    policy.spec.get_or_insert_default().pod_selector =
        Some(LabelSelector { match_labels: Some(labels.into()), ..LabelSelector::default() });
    policy
}

/// Builds a validated room that contains only the settings needed to list backups.
///
/// This way, an error elsewhere in the spec does not prevent listing them.
fn minimal_room(source: &Source, namespace: &str, defaults: &Defaults) -> Result<Room> {
    let given = &source.spec;
    // A ResourceQuota may require limits.
    let small =
        json!({"requests": {"cpu": "50m", "memory": "64Mi"}, "limits": {"cpu": "200m", "memory": "128Mi"}});
    let resources = [&given["backup"]["resources"], &given["restore"]["resources"]]
        .into_iter()
        .find(|set| set.is_object());
    let has_limits =
        given["node"]["resources"]["limits"].as_object().is_some_and(|limits| !limits.is_empty());
    let resources = resources.or((!has_limits).then_some(&small));
    let mut spec = json!({
        "mode": {"stateful": {}},
        "node": {"imagePullPolicy": given["node"]["imagePullPolicy"], "resources": given["node"]["resources"]},
        "podTemplate": given["podTemplate"],
        "networkPolicy": given["networkPolicy"],
        "backup": {"to": source.location, "resources": resources},
    });
    remove_nulls(&mut spec);
    let spec = serde_path_to_error::deserialize(spec)
        .map_err(|error| anyhow!("spec.{}: {}", error.path(), error.inner()))?;
    let mut chat_room = ChatRoom::new(&source.room, spec);
    chat_room.metadata.namespace = Some(namespace.into());
    // The builders need a UID for owner references, although neither the Job nor the policy keeps those
    // references.
    chat_room.metadata.uid = Some(String::new());
    validate(&chat_room, &Observed::default(), defaults)
        .map_err(|errors| anyhow!(errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")))
}

/// Recursively removes null fields from objects, as the API server does before it applies defaults.
fn remove_nulls(value: &mut Value) {
    if let Value::Object(fields) = value {
        fields.retain(|_, value| !value.is_null());
        fields.values_mut().for_each(remove_nulls);
    }
}
