//! Tests a disk or store that is full while a lowered history limit is in its grace period. The node must
//! delete only as many of the oldest messages as it needs to.

use std::{fs, time::Duration};

use contract::status::NodeState;

use crate::{
    client::Client,
    disk::command_with_small_disk,
    node::{NO_RATE_LIMIT, Node, Signal, temp_dir, wait_until},
    store::{self, StoreRoom},
};

/// Turns off the shares of the storage, which would trim the writer's flood.
const DEFAULT_LIMITS_YAML: &str = "chat: {channels: [{name: '#ops'}], history: {maxSharePercent: 100}}\n";
const LOWERED_LIMIT_YAML: &str =
    "chat: {channels: [{name: '#ops'}], history: {maxSharePercent: 100, maxMessages: 10}}\n";

pub(crate) fn connect_writer(node: &Node) -> Client {
    let capabilities = "message-tags echo-message batch draft/chathistory standard-replies";
    let mut ben = Client::tcp(node).register("ben", capabilities);
    ben.join("#ops");
    ben.disable_retries();
    ben
}

/// Sends a message of 4 kB, and returns whether the log accepted it.
fn try_send(client: &mut Client, number: usize) -> bool {
    client.send(&format!("@+filler={} PRIVMSG #ops :{number}.", "x".repeat(4000)));
    !client.wait_any(&[&format!(":{number}."), "READ_ONLY"]).contains("READ_ONLY")
}

/// Returns the number of messages that have been removed from the start of the history.
fn removed_count(client: &mut Client) -> usize {
    client.send("CHATHISTORY AFTER #ops timestamp=2000-01-01T00:00:00.000Z 1");
    client.wait("BATCH +");
    let line = client.wait("PRIVMSG");
    let oldest = line.rsplit(':').next().and_then(|text| text.trim_end_matches('.').parse::<usize>().ok());
    oldest.expect("a number") - 1
}

/// Waits until `has_space` returns `true`. The timeout restarts whenever more messages are removed.
fn wait_for_space(client: &mut Client, has_space: impl Fn() -> bool) {
    while !has_space() {
        let before = removed_count(client);
        wait_until("messages are removed, or there is space", || {
            has_space() || removed_count(client) > before
        });
    }
}

fn assert_serves_with_newer_messages(node: &Node, client: &mut Client, at_most: usize) {
    wait_for_space(client, || node.status().state == NodeState::Serving);
    let removed = removed_count(client);
    assert!(removed > 0 && removed <= at_most, "{removed} messages were removed, and not up to {at_most}");
    assert!(node.log_output().contains("removing the oldest messages"), "no other limit has removed them");
    assert!(node.status().pending_deletions.is_some(), "the others wait for the deadline");
}

/// Sends messages until Valkey is full and the node is read-only. Returns the number of accepted messages.
fn fill_valkey(room: &store::Room, node: &Node, client: &mut Client) -> usize {
    room.server.set_config("maxmemory", "6mb");
    let sent = (1..10_000).take_while(|number| try_send(client, *number)).count();
    // Lower the limit further, so that compaction cannot free enough space.
    room.server.set_config("maxmemory", "4mb");
    wait_until("the store is full", || node.status().state == NodeState::ReadOnly);
    sent
}

#[test]
#[ignore = "needs Valkey"]
fn valkey_writes_again() {
    let mut room = store::Room::new();
    let node = room.start_node_with(DEFAULT_LIMITS_YAML);
    let mut ben = connect_writer(&node);
    let sent = fill_valkey(&room, &node, &mut ben);
    room.reconfigure(1, LOWERED_LIMIT_YAML);
    assert_serves_with_newer_messages(&node, &mut ben, sent * 3 / 4);
}

/// Sends messages until the log stays full even after compaction. Returns the number of accepted messages.
pub(crate) fn fill_permanently(node: &Node, client: &mut Client) -> usize {
    let (mut sent, mut refused) = (0, 0);
    while refused < 50 {
        if try_send(client, sent + 1) {
            (sent, refused) = (sent + 1, 0);
        } else {
            refused += 1;
            std::thread::sleep(Duration::from_millis(100));
        }
        assert!(sent < 10_000, "the log is never full");
    }
    assert_eq!(node.status().state, NodeState::ReadOnly);
    sent
}

/// Runs without a grace period. In a stream this small, all history is still in log entries, and must be
/// deleted before a snapshot fits.
#[test]
#[ignore = "needs NATS"]
fn jetstream_writes_again() {
    let mut room = StoreRoom::<chat_jetstream::test_server::TestServer>::new();
    // Set the stream's limit while no node runs. A running node would learn of it only at its next heartbeat,
    // and the writer would reach the limit before that.
    let mut creator = room.start_node_with(DEFAULT_LIMITS_YAML);
    creator.signal(Signal::TERM);
    creator.wait();
    room.server.edit_stream(|config| config.max_bytes = 2 << 20);
    let node = room.start_node_with(DEFAULT_LIMITS_YAML);
    let mut ben = connect_writer(&node);
    let sent = fill_permanently(&node, &mut ben);
    // Shorten the resume window too, because a snapshot also contains the messages in that window.
    let lowered = LOWERED_LIMIT_YAML.replace("history:", "deletionGracePeriod: 0s, history:");
    room.reconfigure(2, &format!("resumeWindow: 1s\n{lowered}"));
    wait_until("there is space", || node.status().state == NodeState::Serving);
    wait_until("the lower limit applies", || removed_count(&mut ben) == sent - 10);
}

#[test]
#[ignore = "needs a mount namespace"]
fn a_local_log_writes_again() {
    let folder = temp_dir();
    let data = folder.path().join("node");
    let node = Node::spawn(
        command_with_small_disk(&data, 16),
        &data,
        &format!("{NO_RATE_LIMIT}{DEFAULT_LIMITS_YAML}"),
    );
    let mut ben = connect_writer(&node);
    let sent = fill_permanently(&node, &mut ben);
    fs::write(folder.path().join("node.yaml"), format!("{NO_RATE_LIMIT}{LOWERED_LIMIT_YAML}"))
        .expect("written");
    assert_serves_with_newer_messages(&node, &mut ben, sent * 3 / 4);
}

#[test]
#[ignore = "needs Valkey"]
fn a_lower_size_limit_makes_space_too() {
    let mut room = store::Room::new();
    let node = room.start_node_with(DEFAULT_LIMITS_YAML);
    let mut ben = connect_writer(&node);
    let sent = fill_valkey(&room, &node, &mut ben);
    room.reconfigure(1, &LOWERED_LIMIT_YAML.replace("maxMessages: 10", "maxBytes: 1Mi"));
    assert_serves_with_newer_messages(&node, &mut ben, sent * 3 / 4);
}
