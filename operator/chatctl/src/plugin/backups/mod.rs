//! `backups`: lists the backups of a room. It runs a short-lived Job, because only a pod has access to the
//! credentials or the volume.
//!
//! `source.rs` locates the backups, `image.rs` selects the pod's image, and `objects.rs` builds the Job.

mod image;
mod objects;
mod source;

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use clap::Args;
use contract::{
    backup::{BackupList, format_size},
    log_archive::format_ranges,
};
use jiff::Timestamp;
use k8s_openapi::api::{batch::v1::Job, core::v1::ServiceAccount, networking::v1::NetworkPolicy};
use kube::{
    ResourceExt,
    api::{DeleteParams, LogParams},
};
use operator::{names, pods};
use serde::Serialize;
use tokio::signal::unix::{SignalKind, signal};

use super::{
    cluster::{Cluster, post_params},
    connection::Connection,
    job::{self, JobError},
    output::{self, CommandOutput},
    wait,
};
use objects::Objects;

#[derive(Args)]
pub struct Options {
    /// How long to wait, such as 10m; 0 for no limit.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = wait::parse_duration)]
    timeout: Duration,
    #[command(flatten)]
    image: image::ImageFlags,
    #[command(flatten)]
    source: source::SourceFlags,
}

#[derive(Serialize)]
pub(super) struct Listing {
    room: String,
    /// The namespace of the room that was backed up.
    namespace: String,
    location: String,
    #[serde(flatten)]
    list: BackupList,
}

impl CommandOutput for Listing {
    fn lines(&self) -> Vec<String> {
        if self.list.backups.is_empty() {
            return self.no_backups_lines();
        }
        let now = Timestamp::now();
        let rows = self.list.backups.iter().map(|backup| {
            [
                backup.name.clone(),
                backup.taken_at.clone(),
                backup.taken_at.parse().map(|at| output::format_age(at, now)).unwrap_or_default(),
                format_size(backup.bytes),
                if backup.is_encrypted { "yes" } else { "no" }.to_owned(),
            ]
        });
        let table =
            output::format_table(["NAME", "TAKEN", "AGE", "SIZE", "ENCRYPTED"], &rows.collect::<Vec<_>>());
        let text = table.join("\n") + &format_ranges(&self.list.restorable);
        text.lines().map(str::to_owned).collect()
    }
}

impl Listing {
    /// Reports that the directory has no backups, and lists the directories that have some.
    fn no_backups_lines(&self) -> Vec<String> {
        let mut lines = vec![format!("No backups found in {}", self.location)];
        let others = &self.list.other_directories;
        if !others.is_empty() {
            let rows = others.iter().map(|other| {
                [
                    other.namespace.clone(),
                    other.room.clone(),
                    other.backup_count.to_string(),
                    other.newest.taken_at.clone(),
                ]
            });
            lines.extend([String::new(), "The same destination has backups of these rooms:".into()]);
            lines.extend(output::format_table(
                ["NAMESPACE", "ROOM", "BACKUPS", "NEWEST"],
                &rows.collect::<Vec<_>>(),
            ));
            lines.push(String::new());
        }
        lines.push(match others.iter().find(|other| other.room == self.room) {
            Some(other) => format!(
                "To list the backups of {0}/{1}, add --from-namespace {0}",
                other.namespace, other.room
            ),
            None => "If the room had another namespace or name, add --from-namespace or --from-room".into(),
        });
        lines
    }
}

pub(super) async fn run(mut connection: Connection, options: &Options) -> Result<Listing> {
    let manifest = options.source.read_manifest()?;
    if connection.namespace.is_none() {
        connection.namespace = manifest.as_ref().and_then(ResourceExt::namespace);
    }
    let cluster = &connection.open().await?;
    let source = options.source.resolve(cluster, manifest).await?;
    let defaults = options.image.defaults(cluster, &source).await;
    let account = cluster.get::<ServiceAccount>(&names::service_account(&source.room)).await;
    let has_service_account = account.is_ok_and(|account| account.is_some());
    let Objects { job, policy, location } = objects::build_list_job(
        &source,
        &cluster.namespace,
        &defaults,
        has_service_account,
        options.timeout,
    )?;

    // From here on, a signal must not end the process before the Job is deleted.
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let job = cluster
        .request("create the Job that lists the backups", cluster.api().create(&post_params(), &job))
        .await?;
    let list = tokio::select! {
        list = list(cluster, &job, policy, options.timeout) => list,
        _ = interrupt.recv() => Err(anyhow!("interrupted")),
        _ = terminate.recv() => Err(anyhow!("terminated")),
        _ = hangup.recv() => Err(anyhow!("the terminal was closed")),
    };
    delete_job(cluster, &job).await;
    let list = list.with_context(|| format!("cannot list the backups in {location}"))?;
    Ok(Listing { room: source.backed_up_room, namespace: source.backed_up_namespace, location, list })
}

async fn list(
    cluster: &Cluster,
    job: &Job,
    policy: Option<NetworkPolicy>,
    limit: Duration,
) -> Result<BackupList> {
    if let Some(policy) = policy {
        let policy = objects::scope_policy_to_job(policy, job);
        // Only warn on failure: most namespaces allow the pod's egress without this policy.
        if let Err(error) =
            cluster.request("create a NetworkPolicy", cluster.api().create(&post_params(), &policy)).await
        {
            output::print_to_stderr(&format!("warning: {error}"));
        }
    }
    let run =
        job::wait_for_success(cluster, job, limit).await.map_err(|error| match error.downcast_ref() {
            Some(JobError { cause, .. }) if cause.contains("image is too old") => {
                anyhow!("the chat node image is older than 0.4.0: specify a newer image with --image")
            }
            _ => error,
        })?;
    let has_listed = |pod: &&_| pods::last_exit(pod).is_some_and(|ended| ended.exit_code == 0);
    let pod = run
        .as_ref()
        .and_then(|run| run.pods.iter().find(has_listed))
        .context("the Job or its pod was deleted")?;
    let own = LogParams { container: Some(names::NODE_CONTAINER.into()), ..LogParams::default() };
    // The log also contains stderr, so look for the last line that parses as a list.
    match cluster.log(pod, &own).await?.lines().rev().find_map(|line| serde_json::from_str(line).ok()) {
        Some(list) => Ok(list),
        None => bail!(
            "the log of pod {} contains no backup list: check that the pod uses a chat node image",
            pod.name_any()
        ),
    }
}

/// Deletes the Job, and with it its pod and its NetworkPolicy.
async fn delete_job(cluster: &Cluster, job: &Job) {
    let (api, name, params) = (cluster.api::<Job>(), job.name_any(), DeleteParams::background());
    match cluster.request(&format!("delete Job {name}"), api.delete(&name, &params)).await {
        Err(error) if error.code != Some(404) => {
            output::print_to_stderr(&format!("warning: {error}. Kubernetes will delete the Job later"));
        }
        _ => {}
    }
}
