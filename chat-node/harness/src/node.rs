//! Chat nodes on this host. A node's configuration file and log output are beside its data directory.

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

/// The name, data directory and addresses of a node, which outlast its process.
#[derive(Clone, Debug)]
pub struct NodeSpec {
    pub name: String,
    pub data: PathBuf,
    pub irc: SocketAddr,
    pub admin: SocketAddr,
    pub peer: SocketAddr,
}

impl NodeSpec {
    /// A node with reserved addresses, whose files are in `directory`.
    pub fn new(directory: &Path, name: String) -> Self {
        Self { data: directory.join(&name), name, irc: reserve(), admin: reserve(), peer: reserve() }
    }

    /// This node's configuration, from the one that all nodes of the room share. It has no web listener. With Raft,
    /// each node counts as a host of its own.
    pub fn config(&self, shared: &NodeConfig) -> NodeConfig {
        let mut config = NodeConfig { data: self.data.clone(), ..shared.clone() };
        let listeners = &mut config.listeners;
        (listeners.irc, listeners.web, listeners.admin) = (Some(self.irc.into()), None, self.admin);
        if let LogConfig::Raft(raft) = &mut config.log {
            (raft.name, raft.domains.host) = (self.name.clone(), self.name.clone());
            raft.advertise = self.peer.to_string();
            let tls = listeners.peer.take().and_then(|peer| peer.tls);
            listeners.peer = Some(PeerListener { address: self.peer, tls });
        }
        config
    }
}

/// The log that these nodes replicate, for the configuration that they share.
pub fn raft_log<'a>(nodes: impl IntoIterator<Item = &'a NodeSpec>, shards: u16, tolerate: u16) -> LogConfig {
    let peers = nodes.into_iter().map(|node| node.peer.to_string()).collect();
    let (name, advertise, domains) = (String::new(), String::new(), FailureDomains::default());
    LogConfig::Raft(RaftLog {
        shards,
        tolerate,
        split_history: false,
        abandon_history_of: None,
        name,
        advertise,
        peers,
        domains,
    })
}

/// The configuration file of the node with this data directory.
pub fn config_file(data: &Path) -> PathBuf {
    data.with_extension("yaml")
}

/// The file with everything that the node with this data directory has logged, over all its starts.
pub fn log_file(data: &Path) -> PathBuf {
    data.with_extension("log")
}

/// One run of a node. Dropping it kills the process.
pub struct Node {
    pub process: Process,
    log: File,
    /// Length of the log output of earlier runs.
    log_start: u64,
}

impl Node {
    /// Starts a node. `command` runs `chat-node`, directly or through another program.
    pub fn start(command: Command, config: &NodeConfig) -> Result<Self> {
        Self::start_from_text(command, &config.data, &serde_yaml::to_string(config)?)
    }

    /// Starts a node with a configuration file as a person writes it.
    pub fn start_from_text(mut command: Command, data: &Path, yaml: &str) -> Result<Self> {
        let config = config_file(data);
        fs::write(&config, yaml).with_context(|| format!("cannot write {}", config.display()))?;
        let log = File::options().create(true).read(true).append(true).open(log_file(data))?;
        let log_start = log.metadata()?.len();
        command.arg("--config").arg(config).arg("--data").arg(data);
        Ok(Self { process: Process::start_with_log(&mut command, log.try_clone()?)?, log, log_start })
    }

    /// Everything that this run has logged so far.
    pub fn log_output(&self) -> String {
        match read_from(&self.log, self.log_start) {
            Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            Err(error) => format!("cannot read the node's log output: {error}"),
        }
    }
}
