//! Chat nodes over a store, compared with a minimal relay over the same store.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::Result;
use clap::{Args, ValueEnum};
use fixtures::StoreServer;
use loopback::reserve;

use crate::{
    load::{self, Bare, Dialect, Irc, Shape},
    process::{Process, cpu, wait_for},
    room::Room,
    store::{StoreKind, process_ids},
    table::{RoundStats, Row, paired, render},
};

#[derive(Args)]
pub(crate) struct Options {
    /// The `chat-node` program, built for release.
    #[arg(long)]
    chat_node: PathBuf,
    /// Measure only this store. Can be given several times.
    #[arg(long)]
    store: Vec<StoreKind>,
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    #[arg(long, default_value_t = 100)]
    subscribers: usize,
    /// Messages per second.
    #[arg(long, default_value_t = 200)]
    rate: u32,
    /// Messages in each run.
    #[arg(long, default_value_t = 1000)]
    messages: u32,
}

/// Numbers of nodes that are measured.
const NODES: [usize; 2] = [2, 4];

/// A store, and a number of nodes or relays over it.
#[derive(Clone, Copy)]
struct Subject {
    store: StoreKind,
    nodes: usize,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let shape =
        Shape { subscribers: options.subscribers, per_second: options.rate, messages: options.messages };
    let stores: &[_] = if options.store.is_empty() { StoreKind::value_variants() } else { &options.store };
    let subjects: Vec<_> =
        stores.iter().flat_map(|store| NODES.map(|nodes| Subject { store: *store, nodes })).collect();
    let mut rows: Vec<Row> = Vec::new();
    for Subject { store, nodes } in &subjects {
        let store = store.key();
        rows.push(Row { name: format!("{store}, bare relay, {nodes} processes"), rounds: Vec::new() });
        rows.push(Row { name: format!("{store}, chat-node, {nodes} nodes"), rounds: Vec::new() });
    }
    for round in 1..=options.rounds {
        for (subject, pair) in subjects.iter().zip(rows.chunks_exact_mut(2)) {
            eprintln!(
                "round {round} of {}, {}, {} nodes",
                options.rounds,
                subject.store.key(),
                subject.nodes
            );
            // The order changes with each round, so that it does not matter.
            if round % 2 == 1 {
                pair[0].rounds.push(bare(*subject, shape)?);
                pair[1].rounds.push(ours(&options.chat_node, *subject, shape)?);
            } else {
                pair[1].rounds.push(ours(&options.chat_node, *subject, shape)?);
                pair[0].rounds.push(bare(*subject, shape)?);
            }
        }
    }
    println!(
        "{} messages of 128 bytes per second, {} subscribers spread over the nodes, {} messages per run, {} rounds. The \
         stores flush every write. Median (lowest–highest).\n",
        options.rate, options.subscribers, options.messages, options.rounds
    );
    print!("{}", render(&rows));
    println!();
    for (Subject { store, nodes }, pair) in subjects.iter().zip(rows.chunks_exact(2)) {
        let rows = (&pair[1], &pair[0]);
        let added = paired(rows, |ours, bare| (ours.p50.as_secs_f64() - bare.p50.as_secs_f64()) * 1e3);
        let ratio = paired(rows, |ours, bare| ours.cpu.as_secs_f64() / bare.cpu.as_secs_f64());
        println!(
            "{}, {nodes} nodes: {added:+.2} ms at the median (goal: +0.30), {ratio:.2} times the CPU (goal: 1.6)",
            store.key()
        );
    }
    Ok(())
}

fn ours(program: &Path, Subject { store, nodes }: Subject, shape: Shape) -> Result<RoundStats> {
    let server = store.start_flushing();
    let mut room = Room::over_store(program, store, nodes, 1)?;
    (0..nodes).try_for_each(|n| room.write_url(n, &server.url()))?;
    room.start_nodes()?;
    let processes = (0..nodes).map(|n| Ok(room.process(n)?.id())).collect::<Result<Vec<_>>>()?;
    let addresses: Vec<_> = (0..nodes).map(|n| room.irc(n)).collect();
    measure(&*server, &processes, &addresses, &Irc, shape)
}

fn bare(Subject { store, nodes }: Subject, shape: Shape) -> Result<RoundStats> {
    let server = store.start_flushing();
    let mut processes = Vec::new();
    let addresses: Vec<_> = (0..nodes).map(|_| reserve()).collect();
    for address in &addresses {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["bare-relay", "--store", &server.url()]);
        processes.push(Process::start(command.args(["--listen", &address.to_string()]))?);
    }
    addresses.iter().try_for_each(|address| wait_for(*address))?;
    let ids: Vec<_> = processes.iter().map(Process::id).collect();
    measure(&*server, &ids, &addresses, &Bare, shape)
}

fn measure(
    store: &dyn StoreServer,
    processes: &[u32],
    addresses: &[SocketAddr],
    dialect: &dyn Dialect,
    shape: Shape,
) -> Result<RoundStats> {
    let used = |ids: &[u32]| ids.iter().map(|id| cpu(*id)).sum::<Result<Duration>>();
    let clients = load::join(addresses, dialect, shape)?;
    let store_processes = process_ids(store)?;
    let (before, store_before) = (used(processes)?, used(&store_processes)?);
    let seen = load::run(clients, dialect, shape)?;
    let spent = used(processes)? - before;
    let store_cpu = (used(&store_processes)? - store_before) / shape.messages;
    let deliveries = f64::from(shape.messages) * shape.subscribers as f64;
    Ok(RoundStats {
        p50: seen.quantile(0.5),
        p99: seen.quantile(0.99),
        cpu: Duration::from_secs_f64(spent.as_secs_f64() / deliveries),
        store_cpu,
    })
}
