//! A room of several nodes that replicate the log with Raft.

use std::{fs, io, net::SocketAddr, path::PathBuf};

use contract::{config::PEER_NAME, status::NodeStatus};
use harness::reserve;
use tempfile::TempDir;

use crate::{
    client::Client,
    node::{NO_RATE_LIMIT, Node, Starting, eventually, program, temp_dir, try_http},
    pki::Authority,
};

/// A room whose nodes keep their ports and data directories across restarts.
pub(crate) struct Room {
    temp_dir: TempDir,
    pub(crate) node_specs: Vec<NodeSpec>,
    pub(crate) network: &'static str,
    /// Further keys of `listeners`, each with a comma after it.
    pub(crate) listeners: String,
}

pub(crate) struct NodeSpec {
    pub(crate) name: String,
    peer: SocketAddr,
    pub(crate) admin: SocketAddr,
    pub(crate) data: PathBuf,
}

impl Room {
    pub(crate) fn new(nodes: usize) -> Self {
        let temp_dir = temp_dir();
        let authority = Authority::default();
        fs::write(temp_dir.path().join("ca.crt"), &authority.certificate).expect("written");
        let pair = authority.issue(PEER_NAME);
        fs::write(temp_dir.path().join("tls.crt"), &pair.certificate).expect("written");
        fs::write(temp_dir.path().join("tls.key"), &pair.key).expect("written");
        let node_specs = (0..nodes)
            .map(|n| NodeSpec {
                name: format!("lounge-{n}"),
                peer: reserve(),
                admin: reserve(),
                data: temp_dir.path().join(format!("data-{n}")),
            })
            .collect();
        Self { temp_dir, node_specs, network: "lounge", listeners: String::new() }
    }

    fn file(&self, name: &str) -> String {
        self.temp_dir.path().join(name).display().to_string()
    }

    /// Starts a node. It becomes ready once it is a member of the room.
    pub(crate) fn start(&self, n: usize) -> Starting {
        self.start_with(n, "", "")
    }

    /// Starts a node with further lines in its configuration, and further keys of its log.
    pub(crate) fn start_with(&self, n: usize, lines: &str, log_keys: &str) -> Starting {
        let NodeSpec { name, peer, admin, data } = &self.node_specs[n];
        let mut command = program();
        command.args(["--name", name, "--advertise", &peer.to_string(), "--host", &format!("host-{n}")]);
        Starting::new(command, data, &self.config(n, lines, log_keys), *admin)
    }

    pub(crate) fn config(&self, n: usize, lines: &str, log_keys: &str) -> String {
        let peer = self.node_specs[n].peer;
        let peers: Vec<_> = self.node_specs.iter().map(|spec| format!("'{}'", spec.peer)).collect();
        format!(
            "{NO_RATE_LIMIT}{lines}network: {}\nlog: {{raft: {{shards: 2, {log_keys}peers: [{}]}}}}\n\
             listeners: {{{}peer: {{address: '{peer}', tls: {{certificateFile: {}, keyFile: {}, caFile: {}}}}}}}\n",
            self.network,
            peers.join(", "),
            self.listeners,
            self.file("tls.crt"),
            self.file("tls.key"),
            self.file("ca.crt"),
        )
    }

    /// Starts all nodes, and bootstraps the room on the first one.
    pub(crate) fn run(&self) -> Vec<Node> {
        self.run_with("")
    }

    /// The same with further lines in the configuration of each node.
    pub(crate) fn run_with(&self, lines: &str) -> Vec<Node> {
        let starting: Vec<_> = (0..self.node_specs.len()).map(|n| self.start_with(n, lines, "")).collect();
        self.bootstrap(0);
        let nodes: Vec<_> = starting.into_iter().map(Starting::ready).collect();
        let all = nodes.len();
        eventually("all nodes are voters of every shard", || {
            let cluster = status(self.node_specs[0].admin)?.cluster?;
            cluster.groups.iter().all(|group| group.voters.len() == all).then_some(())
        });
        nodes
    }

    pub(crate) fn bootstrap(&self, n: usize) {
        let admin = self.node_specs[n].admin;
        let member = eventually("the status has the node's member id", || {
            status(admin).map(|status| status.member).filter(|member| !member.is_empty())
        });
        // Before it is in a room, the node closes slow connections: try again.
        let bootstrap = |member: &str| {
            let body = format!(r#"{{"member": "{member}"}}"#);
            eventually("the node answers", || try_control_request(admin, "POST", "/v1/found", &body).ok()).0
        };
        assert_eq!(bootstrap("beef"), 409, "the request names another member");
        assert!(matches!(bootstrap(&member), 200 | 202));
    }
}

pub(crate) fn status(admin: SocketAddr) -> Option<NodeStatus> {
    // The admin port may not be open yet.
    let request = "GET /v1/status HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
    let (_, _, body) = try_http(admin, request).ok()?;
    serde_json::from_str(&body).ok()
}

pub(crate) fn try_control_request(
    admin: SocketAddr,
    method: &str,
    path: &str,
    body: &str,
) -> io::Result<(u16, String)> {
    let length = body.len();
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
    );
    let (status, _, answer) = try_http(admin, &request)?;
    Ok((status, answer))
}

pub(crate) fn join(node: &Node, nick: &str) -> Client {
    let mut client = Client::tcp(node).register(nick, "message-tags echo-message");
    client.join("#lounge");
    client
}
