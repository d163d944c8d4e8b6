//! Cost of an acknowledgement: rooms compared with stores that flush as they do, to one disk or to
//! those of a majority.

use std::{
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
};
use tempfile::TempDir;

use crate::{
    etcd::{self, Puts},
    load::{
        closed_loop::{self, IN_FLIGHT, MAX_CLIENTS, Measurement},
        connection::Connection,
        irc,
        stores::{JetStream, Redis},
    },
    nats,
    room::{Room, unlimited},
    table,
};

#[derive(Args)]
pub(crate) struct Options {
    /// The `chat-node` program.
    #[arg(long, default_value_os_t = crate::chat_node())]
    chat_node: PathBuf,
    /// The `nats-server` program, 2.12 or newer. The default is the one in PATH; without any, JetStream is not
    /// measured.
    #[arg(long)]
    nats_server: Option<PathBuf>,
    /// The `etcd` program, 3.4 or newer. The default is the one in PATH; without any, etcd is not measured.
    #[arg(long)]
    etcd: Option<PathBuf>,
    /// Number of rounds. They are interleaved.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Measure only rows whose name contains this. Can be given several times.
    #[arg(long)]
    only: Vec<String>,
}

/// Nodes and shards of the rooms whose log is Raft.
const ROOMS: [(usize, u16); 6] = [(1, 4), (3, 1), (3, 4), (3, 16), (5, 4), (7, 4)];
const STREAMS: [u16; 2] = [1, 4];

/// A system that is measured.
#[derive(PartialEq, Eq)]
enum Subject {
    SingleNode,
    Room { nodes: usize, shards: u16 },
    Redis,
    JetStream { program: PathBuf, streams: u16 },
    Etcd { program: PathBuf },
}

impl Subject {
    /// The room that is compared with this system, and the goals of the comparison.
    fn counterpart(&self) -> Option<(Self, &'static str)> {
        match *self {
            Self::Redis => Some((Self::SingleNode, "1.50, 1.00")),
            Self::JetStream { streams, .. } => Some((Self::Room { nodes: 3, shards: streams }, "3.00, 0.50")),
            Self::Etcd { .. } => Some((Self::Room { nodes: 3, shards: 4 }, "10.00, none")),
            Self::SingleNode => Some((Self::Room { nodes: 1, shards: SingleNode::SHARDS }, "0.95, 1.05")),
            Self::Room { .. } => None,
        }
    }
}

/// Guarantee that an acknowledgement gives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    OneDisk,
    Majority,
}

struct Row {
    name: String,
    subject: Subject,
    /// By number of messages in flight, then by round.
    measurements: [Vec<Measurement>; IN_FLIGHT.len()],
}

impl Row {
    fn new(name: String, subject: Subject) -> Self {
        Self { name, subject, measurements: Default::default() }
    }

    fn class(&self) -> Class {
        match self.subject {
            Subject::SingleNode | Subject::Room { nodes: 1, .. } | Subject::Redis => Class::OneDisk,
            _ => Class::Majority,
        }
    }
}

fn plural(count: usize, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let single_node = format!("a chat node alone, `local`, {} shards", SingleNode::SHARDS);
    let mut rows = vec![
        Row::new(single_node, Subject::SingleNode),
        Row::new("redis, RPUSH, AOF always".to_owned(), Subject::Redis),
    ];
    rows.extend(ROOMS.map(|(nodes, shards)| {
        let name = format!("a room of {}, `raft`, {}", plural(nodes, "node"), plural(shards.into(), "shard"));
        Row::new(name, Subject::Room { nodes, shards })
    }));
    if let Some(program) = options.nats_server.clone().or_else(|| find_program("nats-server")) {
        rows.extend(STREAMS.map(|streams| {
            let name = format!("JetStream R3, sync always, {}", plural(streams.into(), "stream"));
            Row::new(name, Subject::JetStream { program: program.clone(), streams })
        }));
    }
    if let Some(program) = options.etcd.clone().or_else(|| find_program("etcd")) {
        rows.push(Row::new("etcd, three servers".to_owned(), Subject::Etcd { program }));
    }
    for words in &options.only {
        ensure!(rows.iter().any(|row| row.name.contains(words)), "no row has {words:?} in its name");
    }
    rows.retain(|row| options.only.is_empty() || options.only.iter().any(|words| row.name.contains(words)));
    for round in 0..options.rounds {
        eprintln!("round {} of {}", round + 1, options.rounds);
        for turn in 0..rows.len() {
            let n = (round + turn) % rows.len();
            let row = &mut rows[n];
            let running =
                Running::start(&row.subject, &options.chat_node).with_context(|| row.name.clone())?;
            for (at, in_flight) in IN_FLIGHT.into_iter().enumerate() {
                let measurement = running.measure(in_flight);
                row.measurements[at].push(measurement.with_context(|| row.name.clone())?);
            }
        }
    }
    println!(
        "Messages of 128 bytes in a closed loop, {} interleaved rounds of 2 s. One client with 1 message in flight, else \
         {MAX_CLIENTS} clients, spread over the servers. Servers run only while they are measured. Median \
         (lowest–highest).",
        options.rounds
    );
    print!("\nFlushed to one disk:\n\n{}", render(&rows, Class::OneDisk));
    print!("\nFlushed to the disks of a majority:\n\n{}", render(&rows, Class::Majority));
    println!();
    for peer in &rows {
        let Some((counterpart, goals)) = peer.subject.counterpart() else { continue };
        if let Some(ours) = rows.iter().find(|row| row.subject == counterpart) {
            println!("{} (goals: {goals})", compare(ours, peer));
        }
    }
    Ok(())
}

/// Compares two rows by the median of their ratios, which are taken round by round.
fn compare(ours: &Row, peer: &Row) -> String {
    let middle = |at: usize, of: fn(&Measurement) -> f64| {
        let pairs = ours.measurements[at].iter().zip(&peer.measurements[at]);
        table::median(pairs.map(|(ours, peer)| of(ours) / of(peer)))
    };
    let most = middle(IN_FLIGHT.len() - 1, |measurement| measurement.per_second);
    let one = middle(0, |measurement| measurement.p50.as_secs_f64());
    format!(
        "{} compared with {}: {most:.2} times the messages with {} in flight, {one:.2} times the p50 with 1",
        ours.name,
        peer.name,
        IN_FLIGHT[IN_FLIGHT.len() - 1]
    )
}

/// The servers of a measured system. They run as long as this value.
enum Running {
    SingleNode(SingleNode),
    Room(Box<Room>, u16),
    Redis(TestServer),
    JetStream(nats::Cluster, u16),
    Etcd(etcd::Cluster),
}

impl Running {
    fn start(subject: &Subject, chat_node: &Path) -> Result<Self> {
        Ok(match subject {
            Subject::SingleNode => Self::SingleNode(SingleNode::start(chat_node)?),
            Subject::Room { nodes, shards } => {
                let room = Room::start(chat_node, *nodes, *shards)?;
                room.wait_leaders_stable()?;
                Self::Room(Box::new(room), *shards)
            }
            Subject::Redis => Self::Redis(TestServer::start()),
            Subject::JetStream { program, streams } => {
                Self::JetStream(nats::Cluster::start(program, (*streams).into())?, *streams)
            }
            Subject::Etcd { program } => Self::Etcd(etcd::Cluster::start(program)?),
        })
    }

    fn measure(&self, in_flight: usize) -> Result<Measurement> {
        let clients = closed_loop::clients(in_flight);
        let open = |one: &dyn Fn(usize) -> Result<Connection>| (0..clients).map(one).collect::<Result<_>>();
        match self {
            Self::SingleNode(SingleNode { address, .. }) => {
                irc::measure(&[*address], SingleNode::SHARDS, in_flight)
            }
            Self::Room(room, shards) => {
                let addresses: Vec<_> = (0..room.nodes()).map(|n| room.irc(n)).collect();
                irc::measure(&addresses, *shards, in_flight)
            }
            Self::Redis(store) => {
                let connections = open(&|_| Connection::open(store.address()))?;
                closed_loop::run(connections, &mut Redis::new(store.address(), clients)?, in_flight)
            }
            Self::JetStream(cluster, streams) => {
                let connections =
                    open(&|n| JetStream::open_connection(n, cluster.servers[n % nats::SERVERS]))?;
                closed_loop::run(connections, &mut JetStream::new((*streams).into()), in_flight)
            }
            Self::Etcd(cluster) => {
                let connections = open(&|n| Puts::open_connection(cluster.servers[n % etcd::SERVERS]))?;
                closed_loop::run(connections, &mut Puts::for_clients(clients), in_flight)
            }
        }
    }
}

/// A node that keeps the log alone, on its disk.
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
        let mut config = spec.config(&unlimited());
        (config.log, config.telemetry.level) = (LogConfig::Local { shards: Self::SHARDS }, LogLevel::Warn);
        let mut node = Node::start(Command::new(program), &config)?;
        node.process.wait_until_listening(spec.irc)?;
        Ok(Self { _node: node, _directory: directory, address: spec.irc })
    }
}

/// A Markdown table of the rows with this kind of acknowledgement.
fn render(rows: &[Row], class: Class) -> String {
    let rows = rows.iter().filter(|row| row.class() == class);
    table::render_closed_loops(rows.map(|row| (row.name.as_str(), &row.measurements)))
}
