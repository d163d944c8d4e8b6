//! Kubernetes nodes of the stateful room: one is drained, one is lost for good.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};

use super::{
    STATEFUL_ROOM, WITHIN, World, disruption::Disruption, fault::node_with_clients, multi_node_room,
    stateful_room,
};
use crate::room::node_of;

/// One more than the room has nodes, so that a replaced chat node gets a Kubernetes node of its
/// own.
pub(super) const KUBERNETES_NODES: usize = 4;
/// Time limit for a replacement: Kubernetes evicts the pods of the lost node first, and the
/// operator adds a pod a minute later.
const REPLACED_WITHIN: Duration = Duration::from_secs(240);
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

pub(in crate::scenarios) async fn stateful_room_is_on_a_drained_kubernetes_node(
    world: &mut World,
) -> Result<String> {
    stateful_room::use_stateful_room(world);
    let disruption = Disruption::begin(world).await?;
    let failovers = failovers(world).await?;
    let (pod, node) = leader(world).await?;
    let drained = drain(world, &pod, node).await;
    for node in 0..world.cluster.nodes {
        world.cluster.kubectl(&["uncordon", &format!("node{node}")]).await?;
    }
    drained?;
    multi_node_room(world).wait_nodes(STATEFUL_ROOM.nodes, WITHIN).await?;
    ensure!(
        self::failovers(world).await? == failovers,
        "{pod} stopped before it had transferred its leadership"
    );
    let gone = disruption.gone(world).await?;
    ensure!(gone == BTreeSet::from([pod.clone()]), "only {pod} was to be replaced, but these were: {gone:?}");
    let found = disruption.end_with(world, "a Kubernetes node is drained", additional()).await?;
    Ok(format!("{pod} on node{node}; {found}"))
}

/// The last failover that the room's status reports.
async fn failovers(world: &World) -> Result<serde_json::Value> {
    Ok(multi_node_room(world).get().await?["status"]["lastFailover"].clone())
}

/// A pod that leads at least one shard, and its Kubernetes node.
async fn leader(world: &World) -> Result<(String, usize)> {
    let room = multi_node_room(world).get().await?;
    let rows = room["status"]["nodes"].as_array().context("no nodes in the status")?;
    let leads = rows.iter().find(|row| row["leads"].as_u64() > Some(0)).context("no node leads a shard")?;
    let name = leads["pod"].as_str().unwrap_or_default();
    let pods = multi_node_room(world).pods().await?;
    let pod = pods.iter().find(|pod| pod["metadata"]["name"] == name).context("the leader has no pod")?;
    Ok((name.to_owned(), node_of(pod)?))
}

/// The additional pod that stands in while another one is unavailable for long. Clients may connect
/// to it, and lose their connection when it is removed again.
fn additional() -> BTreeSet<String> {
    BTreeSet::from([format!("{}-{}", STATEFUL_ROOM.name, STATEFUL_ROOM.nodes)])
}

/// Drains a Kubernetes node. While the evicted chat node waits to come back there, the
/// PodDisruptionBudget must refuse the eviction of every other one.
async fn drain(world: &World, pod: &str, node: usize) -> Result<()> {
    let name = format!("node{node}");
    let all = ["--ignore-daemonsets", "--delete-emptydir-data", "--force", "--timeout=90s"];
    world.cluster.kubectl(&[&["drain", &name][..], &all].concat()).await?;
    for other in multi_node_room(world).pods().await? {
        let Ok(other) = node_of(&other) else { continue };
        let ours = format!("--pod-selector=chatroom.dev/room={}", STATEFUL_ROOM.name);
        let other_name = format!("node{other}");
        let drained = world.cluster.kubectl(&["drain", &other_name, &ours, "--timeout=3s"]).await;
        if other != node {
            // The operator may have been evicted, and needs a Kubernetes node to run on.
            world.cluster.kubectl(&["uncordon", &other_name]).await?;
        }
        match drained {
            Ok(_) => bail!("the chat node on node{other} was evicted while {pod} was down"),
            Err(error) if format!("{error:#}").contains("disruption budget") => {}
            Err(error) => return Err(error.context("a drain failed for an unexpected reason")),
        }
    }
    multi_node_room(world).wait_condition("Reconciling", "True", &[pod, &name, "uncordon"], WITHIN).await
}

pub(in crate::scenarios) async fn stateful_room_loses_a_kubernetes_node_for_good(
    world: &mut World,
) -> Result<String> {
    stateful_room::use_stateful_room(world);
    world.cluster.grow(KUBERNETES_NODES).await?;
    let disruption = Disruption::begin(world).await?;
    let (node, here) = node_with_clients(world).await?;
    let name = format!("node{node}");
    world.cluster.devcluster(&["power-off", &node.to_string()]).await?;
    let replaced = wait_replaced(world, &name, &here).await;
    // Later scenarios need the Kubernetes node.
    world.cluster.devcluster(&["power-on", &node.to_string()]).await?;
    let ready = format!("node/{name}");
    world.cluster.kubectl(&["wait", &ready, "--for=condition=Ready", "--timeout=60s"]).await?;
    replaced?;
    world.cluster.kubectl(&["taint", "node", &name, &format!("{OUT_OF_SERVICE}-")]).await?;
    let pods = here.len();
    let unreachable = here.into_iter().chain(additional()).collect();
    let found = disruption.end_with(world, "a Kubernetes node is lost for good", unreachable).await?;
    stateful_room::wait_for_guarantees(world, 1).await?;
    Ok(format!("{name} with {pods} pods; {found}"))
}

/// Waits until an additional pod has replaced those on a Kubernetes node that is off. Then marks
/// that node as out of service, and waits until its pods run elsewhere and the additional one is
/// removed.
async fn wait_replaced(world: &World, node: &str, here: &BTreeSet<String>) -> Result<()> {
    let before = volumes(world, here).await?;
    world
        .cluster
        .until("an additional pod is a member and the room is fully replicated", REPLACED_WITHIN, || async {
            let room = multi_node_room(world).get().await?;
            let rows = room["status"]["nodes"].as_array().context("no nodes in the status")?;
            let member =
                |pod: &str| rows.iter().any(|row| row["pod"] == pod && row["membership"] == "Member");
            let whole = room["status"]["guarantees"]["tolerates"]["now"] == 1;
            let joined = additional().iter().all(|pod| member(pod));
            Ok(if joined && whole { Ok(()) } else { Err(room["status"]["message"].to_string()) })
        })
        .await?;
    ensure!(
        volumes(world, here).await? == before,
        "a volume was deleted although its Kubernetes node may come back"
    );
    let off = format!("{OUT_OF_SERVICE}=nodeshutdown:NoExecute");
    world.cluster.kubectl(&["taint", "node", node, &off]).await?;
    // `wait_nodes` alone is not enough: it would count the additional pod.
    world
        .cluster
        .until("the additional pod is removed", REPLACED_WITHIN, || async {
            let pods = multi_node_room(world).pods().await?;
            let is_additional = |pod: &&serde_json::Value| {
                pod["metadata"]["name"].as_str().is_some_and(|name| additional().contains(name))
            };
            let left = pods.iter().find(is_additional);
            Ok(left.map_or(Ok(()), |pod| Err(format!("{} still exists", pod["metadata"]["name"]))))
        })
        .await?;
    multi_node_room(world).wait_nodes(STATEFUL_ROOM.nodes, REPLACED_WITHIN).await?;
    let after = volumes(world, here).await?;
    ensure!(
        after.iter().all(|(pod, uid)| before.get(pod) != Some(uid)),
        "a pod still uses its volume on {node}"
    );
    Ok(())
}

/// Uids of the PersistentVolumeClaims of these pods, by pod.
async fn volumes(world: &World, pods: &BTreeSet<String>) -> Result<BTreeMap<String, String>> {
    let namespace = world.namespace;
    let mut volumes = BTreeMap::new();
    for pod in pods {
        let claim = ["get", "pvc", &format!("data-{pod}"), "--namespace", namespace];
        let claim = world.cluster.json(&claim).await?;
        volumes.insert(pod.clone(), claim["metadata"]["uid"].to_string());
    }
    Ok(volumes)
}
