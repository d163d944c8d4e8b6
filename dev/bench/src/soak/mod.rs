//! The `soak` benchmark: runs a stateful room under churn for hours, and checks that its resource usage levels off.
//!
//! - `guests.rs` generates the load.
//! - `usage.rs` samples the nodes' memory, file descriptors and disk space, and detects growth.

mod guests;
mod usage;

use std::{
    path::PathBuf,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, value_parser};
use contract::{
    config::{DEFAULT_SHARDS, NodeConfig},
    duration::Span,
};
use serde_json::json;

use self::{
    guests::Guests,
    usage::{NodeUsage, PERIODS, Period, find_growth},
};
use crate::{load::channel_in_each_shard, room::Room};

const NODES: usize = 3;
const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Args)]
pub(crate) struct Options {
    /// Path of the `chat-node` binary.
    #[arg(long, default_value_os_t = crate::default_chat_node_path())]
    chat_node: PathBuf,
    /// Duration of the run. The buffers and logs need about an hour to fill, so a shorter run can report growth.
    #[arg(long, default_value_t = 120, value_parser = value_parser!(u32).range(1..))]
    minutes: u32,
    /// Number of guests that connect per second. As many leave.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..))]
    rate: u32,
    /// How long messages are retained (`history.maxAge`), in seconds.
    #[arg(long, default_value_t = 300, value_parser = value_parser!(u64).range(1..))]
    retention_seconds: u64,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let Options { minutes, rate, retention_seconds, .. } = *options;
    let channels = channel_in_each_shard("#soak", DEFAULT_SHARDS);
    let mut room = start_room(options, &channels)?;
    let mut guests = Guests::new((0..NODES).map(|node| room.irc_address(node)).collect(), channels);
    println!(
        "{NODES} Raft nodes for {minutes} minutes. {rate} guests per second connect, write and leave. Messages are \
         retained for {retention_seconds} s, and all other settings have their defaults.\n\n\
         Each cell has the lowest and highest usage of each node in that period. Memory excludes the executable.\n\n\
         | until minute | sessions so far | memory, MiB | file descriptors | disk, MiB |\n|---|---|---|---|---|"
    );
    let started_at = Instant::now();
    let period = Duration::from_secs(60) * minutes / PERIODS;
    let mut periods = Vec::new();
    for elapsed in (1..=PERIODS).map(|number| period * number) {
        let samples = run_until(started_at + elapsed, rate, &mut room, &mut guests)
            .with_context(|| format!("the nodes' files are in {}", room.keep_directory().display()))?;
        let minute = elapsed.as_secs_f64() / 60.0;
        println!("| {minute:.1} | {} | {} |", guests.session_count(), usage::format_cells(&samples));
        periods.push(samples);
    }
    room.check_no_panic()?;
    let detached = room.status(0).context("the first node does not report its status")?.detached;
    ensure!(
        detached > 0,
        "no session is detached, so the run did not test the expiry of sessions. Increase --rate or --minutes"
    );
    let growth = find_growth(&periods);
    ensure!(
        growth.is_empty(),
        "the usage did not level off:\n{}\nIf the run was shorter than two hours or the retention was long, the \
         buffers may still have been filling: repeat it with the defaults. Otherwise, the node has a resource leak.",
        growth.join("\n")
    );
    println!("\nMemory, file descriptors and disk space leveled off on every node.");
    Ok(())
}

fn start_room(options: &Options, channels: &[String]) -> Result<Room> {
    let mut room = Room::new_stateful(&options.chat_node, NODES, DEFAULT_SHARDS)?;
    room.config = NodeConfig::default();
    room.chat = serde_json::from_value(json!({
        "channels": channels.iter().map(|name| json!({"name": name})).collect::<Vec<_>>(),
    }))?;
    room.chat.history.max_age = Some(Span::from_secs(options.retention_seconds));
    room.bootstrap()?;
    Ok(room)
}

/// Replaces `rate` guests per second until `end`, and returns the samples of the nodes' usage.
fn run_until(end: Instant, rate: u32, room: &mut Room, guests: &mut Guests) -> Result<Period> {
    let mut samples = vec![Vec::new(); NODES];
    let mut next_guest_at = Instant::now();
    let mut next_sample_at = Instant::now();
    while Instant::now() < end {
        guests.replace_oldest()?;
        if Instant::now() >= next_sample_at {
            next_sample_at = Instant::now() + SAMPLE_INTERVAL;
            for (node, node_samples) in samples.iter_mut().enumerate() {
                if let Some(status) = room.exit_status(node) {
                    bail!("{} exited with {status}", room.name(node));
                }
                node_samples.push(NodeUsage::read(room.process(node)?.id(), &room.data_dir(node))?);
            }
        }
        next_guest_at += Duration::from_secs(1) / rate;
        sleep(next_guest_at.saturating_duration_since(Instant::now()));
    }
    Ok(samples)
}
