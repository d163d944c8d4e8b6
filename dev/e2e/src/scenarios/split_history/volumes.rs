//! Volumes with an enforced size, implemented as loop-mounted ext4 images on the Kubernetes nodes.

use anyhow::Result;
use serde_json::json;

use crate::scenarios::{World, disk::run_on_kubernetes_node};

pub(super) const STORAGE_CLASS: &str = "sized";
pub(super) const SIZE_MIB: u64 = 960;
pub(super) const KUBERNETES_NODE_COUNT: usize = 4;
const VOLUMES_PER_NODE: usize = 3;
/// Directory that holds the volumes on each Kubernetes node. Unlike the rest of `/var/lib`, it survives a
/// simulated power failure.
const VOLUME_DIR: &str = "/var/lib/volumes/sized";

/// Runs the shell `command` once for each volume of the Kubernetes node with index `node`. The variable `$v`
/// holds the volume's mount point.
async fn run_for_each_volume(world: &World, node: usize, command: &str) -> Result<()> {
    let script = format!("set -e; for n in $(seq {VOLUMES_PER_NODE}); do v={VOLUME_DIR}/$n; {command}; done");
    run_on_kubernetes_node(world, node, &script).await.map(drop)
}

/// Mounts all test volumes on the Kubernetes node with index `node`.
///
/// A volume's data directory exists only while the volume is mounted. This prevents pods from starting
/// without their data.
pub(super) async fn mount(world: &World, node: usize) -> Result<()> {
    run_for_each_volume(world, node, "mount -o loop $v.ext4 $v; mkdir -p -m 777 $v/data").await
}

pub(super) async fn create(world: &World) -> Result<()> {
    let labels = json!({"class": STORAGE_CLASS});
    let mut items = vec![json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": STORAGE_CLASS, "labels": labels},
        "provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer",
    })];
    for node in 0..KUBERNETES_NODE_COUNT {
        run_for_each_volume(world, node, &format!("mkdir -p $v; mkfs.ext4 -q -m 0 $v.ext4 {SIZE_MIB}M"))
            .await?;
        mount(world, node).await?;
        let here =
            json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [format!("node{node}")]});
        items.extend((1..=VOLUMES_PER_NODE).map(|n| {
            json!({
                "apiVersion": "v1", "kind": "PersistentVolume",
                "metadata": {"name": format!("{STORAGE_CLASS}-{node}-{n}"), "labels": labels},
                "spec": {
                    "capacity": {"storage": format!("{SIZE_MIB}Mi")}, "accessModes": ["ReadWriteOnce"],
                    "storageClassName": STORAGE_CLASS, "local": {"path": format!("{VOLUME_DIR}/{n}/data")},
                    "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
                },
            })
        }));
    }
    world
        .cluster
        .apply(&json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string())
        .await
        .map(drop)
}

pub(super) async fn delete(world: &World) -> Result<()> {
    world
        .cluster
        .kubectl(&["delete", "pv,storageclass", "--selector", &format!("class={STORAGE_CLASS}")])
        .await?;
    for node in 0..KUBERNETES_NODE_COUNT {
        run_for_each_volume(world, node, "umount $v; rm $v.ext4").await?;
    }
    Ok(())
}
