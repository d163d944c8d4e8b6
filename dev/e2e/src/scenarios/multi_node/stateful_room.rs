//! Scenarios for the stateful room. They reuse the generic multi-node scenarios, and also check the room's
//! reported guarantees, Raft membership and feature level.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chat_features::FeatureLevel;
use serde_json::json;

use super::{
    STATEFUL_ROOM, WAIT_TIMEOUT, World, disruption::Disruption, kubernetes_nodes::KUBERNETES_NODE_COUNT,
    multi_node_room, room_spec, scale::spread_clients, start_clients,
};
use crate::{
    room::{RoomSpec, Warnings, find_condition},
    scenarios::spec_changes::delete_room_and_verify_cleanup,
};

/// Timeout for scaling down from seven chat nodes to three, one node at a time.
const SCALE_DOWN_TIMEOUT: Duration = Duration::from_secs(240);

/// Makes the stateful room the target of the multi-node scenarios. If another room was the target, its
/// clients are stopped.
pub(super) fn select_stateful_room(world: &mut World) {
    if world.multi_node_room.name != STATEFUL_ROOM.name {
        world.multi_node_room = STATEFUL_ROOM;
        world.clients = None;
    }
}

pub(in crate::scenarios) async fn stateful_room_becomes_ready(world: &mut World) -> Result<String> {
    world.multi_node_room = STATEFUL_ROOM;
    world.clients = None;
    let cluster = world.cluster.clone();
    // The rollout scenario raises the feature level.
    let room_spec =
        RoomSpec { replicas: Some(3), feature_level: Some(FeatureLevel::FLOOR.0), ..room_spec(world) };
    cluster.apply(&room_spec.manifest()).await?;
    multi_node_room(world).wait_nodes(STATEFUL_ROOM.nodes, WAIT_TIMEOUT).await?;
    wait_for_guarantees(world, 1).await?;
    let mut clients = start_clients(world, multi_node_room(world)).await?;
    let found = clients.check(Duration::from_secs(30)).await?;
    multi_node_room(world).check_no_warnings_since(&Warnings::default()).await?;
    world.clients = Some(clients);
    Ok(found)
}

/// Waits until the room's status reports that it tolerates `tolerated_failures` node failures, with the
/// expected durability.
///
/// The expected durability is `LocalFsync` if the room is declared to tolerate no failures, and `QuorumFsync`
/// otherwise.
pub(super) async fn wait_for_guarantees(world: &World, tolerated_failures: u64) -> Result<()> {
    let what = format!("the room reports that it tolerates {tolerated_failures} node failures");
    world
        .cluster
        .wait_until(&what, WAIT_TIMEOUT, || async {
            let room = multi_node_room(world).get().await?;
            let guarantees = &room["status"]["guarantees"];
            let now = guarantees["tolerates"]["now"].as_u64();
            let durability =
                if guarantees["tolerates"]["declared"] == 0 { "LocalFsync" } else { "QuorumFsync" };
            let is_met = guarantees["durability"] == durability && now == Some(tolerated_failures);
            Ok(if is_met { Ok(()) } else { Err(guarantees.to_string()) })
        })
        .await
}

pub(in crate::scenarios) async fn stateful_room_loses_pods(world: &mut World) -> Result<String> {
    select_stateful_room(world);
    let found = super::fault::pods_are_killed(world).await?;
    wait_for_guarantees(world, 1).await?;
    Ok(found)
}

pub(in crate::scenarios) async fn stateful_room_scales(world: &mut World) -> Result<String> {
    let namespace = world.namespace;
    select_stateful_room(world);
    let found = super::scale::scaled_up_and_down(world).await?;
    wait_for_guarantees(world, 1).await?;
    let room = multi_node_room(world).get().await?;
    let nodes = room["status"]["nodes"].as_array().context("no nodes in the status")?;
    ensure!(nodes.len() as u64 == STATEFUL_ROOM.nodes, "the status lists {} nodes", nodes.len());

    // Scaling below the minimum that `tolerate` requires is accepted, but `ScalingLimited` reports the actual
    // number of nodes.
    let few = STATEFUL_ROOM.nodes - 1;
    super::scale_room(world, few).await?;
    multi_node_room(world).wait_condition("ScalingLimited", "True", &["3"], WAIT_TIMEOUT).await?;
    let scale = ["get", "chatroom", STATEFUL_ROOM.name, "--namespace", namespace, "--subresource=scale"];
    let scale = world.cluster.kubectl_json(&scale).await?;
    ensure!(scale["spec"]["replicas"] == few, "/scale does not return the requested {few} replicas: {scale}");
    super::scale_room(world, STATEFUL_ROOM.nodes).await?;
    multi_node_room(world).wait_nodes(STATEFUL_ROOM.nodes, WAIT_TIMEOUT).await?;
    Ok(found)
}

const REMOVAL_EVENT_REASON: &str = "RemovingMember";

/// Waits for the event that announces the removal of the node with `ordinal`. The status is no substitute, because a
/// node can leave between two status updates.
async fn wait_for_removal_event(world: &World, ordinal: u32) -> Result<()> {
    let text = format!("started to remove node {}-{ordinal} ", STATEFUL_ROOM.name);
    multi_node_room(world).wait_for_event(REMOVAL_EVENT_REASON, &text, WAIT_TIMEOUT).await
}

pub(in crate::scenarios) async fn stateful_room_scales_far(world: &mut World) -> Result<String> {
    select_stateful_room(world);
    world.cluster.grow_to(KUBERNETES_NODE_COUNT).await?;
    let removal_events = format!("--field-selector=reason={REMOVAL_EVENT_REASON}");
    multi_node_room(world).kubectl(&["delete", "events", &removal_events]).await?;
    let disruption = Disruption::start(world).await?;
    for nodes in [5, 7] {
        super::scale_room(world, nodes).await?;
        multi_node_room(world).wait_nodes(nodes, WAIT_TIMEOUT).await?;
    }
    let up = disruption.finish(world, "3 → 5 → 7 nodes").await?;

    spread_clients(world).await?;
    let disruption = Disruption::start(world).await?;
    super::scale_room(world, 3).await?;
    wait_for_removal_event(world, 6).await?;
    // Reverse the scaling twice while it is in progress.
    super::scale_room(world, 7).await?;
    multi_node_room(world).wait_nodes(7, WAIT_TIMEOUT).await?;
    super::scale_room(world, 3).await?;
    multi_node_room(world).wait_nodes(3, SCALE_DOWN_TIMEOUT).await?;
    let down = disruption.finish(world, "7 → 3 nodes, reversed on the way").await?;
    wait_for_guarantees(world, 1).await?;
    for ordinal in 3..6 {
        wait_for_removal_event(world, ordinal).await?;
    }
    Ok(format!("up: {up}; down: {down}"))
}

pub(in crate::scenarios) async fn stateful_room_is_rolled_out(world: &mut World) -> Result<String> {
    select_stateful_room(world);
    wait_for_feature_level(world, FeatureLevel::FLOOR).await?;
    let found = super::rollout::rollout_moves_each_client_once(world).await?;
    wait_for_feature_level(world, FeatureLevel::SUPPORTED).await?;
    Ok(format!("{found}; the feature level rose after it"))
}

pub(in crate::scenarios) async fn stateful_room_changes_its_tolerance(world: &mut World) -> Result<String> {
    let namespace = world.namespace;
    select_stateful_room(world);
    let disruption = Disruption::start(world).await?;
    for failures in [0, 1] {
        let change = json!({"spec": {"mode": {"stateful": {"tolerate": {"nodeFailures": failures}}}}});
        let patch = ["patch", "chatroom", STATEFUL_ROOM.name, "--namespace", namespace, "--type=merge"];
        let change = format!("--patch={change}");
        world.cluster.kubectl(&[&patch[..], &[&change]].concat()).await?;
        wait_for_guarantees(world, failures).await?;
        // The new configuration replaces all pods. Wait for that rollout, so that the next scenario does not
        // take down a second pod.
        multi_node_room(world).wait_reconciled(WAIT_TIMEOUT).await?;
        multi_node_room(world).wait_nodes(STATEFUL_ROOM.nodes, WAIT_TIMEOUT).await?;
    }
    disruption.finish(world, "nodeFailures 1 → 0 → 1").await
}

async fn wait_for_feature_level(world: &World, level: FeatureLevel) -> Result<()> {
    multi_node_room(world).wait_for_field("/status/featureLevel", level.0.into(), WAIT_TIMEOUT).await?;
    Ok(())
}

pub(in crate::scenarios) async fn stateful_room_survives_a_bad_image(world: &mut World) -> Result<String> {
    select_stateful_room(world);
    let undone = super::rollout::bad_image_harms_nobody(world).await?;
    let kept = check_bad_image_stays_on_one_pod(world).await?;
    Ok(format!("{undone}; with another pod deleted during the rollout: {kept}"))
}

/// Checks that the rollout of a broken image stays limited to one pod. If another pod is deleted during the
/// rollout, it must be recreated with the previous image.
async fn check_bad_image_stays_on_one_pod(world: &mut World) -> Result<String> {
    let namespace = world.namespace;
    let disruption = Disruption::start(world).await?;
    let good = RoomSpec { memory_limit: "192Mi", ..room_spec(world) };
    let bad = RoomSpec { image: "localhost/chat/chat-node:none-such".into(), ..good.clone() };
    world.cluster.apply(&bad.manifest()).await?;
    let cluster = world.cluster.clone();
    let count_bad_and_ready = || async {
        let pods = multi_node_room(world).pods().await?;
        let is_bad = |pod: &&serde_json::Value| pod["spec"]["containers"][0]["image"] == *bad.image;
        let ready = pods
            .iter()
            .filter(|pod| find_condition(pod, "Ready").is_some_and(|ready| ready.status == "True"));
        anyhow::Ok((pods.iter().filter(is_bad).count(), ready.count() as u64))
    };
    let wait_for_one_bad_pod = async |what: &str| {
        cluster
            .wait_until(what, WAIT_TIMEOUT, || async {
                let (bad, ready) = count_bad_and_ready().await?;
                let is_expected = bad == 1 && ready == STATEFUL_ROOM.nodes - 1;
                Ok(if is_expected { Ok(()) } else { Err(format!("{bad} pods have it, {ready} are ready")) })
            })
            .await
    };
    wait_for_one_bad_pod("only one pod has the bad image").await?;
    let first = format!("{}-0", STATEFUL_ROOM.name);
    cluster.kubectl(&["delete", "pod", &first, "--namespace", namespace, "--timeout=60s"]).await?;
    wait_for_one_bad_pod("the deleted pod is back with the previous image").await?;
    cluster.apply(&good.manifest()).await?;
    multi_node_room(world).wait_nodes(STATEFUL_ROOM.nodes, WAIT_TIMEOUT).await?;
    wait_for_guarantees(world, 1).await?;
    // With two of three nodes down nothing is acknowledged for a moment, and any client may
    // reconnect.
    let all = (0..STATEFUL_ROOM.nodes).map(|ordinal| format!("{}-{ordinal}", STATEFUL_ROOM.name)).collect();
    disruption.finish_with_unreachable(world, "a pod is lost while a bad image is rolled out", all).await
}

pub(in crate::scenarios) async fn stateful_room_loses_a_kubernetes_node(world: &mut World) -> Result<String> {
    select_stateful_room(world);
    let found = super::fault::kubernetes_node_loses_power(world).await?;
    wait_for_guarantees(world, 1).await?;
    Ok(found)
}

pub(in crate::scenarios) async fn stateful_room_without_the_api_server(world: &mut World) -> Result<String> {
    select_stateful_room(world);
    super::fault::api_server_is_down(world).await
}

pub(in crate::scenarios) async fn stateful_room_is_deleted(world: &mut World) -> Result<String> {
    world.clients = None;
    delete_room_and_verify_cleanup(world, STATEFUL_ROOM.name).await
}
