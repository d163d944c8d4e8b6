//! Backup and restore of a stateful room, using the commands in docs/backup.md.
//!
//! The development cluster has no volume snapshots, so the volume's directory is copied while the chat node
//! is suspended with SIGSTOP.

use std::{net::SocketAddr, time::Duration};

use anyhow::{Context, Result, ensure};
use clients::{flood::guest, history, irc::Connection};

use super::{
    World,
    disk::{run_on_kubernetes_node, volume_directory},
    fault::signal,
    install::room_spec,
};
use crate::room::{Log, RoomSpec, condition, node_of};

const WITHIN: Duration = Duration::from_secs(180);
/// Name shared by the room, the PersistentVolume that holds its copied data, and that volume's StorageClass.
const NAME: &str = "archive";
const CHANNEL: &str = "#archive";
const COPY: &str = "/var/lib/volumes/archive";
const MESSAGES: usize = 50;

/// kubectl output template that prints the state and membership of each chat node, followed by
/// `redundancyLostSince`.
const NODES: &str = r#"jsonpath={range .status.nodes[*]}{.pod}{" "}{.state}{" "}{.membership}{"\n"}{end}{.status.guarantees.redundancyLostSince}"#;

/// Returns manifests for a PersistentVolume that holds the copied data, and a PVC that binds it to the first
/// chat node.
///
/// This substitutes for a PVC with a `dataSource`.
fn restored_volume(namespace: &str, kubernetes_node: usize) -> String {
    format!(
        "apiVersion: v1
kind: PersistentVolume
metadata: {{name: {NAME}}}
spec:
  capacity: {{storage: 32Mi}}
  accessModes: [ReadWriteOnce]
  persistentVolumeReclaimPolicy: Retain
  storageClassName: {NAME}
  local: {{path: {COPY}}}
  nodeAffinity:
    required:
      nodeSelectorTerms:
      - matchExpressions: [{{key: kubernetes.io/hostname, operator: In, values: [node{kubernetes_node}]}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{name: data-{NAME}-0, namespace: {namespace}, labels: {{chatroom.dev/room: {NAME}}}}}
spec:
  accessModes: [ReadWriteOnce]
  resources: {{requests: {{storage: 32Mi}}}}
  storageClassName: {NAME}
  volumeName: {NAME}
"
    )
}

async fn say(client: &mut Connection, prefix: &str) -> Result<()> {
    for number in 0..MESSAGES {
        let text = format!("{prefix} {number}");
        client.send(&format!("PRIVMSG {CHANNEL} :{text}")).await?;
        client.message(&text, WITHIN).await?;
    }
    Ok(())
}

async fn texts(address: SocketAddr, nick: &str) -> Result<Vec<String>> {
    Ok(history::whole(address, CHANNEL, nick).await?.into_iter().map(|message| message.text).collect())
}

/// Waits until all pods and PVCs of the room have been deleted.
async fn wait_until_gone(world: &World) -> Result<()> {
    let namespace = world.namespace;
    let selector = format!("chatroom.dev/room={NAME}");
    let list = ["get", "pods,pvc", "--namespace", namespace, "--selector", &selector, "--output", "name"];
    world
        .cluster
        .until("the pods and PVCs of the deleted room are gone", WITHIN, || async {
            let left = world.cluster.kubectl(&list).await?;
            Ok(if left.is_empty() { Ok(()) } else { Err(left) })
        })
        .await
}

pub(super) async fn room_is_restored_from_one_volume(world: &mut World) -> Result<String> {
    let namespace = world.namespace;
    let spec = RoomSpec { name: NAME, log: Log::Replicated, replicas: Some(3), ..room_spec(world) };
    // A channel is deleted when its last member leaves, unless the room's spec declares it.
    let manifest = spec.manifest().replace("'#lounge'", &format!("'{CHANNEL}'"));
    world.cluster.apply(&manifest).await?;
    let room = world.room(namespace, NAME);
    room.wait_nodes(3, WITHIN).await?;
    let mut client = guest(room.irc_addresses(&[]).await?[0], "writer").await?;
    client.send(&format!("JOIN {CHANNEL}")).await?;
    say(&mut client, "kept").await?;

    let complete = "archive-0 Serving Member\narchive-1 Serving Member\narchive-2 Serving Member\n";
    let get = ["get", "chatroom", NAME, "--namespace", namespace, "--output", NODES];
    world
        .cluster
        .until("every node is up to date", WITHIN, || async {
            let nodes = world.cluster.kubectl(&get).await?;
            Ok(if nodes == complete { Ok(()) } else { Err(nodes) })
        })
        .await?;
    let pod = room.pod().await?;
    let kubernetes_node = node_of(&pod)?;
    let uid = pod["metadata"]["uid"].as_str().context("the pod has no uid")?;
    let volume = volume_directory(world, &format!("data-{NAME}-0")).await?;
    signal(uid, "chat-node", "STOP")?;
    let copy = format!("mkdir -p {COPY} && cp --archive {volume}/. {COPY}");
    let copied = run_on_kubernetes_node(world, kubernetes_node, &copy).await;
    signal(uid, "chat-node", "CONT")?;
    copied?;
    say(&mut client, "lost").await?;

    // Delete the room, so that only the copy of its volume remains.
    let delete = ["delete", "chatroom", NAME, "--namespace", namespace, "--wait", "--timeout=60s"];
    world.cluster.kubectl(&delete).await?;
    wait_until_gone(world).await?;

    let class = format!(
        "{{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {{name: {NAME}}}, provisioner: \
         kubernetes.io/no-provisioner, volumeBindingMode: WaitForFirstConsumer}}"
    );
    world.cluster.apply(&class).await?;
    world.cluster.apply(&restored_volume(namespace, kubernetes_node)).await?;
    world.cluster.apply(&manifest).await?;
    room.wait_condition("Stalled", "True", &["kubectl annotate", "node archive-0"], WITHIN).await?;
    let status = room.get().await?;
    let message = condition(&status, "Stalled").context("the condition Stalled has disappeared")?.message;
    let command = message.split('`').nth(1).context("the message contains no command")?;
    let command: Vec<&str> = command.split(' ').skip(1).chain(["--namespace", namespace]).collect();
    world.cluster.kubectl(&command).await?;
    room.wait_nodes(3, WITHIN).await?;

    let expected: Vec<_> = (0..MESSAGES).map(|number| format!("kept {number}")).collect();
    let addresses = room.irc_addresses(&[]).await?;
    let found = texts(addresses[0], "reader").await?;
    ensure!(found == expected, "the restored room has other messages: {found:?}");
    let mut client = guest(addresses[0], "writer2").await?;
    client.send(&format!("JOIN {CHANNEL}")).await?;
    say(&mut client, "new").await?;
    let found = texts(addresses[0], "reader2").await?;
    ensure!(found.len() == 2 * MESSAGES, "messages are missing: {found:?}");

    world.cluster.kubectl(&delete).await?;
    wait_until_gone(world).await?;
    world.cluster.kubectl(&["delete", "pv,storageclass", NAME]).await?;
    run_on_kubernetes_node(world, kubernetes_node, &format!("rm -r {COPY}")).await?;
    Ok(format!("{MESSAGES} messages from before the copy are there, and none from after it"))
}
