//! Tests that a new room does not start in a store that is known not to persist its data.

use chat_postgres::test_server::TestServer as Postgres;
use chat_valkey::test_server::TestServer as Valkey;
use tempfile::TempDir;

use crate::{
    client::Client,
    node::{ANY_PORT, Node, StartingNode, node_command, temp_dir, wait_until},
    store::{RESUMABLE, Store, StoreRoom},
};

/// Starts a node, and waits until it refuses the store with the `remedy`.
fn start_refusing_node<S: Store>(room: &StoreRoom<S>, directory: &TempDir, remedy: &str) -> StartingNode {
    let admin = ANY_PORT.parse().expect("an address");
    let node = StartingNode::new(node_command(), &directory.path().join("waiting"), &room.config(), admin);
    wait_until("the node says why it waits", || {
        let log = node.log_output();
        log.contains(remedy) && log.contains("acceptVolatileStore")
    });
    node
}

/// Checks that a node starts a new room only if it accepts the store, and that any node joins the existing room.
fn assert_only_a_new_room_is_refused<S: Store>(server: S, remedy: &str) {
    let (room, directory) = (StoreRoom::with_server(server), temp_dir());
    let waiting = start_refusing_node(&room, &directory, remedy);

    let config = room.config().replace("room: lounge", "room: lounge, acceptVolatileStore: true");
    let accepting = Node::start_with(&directory.path().join("accepting"), &config);
    let mut ann = Client::tcp(&accepting).register("ann", RESUMABLE);
    ann.join("#lounge");
    ann.send("PRIVMSG #lounge :hello");
    ann.wait(":hello");

    let joined = waiting.wait_until_ready();
    let mut bob = Client::tcp(&joined).register("bob", RESUMABLE);
    bob.join("#lounge");
    bob.send("CHATHISTORY LATEST #lounge * 10");
    bob.wait(":hello");
}

#[test]
#[ignore = "needs Valkey"]
fn only_a_new_room_refuses_valkey_without_an_append_only_file() {
    assert_only_a_new_room_is_refused(Valkey::start_with(&["--appendonly", "no"]), "set appendonly yes");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn only_a_new_room_refuses_postgres_without_fsync() {
    assert_only_a_new_room_is_refused(Postgres::start_with(&["fsync=off"]), "set fsync to on");
}

#[test]
#[ignore = "needs Valkey"]
fn waiting_node_starts_once_the_store_persists() {
    let (room, directory) = (StoreRoom::with_server(Valkey::start_with(&["--appendonly", "no"])), temp_dir());
    let waiting = start_refusing_node(&room, &directory, "set appendonly yes");
    room.server.set_config("appendonly", "yes");
    Client::registered(&waiting.wait_until_ready(), "ann").join("#lounge");
}
