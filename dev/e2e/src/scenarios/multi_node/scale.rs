//! Scenarios that scale multi-node rooms manually and with autoscalers.

use anyhow::{Result, ensure};
use clients::group::ClientGroup;
use tokio::time::{Duration, Instant, sleep};

use super::{
    MultiNodeRoom, READER, WITHIN, WRITER, World, disruption::Disruption, group, multi_node_room, scale,
};
use crate::service::pods_behind;

/// Minimum value of Jain's fairness index at which clients count as evenly distributed across chat nodes.
const EVEN: f64 = 0.95;

pub(in crate::scenarios) async fn scaled_up_and_down(world: &mut World) -> Result<String> {
    let MultiNodeRoom { nodes, least, most, .. } = world.multi_node_room;
    let disruption = Disruption::begin(world).await?;
    scale(world, most).await?;
    multi_node_room(world).wait_nodes(most, WITHIN).await?;
    ensure!(disruption.gone(world).await?.is_empty(), "scaling up replaced or restarted pods");
    let up = disruption.end(world, world.multi_node_room.growth).await?;

    spread_clients(world).await?;
    let disruption = Disruption::begin(world).await?;
    scale(world, least).await?;
    multi_node_room(world).wait_nodes(least, WITHIN).await?;
    let gone = disruption.gone(world).await?.len() as u64;
    ensure!(gone == most - least, "{gone} of {most} pods were removed, not {}", most - least);
    let down = disruption.end(world, world.multi_node_room.shrinking).await?;

    scale(world, nodes).await?;
    multi_node_room(world).wait_nodes(nodes, WITHIN).await?;
    spread_clients(world).await?;
    Ok(format!("up: {up}; down: {down}"))
}

/// Reconnects the clients repeatedly until every pod has at least one client.
pub(super) async fn spread_clients(world: &mut World) -> Result<()> {
    let nodes = multi_node_room(world).pods().await?.len();
    let group = group(world)?;
    let deadline = Instant::now() + WITHIN;
    while group.pods().len() < nodes {
        ensure!(Instant::now() < deadline, "some of the {nodes} pods still have no client after {WITHIN:?}");
        group.reconnect("");
        sleep(Duration::from_secs(2)).await;
    }
    group.wait_progress(WITHIN).await
}

pub(in crate::scenarios) async fn autoscaler_scales(world: &mut World) -> Result<String> {
    let namespace = world.namespace;
    let disruption = Disruption::begin(world).await?;
    let cluster = world.cluster.clone();
    cluster.add_metrics_server().await?;
    let before = multi_node_room(world).pods().await?.len() as u64;
    let most = before + 1;
    let MultiNodeRoom { name, least, .. } = world.multi_node_room;
    let room = format!("chatroom/{name}");
    // The clients use more than 1% of the CPU request, so the autoscaler goes to its maximum.
    let (min, max) = (format!("--min={least}"), format!("--max={most}"));
    let autoscale = ["autoscale", &room, "--namespace", namespace, "--cpu=1%", &min, &max];
    cluster.kubectl(&autoscale).await?;
    let start = Instant::now();
    let scaled = multi_node_room(world).wait_nodes(most, WITHIN).await;
    let duration = start.elapsed();
    let hpa = cluster.kubectl(&["get", "hpa", name, "--namespace", namespace, "--output", "yaml"]).await?;
    cluster.kubectl(&["delete", "hpa", name, "--namespace", namespace]).await?;
    scaled.map_err(|error| error.context(hpa))?;
    let found = disruption.end(world, "an autoscaler adds a node").await?;
    wrong_target_is_reported(world).await?;
    scale(world, before).await?;
    multi_node_room(world).wait_nodes(before, WITHIN).await?;
    Ok(format!("one more node after {:.0} s; {found}", duration.as_secs_f64()))
}

/// Checks that the built-in autoscaler adds and removes chat nodes as the number of clients changes.
pub(in crate::scenarios) async fn built_in_autoscaler_follows_the_load(world: &mut World) -> Result<String> {
    let namespace = world.namespace;
    let MultiNodeRoom { name, nodes, least, .. } = world.multi_node_room;
    scale(world, least).await?;
    multi_node_room(world).wait_nodes(least, WITHIN).await?;
    let autoscaling = format!(
        r#"{{"minReplicas": {least}, "maxReplicas": {nodes}, "connectionsPerNode": 25, "scaleDownAfter": "5s"}}"#
    );
    set_autoscaling(world, &autoscaling).await?;
    let pods = pods_behind(&world.cluster, namespace, name);
    let mut crowd = ClientGroup::in_channel("#crowd", pods.clone());
    crowd.join("early", 10, &pods, WRITER);
    crowd.wait_progress(WITHIN).await?;

    let arrival = Instant::now();
    crowd.join("late", 100, &pods, READER);
    wait_replicas(world, |replicas| replicas == nodes).await?;
    let decided = arrival.elapsed();
    multi_node_room(world).wait_nodes(nodes, WITHIN).await?;
    let ready = arrival.elapsed();
    let found = crowd.check(WITHIN).await?;
    crowd.quit(WITHIN).await?;
    wait_replicas(world, |replicas| replicas < nodes).await?;
    let decision = multi_node_room(world).get().await?["status"]["autoscaling"]["reason"].to_string();
    ensure!(decision.contains("connections need"), "the status does not explain the decision: {decision}");

    set_autoscaling(world, "null").await?;
    scale(world, nodes).await?;
    multi_node_room(world).wait_nodes(nodes, WITHIN).await?;
    Ok(format!(
        "{nodes} nodes decided {:.1} s after the clients began to arrive, and ready after {:.1} s; {found}",
        decided.as_secs_f64(),
        ready.as_secs_f64()
    ))
}

async fn set_autoscaling(world: &World, autoscaling: &str) -> Result<()> {
    let namespace = world.namespace;
    let patch = format!(r#"{{"spec": {{"autoscaling": {autoscaling}}}}}"#);
    let room = format!("chatroom/{}", world.multi_node_room.name);
    let arguments = ["patch", &room, "--namespace", namespace, "--type=merge", "--patch", &patch];
    world.cluster.kubectl(&arguments).await.map(drop)
}

/// Waits until the room's `spec.replicas` satisfies `is_desired`.
async fn wait_replicas(world: &World, is_desired: impl Fn(u64) -> bool) -> Result<()> {
    world
        .cluster
        .until("the autoscaler has set another number of nodes", WITHIN, || async {
            let replicas =
                multi_node_room(world).get().await?["spec"]["replicas"].as_u64().unwrap_or_default();
            Ok(if is_desired(replicas) { Ok(()) } else { Err(format!("{replicas} nodes")) })
        })
        .await
}

/// Checks that the room reports a conflict when a HorizontalPodAutoscaler targets its Deployment instead of
/// the ChatRoom.
async fn wrong_target_is_reported(world: &World) -> Result<()> {
    let namespace = world.namespace;
    let deployment = format!("deployment/{}", world.multi_node_room.name);
    let (name, namespace) = ("--name=astray", ["--namespace", namespace]);
    let autoscale = ["autoscale", &deployment, name, "--max=9", "--cpu=80%", namespace[0], namespace[1]];
    world.cluster.kubectl(&autoscale).await?;
    let reported = multi_node_room(world)
        .wait_condition("AutoscalerConflict", "True", &["astray", "kind: ChatRoom"], WITHIN)
        .await;
    world.cluster.kubectl(&["delete", "hpa", "astray", namespace[0], namespace[1]]).await?;
    reported
}

/// Scales up a room with many clients, and reports how long it takes to distribute them evenly across the
/// chat nodes.
pub(in crate::scenarios) async fn new_nodes_take_over_clients(world: &mut World) -> Result<String> {
    let namespace = world.namespace;
    let MultiNodeRoom { name, nodes, least, .. } = world.multi_node_room;
    scale(world, least).await?;
    multi_node_room(world).wait_nodes(least, WITHIN).await?;
    let pods = pods_behind(&world.cluster, namespace, name);
    let mut crowd = ClientGroup::in_channel("#crowd", pods.clone());
    crowd.join("idle", 70, &pods, READER);
    crowd.join("busy", 10, &pods, WRITER);
    crowd.wait_progress(WITHIN).await?;
    scale(world, nodes).await?;
    multi_node_room(world).wait_nodes(nodes, WITHIN).await?;
    let ready = Instant::now();
    loop {
        let evenness = evenness(&crowd, nodes);
        if evenness >= EVEN {
            break;
        }
        ensure!(
            ready.elapsed() < WITHIN,
            "the clients are unevenly distributed: Jain's fairness index is only {evenness:.2}"
        );
        sleep(Duration::from_millis(100)).await;
    }
    let even = ready.elapsed();
    let found = crowd.check(WITHIN).await?;
    crowd.quit(WITHIN).await?;
    Ok(format!("evenly spread {:.1} s after the last node was ready; {found}", even.as_secs_f64()))
}

/// Returns Jain's fairness index of the number of clients per chat node.
///
/// The index is 1 for an even distribution, and `1 / nodes` if one node has all clients.
fn evenness(group: &ClientGroup, nodes: u64) -> f64 {
    let mut clients = std::collections::BTreeMap::<String, f64>::new();
    for pod in group.pods_by_client().into_values() {
        *clients.entry(pod).or_default() += 1.0;
    }
    let (sum, squares) =
        clients.values().fold((0.0, 0.0), |(sum, squares), count| (sum + count, squares + count * count));
    if squares == 0.0 { 0.0 } else { sum * sum / (nodes as f64 * squares) }
}
