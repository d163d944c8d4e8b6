//! Simulates a day of operating a stateful room, while clients send messages continuously.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chat_backup::test_server::SECRET_KEY;
use clients::group::ClientGroup;
use serde_json::{Value, json};

use super::{
    World,
    change::build_another_image,
    install::{OPERATOR_PODS, install_operator},
    scheduled_backup::{Bucket, begins_with, messages, set_secret_key, start_backup},
};
use crate::{
    room::{OPERATOR_NAMESPACE, Room, node_of},
    service::pods_behind,
};

const NAME: &str = "team";
const NAMESPACE: &str = "day";
const ELSEWHERE: &str = "day-restored";
const WITHIN: Duration = Duration::from_secs(240);

/// Deploys the room's Helm chart with the given channels, adding this scenario's common settings to `values`.
async fn deploy(room: Room<'_>, channels: &[&str], mut values: Value) -> Result<()> {
    let channels: Vec<_> = channels.iter().map(|name| json!({"name": name})).collect();
    values["chat"] = json!({"channels": channels, "history": {"maxMessages": 100_000}});
    values["mode"] = json!({"stateful": {
        "tolerate": {"nodeFailures": 1}, "replaceAfter": "20s", "storage": {"size": "64Mi", "retain": "Delete"},
    }});
    values["node"] = json!({"imagePullPolicy": "Never", "drainDeadline": "10s"});
    values["service"] = json!({"type": "NodePort"});
    room.deploy(&values).await
}

/// Waits until all three chat nodes run `image` and the rollout is complete.
async fn runs(room: Room<'_>, image: &str) -> Result<()> {
    let has_image = || async {
        let pods = room.pods().await?;
        let live = pods.iter().filter(|pod| pod["metadata"]["deletionTimestamp"].is_null());
        let images: Vec<_> = live.map(|pod| pod["spec"]["containers"][0]["image"].clone()).collect();
        Ok(if images == [image; 3] { Ok(()) } else { Err(format!("{images:?}")) })
    };
    room.cluster.until(&format!("the nodes run {image}"), WITHIN, has_image).await?;
    room.wait_rolled_out().await
}

pub(super) async fn day_of_a_team(world: &mut World) -> Result<String> {
    world.cluster.grow(4).await?;
    // Build the image first, because it cannot be loaded onto a Kubernetes node that is powered off.
    let next_image = build_another_image(world, "day").await?;
    let bucket = Bucket::start(world).await?;
    let cluster = world.cluster.clone();
    let room = Room { cluster: &cluster, namespace: NAMESPACE, name: NAME };
    for namespace in [NAMESPACE, ELSEWHERE] {
        cluster.kubectl(&["create", "namespace", namespace]).await?;
        set_secret_key(Room { namespace, ..room }, SECRET_KEY).await?;
    }
    deploy(room, &["#lounge"], json!({})).await?;
    let mut group = ClientGroup::start(pods_behind(&cluster, NAMESPACE, NAME), 6, 3).await?;

    deploy(room, &["#lounge", "#news"], json!({"backup": {"to": bucket.place(), "schedule": "@yearly"}}))
        .await?;
    group.wait_progress(WITHIN).await?;
    ensure!(group.reconnects() == 0, "a new channel or the backup's settings disconnected a client");

    let operators = cluster.objects("/api/v1/…/pods", OPERATOR_NAMESPACE, OPERATOR_PODS).await?;
    let operator_nodes = operators.iter().map(node_of).collect::<Result<Vec<_>>>()?;
    let pods = room.pods().await?;
    let spare = |pod: &Value| {
        Some((
            node_of(pod).ok().filter(|node| !operator_nodes.contains(node))?,
            pod["metadata"]["name"].clone(),
        ))
    };
    let (machine, lost) =
        pods.iter().rev().find_map(spare).context("every pod shares a Kubernetes node with the operator")?;
    cluster.devcluster(&["power-off", &machine.to_string()]).await?;
    let found = while_off(world, room, &mut group, &bucket, (machine, &lost), next_image).await;
    cluster.devcluster(&["power-on", &machine.to_string()]).await?;
    let found = found?;

    room.wait_nodes(3, WITHIN).await?;
    room.wait_rolled_out().await?;
    group.wait_progress(WITHIN).await?;
    let checked = group.check(WITHIN).await?;
    group.quit(WITHIN).await?;
    cluster.delete_namespaces(&[NAMESPACE, ELSEWHERE]).await?;
    Ok(format!("{found}; {checked}"))
}

/// Runs a backup, a restore, an upgrade and a rollback while one Kubernetes node is powered off but not
/// deleted.
async fn while_off(
    world: &mut World,
    room: Room<'_>,
    group: &mut ClientGroup,
    bucket: &Bucket,
    (machine, lost): (usize, &Value),
    next_image: String,
) -> Result<String> {
    room.wait_condition("Ready", "True", &[&format!("node{machine} is not responding")], WITHIN).await?;
    room.wait_rolled_out().await?;
    room.wait_value("/status/guarantees/tolerates/now", 1.into(), WITHIN).await?;
    group.wait_progress(WITHIN).await?;

    let before = messages(room, &[machine]).await?;
    start_backup(room, "now").await?;
    room.wait_condition("BackedUp", "True", &[], WITHIN).await?;
    let copy = Room { namespace: ELSEWHERE, ..room };
    deploy(copy, &["#lounge", "#news"], json!({"restore": {"from": bucket.place(), "namespace": NAMESPACE}}))
        .await?;
    let found = begins_with(copy, &before, &[machine]).await?;
    room.cluster.helm(&["uninstall", NAME, "--namespace", ELSEWHERE, "--wait"]).await?;
    let mut others = group.ended_since(&[0; 9]);
    others.retain(|ended| ended.pod.as_deref() != lost.as_str());
    ensure!(others.is_empty(), "clients of other nodes than {lost} were disconnected: {others:?}");

    let image = std::mem::replace(&mut world.node_image, next_image);
    let upgraded = install_operator(world, &["--wait"]).await;
    let next_image = std::mem::replace(&mut world.node_image, image);
    upgraded?;
    runs(room, &next_image).await?;
    group.wait_progress(WITHIN).await?;
    room.cluster
        .helm(&["rollback", "chatroom-operator", "--namespace", OPERATOR_NAMESPACE, "--wait"])
        .await?;
    runs(room, &world.node_image).await?;
    group.wait_progress(WITHIN).await?;
    Ok(found)
}
