//! Scenarios for the operator-managed store: recovery after it is killed, and isolation from other pods.

use anyhow::{Context, Result, ensure};

use super::{STATELESS_ROOM, WITHIN, World, disruption::Disruption, group, multi_node_room};
use crate::scenarios::{
    check_pod::{PodPhase, run_check_pod},
    fault::{kill, restarts},
};

/// Process name of the store's server.
const SERVER: &str = "redis-server";

pub(in crate::scenarios) async fn store_is_killed(world: &mut World) -> Result<String> {
    let namespace = world.namespace;
    let disruption = Disruption::begin(world).await?;
    let refused = group(world)?.refused();
    let pod = store_pod(world).await?;
    kill(pod["metadata"]["uid"].as_str().unwrap_or_default(), SERVER)?;
    wait_restarted(world, &pod).await?;
    let process = disruption.end(world, "the store's process is killed").await?;
    let of_process = group(world)?.refused() - refused;

    let disruption = Disruption::begin(world).await?;
    let pod = store_pod(world).await?;
    let name = pod["metadata"]["name"].as_str().unwrap_or_default();
    let delete = ["delete", "pod", name, "--namespace", namespace, "--grace-period=0", "--force"];
    world.cluster.kubectl(&delete).await?;
    wait_restarted(world, &pod).await?;
    let whole = disruption.end(world, "the store's pod is killed").await?;
    let of_pod = group(world)?.refused() - refused - of_process;
    Ok(format!("process, {of_process} refusals: {process}; pod, {of_pod} refusals: {whole}"))
}

async fn store_pod(world: &World) -> Result<serde_json::Value> {
    let pods = multi_node_room(world).pods_of("chat-store").await?;
    pods.into_iter().next().context("the store has no pod")
}

/// Waits until the store's pod is ready again after being replaced or restarted. `old_pod` is the pod before
/// the restart.
async fn wait_restarted(world: &World, old_pod: &serde_json::Value) -> Result<()> {
    let pod_incarnation = |pod: &serde_json::Value| (pod["metadata"]["uid"].to_string(), restarts(pod));
    world
        .cluster
        .until("the store has restarted and is ready", WITHIN, || async {
            let pod = store_pod(world).await?;
            let ready = pod["status"]["containerStatuses"][0]["ready"] == true;
            Ok(if ready && pod_incarnation(&pod) != pod_incarnation(old_pod) {
                Ok(())
            } else {
                Err(format!("ready: {ready}"))
            })
        })
        .await
}

pub(in crate::scenarios) async fn store_is_closed_to_other_pods(world: &mut World) -> Result<String> {
    let namespace = world.namespace;
    let store = format!("{}-store.{namespace}:6379", STATELESS_ROOM.name);
    let output = run_check_pod(world, "stranger", &[&store, "--timeout", "5"], PodPhase::Failed).await?;
    ensure!(
        output.contains("cannot connect"),
        "the store is reachable from a pod that does not belong to its room:\n{output}"
    );
    Ok(String::new())
}
