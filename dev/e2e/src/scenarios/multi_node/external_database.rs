//! Scenarios for rooms that store their log in PostgreSQL or NATS JetStream outside the cluster.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fixtures::StoreServer;
use serde_json::json;
use tokio::task::spawn_blocking;

use super::{WAIT_TIMEOUT, World, install, start_clients};
use crate::room::{LogBackend, RoomSpec};

const ROOM: &str = "archive";
const SECRET: &str = "archive-database";

pub(in crate::scenarios) async fn room_uses_postgres(world: &mut World) -> Result<String> {
    let address = world.cluster.free_host_address()?;
    let mut server =
        spawn_blocking(move || chat_postgres::test_server::TestServer::start_at(address, &[])).await?;
    let url = server.url();
    test_external_database(world, "postgres", &url, "LocalFsync", || {
        server.kill();
        server.start_and_wait();
        server
    })
    .await
}

pub(in crate::scenarios) async fn room_uses_jetstream(world: &mut World) -> Result<String> {
    let address = world.cluster.free_host_address()?;
    let mut server =
        spawn_blocking(move || chat_jetstream::test_server::TestServer::start_at(address)).await?;
    let url = server.url();
    test_external_database(world, "jetstream", &url, "BestEffort", || {
        server.kill();
        server.start_and_wait();
        server
    })
    .await
}

/// Tests a room with an external database under load: scales the room, rolls out its pods, and restarts the
/// database.
///
/// `restart` restarts the database and returns a handle, which is held until the test ends to keep the
/// database running.
async fn test_external_database<S: Send + 'static>(
    world: &World,
    kind: &'static str,
    url: &str,
    durability: &str,
    restart: impl FnOnce() -> S + Send + 'static,
) -> Result<String> {
    let namespace = world.namespace;
    let cluster = &world.cluster;
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": SECRET, "namespace": namespace},
        "stringData": {"url": url},
    });
    cluster.apply(&secret.to_string()).await?;
    let spec = RoomSpec {
        name: ROOM,
        replicas: Some(2),
        log: LogBackend::ExternalStore { kind, secret: SECRET },
        ..install::default_room_spec(world)
    };
    cluster.apply(&spec.manifest()).await?;
    let room = world.room(namespace, ROOM);
    room.wait_nodes(2, WAIT_TIMEOUT).await?;
    let reported = room.get().await?["status"]["guarantees"]["durability"].clone();
    ensure!(reported == durability, "the room reports the durability {reported}, not {durability}");
    let mut clients = start_clients(world, room).await?;

    cluster.apply(&RoomSpec { replicas: Some(4), ..spec.clone() }.manifest()).await?;
    room.wait_nodes(4, WAIT_TIMEOUT).await?;
    clients.wait_progress(WAIT_TIMEOUT).await.context("after scaling up")?;

    let changed = RoomSpec { replicas: Some(2), memory_limit: "300Mi", ..spec };
    cluster.apply(&changed.manifest()).await?;
    room.wait_nodes(2, WAIT_TIMEOUT).await?;
    room.wait_reconciled(WAIT_TIMEOUT).await?;
    clients.wait_progress(WAIT_TIMEOUT).await.context("after a rollout to fewer nodes")?;

    let _server = spawn_blocking(restart).await?;
    room.wait_nodes(2, WAIT_TIMEOUT).await?;
    clients.wait_progress(WAIT_TIMEOUT).await.context("after a restart of the database")?;
    let found = clients.check(Duration::from_secs(30)).await?;
    clients.quit(WAIT_TIMEOUT).await?;
    cluster.kubectl(&["delete", "chatroom", ROOM, "--namespace", namespace, "--timeout=60s"]).await?;
    room.kubectl(&["delete", &format!("secret/{SECRET}"), &format!("configmap/{ROOM}-identities")]).await?;
    Ok(found)
}
