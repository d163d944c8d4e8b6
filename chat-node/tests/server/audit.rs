//! Tests the audit log of real nodes. The session layer's tests cover the individual actions.

use std::fs;

use contract::{process::is_audit_line, status::NodeState};
use serde_json::Value;

use crate::{
    accounts::sign_in,
    client::Client,
    node::{Node, Signal, StartingNode, node_command, raw_http_request, temp_dir, wait_until},
    room::{Room, config_with, try_status},
};

/// Returns the audit events in JSON logs, each as `ACTION OUTCOME ACCOUNT TARGET`, in alphabetical order.
fn events(nodes: &[StartingNode]) -> Vec<String> {
    let output: String = nodes.iter().map(StartingNode::log_output).collect();
    let lines = output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let summarize = |event: Value| {
        ["action", "outcome", "account", "target"].map(|name| event[name].as_str().unwrap_or("-")).join(" ")
    };
    let mut events: Vec<String> = lines.filter(|line| line["logger"] == "audit").map(summarize).collect();
    events.sort();
    events
}

fn start_nodes(room: &Room) -> Vec<StartingNode> {
    let start = |n| {
        let mut command = node_command();
        command.env("RUST_LOG", "off");
        StartingNode::with_config(command, &room.config(n))
    };
    (0..room.node_specs.len()).map(start).collect()
}

fn wait_until_serving(room: &Room) {
    wait_until("all nodes serve, and vote in every shard", || {
        room.node_specs.iter().all(|spec| {
            let status = try_status(spec.admin).filter(|status| status.state == NodeState::Serving);
            let cluster = status.and_then(|status| status.cluster);
            cluster.is_some_and(|cluster| cluster.groups.iter().all(|group| group.voters.len() == 3))
        })
    });
}

fn connect(room: &Room, n: usize, nick: &str, password: &str) -> Client {
    let mut client = Client::connect(room.node_specs[n].irc);
    client.send(&format!("PASS {password}"));
    client.register(nick, "")
}

#[test]
#[ignore = "restarts three nodes, which takes several seconds"]
fn a_room_logs_each_event_once_at_any_log_level() {
    let accounts = temp_dir();
    for name in ["ann", "ben"] {
        fs::write(accounts.path().join(name), "correct-horse").expect("written");
    }
    let mut room = Room::new(3);
    room.shared_config = config_with(
        "workers: 3\ntelemetry: {level: error, format: json}\naccounts: {required: false, operators: [ann]}",
    );
    room.shared_config.accounts.directory = Some(accounts.path().to_owned());
    // At this level, a node does not log its ports.
    for spec in &mut room.node_specs {
        spec.irc = harness::reserve();
    }
    let nodes = start_nodes(&room);
    room.bootstrap(0);
    wait_until_serving(&room);

    // Consecutive connections are assigned to different workers.
    let _guest = Client::connect(room.node_specs[1].irc).register("guest", "");
    let mut ann = connect(&room, 1, "ann", "correct-horse");
    let _devices = [0, 2].map(|n| connect(&room, n, "ben", "correct-horse"));
    ann.join("#team");
    ann.send("INVITE ben #team");
    ann.wait(" 341 ");
    ann.send("OPER ann");
    ann.wait(" 381 ");
    ann.send("NICKSERV SUSPEND ben");
    ann.wait("is suspended");
    room.shared_config.accounts.operators.clear();
    for config in (0..3).map(|n| room.config(n)) {
        fs::write(config.data.with_extension("yaml"), serde_yaml::to_string(&config).expect("YAML"))
            .expect("written");
    }
    ann.wait("-o");

    let expected = [
        "account.manage success - ann",
        "account.manage success - ben",
        "account.suspend success ann ben",
        "channel.create success ann -",
        "channel.invite success ann ben",
        "channel.rank success - ann",
        "operator.grant success ann -",
        "operator.revoke success - ann",
        "server.setting success - accounts.operators",
        "session.revoke success - ben",
        "session.revoke success - ben",
        "sign-in success ann -",
        "sign-in success ben -",
        "sign-in success ben -",
    ];
    wait_until("all events are logged", || {
        let events = events(&nodes);
        expected.iter().all(|expected| events.iter().any(|event| event == expected))
    });
    // A new leader may repeat the changed setting.
    let mut logged = events(&nodes);
    logged.dedup_by(|next, previous| next == previous && next.starts_with("server.setting"));
    assert_eq!(logged, expected);

    drop(nodes);
    let nodes = start_nodes(&room);
    wait_until_serving(&room);
    let _devices = [0, 1, 2].map(|n| connect(&room, n, "ann", "correct-horse"));
    wait_until("each node has logged its sign-in", || {
        nodes.iter().all(|node| node.log_output().contains("sign-in"))
    });
    // The session that was lost in the restart ends now.
    let mut logged = events(&nodes);
    logged.retain(|event| event != "session.expire success - ann");
    assert_eq!(logged, ["sign-in success ann -"; 3]);
}

#[test]
fn a_flood_of_failures_is_summarised_and_reveals_no_secret() {
    const REQUESTS: usize = 200;
    let mut node = Node::temporary();
    let mut ann = Client::registered(&node, "ann");
    ann.send("REGISTER * * hush-password");
    ann.wait("REGISTER SUCCESS");
    for _ in 0..REQUESTS {
        raw_http_request(node.web, "POST /hooks/hush HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
    }
    sign_in(&node, "ann", "hush-password").wait(" 001 ");
    drop(ann);
    node.signal(Signal::TERM);
    node.wait();

    let output = node.log_output();
    let failures =
        output.lines().filter(|line| is_audit_line(line) && line.contains(" reason=invalid-token "));
    let count =
        |line: &str| line.split_once(" count=").map_or(1, |(_, count)| count.parse().expect("a number"));
    let counts: Vec<usize> = failures.map(count).collect();
    assert!(counts.len() < REQUESTS / 2);
    assert_eq!(counts.iter().sum::<usize>(), REQUESTS);
    assert!(output.contains("action=sign-in outcome=success account=ann address=127.0.0.1"));
    assert!(!output.contains("hush"));
}
