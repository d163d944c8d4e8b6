//! A room of several nodes that replicate the log with Raft.

use std::{fs, net::SocketAddr};

use contract::{
    config::{DEFAULT_TOLERATED, NodeConfig, PEER_NAME, PeerListener, PeerTls},
    status::NodeStatus,
};
use harness::{
    admin::{AdminError, StatusCode},
    node::{NodeSpec, raft_log},
};
use tempfile::TempDir;

use crate::{
    client::Client,
    node::{ANY_PORT, NO_RATE_LIMIT, Node, StartingNode, admin_client, eventually, node_command, temp_dir},
    pki::CertificateAuthority,
};

const SHARDS: u16 = 2;

/// A room whose nodes keep their ports and data directories across restarts.
pub(crate) struct Room {
    _temp_dir: TempDir,
    tls: PeerTls,
    pub(crate) node_specs: Vec<NodeSpec>,
    /// Configuration that all nodes use from their next start. [`Room::config`] overrides the log and the
    /// addresses.
    pub(crate) shared_config: NodeConfig,
    pub(crate) tolerate: u16,
    pub(crate) shards: u16,
}

/// Returns the default configuration of a node under test, extended by the YAML in `lines`.
pub(crate) fn config_with(lines: &str) -> NodeConfig {
    serde_yaml::from_str(&format!("{NO_RATE_LIMIT}{lines}")).expect("a configuration")
}

impl Room {
    pub(crate) fn new(nodes: usize) -> Self {
        let temp_dir = temp_dir();
        let file = |name: &str, text: &str| {
            let path = temp_dir.path().join(name);
            fs::write(&path, text).expect("written");
            path
        };
        let authority = CertificateAuthority::default();
        let pair = authority.issue(PEER_NAME);
        let tls = PeerTls {
            certificate_file: file("tls.crt", &pair.certificate),
            key_file: file("tls.key", &pair.key),
            ca_file: file("ca.crt", &authority.certificate),
        };
        let irc = ANY_PORT.parse().expect("an address");
        let node_specs =
            (0..nodes).map(|n| NodeSpec { irc, ..NodeSpec::new(temp_dir.path(), format!("lounge-{n}")) });
        let (node_specs, shared_config) = (node_specs.collect(), config_with("network: lounge"));
        Self {
            _temp_dir: temp_dir,
            tls,
            node_specs,
            shared_config,
            tolerate: DEFAULT_TOLERATED,
            shards: SHARDS,
        }
    }

    /// Starts node `n`. The node becomes ready once it is a member of the Raft cluster.
    pub(crate) fn start(&self, n: usize) -> StartingNode {
        StartingNode::with_config(node_command(), &self.config(n))
    }

    pub(crate) fn config(&self, n: usize) -> NodeConfig {
        let spec = &self.node_specs[n];
        let log = raft_log(&self.node_specs, self.shards, self.tolerate);
        let mut config = spec.config(&NodeConfig { log, ..self.shared_config.clone() });
        config.listeners.web = Some(ANY_PORT.parse::<SocketAddr>().expect("an address").into());
        config.listeners.peer = Some(PeerListener {
            address: spec.peer,
            tls: Some(self.tls.clone()),
            allow_unauthenticated: false,
        });
        config
    }

    /// Starts all nodes, and bootstraps the room on the first one.
    pub(crate) fn run(&self) -> Vec<Node> {
        let starting = (0..self.node_specs.len()).map(|n| self.start(n)).collect();
        self.bootstrap(0);
        self.wait_until_ready(starting)
    }

    /// Waits until all nodes are ready and are voters in every shard.
    pub(crate) fn wait_until_ready(&self, starting: Vec<StartingNode>) -> Vec<Node> {
        let nodes: Vec<_> = starting.into_iter().map(StartingNode::wait_until_ready).collect();
        eventually("all nodes are voters of every shard", || {
            let cluster = try_status(self.node_specs[0].admin)?.cluster?;
            cluster.groups.iter().all(|group| group.voters.len() == nodes.len()).then_some(())
        });
        nodes
    }

    pub(crate) fn bootstrap(&self, n: usize) {
        let admin = admin_client(self.node_specs[n].admin);
        let member = eventually("the status has the node's member id", || admin.member_id());
        // Before the node has joined a cluster, it closes slow connections, so the request is retried.
        let refusal = |member: &str| {
            eventually("the node answers", || match admin.bootstrap(member) {
                Ok(()) => Some(None),
                Err(AdminError::Rejected { status, .. }) => Some(Some(status)),
                Err(_) => None,
            })
        };
        assert_eq!(refusal("beef"), Some(StatusCode::CONFLICT), "the request names another member");
        assert_eq!(refusal(&member), None);
    }
}

/// Returns the status of the node whose admin port is at `address`, or `None` if the request fails.
pub(crate) fn try_status(address: SocketAddr) -> Option<NodeStatus> {
    admin_client(address).status().ok()
}

pub(crate) fn join_lounge(node: &Node, nick: &str) -> Client {
    let mut client = Client::tcp(node).register(nick, "message-tags echo-message");
    client.join("#lounge");
    client
}
