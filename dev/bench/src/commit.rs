//! Cost of an acknowledgement: rooms compared with stores that flush as they do, to one disk or to
//! those of a majority.

use std::{
    fmt::Write,
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use chat_state::ids::{ShardId, channel_shard};
use chat_valkey::test_server::TestServer;
use clap::Args;
use fixtures::StoreServer;
use loopback::reserve;
use tempfile::TempDir;

use crate::{
    closed_loop::{self, Measurement},
    etcd::{self, Puts},
    nats,
    process::{Process, wait_for},
    protocol::{Irc, JetStream, Redis, connect},
    room::Room,
};

#[derive(Args)]
pub(crate) struct Options {
    /// The `chat-node` program, built for release.
    #[arg(long)]
    chat_node: PathBuf,
    /// The `nats-server` program, 2.12 or newer. Without it, JetStream is not measured.
    #[arg(long)]
    nats_server: Option<PathBuf>,
    /// The `etcd` program, 3.4 or newer. Without it, etcd is not measured.
    #[arg(long)]
    etcd: Option<PathBuf>,
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Measure only rows whose name contains this. Can be given several times.
    #[arg(long)]
    only: Vec<String>,
}

const IN_FLIGHT: [usize; 3] = [1, 64, 512];
/// Maximum number of clients. They share the messages in flight.
const MAX_CLIENTS: usize = 16;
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
            Self::Redis => Some((Self::SingleNode, "2.00, 1.00")),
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
    if let Some(program) = &options.nats_server {
        rows.extend(STREAMS.map(|streams| {
            let name = format!("JetStream R3, sync always, {}", plural(streams.into(), "stream"));
            Row::new(name, Subject::JetStream { program: program.clone(), streams })
        }));
    }
    if let Some(program) = &options.etcd {
        rows.push(Row::new("etcd, three servers".to_owned(), Subject::Etcd { program: program.clone() }));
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
                let measurement = running.measure(in_flight, &format!("f{in_flight}"));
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
        let mut all: Vec<f64> = pairs.map(|(ours, peer)| of(ours) / of(peer)).collect();
        all.sort_by(f64::total_cmp);
        all[all.len() / 2]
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
    Room(Room, u16),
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
                Self::Room(room, *shards)
            }
            Subject::Redis => Self::Redis(TestServer::start()),
            Subject::JetStream { program, streams } => {
                Self::JetStream(nats::Cluster::start(program, (*streams).into())?, *streams)
            }
            Subject::Etcd { program } => Self::Etcd(etcd::Cluster::start(program)?),
        })
    }

    fn measure(&self, in_flight: usize, tag: &str) -> Result<Measurement> {
        let clients = in_flight.min(MAX_CLIENTS);
        match self {
            Self::SingleNode(SingleNode { address, .. }) => {
                chat(&[*address], SingleNode::SHARDS, in_flight, tag)
            }
            Self::Room(room, shards) => {
                let addresses: Vec<_> = (0..room.nodes()).map(|n| room.irc(n)).collect();
                chat(&addresses, *shards, in_flight, tag)
            }
            Self::Redis(store) => {
                let sockets = (0..clients).map(|_| connect(store.address())).collect::<Result<_>>()?;
                let mut redis = Redis::for_clients(clients);
                let before = length(store)?;
                let (measurement, sent) = closed_loop::run(sockets, &mut redis, in_flight)?;
                all_stored(redis.longest - before, sent)?;
                Ok(measurement)
            }
            Self::JetStream(cluster, streams) => {
                let open_connection =
                    |client| JetStream::open_connection(client, cluster.servers[client % nats::SERVERS]);
                let mut protocol = JetStream::new((*streams).into());
                let (measurement, sent) = closed_loop::run(
                    (0..clients).map(open_connection).collect::<Result<_>>()?,
                    &mut protocol,
                    in_flight,
                )?;
                all_stored(protocol.stored(), sent)?;
                Ok(measurement)
            }
            Self::Etcd(cluster) => {
                let open_connection = |client| Puts::open_connection(cluster.servers[client % etcd::SERVERS]);
                let mut protocol = Puts::for_clients(clients);
                let (measurement, sent) = closed_loop::run(
                    (0..clients).map(open_connection).collect::<Result<_>>()?,
                    &mut protocol,
                    in_flight,
                )?;
                all_stored(protocol.stored(), sent)?;
                Ok(measurement)
            }
        }
    }
}

fn chat(addresses: &[SocketAddr], shards: u16, in_flight: usize, tag: &str) -> Result<Measurement> {
    let clients = in_flight.min(MAX_CLIENTS);
    let mut irc = Irc { channels: (0..clients).map(|client| channel(client, shards, tag)).collect() };
    let join = |client| irc.join(client, addresses[client % addresses.len()], &format!("{tag}c{client}"));
    let sockets = (0..clients).map(join).collect::<Result<_>>()?;
    Ok(closed_loop::run(sockets, &mut irc, in_flight)?.0)
}

fn all_stored(stored: u64, sent: u32) -> Result<()> {
    ensure!(stored == u64::from(sent), "the store has {stored} new messages, but {sent} were sent");
    Ok(())
}

fn length(store: &TestServer) -> Result<u64> {
    let client = redis::Client::open(format!("redis://{}", store.address()))?;
    Ok(redis::cmd("LLEN").arg("bench").query(&mut client.get_connection()?)?)
}

/// A channel of the client's own. The channels of several clients are spread over the shards.
fn channel(client: usize, shards: u16, tag: &str) -> String {
    let shard = ShardId(1 + u16::try_from(client).expect("few clients") % shards);
    let mut names = (0_u32..).map(|n| format!("#{tag}c{client}n{n}"));
    names.find(|name| channel_shard(name, shards) == shard).expect("names fall into every shard")
}

/// A node that keeps the log alone, on its disk.
struct SingleNode {
    _process: Process,
    _directory: TempDir,
    address: SocketAddr,
}

impl SingleNode {
    const SHARDS: u16 = 4;

    fn start(program: &Path) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let (address, admin) = (reserve(), reserve());
        let config = directory.path().join("node.yaml");
        let yaml = format!(
            "log: {{local: {{shards: {}}}}}\nlimits: {{commandBurst: 1000000, commandsPerSecond: 1000000}}\n\
             telemetry: {{level: warn}}\n",
            Self::SHARDS
        );
        fs::write(&config, yaml)?;
        let mut command = Command::new(program);
        command.arg("--config").arg(&config).arg("--data").arg(directory.path().join("data"));
        command.args(["--irc", &address.to_string(), "--web", "off", "--admin", &admin.to_string()]);
        let process = Process::start(&mut command)?;
        wait_for(address)?;
        Ok(Self { _process: process, _directory: directory, address })
    }
}

/// A Markdown table of the rows with this kind of acknowledgement.
fn render(rows: &[Row], class: Class) -> String {
    let mut out =
        String::from("| | in flight | acknowledged a second | p50 ms | p99 ms |\n|---|---|---|---|---|\n");
    for row in rows.iter().filter(|row| row.class() == class) {
        for (in_flight, measurements) in IN_FLIGHT.iter().zip(&row.measurements) {
            let of = |pick: fn(&Measurement) -> f64, digits: usize| {
                let mut all: Vec<f64> = measurements.iter().map(pick).collect();
                all.sort_by(f64::total_cmp);
                let (median, most) = (all[all.len() / 2], all[all.len() - 1]);
                format!("{median:.digits$} ({:.digits$}–{most:.digits$})", all[0])
            };
            let per_second = of(|measurement| measurement.per_second, 0);
            let p50 = of(|measurement| measurement.p50.as_secs_f64() * 1e3, 2);
            let p99 = of(|measurement| measurement.p99.as_secs_f64() * 1e3, 2);
            writeln!(out, "| {} | {in_flight} | {per_second} | {p50} | {p99} |", row.name)
                .expect("writing to a String does not fail");
        }
    }
    out
}
