//! The `fanout` benchmark: delivery of each message to many sockets.
//!
//! A chat node is compared with a bare copy loop, Redis, NATS and ngircd. `servers.rs` starts the servers,
//! `bare_loop.rs` implements the copy loop, and `tls.rs` issues the certificates.

pub(crate) mod floor;
mod servers;
mod tls;

use std::{
    path::PathBuf,
    thread::{available_parallelism, sleep},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum, value_parser};
use harness::{Deadline, PATIENCE, process::find_program};

use self::servers::{Kind, Server, Storage};
use crate::{
    load::{
        open_loop::{self, Client},
        percentiles, window,
    },
    process::{allow_most_descriptors, memory},
    table::{cell, in_turns},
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
    /// Measure only the servers whose name contains this text. Can be repeated. The bare loop is always
    /// measured.
    #[arg(long)]
    only: Vec<String>,
    /// Comma-separated list of the transports to measure.
    #[arg(long, value_delimiter = ',', default_value = "tcp,websocket,tls")]
    transport: Vec<Transport>,
    /// Comma-separated list of the load models to measure.
    #[arg(long = "loop", value_delimiter = ',', default_value = "open,closed")]
    loops: Vec<Loop>,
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
enum Loop {
    /// Send messages at a fixed rate.
    Open,
    /// Send messages as fast as the slowest reader receives them.
    Closed,
}

/// Sampling period for detecting that a server is idle, meaning that it uses less than 10 % of a core.
const QUIET: Duration = Duration::from_millis(10);

struct Row<'a> {
    name: &'a str,
    server: Server,
    clients: Vec<Client>,
}

/// The three metrics of one run, in column order. The first metric is also reported relative to the baseline.
type Figures = [f64; 3];

pub(crate) fn run(options: &Options) -> Result<()> {
    allow_most_descriptors()?;
    let kinds = kinds(options)?;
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
        let offered = kinds.iter().filter(|(_, kind)| kind.offers(transport));
        let rows = offered
            .map(|(name, kind)| Row::start(name, kind, transport, options).with_context(|| name.clone()))
            .collect::<Result<Vec<_>>>()?;
        options.loops.iter().try_for_each(|load| print_table(&rows, transport, *load, options))?;
    }
    Ok(())
}

/// Returns the name and kind of each server to measure, starting with the bare loop baseline.
fn kinds(options: &Options) -> Result<Vec<(String, Kind)>> {
    let mut all = vec![("bare loop".to_owned(), Kind::Floor)];
    for (name, program) in [("chat node", Some(&options.chat_node)), ("baseline", options.baseline.as_ref())]
    {
        for (place, storage) in [("on disk", Storage::Disk), ("in memory", Storage::Memory)] {
            let kind = program.cloned().map(|program| Kind::ChatNode { program, storage });
            all.extend(kind.map(|kind| (format!("{name}, {place}"), kind)));
        }
    }
    all.push(("Redis".to_owned(), Kind::Redis));
    let find = |given: &Option<PathBuf>, name| given.clone().or_else(|| find_program(name));
    all.extend(find(&options.nats_server, "nats-server").map(|found| ("NATS".to_owned(), Kind::Nats(found))));
    all.extend(find(&options.ngircd, "ngircd").map(|found| ("ngircd".to_owned(), Kind::Ngircd(found))));
    for words in &options.only {
        ensure!(all.iter().any(|(name, _)| name.contains(words)), "--only {words:?} matches no server");
    }
    let is_wanted =
        |name: &str| options.only.is_empty() || options.only.iter().any(|words| name.contains(words));
    all.retain(|(name, kind)| *kind == Kind::Floor || is_wanted(name));
    Ok(all)
}

fn print_table(rows: &[Row<'_>], transport: Transport, load: Loop, options: &Options) -> Result<()> {
    let (title, [first, second, third]) = match load {
        Loop::Open => (
            format!("open loop, {} messages a second", options.rate),
            [("server's CPU for a delivery, µs", 2), ("p50 ms", 2), ("p99 ms", 2)],
        ),
        Loop::Closed => (
            format!("closed loop, {} in flight", options.window),
            [
                ("million deliveries a second", 2),
                ("server's CPU for a delivery, ns", 0),
                ("messages in a read", 0),
            ],
        ),
    };
    let title = format!("{}, {title}", transport.name());
    let results = in_turns(&title, rows, options.rounds, |row| {
        row.measure(load, options).with_context(|| format!("{title}: {}", row.name))
    })?;
    println!("\n{title}:\n");
    println!("| | {} | times the bare loop's | {} | {} | MiB (PSS) |", first.0, second.0, third.0);
    println!("|---|---|---|---|---|---|");
    for (row, rounds) in rows.iter().zip(&results) {
        let of = |column: usize, digits| cell(rounds.iter().map(|round| round[column]), digits);
        let (first, second, third) = (of(0, first.1), of(1, second.1), of(2, third.1));
        let ratio = cell(rounds.iter().zip(&results[0]).map(|(own, baseline)| own[0] / baseline[0]), 2);
        let mebibytes = memory(row.server.process.id())? >> 20;
        println!("| {} | {first} | {ratio} | {second} | {third} | {mebibytes} |", row.name);
    }
    Ok(())
}

impl<'a> Row<'a> {
    fn start(name: &'a str, kind: &Kind, transport: Transport, options: &Options) -> Result<Self> {
        let server = Server::start(kind.clone(), transport)?;
        let clients = server.join(options.readers)?;
        // A short warm-up run drains the JOIN notifications about other clients.
        window::run(&clients, options.window, Duration::ZERO)?;
        Ok(Self { name, server, clients })
    }

    fn measure(&self, load: Loop, options: &Options) -> Result<Figures> {
        let (time, before) = (Duration::from_millis(options.milliseconds), self.usage()?);
        match load {
            Loop::Open => {
                let interval = Duration::from_secs(1) / options.rate;
                let outcome = open_loop::run(&self.clients, interval, |sent| interval * sent < time)?;
                ensure!(outcome.refused == 0, "the server rejected {} messages", outcome.refused);
                let cpu = self.cpu_until_quiet(&before)?.as_secs_f64() / outcome.latencies.len() as f64;
                let [p50, p99] = percentiles(outcome.latencies).context("nothing was delivered")?;
                Ok([cpu * 1e6, p50.as_secs_f64() * 1e3, p99.as_secs_f64() * 1e3])
            }
            Loop::Closed => {
                let outcome = window::run(&self.clients, options.window, time)?;
                let deliveries = outcome.deliveries as f64;
                let cpu = self.cpu_until_quiet(&before)?.as_secs_f64() / deliveries;
                Ok([
                    deliveries / outcome.elapsed.as_secs_f64() / 1e6,
                    cpu * 1e9,
                    deliveries / outcome.reads as f64,
                ])
            }
        }
    }

    fn usage(&self) -> Result<Usage> {
        Usage::of(&[self.server.process.id()])
    }

    /// Waits until the server is idle, and returns the CPU time that it has used since `before`.
    ///
    /// Waiting charges deferred work, such as a snapshot, to this server and keeps it from slowing down the
    /// next run.
    fn cpu_until_quiet(&self, before: &Usage) -> Result<Duration> {
        Deadline::after(PATIENCE).retry("the server is idle", || {
            let earlier = self.usage()?;
            sleep(QUIET);
            ensure!(self.usage()?.since(&earlier).cpu() < QUIET / 10, "the server is still using the CPU");
            Ok(earlier.since(before).cpu())
        })
    }
}
