//! The admin port: probes, metrics and status.

use std::io::{BufRead, BufReader};

use contract::status::{Durability, NodeState, NodeStatus};
use harness::admin::Method;

use crate::{
    client::Client,
    node::{NO_RATE_LIMIT, Node, admin_client, eventually, node_command, temp_dir, wait_until},
};

#[test]
fn status_reports_state_and_counts() {
    let node = Node::temporary_with(&format!("log: {{local: {{shards: 2}}}}\nrevision: 7\n{NO_RATE_LIMIT}"));
    let mut client = Client::registered(&node, "counted");
    client.join("#lounge");
    let status =
        eventually("the state is published", || Some(node.status()).filter(|status| status.channels == 1));
    assert_eq!((status.state, status.reason.as_str()), (NodeState::Serving, ""));
    assert_eq!((status.connections, status.sessions, status.users, status.detached), (1, 1, 1, 0));
    assert_eq!((status.settings_revision, status.durability), (7, Durability::LocalFsync));
    assert_eq!(status.shards.iter().map(|shard| shard.shard).collect::<Vec<_>>(), [0, 1, 2]);
    assert_eq!(status.member.len(), 16);
    assert_eq!(node.admin_get("/readyz"), (200, "ok\n".to_owned()));
    assert_eq!(node.admin_get("/livez"), (200, "ok\n".to_owned()));
    assert_eq!(node.admin_get("/v2").0, 404);
    assert_eq!(admin_client(node.admin).request(Method::POST, "/v1/status", "").expect("an answer").0, 405);
}

#[test]
fn a_status_watch_streams_changes() {
    let node = Node::temporary();
    let watch = admin_client(node.admin).send(Method::GET, "/v1/status?watch", "").expect("an answer");
    let mut lines = BufReader::new(watch).lines().map(|line| line.expect("a line"));
    let mut next = || serde_json::from_str::<NodeStatus>(&lines.next().expect("endless")).expect("a status");
    assert_eq!(next().users, 0);
    let _client = Client::registered(&node, "watched");
    wait_until("the watch reports the new user", || next().users == 1);
}

#[test]
fn metrics_count_messages_and_deliveries() {
    let node = Node::temporary();
    let mut speaker = Client::tcp(&node).register("speaker", "echo-message");
    let mut listeners: Vec<_> = (0..3).map(|n| Client::registered(&node, &format!("listener{n}"))).collect();
    for client in listeners.iter_mut().chain([&mut speaker]) {
        client.join("#lounge");
    }
    for n in 0..10 {
        speaker.send(&format!("PRIVMSG #lounge :{n}"));
        speaker.wait(&format!(":{n}"));
    }
    node.wait_for_metric("chat_messages_total", 10.0);
    assert!(node.metric("chat_deliveries_total") >= 30.0);
    assert_eq!(node.metric("chat_acknowledge_seconds_count"), 10.0);
    assert!(node.metric("chat_log_flush_seconds_count") > 0.0);
    assert_eq!(node.metric("chat_connections{kind=\"tcp\"}"), 4.0);
    assert_eq!(node.metric("chat_read_only"), 0.0);
    let (_, text) = node.admin_get("/metrics");
    assert!(
        !text.contains("speaker") && !text.contains("#lounge"),
        "the metrics contain the name of a user or a channel"
    );
}

#[test]
fn only_a_node_of_an_experiment_can_be_made_to_crash() {
    let data = temp_dir();
    let ordinary = Node::start(&data.path().join("node"));
    assert_eq!(admin_client(ordinary.admin).request(Method::POST, "/crash", "").expect("an answer").0, 404);
    assert!(!admin_client(ordinary.admin).crash());
    assert!(ordinary.admin_get("/metrics").1.contains("chat_build_info{version=\"0."));
    ordinary.kill();

    let mut command = node_command();
    command.env(contract::process::ALLOW_CRASH_VARIABLE, "true");
    let mut node = Node::spawn(command, &data.path().join("node"), "");
    assert!(admin_client(node.admin).crash(), "it does not answer");
    assert_eq!(node.wait().code(), Some(137));
    assert!(!node.log_output().contains("draining"), "{}", node.log_output());
}
