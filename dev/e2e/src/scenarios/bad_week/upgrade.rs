//! Follows `docs/operate/upgrade.md` with the real operator and chat nodes of the latest release, while clients send
//! messages.

use anyhow::{Context, Result, ensure};
use clients::{group::ClientGroup, irc::Connection};
use serde_json::{Value, json};

use super::{WAIT_TIMEOUT, rollback::Release};
use crate::{
    room::{OPERATOR_NAMESPACE, Room},
    scenarios::{
        World,
        accounts::sign_in,
        install::{install_crds, install_operator},
        monitoring::code_blocks,
    },
    service_endpoints::watch_ready_endpoints,
};

const REPLICAS: u64 = 3;
const PASSWORD: &str = "correct-horse";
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
    let private = create_room_with_accounts(world).await?;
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
    adopt_new_defaults(private).await?;
    private.wait_for_field("/spec/chat/accounts/required", true.into(), WAIT_TIMEOUT).await?;
    check_only_accounts_connect(private, &world.node_image).await.context("after the upgrade")?;

    cluster.helm(&["rollback", OPERATOR_RELEASE, "1", "--namespace", OPERATOR_NAMESPACE, "--wait"]).await?;
    check_rooms(&mut rooms, &old_image, old_level).await.context("after the rollback")?;
    for RoomWithClients { room, .. } in &rooms {
        check_history_is_unlimited(*room).await?;
    }
    check_only_accounts_connect(private, &old_image).await.context("after the rollback")?;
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

/// Rolls back the operator of a room with default settings. The room has the new feature level, so its nodes keep the
/// new image.
pub(in crate::scenarios) async fn new_room_keeps_its_defaults_after_a_rollback(
    world: &mut World,
) -> Result<String> {
    let release = Release::load(world).await?;
    let room = create_room_with_accounts(world).await?;
    let new_level = chat_features::FeatureLevel::SUPPORTED.0.into();
    room.wait_for_field("/status/featureLevel", new_level, WAIT_TIMEOUT).await?;

    release.roll_operator_back(world, room).await?;
    let checked = async {
        check_only_accounts_connect(room, &world.node_image).await?;
        check_history_is_unlimited(room).await
    };
    let checked = checked.await;
    install_operator(world, &["--wait"]).await?;
    world.cluster.delete_namespaces(&[world.namespace]).await?;
    checked.map(|()| String::new())
}

async fn check_history_is_unlimited(room: Room<'_>) -> Result<()> {
    let status = &room.get().await?["status"];
    let keeps_history = status["history"]["maxSize"] == "1048576Gi" && status["pendingDeletions"].is_null();
    ensure!(keeps_history, "the rollback shortens the history of {}: {status}", room.name);
    Ok(())
}

/// Creates a room with a managed account, which the former defaults leave open to guests.
async fn create_room_with_accounts(world: &World) -> Result<Room<'_>> {
    let room = world.room(world.namespace, "accounts");
    room.create_namespace().await?;
    room.kubectl(&["create", "secret", "generic", "people", &format!("--from-literal=ann={PASSWORD}")])
        .await?;
    let manifest = json!({
        "apiVersion": "chatroom.dev/v1alpha1", "kind": "ChatRoom",
        "metadata": {"name": room.name, "namespace": room.namespace},
        "spec": {"mode": {"stateful": {"tolerate": {"nodeFailures": 0}}}, "chat": {"accounts": {"secretName": "people"}}},
    });
    room.cluster.apply(&manifest.to_string()).await?;
    room.wait_ready(WAIT_TIMEOUT).await?;
    Ok(room)
}

/// Waits until `room` runs `image`, and checks that it admits its account but no guest.
async fn check_only_accounts_connect(room: Room<'_>, image: &str) -> Result<()> {
    wait_for_image(room, image, 1).await?;
    let endpoints = watch_ready_endpoints(room.cluster, room.namespace, room.name);
    let can_sign_in = async || {
        let Some(endpoint) = endpoints.next() else { return Ok(Err("no node is ready".to_owned())) };
        let connection = sign_in(endpoint.address, "ann", PASSWORD).await.ok().flatten();
        Ok(connection.map(drop).ok_or_else(|| "ann cannot sign in".to_owned()))
    };
    room.cluster.wait_until("ann can sign in", WAIT_TIMEOUT, can_sign_in).await?;
    let address = endpoints.next().context("no node is ready")?.address;
    let mut guest = Connection::open(address, WAIT_TIMEOUT).await?;
    guest.send("NICK stranger").await?;
    guest.send("USER stranger 0 * :stranger").await?;
    let reply = guest.wait_for_reply(&["001", "464", "FAIL", "ERROR"], WAIT_TIMEOUT).await?;
    ensure!(reply.verb != "001", "a guest has connected to {}", room.name);
    Ok(())
}

/// Waits until `room` is rolled out, and has `replicas` pods that run `image`.
async fn wait_for_image(room: Room<'_>, image: &str, replicas: u64) -> Result<()> {
    let all_pods_have_image = async || {
        let pods = room.pods().await?;
        let images: Vec<_> = pods.iter().map(|pod| &pod["spec"]["containers"][0]["image"]).collect();
        let is_done = images.len() as u64 == replicas && images.iter().all(|found| *found == image);
        Ok(if is_done { Ok(()) } else { Err(format!("{images:?}")) })
    };
    room.cluster.wait_until(&format!("all pods run {image}"), WAIT_TIMEOUT, all_pods_have_image).await?;
    room.wait_nodes(replicas, WAIT_TIMEOUT).await?;
    room.wait_rolled_out().await?;
    Ok(())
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
            room.start_clients(watch_ready_endpoints(room.cluster, room.namespace, name), 3, 2).await?;
        Ok(Self { room, clients })
    }

    async fn feature_level(&self) -> Result<u64> {
        self.room.get().await?["status"]["featureLevel"].as_u64().context("the room reports no feature level")
    }

    async fn check(&mut self, image: &str, level: u64) -> Result<String> {
        let room = self.room;
        wait_for_image(room, image, REPLICAS).await?;
        room.wait_for_field("/status/featureLevel", level.into(), WAIT_TIMEOUT).await?;
        self.clients.wait_progress(WAIT_TIMEOUT).await?;
        self.clients.check(WAIT_TIMEOUT).await
    }
}
