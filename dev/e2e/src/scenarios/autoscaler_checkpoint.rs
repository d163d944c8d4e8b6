//! Checks that the operator stores what a room's autoscaler has learned, and reads it after a restart.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::{World, autoscaler_safety::delete_operator_pod};
use crate::room::Room;

const NAMESPACE: &str = "checkpoint";
const ROOM_MANIFEST: &str = "
apiVersion: chatroom.dev/v1alpha1
kind: ChatRoom
metadata: {name: office, namespace: checkpoint}
spec:
  mode: {stateless: {store: {managed: {}}}}
  node: {maxConnections: 20, resources: {requests: {cpu: 20m}}}
  autoscaling: {maxReplicas: 10, objective: {waitingPercent: 0.1}}
";
const CONFIG_MAP: &str = "configmap/office-config";
const ANNOTATION: &str = "chatroom.dev/autoscaler-checkpoint";
const SLOT_SECONDS: i64 = 300;
const SLOTS_PER_DAY: i64 = 288;
/// A checkpoint is stored 15 minutes after the autoscaler has learned something.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_mins(17);
const WAIT_TIMEOUT: Duration = Duration::from_mins(3);

pub(super) async fn autoscaler_remembers_across_restarts(world: &mut World) -> Result<String> {
    let room = world.room(NAMESPACE, "office");
    room.cluster.kubectl(&["create", "namespace", NAMESPACE]).await?;
    room.cluster.apply(ROOM_MANIFEST).await?;
    room.wait_nodes(1, WAIT_TIMEOUT).await?;

    // The scale-up lets the autoscaler measure the start time of a node.
    room.patch_spec(json!({"autoscaling": {"minReplicas": 2}})).await?;
    room.wait_nodes(2, WAIT_TIMEOUT).await?;
    let is_stored =
        || async { Ok(read_checkpoint(&room).await?.map(drop).ok_or_else(|| "none yet".to_owned())) };
    room.cluster.wait_until("a checkpoint is stored", CHECKPOINT_TIMEOUT, is_stored).await?;
    let mut checkpoint = read_checkpoint(&room).await?.context("the checkpoint has disappeared")?;
    let start_seconds =
        checkpoint["nodeStartSeconds"].as_u64().context("the checkpoint has no start time")?;

    room.patch_spec(json!({"chat": {"channels": [{"name": "#new"}]}})).await?;
    room.wait_reconciled(WAIT_TIMEOUT).await?;
    let after_change = read_checkpoint(&room).await?;
    ensure!(after_change.as_ref() == Some(&checkpoint), "a change of the room left {after_change:?}");

    // Pretend that 45 clients came at this time yesterday and the day before. With their headroom, they need four nodes.
    let slot = Timestamp::now().as_second() / SLOT_SECONDS;
    for days in [1, 2] {
        checkpoint["rushes"][(slot - days * SLOTS_PER_DAY).to_string()] = json!([0, 45]);
    }
    room.kubectl(&["annotate", "--overwrite", CONFIG_MAP, &format!("{ANNOTATION}={checkpoint}")]).await?;
    delete_operator_pod(&room).await?;
    room.wait_nodes(4, WAIT_TIMEOUT).await?;
    let status = room.get().await?["status"].take();
    let reason = status["autoscaling"]["reason"].as_str().unwrap_or_default();
    ensure!(reason.contains("as on earlier days"), "the room was scaled for another reason: {reason}");

    room.cluster.delete_namespaces(&[NAMESPACE]).await?;
    Ok(format!("stored a start time of {start_seconds} s; after the restart: {reason}"))
}

async fn read_checkpoint(room: &Room<'_>) -> Result<Option<Value>> {
    let config_map: Value =
        serde_json::from_str(&room.kubectl(&["get", CONFIG_MAP, "--output=json"]).await?)?;
    let text = config_map["metadata"]["annotations"][ANNOTATION].as_str();
    Ok(text.map(serde_json::from_str).transpose()?)
}
