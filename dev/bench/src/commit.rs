//! The `commit` benchmark: throughput and latency of durable writes.
//!
//! Rooms are compared with stores that give the same guarantee: an fsync on one disk, or on a quorum of
//! disks.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use chat_valkey::test_server::TestServer;
use clap::Args;
use contract::config::{LogConfig, LogLevel};
use fixtures::StoreServer;
use harness::{
    node::{Node, NodeSpec},
    process::find_program,
    valkey,
};
use tempfile::TempDir;

use crate::{
    etcd::{self, EtcdProtocol},
    load::{
        closed_loop::{self, IN_FLIGHT_COUNTS, MAX_CLIENTS, Measurement},
        connection::Connection,
        irc,
        stores::{JetStreamProtocol, RedisProtocol},
    },
    nats,
    process::read_version,
    room::{Room, config_without_rate_limit},
    table,
};

#[derive(Args)]
pub(crate) struct Options {
    /// Path of the `chat-node` binary.
    #[arg(long, default_value_os_t = crate::default_chat_node_path())]
    chat_node: PathBuf,
    /// Path of the `nats-server` binary, version 2.12 or later. Defaults to a search of PATH. JetStream is
    /// skipped if the binary is not found.
    #[arg(long, env = "NATS_SERVER")]
    nats_server: Option<PathBuf>,
    /// Path of the `etcd` binary, version 3.4 or later. Defaults to a search of PATH. etcd is skipped if the
    /// binary is not found.
    #[arg(long)]
    etcd: Option<PathBuf>,
    /// Number of rounds. Each round measures every system once.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Measure only the systems whose name contains this text. Can be repeated.
    #[arg(long)]
    only: Vec<String>,
}

/// Node count and shard count of each Raft room to measure.
const RAFT_ROOM_SIZES: [(usize, u16); 6] = [(1, 4), (3, 1), (3, 4), (3, 16), (5, 4), (7, 4)];
const JETSTREAM_STREAM_COUNTS: [u16; 2] = [1, 4];

/// A system to benchmark.
#[derive(PartialEq, Eq)]
enum SystemUnderTest {
    SingleNode,
    Room { nodes: usize, shards: u16 },
    Redis,
    JetStream { program: PathBuf, streams: u16 },
    Etcd { program: PathBuf },
}

impl SystemUnderTest {
    /// Returns the chat server configuration that this system is a baseline for, or `None` if this system is
    /// a Raft room.
    ///
    /// The string lists the goals for that configuration: its throughput and latency, relative to this
    /// system.
    fn comparison_target(&self) -> Option<(Self, &'static str)> {
        match *self {
            Self::Redis => Some((Self::SingleNode, "1.50, 1.00")),
            Self::JetStream { streams, .. } => Some((Self::Room { nodes: 3, shards: streams }, "3.00, 0.50")),
            Self::Etcd { .. } => Some((Self::Room { nodes: 3, shards: 4 }, "10.00, none")),
            Self::SingleNode => Some((Self::Room { nodes: 1, shards: SingleNode::SHARDS }, "0.95, 1.05")),
            Self::Room { .. } => None,
        }
    }

    /// Returns the version that the server reports, or `None` if the server is a chat node.
    fn peer_version(&self) -> Result<Option<String>> {
        let command = match self {
            Self::Redis => valkey::server_command()?,
            Self::JetStream { program, .. } | Self::Etcd { program } => Command::new(program),
            Self::SingleNode | Self::Room { .. } => return Ok(None),
        };
        read_version(command).map(Some)
    }
}

/// The durability that a system guarantees when it acknowledges a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Durability {
    OneDisk,
    Quorum,
}

struct Row {
    name: String,
    subject: SystemUnderTest,
    /// One list of measurements per concurrency level in `IN_FLIGHT_COUNTS`. Each list has one measurement
    /// per round.
    measurements: [Vec<Measurement>; IN_FLIGHT_COUNTS.len()],
}

impl Row {
    fn new(name: String, subject: SystemUnderTest) -> Self {
        Self { name, subject, measurements: Default::default() }
    }

    fn durability(&self) -> Durability {
        match self.subject {
            SystemUnderTest::SingleNode | SystemUnderTest::Room { nodes: 1, .. } | SystemUnderTest::Redis => {
                Durability::OneDisk
            }
            _ => Durability::Quorum,
        }
    }
}

fn plural(count: usize, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let single_node = format!("a chat node alone, `local`, {} shards", SingleNode::SHARDS);
    let mut rows = vec![
        Row::new(single_node, SystemUnderTest::SingleNode),
        Row::new("redis, RPUSH, AOF always".to_owned(), SystemUnderTest::Redis),
    ];
    rows.extend(RAFT_ROOM_SIZES.map(|(nodes, shards)| {
        let name = format!("a room of {}, `raft`, {}", plural(nodes, "node"), plural(shards.into(), "shard"));
        Row::new(name, SystemUnderTest::Room { nodes, shards })
    }));
    if let Some(program) = options.nats_server.clone().or_else(|| find_program("nats-server")) {
        rows.extend(JETSTREAM_STREAM_COUNTS.map(|streams| {
            let name = format!("JetStream R3, sync always, {}", plural(streams.into(), "stream"));
            Row::new(name, SystemUnderTest::JetStream { program: program.clone(), streams })
        }));
    }
    if let Some(program) = options.etcd.clone().or_else(|| find_program("etcd")) {
        rows.push(Row::new("etcd, three servers".to_owned(), SystemUnderTest::Etcd { program }));
    }
    for words in &options.only {
        ensure!(rows.iter().any(|row| row.name.contains(words)), "--only {words:?} matches no system");
    }
    rows.retain(|row| options.only.is_empty() || options.only.iter().any(|words| row.name.contains(words)));
    let mut peer_versions = BTreeSet::new();
    for row in &rows {
        peer_versions.extend(row.subject.peer_version()?);
    }
    for round in 0..options.rounds {
        eprintln!("round {} of {}", round + 1, options.rounds);
        for turn in 0..rows.len() {
            let n = (round + turn) % rows.len();
            let row = &mut rows[n];
            let running =
                RunningSystem::start(&row.subject, &options.chat_node).with_context(|| row.name.clone())?;
            for (at, in_flight) in IN_FLIGHT_COUNTS.into_iter().enumerate() {
                let measurement = running.measure(in_flight);
                row.measurements[at].push(measurement.with_context(|| row.name.clone())?);
            }
        }
    }
    println!(
        "Messages of 128 bytes in a closed loop, {} interleaved rounds of 2 s. One client with 1 message in flight, otherwise \
         {MAX_CLIENTS} clients, spread over the servers. Servers run only while they are measured. Median \
         (lowest–highest).",
        options.rounds
    );
    for version in &peer_versions {
        println!("- {version}");
    }
    print!("\nFlushed to one disk:\n\n{}", render_table(&rows, Durability::OneDisk));
    print!("\nFlushed to the disks of a majority:\n\n{}", render_table(&rows, Durability::Quorum));
    println!();
    for peer in &rows {
        let Some((counterpart, goals)) = peer.subject.comparison_target() else { continue };
        if let Some(ours) = rows.iter().find(|row| row.subject == counterpart) {
            println!("{} (goals: {goals})", format_comparison(ours, peer));
        }
    }
    Ok(())
}

/// Formats the throughput and latency of `row` as ratios to those of `reference`. Each ratio is the median
/// over all rounds.
fn format_comparison(row: &Row, reference: &Row) -> String {
    let median_ratio = |at: usize, metric: fn(&Measurement) -> f64| {
        let pairs = row.measurements[at].iter().zip(&reference.measurements[at]);
        table::median(pairs.map(|(row, reference)| metric(row) / metric(reference)))
    };
    let throughput = median_ratio(IN_FLIGHT_COUNTS.len() - 1, |measurement| measurement.per_second);
    let latency = median_ratio(0, |measurement| measurement.p50.as_secs_f64());
    format!(
        "{} compared with {}: {throughput:.2} times the messages with {} in flight, {latency:.2} times the p50 with 1",
        row.name,
        reference.name,
        IN_FLIGHT_COUNTS[IN_FLIGHT_COUNTS.len() - 1]
    )
}

/// The running servers of a system under test. Dropping this value stops them.
enum RunningSystem {
    SingleNode(SingleNode),
    Room(Box<Room>, u16),
    Redis(TestServer),
    JetStream(nats::Cluster, u16),
    Etcd(etcd::Cluster),
}

impl RunningSystem {
    fn start(subject: &SystemUnderTest, chat_node: &Path) -> Result<Self> {
        Ok(match subject {
            SystemUnderTest::SingleNode => Self::SingleNode(SingleNode::start(chat_node)?),
            SystemUnderTest::Room { nodes, shards } => {
                let room = Room::start(chat_node, *nodes, *shards)?;
                room.wait_for_stable_leaders()?;
                Self::Room(Box::new(room), *shards)
            }
            SystemUnderTest::Redis => Self::Redis(TestServer::start()),
            SystemUnderTest::JetStream { program, streams } => {
                Self::JetStream(nats::Cluster::start(program, (*streams).into())?, *streams)
            }
            SystemUnderTest::Etcd { program } => Self::Etcd(etcd::Cluster::start(program)?),
        })
    }

    fn measure(&self, in_flight: usize) -> Result<Measurement> {
        let clients = closed_loop::client_count(in_flight);
        let open = |one: &dyn Fn(usize) -> Result<Connection>| (0..clients).map(one).collect::<Result<_>>();
        match self {
            Self::SingleNode(SingleNode { address, .. }) => {
                irc::measure_closed_loop(&[*address], SingleNode::SHARDS, in_flight)
            }
            Self::Room(room, shards) => {
                let addresses: Vec<_> = (0..room.node_count()).map(|n| room.irc_address(n)).collect();
                irc::measure_closed_loop(&addresses, *shards, in_flight)
            }
            Self::Redis(store) => {
                let connections = open(&|_| Connection::open(store.address()))?;
                closed_loop::run(connections, &mut RedisProtocol::new(store.address(), clients)?, in_flight)
            }
            Self::JetStream(cluster, streams) => {
                let connections = open(&|n| {
                    JetStreamProtocol::open_connection(n, cluster.servers[n % nats::SERVER_COUNT])
                })?;
                closed_loop::run(connections, &mut JetStreamProtocol::new((*streams).into()), in_flight)
            }
            Self::Etcd(cluster) => {
                let connections =
                    open(&|n| EtcdProtocol::open_connection(cluster.servers[n % etcd::SERVER_COUNT]))?;
                closed_loop::run(connections, &mut EtcdProtocol::for_clients(clients), in_flight)
            }
        }
    }
}

/// A standalone chat node that stores its log on the local disk, without Raft.
struct SingleNode {
    _node: Node,
    _directory: TempDir,
    address: SocketAddr,
}

impl SingleNode {
    const SHARDS: u16 = 4;

    fn start(program: &Path) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let spec = NodeSpec::new(directory.path(), "node".to_owned());
        let mut config = spec.config(&config_without_rate_limit());
        (config.log, config.telemetry.level) = (LogConfig::Local { shards: Self::SHARDS }, LogLevel::Warn);
        let mut node = Node::start(Command::new(program), &config)?;
        node.process.wait_until_listening(spec.irc)?;
        Ok(Self { _node: node, _directory: directory, address: spec.irc })
    }
}

/// Renders a Markdown table of the systems that have the given durability.
fn render_table(rows: &[Row], durability: Durability) -> String {
    let rows = rows.iter().filter(|row| row.durability() == durability);
    table::render_closed_loops(rows.map(|row| (row.name.as_str(), &row.measurements)))
}
