//! The peer port and the admin port without certificates, and adding certificates to a running room.

use std::{fs, process::Command};

use contract::config::{ControlListener, NodeConfig, PEER_NAME};
use harness::{process, reserve};

use crate::{
    cluster::run_rescue_command,
    node::{Node, Signal, StartingNode, node_command, raw_http_request, temp_dir, wait_until},
    room::{Room, join_lounge, try_status},
};

/// How a node's peer listener is configured.
#[derive(Clone, Copy)]
enum PeerMode {
    Plaintext,
    Either,
    TlsOnly,
}

fn config(room: &Room, index: usize, mode: PeerMode) -> NodeConfig {
    let mut config = room.config(index);
    let peer = config.listeners.peer.as_mut().expect("a Raft node");
    match mode {
        PeerMode::Plaintext => peer.tls = None,
        PeerMode::Either => peer.allow_unauthenticated = true,
        PeerMode::TlsOnly => {}
    }
    config
}

fn start(room: &Room, index: usize, mode: PeerMode) -> StartingNode {
    StartingNode::with_config(node_command(), &config(room, index, mode))
}

#[test]
fn a_node_does_not_start_with_an_open_peer_port() {
    let directory = temp_dir();
    let file = directory.path().join("node.yaml");
    // The address belongs to no interface, so even a node that accepted it could not listen.
    fs::write(&file, "log: {raft: {shards: 1}}\nlisteners: {peer: {address: '192.0.2.1:7000'}}")
        .expect("written");
    let mut command = node_command();
    command.args(["--name", "one", "--advertise", "127.0.0.1:7000", "--web", "off"]);
    command.args(["--irc", "127.0.0.1:0", "--admin", "127.0.0.1:0", "--config"]).arg(file);
    let output = fixtures::output(command.current_dir(directory.path()));
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{error}");
    assert!(error.contains("listeners.peer.tls") && error.contains("allowUnauthenticated"), "{error}");
}

#[test]
#[ignore = "slow"]
fn a_serving_room_switches_to_tls_one_node_at_a_time() {
    let mut room = Room::new(4);
    let outsider_config = config(&room, 3, PeerMode::Plaintext);
    room.node_specs.pop();
    let starting = (0..3).map(|index| start(&room, index, PeerMode::Plaintext)).collect();
    room.bootstrap(0);
    let mut nodes = room.wait_until_ready(starting);

    for (round, mode) in [PeerMode::Either, PeerMode::TlsOnly].into_iter().enumerate() {
        for index in 0..3 {
            let [mut ann, mut bob] = [1, 2].map(|offset| {
                join_lounge(&nodes[(index + offset) % 3], &format!("user{round}{index}{offset}"))
            });
            nodes[index].signal(Signal::TERM);
            assert!(nodes[index].wait().success());
            // Both remaining nodes are needed for a majority.
            ann.send("PRIVMSG #lounge :while it is down");
            bob.wait(":while it is down");

            nodes[index] = start(&room, index, mode).wait_until_ready();
            join_lounge(&nodes[index], &format!("user{round}{index}")).send("PRIVMSG #lounge :it is back");
            ann.wait(":it is back");
        }
    }

    let _outsider = StartingNode::with_config(node_command(), &outsider_config);
    wait_until("the room rejects a node without a certificate", || {
        nodes.iter().any(|node| node.log_output().contains("the TLS handshake failed"))
    });
    assert_eq!(nodes[0].status().cluster.expect("a Raft node").members.len(), 3);
}

#[test]
fn a_web_page_cannot_change_a_room_through_localhost() {
    let node = Node::temporary();
    let post = |header: &str| {
        let body = r#"{"withinSeconds": 1}"#;
        let head = format!("POST /v1/hibernate HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{header}");
        raw_http_request(node.admin, &format!("{head}Content-Length: {}\r\n\r\n{body}", body.len())).0
    };
    assert_eq!(post("Origin: https://pages.example\r\n"), 403);
    assert_eq!(post(""), 202);
}

#[test]
fn the_rescue_command_uses_the_control_port() {
    let room = Room::new(1);
    let mut config = room.config(0);
    let tls = config.listeners.peer.clone().and_then(|peer| peer.tls).expect("the room has certificates");
    let certificates = tls.ca_file.parent().expect("a directory").display().to_string();
    let address = reserve();
    config.listeners.control = Some(ControlListener {
        address,
        certificate_file: tls.certificate_file,
        key_file: tls.key_file,
        client_ca_file: tls.ca_file,
    });
    let mut node = room.run().remove(0);
    node.signal(Signal::TERM);
    node.wait();
    let node = StartingNode::with_config(node_command(), &config).wait_until_ready();
    assert!(try_status(node.admin).is_none());

    let (is_done, report) =
        run_rescue_command(&[&address.to_string(), "--certificates", &certificates, "--name", PEER_NAME]);
    assert!(is_done && report.contains("nothing is lost"), "{report}");
}

/// A node in its own network namespace, whose loopback interface also has the address [`Self::ADDRESS`].
struct IsolatedNode {
    node: StartingNode,
    has_user_namespace: bool,
}

impl IsolatedNode {
    const ADDRESS: &str = "192.0.2.1";

    fn start(config: &NodeConfig) -> Self {
        let has_user_namespace = process::run(Command::new("unshare").args(["--net", "true"]), "").is_err();
        let script =
            format!("ip link set lo up && ip address add {}/32 dev lo && exec \"$@\"", Self::ADDRESS);
        let mut command = Command::new("unshare");
        command.args(has_user_namespace.then_some("--map-root-user"));
        command.args(["--net", "sh", "-c", &script, "sh"]).arg(node_command().get_program());
        let node = StartingNode::with_config(command, config);
        // Only a node that runs has entered the namespace.
        wait_until("the node has opened its data directory", || config.data.join("lock").exists());
        Self { node, has_user_namespace }
    }

    /// Sends a request to port 9090 of `host`, which is also the client's address. Returns the response.
    fn request(&self, host: &str, method_and_path: &str, body: &str) -> String {
        let request = format!("{method_and_path} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        let mut command = Command::new("nsenter");
        command.args(["--target", &self.node.pid().to_string(), "--net"]);
        if self.has_user_namespace {
            command.args(["--user", "--preserve-credentials"]);
        }
        command.args(["bash", "-c", &format!("exec 3<>/dev/tcp/{host}/9090 && cat >&3 && cat <&3")]);
        // A starting node closes slow connections.
        fixtures::eventually("the node responds", || {
            process::run(&mut command, &request).ok().filter(|response| !response.is_empty())
        })
    }

    fn status_code(&self, host: &str, method_and_path: &str, body: &str) -> String {
        self.request(host, method_and_path, body).split(' ').nth(1).expect("a status line").to_owned()
    }

    /// Requests the bootstrap of the room from `host`, and returns the status code.
    fn bootstrap(&self, host: &str) -> String {
        let member = fixtures::eventually("the status has the node's member ID", || {
            let response = self.request(Self::ADDRESS, "GET /v1/status", "");
            let status: serde_json::Value = serde_json::from_str(response.split_once("\r\n\r\n")?.1).ok()?;
            Some(status["member"].clone()).filter(|member| member != "")
        });
        self.status_code(host, "POST /v1/found", &format!(r#"{{"member": {member}}}"#))
    }
}

#[test]
#[ignore = "needs a network namespace"]
fn other_hosts_can_monitor_a_node_but_change_it_only_if_allowed() {
    const REMOTE: &str = IsolatedNode::ADDRESS;
    let start = |room: &Room, allow_unauthenticated_admin| {
        let mut config = room.config(0);
        config.listeners.admin = ([0, 0, 0, 0], 9090).into();
        config.listeners.allow_unauthenticated_admin = allow_unauthenticated_admin;
        IsolatedNode::start(&config)
    };

    let room = Room::new(1);
    let node = start(&room, false);
    assert_eq!(node.bootstrap(REMOTE), "403");
    assert!(node.bootstrap("127.0.0.1").starts_with('2'));
    wait_until("the node is ready", || node.status_code(REMOTE, "GET /readyz", "") == "200");
    for page in ["GET /livez", "GET /metrics", "GET /v1/status"] {
        assert_eq!(node.status_code(REMOTE, page, ""), "200", "{page}");
    }
    for change in ["DELETE /v1/members/1f", "POST /v1/transfer-leader", "POST /v1/hibernate"] {
        let response = node.request(REMOTE, change, "");
        assert!(response.contains(" 403 ") && response.contains("listeners.control"), "{change}: {response}");
    }

    let room = Room::new(1);
    assert!(start(&room, true).bootstrap(REMOTE).starts_with('2'));
}
