//! Scenarios that recover from mistakes involving the volume of a single-node room.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clients::flood::guest;
use serde_json::{Value, json};

use super::{World, install::room_spec, platform::report_capacity};
use crate::room::{Room, RoomSpec};

const NAME: &str = "archive";
const CLAIM: &str = "data-archive-0";
const WITHIN: Duration = Duration::from_secs(90);

async fn claim(room: Room<'_>) -> Result<Value> {
    room.cluster.json(&["get", "pvc", CLAIM, "--namespace", room.namespace]).await
}

/// Sets the storage size in the room's spec, and waits until the PVC requests `expected_size`.
async fn resize(room: Room<'_>, size: &str, expected_size: &str) -> Result<()> {
    room.patch(json!({"mode": {"stateful": {"storage": {"size": size}}}})).await?;
    let is_requested = || async {
        let requested = claim(room).await?["spec"]["resources"]["requests"]["storage"].clone();
        Ok(if requested == expected_size { Ok(()) } else { Err(requested.to_string()) })
    };
    room.cluster.until(&format!("the PVC requests {expected_size}"), WITHIN, is_requested).await
}

pub(super) async fn volume_size_is_taken_back(world: &mut World) -> Result<String> {
    let room = world.room(world.namespace, NAME);
    let class = json!({"allowVolumeExpansion": true}).to_string();
    room.cluster.kubectl(&["patch", "storageclass", "local-path", "--type=merge", "--patch", &class]).await?;
    room.cluster.apply(&RoomSpec { name: NAME, ..room_spec(world) }.manifest()).await?;
    room.wait_rolled_out().await?;
    resize(room, "6400Mi", "6400Mi").await?;
    room.wait_condition("Reconciling", "True", &["from 32Mi to 6400Mi", "set back"], WITHIN).await?;
    resize(room, "32Mi", "33Mi").await?;
    room.wait_rolled_out().await?;
    resize(room, "64Mi", "64Mi").await?;
    report_capacity(room, CLAIM, "64Mi").await?;
    room.wait_rolled_out().await?;
    room.wait_value("/status/volumeSize", "64Mi".into(), WITHIN).await?;
    Ok(String::new())
}

pub(super) async fn deleted_claim_is_saved(world: &mut World) -> Result<String> {
    let room = world.room(world.namespace, NAME);
    let found = claim(room).await?;
    let options = &found["metadata"]["annotations"]["argocd.argoproj.io/sync-options"];
    ensure!(options == "Prune=false,Delete=false", "Argo CD would prune the PVC: {options}");
    let volume = found["spec"]["volumeName"].as_str().context("the PVC has no volume")?;
    let mut client = guest(room.irc_addresses(&[]).await?[0], "writer").await?;
    client.send("JOIN #lounge").await?;
    client.send("PRIVMSG #lounge :keep this").await?;
    client.reply(&["PRIVMSG"], WITHIN).await?;
    drop(client);

    room.kubectl(&["delete", "pvc", CLAIM, "--wait=false"]).await?;
    room.wait_condition("VolumeDeleted", "True", &[CLAIM, volume, "Retain"], WITHIN).await?;
    let patch_volume = async |patch: Value| {
        room.cluster.kubectl(&["patch", "pv", volume, "--type=merge", "--patch", &patch.to_string()]).await
    };
    // A CSI driver would have done this when it expanded the volume.
    patch_volume(json!({"spec": {"capacity": found["status"]["capacity"]}})).await?;
    // Follow the recovery steps in docs/operations.md.
    patch_volume(json!({"spec": {"persistentVolumeReclaimPolicy": "Retain"}})).await?;
    room.patch(json!({"paused": true})).await?;
    room.wait_value("/status/summary", "Paused".into(), WITHIN).await?;
    room.kubectl(&["scale", "statefulset", NAME, "--replicas=0"]).await?;
    room.kubectl(&["wait", "pvc", CLAIM, "--for=delete", "--timeout=90s"]).await?;
    patch_volume(json!({"spec": {"claimRef": {"uid": null, "resourceVersion": null}}})).await?;
    // Reuse the old spec with its `volumeName`. Without that field, the PVC might be bound to a new volume.
    let metadata = json!({"name": CLAIM, "namespace": room.namespace, "labels": {"chatroom.dev/room": NAME}});
    let again = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": found["spec"]});
    room.cluster.apply(&again.to_string()).await?;
    room.patch(json!({"paused": false})).await?;
    room.wait_rolled_out().await?;

    let mut client = guest(room.irc_addresses(&[]).await?[0], "reader").await?;
    client.send("JOIN #lounge").await?;
    client.send("CHATHISTORY LATEST #lounge * 10").await?;
    client.message("keep this", WITHIN).await?;
    patch_volume(json!({"spec": {"persistentVolumeReclaimPolicy": "Delete"}})).await?;
    room.kubectl(&["delete", "chatroom", NAME]).await?;
    Ok(String::new())
}
