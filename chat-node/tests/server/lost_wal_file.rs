//! A room's only node that has lost the newest file of its write-ahead log.

use std::{fs, path::Path, sync::Arc};

use chat_log::{
    disk::FileDisk,
    identity::Identity,
    local::{LocalLog, LocalOptions},
    wal::format::segment_name,
};
use chat_state::ids::{Lineage, MemberId};
use contract::config::{LogConfig, NodeConfig};

use crate::{
    client::Client,
    node::{Node, Signal, StartingNode, eventually, node_command},
    room::{Room, join_lounge},
};

/// Returns a room with a local log and a room with a sole voter. The first file of each log is small.
fn single_nodes() -> impl Iterator<Item = (Room, NodeConfig, Node)> {
    [false, true].into_iter().map(|uses_raft| {
        let room = Room::new(1);
        let mut config = room.config(0);
        let identity = Identity {
            member: MemberId(7),
            room: config.network.clone(),
            shards: room.shards,
            lineage: Lineage(0),
            cluster: None,
            successor: None,
        };
        let options = LocalOptions { segment_bytes: 64 << 10, ..LocalOptions::new(identity) };
        LocalLog::open(Arc::new(FileDisk::open(&config.data).expect("a directory")), &options)
            .expect("a log");
        if !uses_raft {
            config.log = LogConfig::Local { shards: room.shards };
            config.listeners.peer = None;
        }
        let node = StartingNode::with_config(node_command(), &config);
        if uses_raft {
            room.bootstrap(0);
        }
        (room, config, node.wait_until_ready())
    })
}

fn say(client: &mut Client, text: &str) {
    client.send(&format!("@+filler={} PRIVMSG #lounge :{text}", "x".repeat(4_000)));
    client.wait(&format!("PRIVMSG #lounge :{text}"));
}

fn remove_files(directory: &Path, prefix: &str) {
    for file in fs::read_dir(directory).expect("a directory").map(|file| file.expect("a file")) {
        if file.file_name().to_string_lossy().starts_with(prefix) {
            fs::remove_file(file.path()).expect("removed");
        }
    }
}

fn start_accepting(config: &NodeConfig, file: &str) -> StartingNode {
    let mut command = node_command();
    command.env("CHAT_NODE_ACCEPT_LOSS_OF", file);
    StartingNode::with_config(command, config)
}

fn wait_for_error(node: &StartingNode, part: &str) {
    eventually(part, || node.log_output().contains(part).then_some(()));
}

/// Asserts that the node starts only once the loss of `file` is accepted. Then writes a message, restarts the node,
/// and returns the history.
fn accept_loss(config: &NodeConfig, file: &str) -> Vec<String> {
    wait_for_error(&start_accepting(config, "another"), &format!("CHAT_NODE_ACCEPT_LOSS_OF={file}"));
    let node = start_accepting(config, file).wait_until_ready();
    say(&mut join_lounge(&node, "bob"), "after");
    node.kill();
    let node = StartingNode::with_config(node_command(), config).wait_until_ready();
    let mut client = Client::tcp(&node).register("cyd", "message-tags batch draft/chathistory");
    client.join("#lounge");
    client.history("#lounge")
}

#[test]
#[ignore = "slow"]
fn a_node_continues_from_the_older_file_only_on_request() {
    for (_room, config, node) in single_nodes() {
        let (older, saved) = (config.data.join(segment_name(1)), config.data.join("saved"));
        fs::hard_link(&older, &saved).expect("linked");
        let mut ann = join_lounge(&node, "ann");
        for n in 0..20 {
            say(&mut ann, &n.to_string());
        }
        node.kill();
        // Undoes any compaction.
        fs::rename(saved, older).expect("renamed");
        remove_files(&config.data, "snapshot-");
        fs::write(config.data.join(segment_name(2)), "").expect("emptied");

        let history = accept_loss(&config, &segment_name(2));
        assert!(
            history.len() < 20 && history[0] == "0" && history.ends_with(&["after".into()]),
            "{history:?}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn a_node_continues_from_its_snapshots_only_on_request() {
    let damages: [fn(&Path); 2] = [
        |file| fs::remove_file(file).expect("removed"),
        |file| fs::write(file, &fs::read(file).expect("read")[..1_000]).expect("truncated"),
    ];
    for damage in damages {
        for (_room, config, mut node) in single_nodes() {
            say(&mut join_lounge(&node, "ann"), "before");
            node.signal(Signal::TERM);
            node.wait();
            damage(&config.data.join(segment_name(1)));
            assert_eq!(accept_loss(&config, &segment_name(1)), ["before", "after"]);
        }
    }
}

#[test]
fn a_node_does_not_continue_without_any_data() {
    for (_room, config, node) in single_nodes() {
        node.kill();
        remove_files(&config.data, "snapshot-");
        remove_files(&config.data, "wal-");
        wait_for_error(&start_accepting(&config, &segment_name(1)), "Restore a backup");
    }
}
