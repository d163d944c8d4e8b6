//! The `fanout` benchmark: delivery of each message to many sockets.
//!
//! A chat node is compared with a bare copy loop, Redis, NATS and ngircd. `servers.rs` starts the servers,
//! and `bare_loop.rs` implements the copy loop.

pub(crate) mod bare_loop;
mod servers;

use std::{
    path::PathBuf,
    thread::{available_parallelism, sleep},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum, value_parser};
use harness::{Deadline, PROCESS_TIMEOUT, process::find_program};

use self::servers::{Server, ServerKind, Storage};
use crate::{
    load::{
        median_and_p99,
        open_loop::{self, Client},
        windowed_publisher,
    },
    process::{pss_bytes, raise_open_file_limit},
    table::{format_median_and_range, measure_interleaved},
    usage::Usage,
};

#[derive(Args)]
pub(crate) struct Options {
    /// Path of the `chat-node` binary.
    #[arg(long, default_value_os_t = crate::default_chat_node_path())]
    chat_node: PathBuf,
    /// Path of a second `chat-node` binary to compare with.
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// Path of the `nats-server` binary, version 2.11 or later. Defaults to a search of PATH. NATS is skipped
    /// if the binary is not found.
    #[arg(long)]
    nats_server: Option<PathBuf>,
    /// Path of the `ngircd` binary, version 26 or later. Defaults to a search of PATH. ngircd is skipped if
    /// the binary is not found.
    #[arg(long)]
    ngircd: Option<PathBuf>,
    /// Measure only the servers whose name contains this text. Can be repeated. The baseline server, which
    /// only copies bytes between sockets, is always measured.
    #[arg(long)]
    only: Vec<String>,
    /// Comma-separated list of the transports to measure.
    #[arg(long, value_delimiter = ',', default_value = "tcp,websocket,tls")]
    transport: Vec<Transport>,
    /// Comma-separated list of the load models to measure: `open` (fixed rate) or `closed` (as fast as
    /// possible).
    #[arg(long = "loop", value_delimiter = ',', default_value = "open,closed")]
    loops: Vec<LoadModel>,
    /// Number of clients that receive every message.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u16).range(1..10_000))]
    readers: u16,
    /// Number of messages in flight under closed-loop load.
    #[arg(long, default_value_t = 64, value_parser = value_parser!(u32).range(1..=4_096))]
    window: u32,
    /// Messages per second under open-loop load.
    #[arg(long, default_value_t = 500, value_parser = value_parser!(u32).range(1..))]
    rate: u32,
    /// Number of rounds. Each round measures every server once.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u16).range(1..))]
    rounds: u16,
    /// Duration of each run, in milliseconds.
    #[arg(long, default_value_t = 2_000, value_parser = value_parser!(u64).range(1..=600_000))]
    milliseconds: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Transport {
    Tcp,
    #[value(name = "websocket")]
    WebSocket,
    Tls,
}

impl Transport {
    fn name(self) -> &'static str {
        match self {
            Self::Tcp => "TCP",
            Self::WebSocket => "WebSocket",
            Self::Tls => "TLS 1.3 with AES-128-GCM",
        }
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum LoadModel {
    /// Open-loop load: send messages at a fixed rate.
    Open,
    /// Closed-loop load: send messages as fast as the slowest reader receives them.
    Closed,
}

/// Interval over which a server's CPU usage is sampled. The server is idle if it uses less than 10 % of a
/// core in this interval.
const IDLE_SAMPLE_PERIOD: Duration = Duration::from_millis(10);

struct Row<'a> {
    name: &'a str,
    server: Server,
    clients: Vec<Client>,
}

/// The results of one run, in the order of the table's columns.
///
/// Under open-loop load, these are the CPU time per delivery, the median latency and the 99th percentile
/// latency. Under closed-loop load, they are the throughput, the CPU time per delivery and the messages per
/// read. The first value is also reported relative to the baseline.
type RunMetrics = [f64; 3];

pub(crate) fn run(options: &Options) -> Result<()> {
    raise_open_file_limit()?;
    let kinds = select_servers(options)?;
    println!(
        "One publisher, {} readers, texts of 128 bytes, {} interleaved rounds of {} ms. Cores for server and clients \
         together: {}. Median (lowest–highest); ratios are taken round by round.\n",
        options.readers,
        options.rounds,
        options.milliseconds,
        available_parallelism()?
    );
    for (name, kind) in &kinds {
        println!("- {name}: {}.", kind.describe()?);
    }
    for &transport in &options.transport {
        let offered = kinds.iter().filter(|(_, kind)| kind.supports(transport));
        let rows = offered
            .map(|(name, kind)| Row::start(name, kind, transport, options).with_context(|| name.clone()))
            .collect::<Result<Vec<_>>>()?;
        options.loops.iter().try_for_each(|load| print_table(&rows, transport, *load, options))?;
    }
    Ok(())
}

/// Returns the name and kind of each server to measure. The first server is the baseline, which only copies
/// bytes between sockets.
fn select_servers(options: &Options) -> Result<Vec<(String, ServerKind)>> {
    let mut all = vec![("bare loop".to_owned(), ServerKind::BareLoop)];
    for (name, program) in [("chat node", Some(&options.chat_node)), ("baseline", options.baseline.as_ref())]
    {
        for (place, storage) in [("on disk", Storage::Disk), ("in memory", Storage::Memory)] {
            let kind = program.cloned().map(|program| ServerKind::ChatNode { program, storage });
            all.extend(kind.map(|kind| (format!("{name}, {place}"), kind)));
        }
    }
    all.push(("Redis".to_owned(), ServerKind::Redis));
    let find = |given: &Option<PathBuf>, name| given.clone().or_else(|| find_program(name));
    all.extend(
        find(&options.nats_server, "nats-server").map(|found| ("NATS".to_owned(), ServerKind::Nats(found))),
    );
    all.extend(find(&options.ngircd, "ngircd").map(|found| ("ngircd".to_owned(), ServerKind::Ngircd(found))));
    for words in &options.only {
        ensure!(all.iter().any(|(name, _)| name.contains(words)), "--only {words:?} matches no server");
    }
    let is_wanted =
        |name: &str| options.only.is_empty() || options.only.iter().any(|words| name.contains(words));
    all.retain(|(name, kind)| *kind == ServerKind::BareLoop || is_wanted(name));
    Ok(all)
}

fn print_table(rows: &[Row<'_>], transport: Transport, load: LoadModel, options: &Options) -> Result<()> {
    let (title, [first, second, third]) = match load {
        LoadModel::Open => (
            format!("open loop, {} messages a second", options.rate),
            [("server's CPU for a delivery, µs", 2), ("p50 ms", 2), ("p99 ms", 2)],
        ),
        LoadModel::Closed => (
            format!("closed loop, {} in flight", options.window),
            [
                ("million deliveries a second", 2),
                ("server's CPU for a delivery, ns", 0),
                ("messages in a read", 0),
            ],
        ),
    };
    let title = format!("{}, {title}", transport.name());
    let results = measure_interleaved(&title, rows, options.rounds, |row| {
        row.measure(load, options).with_context(|| format!("{title}: {}", row.name))
    })?;
    println!("\n{title}:\n");
    println!("| | {} | times the bare loop's | {} | {} | MiB (PSS) |", first.0, second.0, third.0);
    println!("|---|---|---|---|---|---|");
    for (row, rounds) in rows.iter().zip(&results) {
        let of =
            |column: usize, digits| format_median_and_range(rounds.iter().map(|round| round[column]), digits);
        let (first, second, third) = (of(0, first.1), of(1, second.1), of(2, third.1));
        let ratio = format_median_and_range(
            rounds.iter().zip(&results[0]).map(|(own, baseline)| own[0] / baseline[0]),
            2,
        );
        let mebibytes = pss_bytes(row.server.process.id())? >> 20;
        println!("| {} | {first} | {ratio} | {second} | {third} | {mebibytes} |", row.name);
    }
    Ok(())
}

impl<'a> Row<'a> {
    fn start(name: &'a str, kind: &ServerKind, transport: Transport, options: &Options) -> Result<Self> {
        let server = Server::start(kind.clone(), transport)?;
        let clients = server.connect_clients(options.readers)?;
        // A short warm-up run drains the JOIN notifications about other clients.
        windowed_publisher::run(&clients, options.window, Duration::ZERO)?;
        Ok(Self { name, server, clients })
    }

    fn measure(&self, load: LoadModel, options: &Options) -> Result<RunMetrics> {
        let (time, before) = (Duration::from_millis(options.milliseconds), self.usage()?);
        match load {
            LoadModel::Open => {
                let interval = Duration::from_secs(1) / options.rate;
                let outcome = open_loop::run(&self.clients, interval, |sent| interval * sent < time)?;
                ensure!(outcome.rejected == 0, "the server rejected {} messages", outcome.rejected);
                let cpu = self.cpu_time_until_idle(&before)?.as_secs_f64() / outcome.latencies.len() as f64;
                let [p50, p99] = median_and_p99(outcome.latencies).context("nothing was delivered")?;
                Ok([cpu * 1e6, p50.as_secs_f64() * 1e3, p99.as_secs_f64() * 1e3])
            }
            LoadModel::Closed => {
                let outcome = windowed_publisher::run(&self.clients, options.window, time)?;
                let deliveries = outcome.deliveries as f64;
                let cpu = self.cpu_time_until_idle(&before)?.as_secs_f64() / deliveries;
                Ok([
                    deliveries / outcome.elapsed.as_secs_f64() / 1e6,
                    cpu * 1e9,
                    deliveries / outcome.reads as f64,
                ])
            }
        }
    }

    fn usage(&self) -> Result<Usage> {
        Usage::read(&[self.server.process.id()])
    }

    /// Waits until the server is idle, and returns the CPU time that it has used since `before`.
    ///
    /// Waiting ensures that deferred work, such as writing a snapshot, is included in this measurement and
    /// does not slow down the next one.
    fn cpu_time_until_idle(&self, before: &Usage) -> Result<Duration> {
        Deadline::after(PROCESS_TIMEOUT).retry("the server is idle", || {
            let earlier = self.usage()?;
            sleep(IDLE_SAMPLE_PERIOD);
            ensure!(
                self.usage()?.since(&earlier).cpu() < IDLE_SAMPLE_PERIOD / 10,
                "the server is still using the CPU"
            );
            Ok(earlier.since(before).cpu())
        })
    }
}
