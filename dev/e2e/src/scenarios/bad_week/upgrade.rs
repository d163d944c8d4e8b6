//! Follows `docs/operate/upgrade.md` with the real operator and chat nodes of the latest release, while clients send
//! messages.

use anyhow::{Context, Result, ensure};
use clients::group::ClientGroup;
use serde_json::{Value, json};

use super::{WAIT_TIMEOUT, rollback::Release};
use crate::{
    room::{OPERATOR_NAMESPACE, Room},
    scenarios::{
        World,
        install::{install_crds, install_operator},
        monitoring::code_blocks,
    },
    service_endpoints::watch_ready_endpoints,
};

const REPLICAS: u64 = 3;
const OPERATOR_RELEASE: &str = "chatroom-operator";

/// A room, and the clients that use it throughout the scenario.
struct RoomWithClients<'a> {
    room: Room<'a>,
    clients: ClientGroup,
}

pub(in crate::scenarios) async fn rooms_are_upgraded_from_the_last_release(
    world: &mut World,
) -> Result<String> {
    let release = Release::load(world).await?;
    let old_image = release.build_node_image(world).await?;
    let cluster = &world.cluster;
    // After the uninstallation, the old operator becomes revision 1 of the Helm release.
    cluster.helm(&["uninstall", OPERATOR_RELEASE, "--namespace", OPERATOR_NAMESPACE, "--wait"]).await?;
    install_crds(world, &release.sources).await?;
    release.install_operator(world, &old_image).await?;
    let mut rooms = [
        RoomWithClients::start(world, "old-stateful", json!({"stateful": {"tolerate": {"nodeFailures": 1}}}))
            .await?,
        RoomWithClients::start(world, "old-stateless", json!({"stateless": {"store": {"managed": {}}}}))
            .await?,
    ];
    let old_level = rooms[0].feature_level().await?;
    let new_level = chat_features::FeatureLevel::SUPPORTED.0.into();
    ensure!(
        new_level > old_level,
        "the last release already has feature level {old_level}, so this scenario cannot test an upgrade that raises \
         the level. Set --last-release to the checkout of an older release"
    );
    check_rooms(&mut rooms, &old_image, old_level).await.context("before the upgrade")?;

    install_crds(world, ".".as_ref()).await?;
    install_operator(world, &["--wait", &format!("--set=rooms.featureLevel={old_level}")]).await?;
    check_rooms(&mut rooms, &world.node_image, old_level).await.context("after the upgrade")?;
    for RoomWithClients { room, .. } in &rooms {
        adopt_new_defaults(*room).await?;
        room.wait_for_field("/spec/chat/history/maxAge", "3650d".into(), WAIT_TIMEOUT).await?;
        // The operator must not own the fields that it has added.
        let limit = json!({
            "apiVersion": "chatroom.dev/v1alpha1", "kind": "ChatRoom",
            "metadata": {"name": room.name, "namespace": room.namespace},
            "spec": {"chat": {"history": {"maxAge": "30d"}}},
        });
        let command = format!("kubectl apply --server-side --dry-run=server --filename - <<< '{limit}'");
        cluster.run("bash", &["-c", &command], WAIT_TIMEOUT).await.context("a later limit conflicts")?;
    }

    cluster.helm(&["rollback", OPERATOR_RELEASE, "1", "--namespace", OPERATOR_NAMESPACE, "--wait"]).await?;
    check_rooms(&mut rooms, &old_image, old_level).await.context("after the rollback")?;
    for RoomWithClients { room, .. } in &rooms {
        let status = &room.get().await?["status"];
        let keeps_history =
            status["history"]["maxSize"] == "1048576Gi" && status["pendingDeletions"].is_null();
        ensure!(keeps_history, "the rollback shortens the history of {}: {status}", room.name);
    }
    let owners =
        ["get", "pvc/data-old-stateless-store-0", "--output=jsonpath={.metadata.ownerReferences[*].name}"];
    let owners = rooms[1].room.kubectl(&owners).await?;
    ensure!(owners.trim().is_empty(), "the managed store's PVC would be deleted with {owners}");

    install_operator(world, &["--wait", "--reset-values"]).await?;
    let summary = check_rooms(&mut rooms, &world.node_image, new_level)
        .await
        .context("after raising the feature level")?;

    for RoomWithClients { clients, .. } in rooms {
        clients.quit(WAIT_TIMEOUT).await?;
    }
    cluster.delete_namespaces(&[world.namespace]).await?;
    Ok(summary)
}

/// Runs the changelog's command that replaces the old defaults in a stored ChatRoom.
async fn adopt_new_defaults(room: Room<'_>) -> Result<()> {
    let changelog = std::fs::read_to_string("CHANGELOG.md").context("cannot read CHANGELOG.md")?;
    let command = code_blocks(&changelog, "sh")
        .into_iter()
        .find(|block| block.contains("kubectl patch chatroom forum"))
        .context("CHANGELOG.md has no command that patches a room")?
        .replace("chatroom forum", &format!("chatroom {} --namespace {}", room.name, room.namespace));
    room.cluster.run("bash", &["-c", &command], WAIT_TIMEOUT).await.map(drop)
}

/// Waits until all rooms run `image` at feature level `level`, and verifies every message that was sent so far. Returns
/// the clients' summaries.
async fn check_rooms(rooms: &mut [RoomWithClients<'_>], image: &str, level: u64) -> Result<String> {
    let mut summaries = Vec::new();
    for room_with_clients in rooms {
        let name = room_with_clients.room.name;
        let summary = room_with_clients.check(image, level).await.with_context(|| format!("room {name}"))?;
        summaries.push(format!("{name}: {summary}"));
    }
    Ok(summaries.join("; "))
}

impl<'a> RoomWithClients<'a> {
    /// Creates a room that uses the operator's default image, and starts its clients.
    async fn start(world: &'a World, name: &'a str, mode: Value) -> Result<Self> {
        let room = world.room(world.namespace, name);
        room.create_namespace().await?;
        // All clients have one address.
        let history = json!({"maxSharePercent": 100});
        let manifest = json!({
            "apiVersion": "chatroom.dev/v1alpha1", "kind": "ChatRoom",
            "metadata": {"name": name, "namespace": room.namespace},
            "spec": {"replicas": REPLICAS, "mode": mode, "chat": {"history": history}},
        });
        room.cluster.apply(&manifest.to_string()).await?;
        room.wait_nodes(REPLICAS, WAIT_TIMEOUT).await?;
        room.wait_rolled_out().await?;
        let clients =
            ClientGroup::start(watch_ready_endpoints(room.cluster, room.namespace, name), 3, 2).await?;
        Ok(Self { room, clients })
    }

    async fn feature_level(&self) -> Result<u64> {
        self.room.get().await?["status"]["featureLevel"].as_u64().context("the room reports no feature level")
    }

    async fn check(&mut self, image: &str, level: u64) -> Result<String> {
        let room = self.room;
        let all_pods_have_image = async || {
            let pods = room.pods().await?;
            let images: Vec<_> = pods.iter().map(|pod| &pod["spec"]["containers"][0]["image"]).collect();
            let is_done = images.len() as u64 == REPLICAS && images.iter().all(|found| *found == image);
            Ok(if is_done { Ok(()) } else { Err(format!("{images:?}")) })
        };
        room.cluster.wait_until(&format!("all pods run {image}"), WAIT_TIMEOUT, all_pods_have_image).await?;
        room.wait_nodes(REPLICAS, WAIT_TIMEOUT).await?;
        room.wait_rolled_out().await?;
        room.wait_for_field("/status/featureLevel", level.into(), WAIT_TIMEOUT).await?;
        self.clients.wait_progress(WAIT_TIMEOUT).await?;
        self.clients.check(WAIT_TIMEOUT).await
    }
}
