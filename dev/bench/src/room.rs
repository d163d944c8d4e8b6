//! A room for benchmarks. Its nodes are processes on this host, which replicate the log with Raft or
//! keep it in a store.

use std::{
    fs,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use contract::{
    config::{LogConfig, NodeConfig},
    duration::Span,
    status::{Membership, NodeState, NodeStatus},
};
use fixtures::StoreServer;
use harness::{
    Deadline, PATIENCE,
    admin::Admin,
    node::{Node, NodeSpec, log_file, raft_log},
    process::{Process, Signal},
    wait_until,
};
use tempfile::TempDir;

use crate::{process::in_network, store::StoreKind};

const SETTLED: &str = "every node serves and has every entry";

/// After this time, a node that took over a shard has transferred it back to the preferred leader.
const TRANSFERRED_BACK_WITHIN: Duration = Duration::from_secs(7);
/// Feature level of the first version.
const FIRST_FEATURE_LEVEL: u16 = 1;

pub(crate) struct Room {
    // First, so that they end before their directory is removed.
    nodes: Vec<RoomNode>,
    directory: TempDir,
    program: PathBuf,
    /// Where the log is, unless the nodes replicate it.
    store: Option<StoreKind>,
    shards: u16,
    /// Whether the nodes serve backups on their admin ports, from their next start on.
    pub(crate) serves_backups: bool,
    /// Their settings, in the same way.
    pub(crate) chat: contract::config::ChatSettings,
    /// The directory of their managed accounts, in the same way.
    pub(crate) accounts: Option<PathBuf>,
    /// Whether nodes that were built with assertions write tiny segments, in the same way.
    pub(crate) has_small_segments: bool,
    /// The rest of their configuration, in the same way.
    pub(crate) config: NodeConfig,
    /// Node failures that a stateful room tolerates, in the same way. Without a number, every node votes.
    pub(crate) tolerate: Option<u16>,
    /// Whether only its voters keep a shard's history, in the same way.
    pub(crate) splits_history: bool,
}

/// A node of the room. Changes of its fields take effect at its next start.
struct RoomNode {
    spec: NodeSpec,
    /// Process whose network namespace the node uses; `None` for the namespace of this process.
    network: Option<u32>,
    program: PathBuf,
    /// Holds back the log's feature level.
    feature_level: Option<u16>,
    environment: Vec<(&'static str, String)>,
    running: Option<Node>,
}

/// A configuration without a limit on the rate of commands.
pub(crate) fn unlimited() -> NodeConfig {
    let mut config = NodeConfig::default();
    (config.limits.command_burst, config.limits.commands_per_second) = (1_000_000, 1_000_000);
    config
}

/// The same for clients that answer no PING while other servers are measured.
pub(crate) fn without_pings(workers: u16) -> NodeConfig {
    let mut config = NodeConfig { workers: workers.into(), ..unlimited() };
    config.limits.ping_after = Span::from_secs(86_400);
    config
}

impl Room {
    /// Starts a room of nodes on loopback, each of which votes in every shard.
    pub(crate) fn start(program: &Path, nodes: usize, shards: u16) -> Result<Self> {
        let mut room = Self::stateful(program, nodes, shards)?;
        room.bootstrap()?;
        Ok(room)
    }

    /// Starts a stateless room whose nodes connect to the store directly.
    pub(crate) fn start_over(
        program: &Path,
        kind: StoreKind,
        store: &dyn StoreServer,
        nodes: usize,
        shards: u16,
    ) -> Result<Self> {
        let mut room = Self::over_store(program, kind, nodes, shards)?;
        (0..nodes).try_for_each(|n| room.write_url(n, &store.url()))?;
        room.start_nodes()?;
        Ok(room)
    }

    /// Creates a stateful room whose nodes do not run yet.
    pub(crate) fn stateful(program: &Path, nodes: usize, shards: u16) -> Result<Self> {
        Self::new(program, None, nodes, shards)
    }

    /// Creates a stateless room whose nodes do not run yet. Each node reads the URL of the store from
    /// a file of its own, which [`Self::write_url`] writes.
    pub(crate) fn over_store(program: &Path, kind: StoreKind, nodes: usize, shards: u16) -> Result<Self> {
        Self::new(program, Some(kind), nodes, shards)
    }

    fn new(program: &Path, store: Option<StoreKind>, nodes: usize, shards: u16) -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("chat-room-").tempdir()?;
        let mut chat = contract::config::ChatSettings::default();
        chat.history.max_messages = 1_000_000;
        let mut room = Self {
            chat,
            nodes: Vec::new(),
            directory,
            program: program.to_owned(),
            store,
            shards,
            serves_backups: false,
            accounts: None,
            has_small_segments: false,
            config: unlimited(),
            tolerate: None,
            splits_history: false,
        };
        room.add_nodes(nodes);
        Ok(room)
    }

    /// They do not run yet. In a stateful room, the others know them from their next start on.
    pub(crate) fn add_nodes(&mut self, count: usize) {
        for n in self.nodes()..self.nodes() + count {
            self.nodes.push(RoomNode {
                spec: NodeSpec::new(self.directory.path(), format!("bench-{n}")),
                network: None,
                program: self.program.clone(),
                feature_level: None,
                environment: Vec::new(),
                running: None,
            });
        }
    }

    /// Moves a node that does not run into the network namespace of a process, where it has this address.
    pub(crate) fn move_to_network(&mut self, n: usize, holder: u32, ip: IpAddr) {
        let RoomNode { spec, network, .. } = &mut self.nodes[n];
        *network = Some(holder);
        for address in [&mut spec.irc, &mut spec.admin, &mut spec.peer] {
            address.set_ip(ip);
        }
    }

    /// Writes the URL at which a node of a stateless room reaches the store.
    pub(crate) fn write_url(&self, n: usize, url: &str) -> Result<()> {
        let next = self.data_dir(n).with_extension("next");
        fs::write(&next, url)?;
        // Replaces the file atomically, since a running node may read it.
        Ok(fs::rename(next, self.url_file(n))?)
    }

    pub(crate) fn url_file(&self, n: usize) -> PathBuf {
        self.data_dir(n).with_extension("url")
    }

    /// Lets nodes that do not run yet begin with an earlier version: with `earlier`, or with the
    /// present program and the log held at the feature level of the first version.
    pub(crate) fn use_earlier_version(&mut self, earlier: Option<&Path>) {
        for node in &mut self.nodes {
            match earlier {
                Some(program) => program.clone_into(&mut node.program),
                None => node.feature_level = Some(FIRST_FEATURE_LEVEL),
            }
        }
    }

    /// The feature level at which the node holds the log, if it does.
    pub(crate) fn held_level(&self, n: usize) -> Option<u16> {
        self.nodes[n].feature_level
    }

    /// Makes the node run the present version from its next start on.
    pub(crate) fn use_present_version(&mut self, n: usize) {
        self.nodes[n].feature_level = None;
        self.nodes[n].program.clone_from(&self.program);
    }

    /// Gives the node these variables from its next start on.
    pub(crate) fn set_environment(&mut self, n: usize, environment: Vec<(&'static str, String)>) {
        self.nodes[n].environment = environment;
    }

    /// Starts the nodes of a stateless room. Returns when all of them serve.
    pub(crate) fn start_nodes(&mut self) -> Result<()> {
        (0..self.nodes()).try_for_each(|n| self.start_node(n))?;
        // On a busy host, the others may declare a node dead before it serves.
        self.supervise_until_settled().map(drop)
    }

    /// Waits like [`Self::wait_settled`], and meanwhile restarts nodes that end. Returns how often it did.
    pub(crate) fn supervise_until_settled(&mut self) -> Result<usize> {
        let mut restarted = 0;
        let settled = wait_until(SETTLED, || {
            restarted += self.restart_ended().ok()?;
            self.is_settled().then_some(restarted)
        });
        settled.with_context(|| self.describe())
    }

    /// Starts the nodes of a stateful room and bootstraps it on the first. Returns when it has settled.
    pub(crate) fn bootstrap(&mut self) -> Result<()> {
        (0..self.nodes()).try_for_each(|n| self.start_node(n))?;
        let first = self.client(0);
        let member = wait_until("the first node reports its member id", || first.member())?;
        first.bootstrap(&member).context("cannot bootstrap the room on the first node")?;
        self.wait_settled()
    }

    /// Starts the process of a node that has none.
    pub(crate) fn start_node(&mut self, n: usize) -> Result<()> {
        let log = match self.store {
            Some(kind) => kind.log(self.shards, self.url_file(n)),
            None => {
                let tolerate = self.tolerate.unwrap_or(u16::try_from((self.nodes() - 1) / 2)?);
                raft_log(self.nodes.iter().map(|node| &node.spec), self.shards, tolerate)
            }
        };
        let node = &mut self.nodes[n];
        let mut config = NodeConfig { log, feature_level: node.feature_level, ..self.config.clone() };
        (config.limits.max_connections, config.chat) = (18_000, self.chat.clone());
        if let LogConfig::Raft(log) = &mut config.log {
            log.split_history = self.splits_history;
        }
        config.accounts.directory.clone_from(&self.accounts);
        config.listeners.backups_on_admin = self.serves_backups;
        let mut command = match node.network {
            Some(holder) => in_network(holder, &node.program),
            None => Command::new(&node.program),
        };
        command.envs(node.environment.iter().cloned());
        command.envs(self.has_small_segments.then_some(("CHAT_TEST_SMALL_SEGMENTS", "1")));
        node.running = Some(Node::start(command, &node.spec.config(&config))?);
        Ok(())
    }

    /// Data directory of a node. Its configuration and log output are beside it.
    pub(crate) fn data_dir(&self, n: usize) -> PathBuf {
        self.nodes[n].spec.data.clone()
    }

    /// Keeps the files of the room when this value is dropped, and returns their directory.
    pub(crate) fn keep(&mut self) -> &Path {
        self.directory.disable_cleanup(true);
        self.directory.path()
    }

    pub(crate) fn nodes(&self) -> usize {
        self.nodes.len()
    }

    pub(crate) fn irc(&self, n: usize) -> SocketAddr {
        self.nodes[n].spec.irc
    }

    pub(crate) fn admin(&self, n: usize) -> SocketAddr {
        self.nodes[n].spec.admin
    }

    pub(crate) fn signal(&self, n: usize, signal: Signal) -> Result<()> {
        self.process(n)?.signal(signal)
    }

    /// Kills the node's process with SIGKILL.
    pub(crate) fn kill(&mut self, n: usize) {
        // Dropping the process kills it.
        self.nodes[n].running = None;
    }

    /// Waits until a stopping process has ended, and fails if it ended with an error.
    pub(crate) fn wait_ended(&mut self, n: usize) -> Result<()> {
        let name = self.name(n).to_owned();
        let outcome = wait_until("the stopping node has ended", || self.exit_status(n))?;
        if !outcome.success() {
            bail!("{name} was stopped and ended with {outcome}");
        }
        self.nodes[n].running = None;
        Ok(())
    }

    /// Restarts processes that have ended by themselves, as a supervisor does. Returns their
    /// number.
    pub(crate) fn restart_ended(&mut self) -> Result<usize> {
        let ended: Vec<_> = (0..self.nodes()).filter(|n| self.exit_status(*n).is_some()).collect();
        ended.iter().try_for_each(|n| self.start_node(*n))?;
        Ok(ended.len())
    }

    /// Fails if a node has panicked. A fault may end a node, but the node then reports the reason.
    pub(crate) fn check_no_panic(&self) -> Result<()> {
        for n in 0..self.nodes() {
            if let Some(panic) = self.log_text(n)?.lines().find(|line| line.contains("panicked at")) {
                bail!("{}: {panic}", self.name(n));
            }
        }
        Ok(())
    }

    /// Everything that a node has logged, over all its starts.
    pub(crate) fn log_text(&self, n: usize) -> Result<String> {
        Ok(fs::read_to_string(log_file(&self.data_dir(n)))?)
    }

    /// How the node's process ended, if it has.
    pub(crate) fn exit_status(&mut self, n: usize) -> Option<ExitStatus> {
        self.nodes[n].running.as_mut()?.process.exit_status()
    }

    pub(crate) fn name(&self, n: usize) -> &str {
        &self.nodes[n].spec.name
    }

    pub(crate) fn process(&self, n: usize) -> Result<&Process> {
        self.nodes[n]
            .running
            .as_ref()
            .map(|node| &node.process)
            .with_context(|| format!("{} does not run", self.name(n)))
    }

    /// Status of a node, if it answers.
    pub(crate) fn status(&self, n: usize) -> Option<NodeStatus> {
        self.client(n).status().ok()
    }

    /// Size of the segments that a node knows.
    pub(crate) fn segment_bytes(&self, n: usize) -> Result<u64> {
        let metrics = self.client(n).metrics()?;
        let line =
            metrics.lines().find_map(|line| line.strip_prefix(contract::metrics::HISTORY_STORED_BYTES));
        Ok(line.context("the node does not report its segments")?.trim().parse()?)
    }

    fn client(&self, n: usize) -> Admin {
        Admin::at(self.admin(n))
    }

    /// Removes a member from the room: the member of this node or of another.
    pub(crate) fn remove_member(&self, at: usize, member: &str) -> Result<()> {
        Deadline::after(PATIENCE)
            .retry("a node accepts the removal of a member", || self.client(at).remove_member(member))
    }

    /// Makes a node transfer its leaderships. It gets none of them back for half a minute.
    pub(crate) fn transfer_leadership(&self, n: usize) -> Result<()> {
        Deadline::after(PATIENCE)
            .retry("a node has transferred its leaderships", || self.client(n).transfer_leadership())
    }

    /// Waits until every node serves. In a stateful room, every shard also has its voters, and every node
    /// every entry.
    pub(crate) fn wait_settled(&self) -> Result<()> {
        let settled = wait_until(SETTLED, || self.is_settled().then_some(()));
        settled.with_context(|| self.describe())
    }

    pub(crate) fn is_settled(&self) -> bool {
        let Some(all) = self.statuses() else { return false };
        let nodes = self.nodes.len();
        let voters = self.tolerate.map_or(nodes, |tolerate| nodes.min(2 * usize::from(tolerate) + 1));
        let well = all.iter().all(|status| {
            let cluster = status.cluster.as_ref();
            status.state == NodeState::Serving
                // Nodes of a stateless room form no cluster.
                && cluster.is_none_or(|cluster| cluster.membership == Membership::Member)
        });
        let groups = all[0].cluster.as_ref().map_or(0, |cluster| cluster.groups.len());
        let complete = |group: usize| {
            all.iter().any(|status| {
                let group = status.cluster.as_ref().and_then(|cluster| cluster.groups.get(group));
                group.is_some_and(|group| {
                    group.leader == status.member
                        && group.voters.len() == voters
                        && group.current.len() == nodes
                })
            })
        };
        well && (0..groups).all(complete)
    }

    /// State of the nodes, for errors about a room that does not settle.
    pub(crate) fn describe(&self) -> String {
        let of = |n: usize| match self.status(n) {
            None => format!("{} does not answer", self.name(n)),
            Some(NodeStatus { member, state, reason, cluster, .. }) => {
                let groups = cluster.into_iter().flat_map(|cluster| cluster.groups);
                let led = groups.filter(|group| group.leader == member).map(|group| {
                    format!(
                        "{} of {} voters have every entry of shard {}",
                        group.current.len(),
                        group.voters.len(),
                        group.shard
                    )
                });
                let led: Vec<_> = led.collect();
                format!(
                    "{}, member {member}, is {state:?}: {reason}; it leads: {}",
                    self.name(n),
                    led.join(", ")
                )
            }
        };
        (0..self.nodes()).map(of).collect::<Vec<_>>().join("\n")
    }

    fn statuses(&self) -> Option<Vec<NodeStatus>> {
        (0..self.nodes()).map(|n| self.status(n)).collect()
    }

    /// The node that leads each shard, the directory first, as the leaders themselves report it.
    pub(crate) fn leaders(&self) -> Option<Vec<usize>> {
        let all = self.statuses()?;
        let groups = all[0].cluster.as_ref()?.groups.len();
        let leads = |node: &NodeStatus, group: usize| {
            let group = node.cluster.as_ref().and_then(|cluster| cluster.groups.get(group));
            group.is_some_and(|group| group.leader == node.member)
        };
        (0..groups).map(|group| all.iter().position(|node| leads(node, group))).collect()
    }

    /// Waits until leaderships no longer move. A node that took over a shard transfers it back to
    /// the preferred leader after 5 s.
    pub(crate) fn wait_leaders_stable(&self) -> Result<Vec<usize>> {
        let mut last = (None, Instant::now());
        wait_until("every shard keeps its leader", || {
            let leaders = self.leaders();
            if leaders != last.0 {
                last = (leaders, Instant::now());
            }
            last.0.clone().filter(|_| last.1.elapsed() > TRANSFERRED_BACK_WITHIN)
        })
    }

    /// Waits until these nodes lead the shards again.
    pub(crate) fn wait_led_by(&self, leaders: &[usize]) -> Result<()> {
        wait_until("every shard has its old leader again", || (self.leaders()? == leaders).then_some(()))
    }

    /// Waits until every shard has another leader than this node, as one of the others reports.
    pub(crate) fn wait_leaders_moved(&self, n: usize) -> Result<()> {
        let witness = (n + 1) % self.nodes();
        let name = self.name(n);
        wait_until("every shard has another leader", || {
            let cluster = self.status(witness)?.cluster?;
            let gone = &cluster.members.iter().find(|member| member.name == name)?.id;
            let moved = |leader: &String| !leader.is_empty() && leader != gone;
            cluster.groups.iter().all(|group| moved(&group.leader)).then_some(())
        })
    }

    /// Waits until every node has applied the same entries in every shard. Nobody may write
    /// meanwhile.
    pub(crate) fn wait_replicas_equal(&self) -> Result<()> {
        wait_until("every node has applied the same entries", || {
            let all = self.statuses()?;
            let positions = |status: &NodeStatus| -> Vec<(u16, u64)> {
                status.shards.iter().map(|shard| (shard.shard, shard.position)).collect()
            };
            let first = positions(&all[0]);
            all.iter().all(|status| positions(status) == first).then_some(())
        })
    }
}
