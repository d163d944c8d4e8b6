//! Follows the manual as a new user would.
//!
//! The scenario installs from a private registry into a cluster with an admission policy. It then creates a
//! room, expands its volume, adds nodes, upgrades and rolls back the operator, and recreates the room after
//! an accidental deletion.

use std::{fs, time::Duration};

use anyhow::{Context, Result, ensure};
use clients::{endpoints::Endpoints, group::ClientGroup, history};
use serde_json::json;

use super::{
    World,
    install::install_operator,
    platform::{expand_volume, policy},
};
use crate::{
    registry::Registry,
    room::{NAME, OPERATOR_NAMESPACE, Room},
};

const NAMESPACE: &str = "newcomer";
const WITHIN: Duration = Duration::from_secs(120);
/// Timeout for building the optimized binaries and pushing their images.
const BUILD_WITHIN: Duration = Duration::from_secs(2400);

pub(super) async fn first_hour_with_a_private_registry(world: &mut World) -> Result<String> {
    let cluster = world.cluster.clone();
    let registry = Registry::start(&cluster).await?;
    let (team, login) = (registry.team(), registry.login());
    let xtask = world.programs.xtask.to_string_lossy();
    let push = [&login, &*xtask, "images", "--platform", "amd64", "--push", &team];
    cluster.run("env", &push, BUILD_WITHIN).await?;

    cluster.kubectl(&["create", "namespace", NAMESPACE]).await?;
    cluster.apply(&policy(NAMESPACE)).await?;
    for namespace in [OPERATOR_NAMESPACE, NAMESPACE] {
        registry.create_secret(&cluster, namespace).await?;
    }
    for release in ["chatroom-operator-crds", "chatroom-operator"] {
        let chart = format!("oci://{team}/charts/{release}");
        let install = [&login, "helm", "upgrade", "--install", release, &chart, "--plain-http"];
        let more = ["--namespace", OPERATOR_NAMESPACE, "--wait", "--timeout=120s"];
        let secret = "--set=global.imagePullSecrets[0]=registry";
        let more = if release == "chatroom-operator" { [&more[..], &[secret]].concat() } else { more.into() };
        cluster.run("env", &[&install[..], &more].concat(), WITHIN).await?;
    }

    cluster
        .kubectl_with_input(&["apply", "--namespace", NAMESPACE, "--filename", "-"], &single_node()?)
        .await?;
    let room = Room { cluster: &cluster, namespace: NAMESPACE, name: NAME };
    room.wait_nodes(1, WITHIN).await?;
    let pushed = format!("{team}/chat-node:");
    ensure!(image(&room).await?.starts_with(&pushed), "the room's image is not from the registry");

    change(&room, &json!({"service": {"type": "NodePort"}})).await?;
    cluster
        .until("the room has a NodePort", WITHIN, || async {
            Ok(room.irc_addresses(&[]).await.map(drop).map_err(|error| error.to_string()))
        })
        .await?;
    let mut group = ClientGroup::start(Endpoints::fixed(room.irc_addresses(&[]).await?), 4, 2).await?;

    expand_volume(room, "2Gi").await?;
    change(&room, &json!({"replicas": 3, "mode": {"stateful": {"tolerate": {"nodeFailures": 1}}}})).await?;
    room.wait_nodes(3, WITHIN).await?;
    group.wait_progress(WITHIN).await?;
    // New chat nodes become Raft voters shortly after they start serving clients.
    cluster
        .until("the three nodes tolerate a failure", WITHIN, || async {
            let tolerates = room.get().await?["status"]["guarantees"]["tolerates"]["now"].clone();
            Ok(if tolerates == 1 { Ok(()) } else { Err(format!("{tolerates} failures")) })
        })
        .await?;

    // Upgrade the operator so that only the chat node image changes, then roll back.
    install_operator(world, &["--wait"]).await?;
    wait_image(&room, &world.node_image).await?;
    let rollback = ["rollback", "chatroom-operator", "--namespace", OPERATOR_NAMESPACE, "--wait"];
    cluster.helm(&rollback).await?;
    wait_image(&room, &pushed).await?;
    group.wait_progress(WITHIN).await?;
    let found = group.check(WITHIN).await?;

    drop(group);
    comes_back_with_its_messages(&room).await?;
    cluster.kubectl_with_input(&["delete", "--filename", "-"], &policy(NAMESPACE)).await?;
    cluster.delete_namespaces(&[NAMESPACE]).await?;
    cluster.kubectl(&["delete", "secret", "registry", "--namespace", OPERATOR_NAMESPACE]).await?;
    install_operator(world, &["--wait"]).await?;
    Ok(found)
}

/// Returns the example manifest `lounge.yaml`, changed to a single chat node as described in its comments.
fn single_node() -> Result<String> {
    let (three, one) = ("nodeFailures: 1", "nodeFailures: 0");
    let example = fs::read_to_string("manifests/examples/lounge.yaml").context("cannot read the example")?;
    ensure!(example.contains(three) && example.contains(one), "the example does not say how to get one node");
    Ok(example.replace(three, one))
}

/// Deletes and recreates the room, and checks that its messages are recovered from the retained volumes.
async fn comes_back_with_its_messages(room: &Room<'_>) -> Result<()> {
    let messages = || async {
        let address = *room.irc_addresses(&[]).await?.first().context("no Kubernetes node")?;
        let messages = history::whole(address, "#lounge", "reader").await?;
        anyhow::Ok(messages.into_iter().map(|message| message.text).collect::<Vec<_>>())
    };
    let before = messages().await?;
    let manifest = room.manifest().await?;
    let delete = ["delete", "chatroom", room.name, "--namespace", room.namespace, "--timeout=60s"];
    room.cluster.kubectl(&delete).await?;
    room.cluster.apply(&manifest).await?;
    room.wait_nodes(3, WITHIN).await?;
    let reached = || async { messages().await.map(|_| Ok(())) };
    room.cluster.until("a client reaches the room", WITHIN, reached).await?;
    let after = messages().await?;
    ensure!(!before.is_empty() && after == before, "{} of {} messages are back", after.len(), before.len());
    Ok(())
}

async fn change(room: &Room<'_>, spec: &serde_json::Value) -> Result<()> {
    let spec = json!({"spec": spec}).to_string();
    let patch = ["patch", "chatroom", room.name, "--namespace", room.namespace, "--type=merge", "--patch"];
    room.cluster.kubectl(&[&patch[..], &[&spec]].concat()).await.map(drop)
}

/// Returns the container image of the room's first pod.
async fn image(room: &Room<'_>) -> Result<String> {
    let pod = room.pod().await?;
    let image = pod["spec"]["containers"][0]["image"].as_str();
    image.map(str::to_owned).context("the pod has no image")
}

/// Waits until the rollout of an image is complete and all three pods are ready.
///
/// Only the first pod's image is compared with `image_prefix`, because that pod is replaced last.
async fn wait_image(room: &Room<'_>, image_prefix: &str) -> Result<()> {
    let what = format!("the room runs the image {image_prefix}");
    room.cluster
        .until(&what, WITHIN, || async {
            let image = image(room).await?;
            Ok(if image.starts_with(image_prefix) { Ok(()) } else { Err(image) })
        })
        .await?;
    room.wait_nodes(3, WITHIN).await
}
