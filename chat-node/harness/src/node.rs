//! Runs chat nodes as local processes. A node's configuration file and log file are stored next to its data
//! directory.

use std::{
    fs::{self, File},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};
use contract::config::{FailureDomains, LogConfig, NodeConfig, PeerListener, RaftLog};

use crate::{
    process::{Process, read_from},
    reserve,
};

/// The name, data directory and addresses of a chat node, which stay the same across restarts.
#[derive(Clone, Debug)]
pub struct NodeSpec {
    pub name: String,
    pub data: PathBuf,
    pub irc: SocketAddr,
    pub admin: SocketAddr,
    pub peer: SocketAddr,
}

impl NodeSpec {
    /// Creates a spec with newly reserved addresses and a data directory inside `directory`.
    pub fn new(directory: &Path, name: String) -> Self {
        Self { data: directory.join(&name), name, irc: reserve(), admin: reserve(), peer: reserve() }
    }

    /// Builds this node's configuration from `shared`, the configuration common to all nodes of the room.
    ///
    /// The web listener is disabled. With Raft, each node is configured as if it ran on its own host.
    pub fn config(&self, shared: &NodeConfig) -> NodeConfig {
        let mut config = NodeConfig { data: self.data.clone(), ..shared.clone() };
        let listeners = &mut config.listeners;
        listeners.irc = Some(self.irc.into());
        listeners.web = None;
        listeners.admin = self.admin;
        if let LogConfig::Raft(raft) = &mut config.log {
            raft.name.clone_from(&self.name);
            raft.domains.host.clone_from(&self.name);
            raft.advertise = self.peer.to_string();
            let plaintext = PeerListener { address: self.peer, tls: None, allow_unauthenticated: false };
            listeners.peer.get_or_insert(plaintext).address = self.peer;
        }
        config
    }
}

/// Returns a Raft log configuration with `nodes` as peers. [`NodeSpec::config`] fills in the per-node fields.
pub fn raft_log<'a>(nodes: impl IntoIterator<Item = &'a NodeSpec>, shards: u16, tolerate: u16) -> LogConfig {
    let peers = nodes.into_iter().map(|node| node.peer.to_string()).collect();
    LogConfig::Raft(RaftLog {
        shards,
        tolerate,
        split_history: false,
        abandon_history_of: None,
        name: String::new(),
        advertise: String::new(),
        peers,
        domains: FailureDomains::default(),
        zones_first: false,
        removal_delay: None,
    })
}

/// Returns the path of the configuration file for the node whose data directory is `data`.
pub fn config_file(data: &Path) -> PathBuf {
    data.with_extension("yaml")
}

/// Returns the path of the log output file for the node whose data directory is `data`. Each run appends to
/// it.
pub fn log_file(data: &Path) -> PathBuf {
    data.with_extension("log")
}

/// A running chat node process. Dropping it kills the process.
pub struct Node {
    pub process: Process,
    log: File,
    /// Byte offset in the log file at which the output of this run starts.
    log_start: u64,
}

impl Node {
    /// Writes the configuration file and starts a node. `command` must run `chat-node`, directly or through a
    /// wrapper.
    pub fn start(command: Command, config: &NodeConfig) -> Result<Self> {
        Self::start_from_text(command, &config.data, &serde_yaml::to_string(config)?)
    }

    /// Starts a node with `yaml` as the literal contents of its configuration file.
    pub fn start_from_text(mut command: Command, data: &Path, yaml: &str) -> Result<Self> {
        let config = config_file(data);
        fs::write(&config, yaml).with_context(|| format!("cannot write {}", config.display()))?;
        let log = File::options().create(true).read(true).append(true).open(log_file(data))?;
        let log_start = log.metadata()?.len();
        command.arg("--config").arg(config).arg("--data").arg(data);
        Ok(Self { process: Process::start_with_log(&mut command, log.try_clone()?)?, log, log_start })
    }

    /// Returns everything that this process has logged so far.
    pub fn log_output(&self) -> String {
        match read_from(&self.log, self.log_start) {
            Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            Err(error) => format!("cannot read the node's log output: {error}"),
        }
    }
}
