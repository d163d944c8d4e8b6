//! A stateless room whose nodes are processes on this host. It grows and shrinks as in a cluster: a new
//! node gets clients when it serves, and one that has to go moves its clients first.

use std::{
    fs::{self, File},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use autoscaler::{Load, MOVE_INTERVAL};
use clients::endpoints::{Endpoint, Endpoints};
use contract::status::{MOVE_CLIENTS, MoveClientsRequest, NodeState, NodeStatus, STATUS};
use futures::future::join_all;
use operator::api::{Mode, Stateless};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::{sync::watch, time::sleep};

use super::{
    conditions, cpu_limit,
    file::Arm,
    http,
    place::{Node, Room},
    scaling::{Scaling, SeenNode},
    store::Store,
};

const START_WITHIN: Duration = Duration::from_secs(30);

pub(crate) struct LocalRoom {
    program: PathBuf,
    directory: TempDir,
    /// Configuration of the nodes.
    config: String,
    scaling: Scaling,
    /// CPU that each node may use, in thousandths of a core.
    cpu_limit: Option<u32>,
    /// How many clients each node may send to others per second.
    rebalance_rate: u32,
    evened_out: Option<Instant>,
    nodes: Vec<LocalNode>,
    started: u32,
    endpoints: watch::Sender<Vec<Endpoint>>,
    /// Ends after the nodes.
    _store: Store,
}

struct LocalNode {
    name: String,
    irc: SocketAddr,
    admin: SocketAddr,
    process: Child,
    /// Was told to end, or killed.
    is_leaving: bool,
    is_killed: bool,
    /// Its last status; `None` before the first.
    status: Option<NodeStatus>,
}

impl LocalNode {
    fn serves(&self) -> bool {
        !self.is_leaving && self.status.as_ref().is_some_and(|status| status.state == NodeState::Serving)
    }

    fn is_overrun(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.is_overrun)
    }

    fn connections(&self) -> u32 {
        self.status.as_ref().map_or(0, |status| status.connections)
    }
}

impl Drop for LocalNode {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl LocalRoom {
    /// Starts the room of an arm, and waits until its nodes serve.
    pub(crate) async fn start(program: &Path, arm: &Arm) -> Result<Self> {
        let store = Store::start()?;
        let shards = match &arm.room.mode {
            Mode::Stateless(Stateless { shards, .. }) => *shards,
            Mode::Stateful(_) => bail!("stateful rooms need a cluster"),
        };
        let config = format!(
            "log: {{valkey: {{shards: {shards}, room: experiment, urlFile: '{}'}}}}\nlimits: {{maxConnections: {}}}\n\
             workers: {}\ndrainDeadline: 10s\n",
            store.url_file().display(),
            arm.capacity,
            arm.room.node.workers,
        );
        let mut room = Self {
            program: program.to_owned(),
            directory: tempfile::Builder::new().prefix("chat-experiment-").tempdir()?,
            config,
            scaling: Scaling::of(arm),
            cpu_limit: arm.cpu_limit,
            rebalance_rate: arm.room.node.rebalance_rate,
            evened_out: None,
            nodes: Vec::new(),
            started: 0,
            endpoints: watch::Sender::new(Vec::new()),
            _store: store,
        };
        room.resize(arm.scaler.first())?;
        let start = Instant::now();
        while !room.is_settled() {
            if start.elapsed() > START_WITHIN {
                bail!("the nodes do not serve after {} s", START_WITHIN.as_secs());
            }
            sleep(Duration::from_millis(100)).await;
            room.observe().await?;
        }
        Ok(room)
    }

    /// The nodes as an autoscaler sees them.
    fn seen(&self) -> Vec<SeenNode> {
        let load = |status: &NodeStatus| Load {
            connections: status.connections,
            deliveries: status.deliveries_per_second.unwrap_or_default(),
            cpu: status.cpu_millicores.unwrap_or_default(),
            delay_ms: status.delay_milliseconds.unwrap_or_default(),
            is_overrun: status.is_overrun,
        };
        let seen = |node: &LocalNode| SeenNode {
            load: node.status.as_ref().map(load),
            serves: node.serves(),
            is_leaving: node.is_leaving,
        };
        self.nodes.iter().map(seen).collect()
    }

    /// Number of nodes, without those that are leaving.
    fn replicas(&self) -> u32 {
        u32::try_from(self.nodes.iter().filter(|node| !node.is_leaving).count()).unwrap_or(u32::MAX)
    }

    /// Whether no node is starting or leaving.
    fn is_settled(&self) -> bool {
        self.nodes.iter().all(LocalNode::serves)
    }

    /// Starts nodes, or ends those with the fewest clients.
    fn resize(&mut self, replicas: u32) -> Result<()> {
        while self.replicas() < replicas {
            self.start_node()?;
        }
        while self.replicas() > replicas {
            let staying = self.nodes.iter_mut().filter(|node| !node.is_leaving);
            let Some(node) = staying.min_by_key(|node| node.connections()) else { break };
            kill_process(Pid::from_child(&node.process), Signal::TERM)?;
            node.is_leaving = true;
        }
        self.publish();
        Ok(())
    }

    fn start_node(&mut self) -> Result<()> {
        self.started += 1;
        let name = format!("node-{}", self.started);
        let config = self.directory.path().join(&name).with_extension("yaml");
        fs::write(&config, &self.config)?;
        let (irc, admin) = (harness::reserve(), harness::reserve());
        let process = Command::new(&self.program)
            .arg("--config")
            .arg(&config)
            .args(["--irc", &irc.to_string(), "--web", "off", "--admin", &admin.to_string()])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(File::create(config.with_extension("log"))?)
            .spawn()
            .with_context(|| format!("cannot start {}", self.program.display()))?;
        self.nodes.push(LocalNode {
            name,
            irc,
            admin,
            process,
            is_leaving: false,
            is_killed: false,
            status: None,
        });
        match (self.cpu_limit, self.nodes.last()) {
            (Some(millicores), Some(node)) => {
                cpu_limit::limit(&node.process, millicores).context("cannot limit the CPU of a node")
            }
            _ => Ok(()),
        }
    }

    /// Forgets the nodes that have ended.
    fn check_processes(&mut self) -> Result<()> {
        for at in (0..self.nodes.len()).rev() {
            let node = &mut self.nodes[at];
            let Some(status) = node.process.try_wait()? else { continue };
            if !node.is_killed && (!node.is_leaving || !status.success()) {
                let log = self.directory.path().join(&node.name).with_extension("log");
                let log = fs::read_to_string(log).unwrap_or_default();
                bail!(
                    "{} ended with {status}: {}",
                    node.name,
                    log.lines().last().unwrap_or("it logged nothing")
                );
            }
            self.nodes.remove(at);
        }
        Ok(())
    }

    fn publish(&self) {
        let serving = self.nodes.iter().filter(|node| node.serves());
        let endpoints: Vec<_> =
            serving.map(|node| Endpoint { pod: Some(node.name.clone()), address: node.irc }).collect();
        self.endpoints.send_if_modified(|known| {
            let is_new = *known != endpoints;
            *known = endpoints;
            is_new
        });
    }

    /// Lets nodes with too many clients send some away. Returns whether there are any.
    async fn even_out(&self) -> bool {
        let serving: Vec<_> = self.nodes.iter().filter(|node| node.serves()).collect();
        // While others wait, a client that moves would lose its place to one of them.
        if serving.iter().any(|node| node.is_overrun()) {
            return false;
        }
        // `None` while a crowd is connecting: whoever is connected then stays.
        let movable = |node: &&LocalNode| node.status.as_ref().and_then(|status| status.movable);
        let Some(clients) = serving.iter().map(movable).collect::<Option<Vec<u32>>>() else { return false };
        let Some(keep) = autoscaler::clients_to_keep(&clients) else { return false };
        let request = MoveClientsRequest { keep, per_second: self.rebalance_rate };
        let body = serde_json::to_string(&request).expect("two numbers");
        let above = serving.iter().zip(&clients).filter(|(_, clients)| **clients > keep);
        join_all(above.map(|(node, _)| http::request(node.admin, "POST", MOVE_CLIENTS, &body))).await;
        true
    }
}

impl Room for LocalRoom {
    fn endpoints(&self) -> Endpoints {
        Endpoints::following(self.endpoints.subscribe())
    }

    async fn observe(&mut self) -> Result<()> {
        self.check_processes()?;
        let statuses = join_all(self.nodes.iter().map(|node| status(node.admin))).await;
        for (node, status) in self.nodes.iter_mut().zip(statuses) {
            // A node that is slow to answer still has its clients.
            node.status = status.or(node.status.take());
        }
        self.publish();
        Ok(())
    }

    fn nodes(&self) -> Vec<Node> {
        let node = |node: &LocalNode| Node {
            name: node.name.clone(),
            connections: node.connections(),
            serves: node.serves(),
        };
        self.nodes.iter().map(node).collect()
    }

    async fn scale(&mut self, now: Duration) -> Result<()> {
        let replicas = self.scaling.decide(&self.seen(), now);
        self.resize(replicas)?;
        let may_even_out =
            self.rebalance_rate > 0 && self.evened_out.is_none_or(|at| at.elapsed() >= MOVE_INTERVAL);
        if may_even_out && self.is_settled() && self.even_out().await {
            self.evened_out = Some(Instant::now());
        }
        Ok(())
    }

    async fn programs(&self) -> Vec<String> {
        vec![conditions::node_program(self.nodes.first().map(|node| node.admin)).await]
    }

    async fn kill(&mut self, nodes: u32) -> Result<bool> {
        for _ in 0..nodes {
            let Some(node) = self.nodes.iter_mut().find(|node| node.serves()) else { break };
            node.process.kill()?;
            (node.is_leaving, node.is_killed) = (true, true);
            self.start_node()?;
        }
        self.publish();
        Ok(true)
    }

    async fn end(self) -> Result<()> {
        Ok(())
    }
}

async fn status(admin: SocketAddr) -> Option<NodeStatus> {
    serde_json::from_str(&http::request(admin, "GET", STATUS, "").await?).ok()
}
