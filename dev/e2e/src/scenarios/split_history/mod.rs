//! Tests a room whose message history is larger than one volume, and is therefore split across its chat
//! nodes.

mod archive;
mod volumes;

use std::time::Duration;

use anyhow::{Context, Result};
use clients::{endpoints::Endpoints, group::ClientGroup};
use contract::history_size::{self, MIB};
use serde_json::{Value, json};

use self::{
    archive::{Archive, SHARDS},
    volumes::MACHINES,
};
use super::{
    World,
    scheduled_backup::{begins_with, messages, start_backup},
};
use crate::room::Room;

const WITHIN: Duration = Duration::from_mins(8);
/// Index of the Kubernetes node that the scenario powers off. This node is added last, so it runs neither the
/// operator nor the cluster DNS.
const LOST: usize = MACHINES - 1;
const VOTERS: usize = 3;

pub(super) async fn room_holds_more_than_a_volume(world: &mut World) -> Result<String> {
    world.cluster.grow(MACHINES).await?;
    let (namespace, cluster) = (world.namespace, &world.cluster);
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "vault", "namespace": namespace},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "2Gi"}}},
    });
    cluster.apply(&claim.to_string()).await?;
    let (room, location) = (world.room(namespace, "library"), json!({"volume": {"claimName": "vault"}}));
    create(world, room, json!({"backup": {"to": location, "schedule": "@yearly"}})).await?;
    room.wait_nodes(7, WITHIN).await?;
    room.wait_rolled_out().await?;
    let addresses = room.irc_addresses(&[LOST]).await?;
    // Shorten the resume window during the bulk write. Snapshots include the events in that window, which
    // would triple the write load.
    room.patch(json!({"node": {"resumeWindow": "1s"}})).await?;
    let mut archive = Archive::write(&addresses, volumes::MIB * MIB * 3 / 2).await?;
    room.patch(json!({"node": {"resumeWindow": "5m"}})).await?;
    room.wait_rolled_out().await?;
    let mut group = ClientGroup::start(Endpoints::fixed(addresses.clone()), 3, 2).await?;
    let on_seven = parts(room, 7).await?;

    room.patch(json!({"replicas": 9})).await?;
    let (on_nine, ()) = tokio::try_join!(parts(room, 9), archive.read(&addresses))?;
    room.patch(json!({"replicas": 3})).await?;
    room.wait_condition("Reconciling", "True", &["does not fit on 3 nodes", "storage.size"], WITHIN).await?;
    room.patch(json!({"replicas": 9})).await?;

    let before = messages(room, &[LOST]).await?;
    cluster.devcluster(&["power-off", &LOST.to_string()]).await?;
    let on_lost = format!("--field-selector=spec.nodeName=node{LOST}");
    room.kubectl(&["wait", "pod", &on_lost, "--for=condition=Ready=false", "--timeout=100s"]).await?;
    room.wait_value("/status/guarantees/tolerates/now", 0.into(), WITHIN).await?;
    let client_summary = group.check(WITHIN).await?;
    start_backup(room, "whole").await?;
    room.wait_condition("BackedUp", "True", &[".tar.gz"], WITHIN).await?;
    archive.read(&addresses).await?;
    cluster.devcluster(&["power-on", &LOST.to_string()]).await?;
    volumes::mount(world, LOST).await?;
    parts(room, 9).await?;
    group.check(WITHIN).await?;
    group.quit(WITHIN).await?;
    delete(world, room).await?;

    create(world, room, json!({"restore": {"from": location}})).await?;
    room.wait_condition("Restored", "True", &[], WITHIN).await?;
    let restored = parts(room, 7).await?;
    begins_with(room, &before, &[]).await?;
    archive.read(&room.irc_addresses(&[]).await?).await?;
    delete(world, room).await?;
    room.kubectl(&["delete", "pvc/vault"]).await?;
    let count = archive.messages * usize::from(SHARDS);
    Ok(format!(
        "{count} messages; MiB on each node: {on_seven:?}, {on_nine:?}, restored {restored:?}; {client_summary}"
    ))
}

/// Creates a room with seven chat nodes on newly created volumes.
async fn create(world: &World, room: Room<'_>, mut spec: Value) -> Result<()> {
    volumes::create(world).await?;
    let storage =
        json!({"size": format!("{}Mi", volumes::MIB), "className": volumes::CLASS, "retain": "Delete"});
    let channels: Vec<_> =
        archive::channels().chain(["#lounge".into()]).map(|name| json!({"name": name})).collect();
    spec["replicas"] = 7.into();
    spec["mode"] = json!({"stateful": {"shards": SHARDS, "splitHistory": true, "storage": storage, "replaceAfter": "1h"}});
    spec["node"] = json!({
        "imagePullPolicy": "Never", "drainDeadline": "10s", "commandBurst": 100_000, "commandsPerSecond": 100_000,
        "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}, "limits": {"memory": "384Mi"}},
    });
    spec["chat"] = json!({"history": {"maxMessages": 1_000_000, "maxBytes": "4Gi"}, "channels": channels});
    spec["service"] = json!({"type": "NodePort"});
    let metadata = json!({"name": room.name, "namespace": room.namespace});
    let manifest = json!({"apiVersion": "chatroom.dev/v1alpha1", "kind": "ChatRoom", "metadata": metadata, "spec": spec});
    room.cluster.apply(&manifest.to_string()).await.map(drop)
}

async fn delete(world: &World, room: Room<'_>) -> Result<()> {
    room.kubectl(&["delete", "chatroom", room.name, "--cascade=foreground"]).await?;
    volumes::delete(world).await
}

/// Waits until the shards are evenly distributed, and returns the size of each chat node's history in MiB.
///
/// Each shard must be on three nodes. Each node must hold at least three shards and at most half of all
/// shards.
async fn parts(room: Room<'_>, nodes: u64) -> Result<Vec<u64>> {
    room.wait_nodes(nodes, WITHIN).await?;
    let rows = async || {
        anyhow::Ok(room.get().await?["status"]["history"]["nodes"].as_array().cloned().unwrap_or_default())
    };
    let is_split = || async {
        let (rows, shards) = (rows().await?, usize::from(SHARDS));
        let counts = rows.iter().map(|row| row["shards"].as_array().map_or(0, Vec::len));
        let is_split = rows.len() as u64 == nodes
            && rows.iter().all(|row| row["copying"].is_null())
            && counts.clone().all(|count| (3..=shards / 2).contains(&count))
            && counts.sum::<usize>() == VOTERS * shards;
        Ok(if is_split { Ok(()) } else { Err(json!(rows).to_string()) })
    };
    room.cluster.until("the history is split evenly", WITHIN, is_split).await?;
    room.wait_value("/status/guarantees/tolerates/now", 1.into(), WITHIN).await?;
    let mib = |row: &Value| Some(history_size::parse(row["size"].as_str()?).ok()? / MIB);
    rows()
        .await?
        .iter()
        .map(mib)
        .collect::<Option<_>>()
        .context("the status is missing the size of a node's history")
}
