//! The `idle` benchmark: resource usage and failover time of rooms without traffic.

use std::{
    path::{Path, PathBuf},
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::Result;
use clap::Args;
use harness::process::Signal;

use crate::{
    failover::busiest_leader,
    process::{cpu_time, pss_bytes},
    room::Room,
    store::StoreKind,
};

#[derive(Args)]
pub(crate) struct Options {
    /// Path of the `chat-node` binary.
    #[arg(long, default_value_os_t = crate::default_chat_node_path())]
    chat_node: PathBuf,
    /// Number of failovers to measure for each fault (killed leader and frozen leader).
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// How long to measure the resource usage of each room, in seconds.
    #[arg(long, default_value_t = 30)]
    seconds: u64,
}

const SHARDS: u16 = 4;
/// Node count and channel shard count of each stateful room to measure.
const STATEFUL_ROOM_SIZES: [(usize, u16); 4] = [(1, SHARDS), (3, SHARDS), (5, SHARDS), (3, 64)];
const ROOM_SIZE_WITH_LEARNERS: (usize, u16) = (7, 16);

pub(crate) fn run(options: &Options) -> Result<()> {
    let (program, time) = (&options.chat_node, Duration::from_secs(options.seconds));
    println!("Rooms without clients, measured one at a time. Mean per node over {} s.\n", options.seconds);
    println!("| log | nodes | channel shards | % of a core | MiB (PSS) |\n|---|---|---|---|---|");
    {
        let store = StoreKind::Valkey.start();
        let room = Room::start_stateless(program, StoreKind::Valkey, &*store, 3, SHARDS)?;
        println!("| Valkey | 3 | {SHARDS} | {} |", measure_usage(&room, time)?);
    }
    for (nodes, shards) in STATEFUL_ROOM_SIZES {
        let room = Room::start(program, nodes, shards)?;
        room.wait_for_stable_leaders()?;
        println!("| Raft | {nodes} | {shards} | {} |", measure_usage(&room, time)?);
    }
    for (log, is_split) in [("Raft, three voters", false), ("Raft, split history", true)] {
        let (nodes, shards) = ROOM_SIZE_WITH_LEARNERS;
        let mut room = Room::new_stateful(program, nodes, shards)?;
        room.tolerated_failures = Some(1);
        room.splits_history = is_split;
        room.bootstrap()?;
        room.wait_for_stable_leaders()?;
        println!("| {log} | {nodes} | {shards} | {} |", measure_usage(&room, time)?);
    }
    measure_failovers(program, options.rounds)
}

/// Measures the mean CPU and memory usage per node over `duration`, and formats them as two table cells.
fn measure_usage(room: &Room, duration: Duration) -> Result<String> {
    let ids = (0..room.node_count()).map(|n| Ok(room.process(n)?.id())).collect::<Result<Vec<_>>>()?;
    let used = || ids.iter().copied().map(cpu_time).sum::<Result<Duration>>();
    let before = used()?;
    sleep(duration);
    let percent = 100.0 * (used()? - before).div_duration_f64(duration);
    let mebibytes = ids.iter().copied().map(pss_bytes).sum::<Result<u64>>()? as f64 / f64::from(1 << 20);
    let nodes = ids.len() as f64;
    Ok(format!("{:.2} | {:.1}", percent / nodes, mebibytes / nodes))
}

fn measure_failovers(program: &Path, rounds: usize) -> Result<()> {
    let mut room = Room::start(program, 3, SHARDS)?;
    println!("\n| the busiest leader of three idle nodes is | replaced after, in ms |\n|---|---|");
    for (name, signal) in [("killed", Signal::KILL), ("frozen", Signal::STOP)] {
        let mut times = Vec::new();
        for _ in 0..rounds {
            let victim = busiest_leader(&room.wait_for_stable_leaders()?, room.node_count());
            let began = Instant::now();
            room.signal(victim, signal)?;
            room.wait_for_leadership_to_leave(victim)?;
            times.push(began.elapsed().as_millis());
            room.kill(victim);
            room.start_node(victim)?;
            room.wait_settled()?;
        }
        times.sort_unstable();
        println!("| {name} | {} |", times.iter().map(u128::to_string).collect::<Vec<_>>().join(", "));
    }
    Ok(())
}
