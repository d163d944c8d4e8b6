//! A room for benchmarks. Its nodes are processes on this host, which replicate the log with Raft or
//! keep it in a store.

use std::{
    fs::{self, File},
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use contract::status::{BOOTSTRAP, MEMBERS, Membership, NodeState, NodeStatus, STATUS, TRANSFER_LEADER};
use fixtures::StoreServer;
use harness::reserve;
use tempfile::TempDir;

use crate::{
    process::{Process, Signal, in_network},
    store::{self, StoreKind},
};

/// Longest time to wait for anything that a node does.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// After this time, a node that took over a shard has transferred it back to the preferred leader.
const TRANSFERRED_BACK_WITHIN: Duration = Duration::from_secs(7);
/// Line of a node's configuration that holds back the log's feature level.
const FIRST_FEATURE_LEVEL: &str = "featureLevel: 1\n";
/// Timeout of a request to a node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct Room {
    directory: TempDir,
    program: PathBuf,
    nodes: Vec<RoomNode>,
}

/// A node of the room. Its addresses and data directory stay when its process ends.
struct RoomNode {
    node_addresses: NodeAddresses,
    /// Program that the node runs from its next start on.
    program: PathBuf,
    /// Variables that its process gets from its next start on.
    environment: Vec<(&'static str, String)>,
    process: Option<Process>,
}

/// Addresses of a node.
#[derive(Clone, Debug)]
pub(crate) struct NodeAddresses {
    pub(crate) name: String,
    pub(crate) irc: SocketAddr,
    pub(crate) admin: SocketAddr,
    pub(crate) peer: SocketAddr,
    /// Process whose network namespace the node uses; `None` for the namespace of this process.
    pub(crate) network: Option<u32>,
}

impl NodeAddresses {
    fn on_loopback(n: usize) -> Self {
        let (irc, admin, peer) = (reserve(), reserve(), reserve());
        Self { name: format!("bench-{n}"), irc, admin, peer, network: None }
    }
}

impl Room {
    /// Starts a room of nodes on loopback, each of which votes in every shard.
    pub(crate) fn start(program: &Path, nodes: usize, shards: u16) -> Result<Self> {
        let all_addresses = (0..nodes).map(NodeAddresses::on_loopback).collect();
        let mut room = Self::at(program, all_addresses, shards)?;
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
    pub(crate) fn at(program: &Path, all_addresses: Vec<NodeAddresses>, shards: u16) -> Result<Self> {
        let tolerate = (all_addresses.len() - 1) / 2;
        let peers: Vec<_> =
            all_addresses.iter().map(|node_addresses| format!("'{}'", node_addresses.peer)).collect();
        let peers = peers.join(", ");
        Self::with_log(program, all_addresses, |_, node_addresses| {
            let peer = node_addresses.peer;
            format!(
                "log: {{raft: {{shards: {shards}, tolerate: {tolerate}, peers: [{peers}]}}}}\n\
                 listeners: {{peer: {{address: '{peer}'}}}}\n"
            )
        })
    }

    /// Creates a stateless room whose nodes do not run yet. Each node reads the URL of the store from
    /// a file of its own, which [`Self::write_url`] writes.
    pub(crate) fn over_store(program: &Path, kind: StoreKind, nodes: usize, shards: u16) -> Result<Self> {
        let all_addresses = (0..nodes).map(NodeAddresses::on_loopback).collect();
        Self::with_log(program, all_addresses, |place, _| {
            let url_file = place.with_extension("url");
            format!(
                "log: {{{}: {{shards: {shards}, room: {}, urlFile: '{}'}}}}\n",
                kind.key(),
                store::ROOM,
                url_file.display()
            )
        })
    }

    /// Creates a room. `log` returns the lines of a node's configuration that say where the log is,
    /// for the data directory and the addresses of the node.
    fn with_log(
        program: &Path,
        all_addresses: Vec<NodeAddresses>,
        log: impl Fn(&Path, &NodeAddresses) -> String,
    ) -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("chat-room-").tempdir()?;
        for node_addresses in &all_addresses {
            let place = directory.path().join(&node_addresses.name);
            let yaml = format!(
                "{}limits: {{commandBurst: 1000000, commandsPerSecond: 1000000, maxConnections: 18000}}\n\
                 chat: {{history: {{maxMessages: 1000000}}}}\n",
                log(&place, node_addresses)
            );
            fs::write(place.with_extension("yaml"), yaml)?;
        }
        let node = |node_addresses| RoomNode {
            node_addresses,
            program: program.to_owned(),
            environment: Vec::new(),
            process: None,
        };
        let nodes = all_addresses.into_iter().map(node).collect();
        Ok(Self { directory, program: program.to_owned(), nodes })
    }

    /// Writes the URL at which a node of a stateless room reaches the store.
    pub(crate) fn write_url(&self, n: usize, url: &str) -> Result<()> {
        let (next, file) = (self.data_dir(n).with_extension("next"), self.data_dir(n).with_extension("url"));
        fs::write(&next, url)?;
        // Replaces the file atomically, since a running node may read it.
        Ok(fs::rename(next, file)?)
    }

    /// Lets nodes that do not run yet begin with an earlier version: with `earlier`, or with the
    /// present program and the log held at the feature level of the first version.
    pub(crate) fn use_earlier_version(&mut self, earlier: Option<&Path>) -> Result<()> {
        for n in 0..self.nodes() {
            match earlier {
                Some(program) => program.clone_into(&mut self.nodes[n].program),
                None => {
                    let mut file =
                        File::options().append(true).open(self.data_dir(n).with_extension("yaml"))?;
                    file.write_all(FIRST_FEATURE_LEVEL.as_bytes())?;
                }
            }
        }
        Ok(())
    }

    /// Makes the node run the present version from its next start on.
    pub(crate) fn use_present_version(&mut self, n: usize) -> Result<()> {
        let file = self.data_dir(n).with_extension("yaml");
        fs::write(&file, fs::read_to_string(&file)?.replace(FIRST_FEATURE_LEVEL, ""))?;
        self.nodes[n].program.clone_from(&self.program);
        Ok(())
    }

    /// Gives the node these variables from its next start on.
    pub(crate) fn set_environment(&mut self, n: usize, environment: Vec<(&'static str, String)>) {
        self.nodes[n].environment = environment;
    }

    /// Starts the nodes of a stateless room. Returns when all of them serve.
    pub(crate) fn start_nodes(&mut self) -> Result<()> {
        (0..self.nodes()).try_for_each(|n| self.start_node(n))?;
        self.wait_settled()
    }

    /// Starts the nodes of a stateful room and bootstraps it on the first. Returns when every node
    /// votes in every shard.
    pub(crate) fn bootstrap(&mut self) -> Result<()> {
        (0..self.nodes()).try_for_each(|n| self.start_node(n))?;
        let first = self.nodes[0].node_addresses.admin;
        let member = wait_until("the first node reports its member id", || {
            status(first).map(|status| status.member).filter(|member| !member.is_empty())
        })?;
        let (code, answer) =
            http_request(first, "POST", BOOTSTRAP, &format!("{{\"member\": \"{member}\"}}"))?;
        if code != 202 {
            bail!("cannot bootstrap the room on the first node: {answer}");
        }
        self.wait_settled()
    }

    /// Starts the process of a node that has none.
    pub(crate) fn start_node(&mut self, n: usize) -> Result<()> {
        let place = self.data_dir(n);
        let RoomNode { node_addresses, program, environment, process } = &mut self.nodes[n];
        let mut command = match node_addresses.network {
            Some(holder) => in_network(holder, program),
            None => Command::new(program),
        };
        command.envs(environment.iter().cloned());
        command.arg("--config").arg(place.with_extension("yaml")).arg("--data").arg(&place);
        command.args([
            "--irc",
            &node_addresses.irc.to_string(),
            "--web",
            "off",
            "--admin",
            &node_addresses.admin.to_string(),
        ]);
        command.args([
            "--name",
            &node_addresses.name,
            "--advertise",
            &node_addresses.peer.to_string(),
            "--host",
            &node_addresses.name,
        ]);
        let log = File::options().create(true).append(true).open(place.with_extension("log"))?;
        *process = Some(Process::start_with_log(&mut command, log)?);
        Ok(())
    }

    /// Data directory of a node. Its configuration and log output are beside it.
    pub(crate) fn data_dir(&self, n: usize) -> PathBuf {
        self.directory.path().join(&self.nodes[n].node_addresses.name)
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
        self.nodes[n].node_addresses.irc
    }

    pub(crate) fn admin(&self, n: usize) -> SocketAddr {
        self.nodes[n].node_addresses.admin
    }

    pub(crate) fn signal(&self, n: usize, signal: Signal) -> Result<()> {
        self.process(n)?.signal(signal)
    }

    /// Kills the node's process with SIGKILL.
    pub(crate) fn kill(&mut self, n: usize) {
        // Dropping the process kills it.
        self.nodes[n].process = None;
    }

    /// Waits until a stopping process has ended, and fails if it ended with an error.
    pub(crate) fn wait_ended(&mut self, n: usize) -> Result<()> {
        let name = self.name(n).to_owned();
        let outcome = wait_until("the stopping node has ended", || self.exit_status(n))?;
        if !outcome.success() {
            bail!("{name} was stopped and ended with {outcome}");
        }
        self.nodes[n].process = None;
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
        Ok(fs::read_to_string(self.data_dir(n).with_extension("log"))?)
    }

    /// How the node's process ended, if it has.
    pub(crate) fn exit_status(&mut self, n: usize) -> Option<ExitStatus> {
        self.nodes[n].process.as_mut()?.exit_status()
    }

    pub(crate) fn name(&self, n: usize) -> &str {
        &self.nodes[n].node_addresses.name
    }

    pub(crate) fn process(&self, n: usize) -> Result<&Process> {
        self.nodes[n].process.as_ref().with_context(|| format!("{} does not run", self.name(n)))
    }

    /// Status of a node, if it answers.
    pub(crate) fn status(&self, n: usize) -> Option<NodeStatus> {
        status(self.nodes[n].node_addresses.admin)
    }

    /// Removes a member from the room: the member of this node or of another.
    pub(crate) fn remove_member(&self, at: usize, member: &str) -> Result<()> {
        wait_until("a node accepts the removal of a member", || {
            let (code, _) = http_request(
                self.nodes[at].node_addresses.admin,
                "DELETE",
                &format!("{MEMBERS}{member}"),
                "",
            )
            .ok()?;
            matches!(code, 200 | 202).then_some(())
        })
    }

    /// Makes a node transfer its leaderships. It gets none of them back for half a minute.
    pub(crate) fn transfer_leadership(&self, n: usize) -> Result<()> {
        wait_until("a node has transferred its leaderships", || {
            let (code, _) =
                http_request(self.nodes[n].node_addresses.admin, "POST", TRANSFER_LEADER, "").ok()?;
            (code == 200).then_some(())
        })
    }

    /// Waits until every node serves. In a stateful room, every node also votes in every shard and has
    /// every entry.
    pub(crate) fn wait_settled(&self) -> Result<()> {
        let settled = wait_until("every node serves and has every entry", || self.is_settled().then_some(()));
        settled.with_context(|| self.describe())
    }

    pub(crate) fn is_settled(&self) -> bool {
        let Some(all) = self.statuses() else { return false };
        let nodes = self.nodes.len();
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
                        && group.voters.len() == nodes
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
        self.nodes.iter().map(|node| status(node.node_addresses.admin)).collect()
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
        let witness = self.nodes[(n + 1) % self.nodes.len()].node_addresses.admin;
        let name = self.name(n);
        wait_until("every shard has another leader", || {
            let cluster = status(witness)?.cluster?;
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

fn status(admin: SocketAddr) -> Option<NodeStatus> {
    // A node that is down or frozen does not answer.
    let (_, body) = http_request(admin, "GET", STATUS, "").ok()?;
    serde_json::from_str(&body).ok()
}

/// Sends an HTTP request. Returns the status code and the body of the response.
pub(crate) fn http_request(admin: SocketAddr, method: &str, path: &str, body: &str) -> Result<(u16, String)> {
    let mut stream = TcpStream::connect_timeout(&admin, REQUEST_TIMEOUT)?;
    stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    let length = body.len();
    write!(
        stream,
        "{method} {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
    )?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let (head, body) = answer.split_once("\r\n\r\n").context("the HTTP response has no header")?;
    let code = head
        .split(' ')
        .nth(1)
        .and_then(|code| code.parse().ok())
        .context("the HTTP response has no status code")?;
    Ok((code, body.to_owned()))
}

/// Waits until `probe` returns a value. `what` completes the sentence "… until" in the error.
pub(crate) fn wait_until<T>(what: &str, mut probe: impl FnMut() -> Option<T>) -> Result<T> {
    let end = Instant::now() + TIMEOUT;
    loop {
        if let Some(value) = probe() {
            return Ok(value);
        }
        if Instant::now() > end {
            bail!("timed out after {} s waiting until {what}", TIMEOUT.as_secs());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
