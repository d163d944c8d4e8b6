//! Rooms whose log is on the nodes' disks. Their data can be saved as a sample and restored.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
};

use contract::status::NodeStatus;
use tempfile::TempDir;

use super::{backups, files};
use crate::node::{NO_RATE_LIMIT, Node, Starting, eventually, http, temp_dir, try_http};

/// Number of channel shards in every sample.
pub(super) const SHARDS: u16 = 2;
/// Number of nodes of a room with a replicated log.
const NODES: usize = 3;

/// The program under test, or the released program that makes a sample.
#[derive(Clone, Copy)]
pub(super) struct Program {
    pub(super) binary: fn() -> Command,
    /// The proxy through which it reaches the identity provider.
    pub(super) proxy: SocketAddr,
}

impl Program {
    pub(super) fn command(self) -> Command {
        let mut command = (self.binary)();
        for name in ["ALL_PROXY", "HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY"] {
            command.env_remove(name).env_remove(name.to_lowercase());
        }
        command.env("HTTPS_PROXY", format!("http://{}", self.proxy));
        command
    }
}

pub(super) trait Room {
    /// Starts the nodes with the existing data; returns their IRC addresses.
    fn start(&mut self, settings: &str) -> Vec<SocketAddr>;

    /// Stops the nodes gracefully, so that the snapshots contain everything.
    fn stop(&mut self);

    /// Kills the nodes, so that only the log contains what came after the last snapshots.
    fn kill(&mut self);

    /// Saves the data in a directory, for [`Room::restore`].
    fn save(&self, sample: &Path);

    /// Replaces the data with a sample. No node may run.
    fn restore(&mut self, sample: &Path);

    /// Lets a new room begin with the backup in a folder.
    fn restore_backup(&mut self, folder: &Path, settings: &str);
}

pub(super) fn stop(nodes: &mut Vec<Node>) {
    nodes.iter().for_each(Node::terminate);
    for mut node in nodes.drain(..) {
        assert!(node.wait().success(), "{}", node.log_output());
    }
}

/// A single node with a local log.
pub(super) struct Local {
    pub(super) program: Program,
    temp_dir: TempDir,
    pub(super) nodes: Vec<Node>,
}

impl Local {
    pub(super) fn new(program: Program) -> Self {
        Self { program, temp_dir: temp_dir(), nodes: Vec::new() }
    }

    fn data(&self) -> PathBuf {
        self.temp_dir.path().join("data")
    }

    fn config(settings: &str) -> String {
        format!("{NO_RATE_LIMIT}{settings}log: {{local: {{shards: {SHARDS}}}}}\n")
    }
}

impl Room for Local {
    fn start(&mut self, settings: &str) -> Vec<SocketAddr> {
        let node = Node::spawn(self.program.command(), &self.data(), &Self::config(settings));
        let address = node.irc;
        self.nodes.push(node);
        vec![address]
    }

    fn stop(&mut self) {
        stop(&mut self.nodes);
    }

    fn kill(&mut self) {
        self.nodes.drain(..).for_each(Node::kill);
    }

    fn save(&self, sample: &Path) {
        files::pack(&self.data(), sample);
    }

    fn restore(&mut self, sample: &Path) {
        files::unpack(sample, &self.data());
    }

    fn restore_backup(&mut self, folder: &Path, settings: &str) {
        backups::restore(self.program, folder, &self.data(), &Self::config(settings), &[]);
    }
}

/// Nodes with a replicated log. The room is bootstrapped with the data of a single node.
pub(super) struct Raft {
    lone: Local,
    /// Peer and admin address of each node.
    ports: [(SocketAddr, SocketAddr); NODES],
    next: Start,
}

/// Action of the next start of the room.
#[derive(Clone, Copy)]
enum Start {
    /// Starts a single node with a local log.
    SingleNode,
    /// Starts all nodes, and bootstraps the room on the first one.
    Bootstrap,
    /// Restarts all nodes.
    Restart,
}

impl Raft {
    pub(super) fn new(program: Program) -> Self {
        let ports = [(); NODES].map(|()| (harness::reserve(), harness::reserve()));
        Self { lone: Local::new(program), ports, next: Start::SingleNode }
    }

    /// Uses fixed peer addresses, for a sample. The data contains them, and nodes that open the
    /// sample try them first. [`harness`] never reserves these addresses, so the nodes must find
    /// each other under new ones, as pods do that come back with other addresses.
    pub(super) fn at_fixed_addresses(program: Program) -> Self {
        let mut room = Self::new(program);
        for (n, (peer, _)) in (1..).zip(&mut room.ports) {
            *peer = SocketAddr::from(([127, 0, 7, n], 7000));
        }
        room
    }

    fn data(&self, n: usize) -> PathBuf {
        if n == 0 { self.lone.data() } else { self.lone.temp_dir.path().join(format!("data-{n}")) }
    }

    fn config(&self, n: usize, settings: &str) -> String {
        let peers: Vec<_> = self.ports.iter().map(|(peer, _)| format!("'{peer}'")).collect();
        let (peers, (peer, _)) = (peers.join(", "), self.ports[n]);
        format!(
            "{NO_RATE_LIMIT}{settings}log: {{raft: {{shards: {SHARDS}, peers: [{peers}]}}}}\n\
             listeners: {{peer: {{address: '{peer}'}}}}\n"
        )
    }

    /// The arguments that say who a node is.
    fn identity(&self, n: usize) -> [String; 4] {
        ["--name".into(), format!("lounge-{n}"), "--advertise".into(), self.ports[n].0.to_string()]
    }

    /// Status of the first node; `None` if its admin port is not open yet.
    fn status(&self) -> Option<NodeStatus> {
        let (_, admin) = self.ports[0];
        let request = "GET /v1/status HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n";
        let (_, _, status) = try_http(admin, request).ok()?;
        serde_json::from_str(&status).ok()
    }

    /// Bootstraps the room on the first node, with its data.
    fn bootstrap(&self) {
        let (_, admin) = self.ports[0];
        let member = eventually("the status has the node's member id", || {
            self.status().map(|status| status.member).filter(|member| !member.is_empty())
        });
        let body = format!(r#"{{"member": "{member}"}}"#);
        let length = body.len();
        let head = "POST /v1/found HTTP/1.1\r\nHost: a\r\nConnection: close";
        let (status, _, answer) = http(admin, &format!("{head}\r\nContent-Length: {length}\r\n\r\n{body}"));
        assert_eq!(status, 202, "{answer}");
    }
}

impl Room for Raft {
    fn start(&mut self, settings: &str) -> Vec<SocketAddr> {
        let this = self.next;
        self.next = Start::Restart;
        if matches!(this, Start::SingleNode) {
            self.next = Start::Bootstrap;
            return self.lone.start(settings);
        }
        let start = |n: usize| {
            let mut command = self.lone.program.command();
            command.args(self.identity(n));
            command.args(["--host", &format!("host-{n}"), "--zone", &format!("zone-{n}")]);
            Starting::new(command, &self.data(n), &self.config(n, settings), self.ports[n].1)
        };
        let starting: Vec<_> = (0..NODES).map(start).collect();
        if matches!(this, Start::Bootstrap) {
            self.bootstrap();
        }
        self.lone.nodes = starting.into_iter().map(Starting::ready).collect();
        eventually("all nodes are voters of every shard", || {
            let groups = self.status()?.cluster?.groups;
            groups.iter().all(|group| group.voters.len() == NODES).then_some(())
        });
        self.lone.nodes.iter().map(|node| node.irc).collect()
    }

    fn stop(&mut self) {
        self.lone.stop();
    }

    fn kill(&mut self) {
        self.lone.kill();
    }

    fn save(&self, sample: &Path) {
        for n in 0..NODES {
            files::pack(&self.data(n), &sample.join(n.to_string()));
        }
    }

    fn restore(&mut self, sample: &Path) {
        for n in 0..NODES {
            files::unpack(&sample.join(n.to_string()), &self.data(n));
        }
        self.next = Start::Restart;
    }

    fn restore_backup(&mut self, folder: &Path, settings: &str) {
        backups::restore(
            self.lone.program,
            folder,
            &self.data(0),
            &self.config(0, settings),
            &self.identity(0),
        );
        self.next = Start::Bootstrap;
    }
}
