//! Scenarios that inject faults into a single-node room while clients are connected.

use std::{fs, time::Duration};

use anyhow::{Context, Result, ensure};
use clients::group::ClientGroup;
use tokio::time::sleep;

use super::World;
use crate::room::NAME;

const RECOVERS_WITHIN: Duration = Duration::from_secs(90);

pub(super) fn group(world: &mut World) -> Result<&mut ClientGroup> {
    world.group.as_mut().context("no clients are running; an earlier scenario starts them")
}

/// Waits until the room and its clients have recovered from a fault, then verifies the messages that the
/// clients received.
///
/// `reconnects_before` is the clients' total reconnect count before the fault.
pub(super) async fn wait_recovered(world: &mut World, reconnects_before: usize) -> Result<String> {
    // The room may still be Ready until the fault takes effect.
    let reconnects = || world.group.as_ref().map_or(0, ClientGroup::reconnects);
    world
        .cluster
        .until("the fault disconnects a client", RECOVERS_WITHIN, || async {
            Ok(if reconnects() > reconnects_before { Ok(()) } else { Err("no client reconnected".into()) })
        })
        .await?;
    world.lounge().wait_ready(RECOVERS_WITHIN).await?;
    let group = group(world)?;
    group.wait_progress(RECOVERS_WITHIN).await?;
    group.check(RECOVERS_WITHIN).await
}

pub(super) async fn process_is_killed(world: &mut World) -> Result<String> {
    let before = group(world)?.reconnects();
    let pod = world.lounge().pod().await?;
    let uid = pod["metadata"]["uid"].as_str().context("the pod has no uid")?.to_owned();
    let restarts = restarts(&pod);
    kill(&uid, "chat-node")?;
    world
        .cluster
        .until("the kubelet restarts the container", RECOVERS_WITHIN, || async {
            let pod = world.lounge().pod().await?;
            Ok(if self::restarts(&pod) > restarts { Ok(()) } else { Err("not restarted".into()) })
        })
        .await?;
    wait_recovered(world, before).await
}

pub(super) fn restarts(pod: &serde_json::Value) -> u64 {
    pod["status"]["containerStatuses"][0]["restartCount"].as_u64().unwrap_or_default()
}

pub(super) fn kill(pod_uid: &str, process_name: &str) -> Result<()> {
    signal(pod_uid, process_name, "KILL")
}

/// Sends `signal` to the process named `process_name` in a pod. The process is found by the pod's UID in its
/// cgroup path.
pub(super) fn signal(pod_uid: &str, process_name: &str, signal: &str) -> Result<()> {
    let process = process_of(pod_uid, process_name)?;
    let mut kill = std::process::Command::new("kill");
    kill.args(["-s", signal, &process.to_string()]);
    let sent = host::root::elevated(kill).status()?;
    ensure!(sent.success(), "cannot send SIG{signal} to process {process}");
    Ok(())
}

fn process_of(pod_uid: &str, process_name: &str) -> Result<u32> {
    let uid = pod_uid.replace('-', "_");
    for entry in fs::read_dir("/proc")?.flatten() {
        let Ok(process) = entry.file_name().to_string_lossy().parse::<u32>() else { continue };
        let read = |file: &str| fs::read_to_string(entry.path().join(file)).unwrap_or_default();
        let cgroup = read("cgroup");
        if (cgroup.contains(pod_uid) || cgroup.contains(&uid)) && read("comm").trim() == process_name {
            return Ok(process);
        }
    }
    anyhow::bail!("the pod with uid {pod_uid} has no process `{process_name}`")
}

pub(super) async fn pod_is_deleted(world: &mut World) -> Result<String> {
    let namespace = world.namespace;
    let before = group(world)?.reconnects();
    world.cluster.kubectl(&["delete", "pod", &format!("{NAME}-0"), "--namespace", namespace]).await?;
    wait_recovered(world, before).await
}

pub(super) async fn kubernetes_node_is_powered_off(world: &mut World) -> Result<String> {
    let before = group(world)?.reconnects();
    let node = world.lounge().pod_node().await?;
    world.cluster.devcluster(&["power-off", &node.to_string()]).await?;
    world
        .lounge()
        .wait_condition("Ready", "False", &[], RECOVERS_WITHIN)
        .await
        .context("the room must not be Ready while its only Kubernetes node is off")?;
    sleep(Duration::from_secs(2)).await;
    world.cluster.devcluster(&["power-on", &node.to_string()]).await?;
    wait_recovered(world, before).await
}
