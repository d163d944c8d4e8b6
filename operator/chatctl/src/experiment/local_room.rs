//! A stateless room whose nodes are processes on this host. It grows and shrinks as in a cluster: a new
//! node gets clients when it serves, and one that has to go moves its clients first.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use autoscaler::{Load, MOVE_INTERVAL};
use clients::endpoints::{Endpoint, Endpoints};
use contract::{
    config::{ConnectionLimits, LogConfig, NodeConfig, StoreLog},
    duration::Span,
    status::{MoveClientsRequest, NodeState, NodeStatus},
};
use futures::future::join_all;
use harness::{
    Deadline,
    admin::{Admin, AdminError, StatusCode},
    node::NodeSpec,
    process::{Process, Signal},
    valkey,
};
use operator::api::{Mode, Stateless};
use tempfile::TempDir;
use tokio::{sync::watch, time::sleep};

use super::{
    admin::ask,
    conditions, cpu_limit,
    file::Arm,
    place::{Node, Room},
    scaling::{Scaling, SeenNode},
};

const START_WITHIN: Duration = Duration::from_secs(30);

pub(crate) struct LocalRoom {
    program: PathBuf,
    /// Configuration that the nodes share.
    config: NodeConfig,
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
    _store: Process,
    /// Removed after the processes have ended.
    directory: TempDir,
}

struct LocalNode {
    spec: NodeSpec,
    running: harness::node::Node,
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

impl LocalRoom {
    /// Starts the room of an arm, and waits until its nodes serve.
    pub(crate) async fn start(program: &Path, arm: &Arm) -> Result<Self> {
        let shards = match &arm.room.mode {
            Mode::Stateless(Stateless { shards, .. }) => *shards,
            Mode::Stateful(_) => bail!("stateful rooms need a cluster"),
        };
        let directory = tempfile::Builder::new().prefix("chat-experiment-").tempdir()?;
        let (address, url_file) = (harness::reserve(), directory.path().join("url"));
        let store =
            valkey::start(address, directory.path(), &["--appendonly", "yes", "--appendfsync", "everysec"])?;
        fs::write(&url_file, format!("redis://{address}\n"))?;
        let config = NodeConfig {
            log: LogConfig::Valkey(StoreLog {
                shards,
                room: "experiment".to_owned(),
                url_file,
                ca_file: None,
            }),
            limits: ConnectionLimits { max_connections: arm.capacity, ..ConnectionLimits::default() },
            workers: arm.room.node.workers.into(),
            drain_deadline: Span::from_secs(10),
            ..NodeConfig::default()
        };
        let mut room = Self {
            program: program.to_owned(),
            config,
            scaling: Scaling::of(arm),
            cpu_limit: arm.cpu_limit,
            rebalance_rate: arm.room.node.rebalance_rate,
            evened_out: None,
            nodes: Vec::new(),
            started: 0,
            endpoints: watch::Sender::new(Vec::new()),
            _store: store,
            directory,
        };
        room.resize(arm.scaler.first())?;
        let deadline = Deadline::after(START_WITHIN);
        while !room.is_settled() {
            deadline.check("the nodes serve")?;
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
            node.running.process.signal(Signal::TERM)?;
            node.is_leaving = true;
        }
        self.publish();
        Ok(())
    }

    fn start_node(&mut self) -> Result<()> {
        self.started += 1;
        let spec = NodeSpec::new(self.directory.path(), format!("node-{}", self.started));
        let running = harness::node::Node::start(Command::new(&self.program), &spec.config(&self.config))?;
        if let Some(millicores) = self.cpu_limit {
            cpu_limit::limit(&running.process, millicores).context("cannot limit the CPU of a node")?;
        }
        self.nodes.push(LocalNode { spec, running, is_leaving: false, is_killed: false, status: None });
        Ok(())
    }

    /// Forgets the nodes that have ended.
    fn check_processes(&mut self) -> Result<()> {
        for at in (0..self.nodes.len()).rev() {
            let node = &mut self.nodes[at];
            let Some(status) = node.running.process.exit_status() else { continue };
            if !node.is_killed && (!node.is_leaving || !status.success()) {
                let log = node.running.log_output();
                bail!(
                    "{} ended with {status}: {}",
                    node.spec.name,
                    log.lines().last().unwrap_or("it logged nothing")
                );
            }
            self.nodes.remove(at);
        }
        Ok(())
    }

    fn publish(&self) {
        let serving = self.nodes.iter().filter(|node| node.serves());
        let endpoints: Vec<_> = serving
            .map(|node| Endpoint { pod: Some(node.spec.name.clone()), address: node.spec.irc })
            .collect();
        self.endpoints.send_if_modified(|known| {
            let is_new = *known != endpoints;
            *known = endpoints;
            is_new
        });
    }

    /// Lets nodes with too many clients send some away. Returns whether there are any.
    async fn even_out(&self) -> Result<bool> {
        let serving: Vec<_> = self.nodes.iter().filter(|node| node.serves()).collect();
        // While others wait, a client that moves would lose its place to one of them.
        if serving.iter().any(|node| node.is_overrun()) {
            return Ok(false);
        }
        // `None` while a crowd is connecting: whoever is connected then stays.
        let movable = |node: &&LocalNode| node.status.as_ref().and_then(|status| status.movable);
        let Some(clients) = serving.iter().map(movable).collect::<Option<Vec<u32>>>() else {
            return Ok(false);
        };
        let Some(keep) = autoscaler::clients_to_keep(&clients) else { return Ok(false) };
        let request = MoveClientsRequest { keep, per_second: self.rebalance_rate };
        let above = serving.iter().zip(&clients).filter(|(_, clients)| **clients > keep);
        let requests = above.map(|(node, _)| ask(node.spec.admin, move |admin| admin.move_clients(request)));
        for answer in join_all(requests).await {
            match answer {
                // A node that is slow, or has just stopped serving, is asked again in a later turn.
                Ok(())
                | Err(
                    AdminError::NoAnswer { .. } | AdminError::Refused { status: StatusCode::CONFLICT, .. },
                ) => {}
                Err(error) => return Err(error).context("a node refuses to move its clients"),
            }
        }
        Ok(true)
    }
}

impl Room for LocalRoom {
    fn endpoints(&self) -> Endpoints {
        Endpoints::following(self.endpoints.subscribe())
    }

    async fn observe(&mut self) -> Result<()> {
        self.check_processes()?;
        let statuses = join_all(self.nodes.iter().map(|node| ask(node.spec.admin, Admin::status))).await;
        for (node, status) in self.nodes.iter_mut().zip(statuses) {
            // A node that is slow to answer still has its clients.
            node.status = status.ok().or(node.status.take());
        }
        self.publish();
        Ok(())
    }

    fn nodes(&self) -> Vec<Node> {
        let node = |node: &LocalNode| Node {
            name: node.spec.name.clone(),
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
        if may_even_out && self.is_settled() && self.even_out().await? {
            self.evened_out = Some(Instant::now());
        }
        Ok(())
    }

    async fn programs(&self) -> Vec<String> {
        vec![conditions::node_program(self.nodes.first().map(|node| node.spec.admin)).await]
    }

    async fn kill(&mut self, nodes: u32) -> Result<bool> {
        for _ in 0..nodes {
            let Some(node) = self.nodes.iter_mut().find(|node| node.serves()) else { break };
            node.running.process.signal(Signal::KILL)?;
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
