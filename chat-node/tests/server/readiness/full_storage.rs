//! Rooms whose disks or store are full, also across restarts.

use std::{net::SocketAddr, path::Path, thread, time::Duration};

use contract::status::STORAGE_FULL_REASON;
use fixtures::StoreServer;

use super::{ResumableClient, assert_unready, wait_until_ready};
use crate::{
    backup::commands::{restore_command, run_command},
    client::Client,
    disk::SmallDisk,
    no_space::{connect_writer, fill_permanently},
    node::{NO_RATE_LIMIT, Node, Signal, StartingNode, eventually, node_command, temp_dir, wait_until},
    room::{Room, config_with, join_lounge, try_status},
    store::{self, RESUMABLE, StoreRoom, say},
};

const DISK_MIB: u32 = 8;
/// More than the log's reserve holds.
const MESSAGES_AFTER_FULL: usize = 50;
const BACKUPS_YAML: &str = "listeners: {backupsOnAdmin: true}\n";
const CHANNEL_YAML: &str = "chat: {channels: [{name: '#lounge'}], history: {maxSharePercent: 100}}\n";
const LOCAL_LOG_YAML: &str = "log: {local: {shards: 2}}\n";

/// Uses up the log's preallocated space, until `is_full` has returned `true` for [`MESSAGES_AFTER_FULL`] writes. Returns
/// the text of the last acknowledged message.
///
/// A room rejects messages before its log is full, so changes of the away message fill the rest.
fn flood(node: &Node, channel: &str, is_full: impl Fn() -> bool) -> String {
    let mut client = Client::tcp(node).register("flooder", "message-tags echo-message");
    client.join(channel);
    client.disable_retries();
    let mut acknowledged = String::new();
    let mut sent_while_full = 0;
    for number in 0..20_000 {
        let text = format!("flood {number}.");
        client.send(&format!("@+filler={} PRIVMSG {channel} :{text}", "x".repeat(4000)));
        let reply = client.wait_any(&[&text, "FAIL "]);
        if reply.contains(STORAGE_FULL_REASON) {
            client.send(&format!("AWAY :{text} {}", "x".repeat(400)));
            client.wait_any(&[" 306 ", "FAIL "]);
        } else if !reply.contains("FAIL ") {
            acknowledged = text;
        }
        sent_while_full += usize::from(is_full());
        if sent_while_full == MESSAGES_AFTER_FULL {
            return acknowledged;
        }
    }
    panic!("the log is never full");
}

fn has_logged_full_disk(node: &Node) -> bool {
    node.log_output().contains("the disk is full")
}

fn wait_until_reported_full(admin: SocketAddr) {
    wait_until("the status says what is full", || {
        try_status(admin)
            .is_some_and(|status| status.reason.contains("is full") && status.reason != STORAGE_FULL_REASON)
    });
}

/// Takes a backup from any of the nodes, and asserts that a room restored from it has the message `text`.
fn assert_backup_contains(admins: &[SocketAddr], text: &str) {
    let directory = temp_dir();
    let [backups, data] = ["backups", "data"].map(|name| directory.path().join(name));
    let addresses = admins.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(",");
    eventually("a backup succeeds", || {
        let backup = run_command(node_command().args(["backup", &addresses, "--to"]).arg(&backups));
        if let Err(error) = &backup {
            eprint!("{error}");
            thread::sleep(Duration::from_millis(500));
        }
        backup.ok()
    });
    run_command(&mut restore_command(&backups, &data, LOCAL_LOG_YAML)).expect("restored");
    let restored = Node::start_with(&data, &format!("{NO_RATE_LIMIT}{LOCAL_LOG_YAML}{CHANNEL_YAML}"));
    let mut reader = Client::tcp(&restored).register("reader", RESUMABLE);
    reader.join("#lounge");
    assert!(reader.history("#lounge").iter().any(|message| message == text), "{text} is missing");
}

#[test]
#[ignore = "needs a mount namespace"]
fn a_full_member_sends_its_clients_away_and_recovers() {
    let room = Room::new(3);
    let disk = SmallDisk::mount(&room.node_specs[2].data, DISK_MIB);
    let nodes = room.run();
    let mut ann = ResumableClient::join(&nodes[2], "ann");
    disk.fill();
    flood(&nodes[0], "#flood", || has_logged_full_disk(&nodes[2]));
    say(&mut join_lounge(&nodes[0], "ben"), "sent meanwhile");

    wait_until_reported_full(nodes[2].admin);
    ann.wait_until_sent_away();
    assert_unready(&nodes[2]);
    let mut new_client = Client::tcp(&nodes[2]);
    new_client.disable_retries();
    new_client.wait("please try again");
    ann.assert_resumes(&nodes[1], "sent meanwhile");

    disk.free();
    wait_until_ready(&nodes[2]);
    say(&mut join_lounge(&nodes[2], "cat"), "recovered");
}

#[test]
#[ignore = "needs a mount namespace"]
fn three_full_members_serve_backups_after_restarts() {
    assert_full_room_serves_backups(&[DISK_MIB; 3]);
}

/// One member falls far behind, and the last member with space has entries that it cannot commit.
#[test]
#[ignore = "needs a mount namespace"]
fn members_that_fill_up_in_turn_serve_backups_after_restarts() {
    assert_full_room_serves_backups(&[3 * DISK_MIB, 2 * DISK_MIB, DISK_MIB]);
}

#[test]
#[ignore = "needs a mount namespace"]
fn a_full_sole_member_serves_backups_after_restarts() {
    assert_full_room_serves_backups(&[DISK_MIB]);
}

fn assert_full_room_serves_backups(disk_sizes_mib: &[u32]) {
    let members = disk_sizes_mib.len();
    let mut room = Room::new(members);
    room.shared_config = config_with(&format!("{BACKUPS_YAML}{CHANNEL_YAML}"));
    let disks: Vec<_> = room
        .node_specs
        .iter()
        .zip(disk_sizes_mib)
        .map(|(spec, size)| SmallDisk::mount(&spec.data, *size))
        .collect();
    let admins: Vec<_> = room.node_specs.iter().map(|spec| spec.admin).collect();
    let mut nodes = room.run();
    disks.iter().for_each(SmallDisk::fill);
    // Once a majority is full, the log of the remaining member stops growing.
    let last = flood(&nodes[0], "#lounge", || {
        nodes.iter().filter(|node| has_logged_full_disk(node)).count() > members / 2
    });
    for node in nodes.iter().filter(|node| has_logged_full_disk(node)) {
        wait_until_reported_full(node.admin);
        assert_unready(node);
    }
    assert_backup_contains(&admins, &last);

    nodes.remove(0).kill();
    let mut starting = vec![room.start(0)];
    assert_backup_contains(&admins, &last);
    drop(nodes);
    for _ in 0..2 {
        starting.clear();
        starting.extend((0..members).map(|n| room.start(n)));
        assert_backup_contains(&admins, &last);
    }

    disks.iter().for_each(SmallDisk::free);
    for (n, node) in room.wait_until_ready(starting).iter().enumerate() {
        wait_until_ready(node);
        say(&mut join_lounge(node, &format!("writer{n}")), "recovered");
    }
}

/// Starts a node on a full Valkey, where it registers but cannot finish starting. Returns it with its admin address.
fn start_on_full_store(room: &store::Room, directory: &Path) -> (StartingNode, SocketAddr) {
    room.server.set_config("maxmemory", "1");
    let admin = harness::reserve();
    let yaml = format!("{BACKUPS_YAML}{CHANNEL_YAML}{}", room.config());
    let starting = StartingNode::new(node_command(), &directory.join("node"), &yaml, admin);
    wait_until_reported_full(admin);
    (starting, admin)
}

#[test]
#[ignore = "needs Valkey"]
fn a_full_valkey_serves_backups_after_a_cold_start() {
    let mut room = store::Room::new();
    let first = room.start_node_with(CHANNEL_YAML);
    say(&mut join_lounge(&first, "ann"), "before");
    first.kill();
    let directory = temp_dir();
    let (starting, admin) = start_on_full_store(&room, directory.path());
    assert_backup_contains(&[admin], "before");
    room.server.set_config("maxmemory", "0");
    say(&mut join_lounge(&starting.wait_until_ready(), "ben"), "recovered");
}

#[test]
#[ignore = "needs Valkey"]
fn a_node_that_is_declared_dead_while_starting_becomes_ready() {
    let mut room = store::Room::new();
    room.start_node_with(CHANNEL_YAML).kill();
    let directory = temp_dir();
    let (starting, admin) = start_on_full_store(&room, directory.path());
    wait_until("the node is registered", || {
        try_status(admin).is_some_and(|status| status.registered_members.contains(&status.member))
    });
    starting.signal(Signal::STOP);
    room.server.set_config("maxmemory", "0");
    let other = room.start_node_with(CHANNEL_YAML);
    wait_until("the node is declared dead", || other.status().registered_members.len() == 1);
    starting.signal(Signal::CONT);
    let node = starting.wait_until_ready();
    wait_until_ready(&node);
    say(&mut join_lounge(&node, "ann"), "started");
}

#[test]
#[ignore = "needs NATS"]
fn a_full_jetstream_serves_backups_after_a_cold_start() {
    let mut room = StoreRoom::<chat_jetstream::test_server::TestServer>::new();
    say(&mut join_lounge(&room.start_node_with(CHANNEL_YAML), "ann"), "before");
    room.server.edit_stream(|config| config.max_bytes = 2 << 20);
    let first = room.start_node_with(CHANNEL_YAML);
    fill_permanently(&first, &mut connect_writer(&first));
    first.kill();
    room.server.kill();
    room.server.start_and_wait();
    let (directory, admin) = (temp_dir(), harness::reserve());
    let yaml = format!("{BACKUPS_YAML}{CHANNEL_YAML}{}", room.config());
    let _starting = StartingNode::new(node_command(), &directory.path().join("node"), &yaml, admin);
    assert_backup_contains(&[admin], "before");
}
