//! The `fill` benchmark: three Raft nodes under a memory limit are filled until they refuse more data.
//!
//! One node is filled most of the way before the others join, which saves CPU time.
//!
//! The full room must then survive the operations that need the most memory. The benchmark fails if the kernel
//! kills a node, or if acknowledged data is missing.
//!
//! - `content.rs` defines the kinds of data.
//! - `limited_room.rs` runs the operations, and measures the nodes' memory.

mod content;
mod limited_room;

use std::{
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use fixtures::MemoryLimit;
use harness::Deadline;

use self::{
    content::{Content, Kind},
    limited_room::LimitedRoom,
};
use crate::load::commands::Rejection;

#[derive(Args)]
pub(crate) struct Options {
    /// Path of the `chat-node` binary.
    #[arg(long, default_value_os_t = crate::default_chat_node_path())]
    chat_node: PathBuf,
    /// The kinds of data, separated by commas. Each kind fills a new room.
    #[arg(long, value_delimiter = ',', default_values_t = Kind::value_variants().to_vec())]
    with: Vec<Kind>,
    /// Memory limit of each node in MiB. Requires root to create a cgroup.
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u16).range(64..))]
    memory_mib: u16,
    /// The second and third node join when the first has used this percentage of its memory limit. Until then,
    /// writing takes a third of the CPU time. With 0, all three nodes run from the start.
    #[arg(long, default_value_t = 80, value_parser = clap::value_parser!(u8).range(..=80))]
    join_at_percent: u8,
}

const NODES: usize = 3;
/// Number of batches that are verified, each by reading back one account.
const SAMPLE_SIZE: usize = 40;
/// Maximum number of consecutive failures of one batch in a room that is not full.
const MAX_ATTEMPTS: usize = 10;
const RETRY_DELAY: Duration = Duration::from_millis(500);
const READ_TIMEOUT: Duration = Duration::from_secs(15);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// The outcome of filling a room.
struct Filled {
    /// Number of batches that the room acknowledged completely.
    batches: usize,
    /// The line with which the full room rejected the next batch.
    refusal: String,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let limit = MemoryLimit::new(&options.chat_node, options.memory_mib.into())
        .context("cannot create a cgroup: run as root")?;
    let join_at_bytes = (u64::from(options.memory_mib) << 20) / 100 * u64::from(options.join_at_percent);
    let mut failures = 0;
    for kind in &options.with {
        let content = Content::new(*kind, options.memory_mib);
        let mut room = LimitedRoom::start(&limit.script_path(), content.account_count())?;
        // The other kinds still run after a failure.
        if let Err(error) = measure(&mut room, content, join_at_bytes) {
            eprintln!("{kind}: {error:#}\n{}", room.last_log_lines());
            failures += 1;
        }
    }
    ensure!(failures == 0, "{failures} of {} rooms failed", options.with.len());
    Ok(())
}

/// Fills the room, runs all operations on it, and prints the results.
fn measure(room: &mut LimitedRoom, content: Content, join_at_bytes: u64) -> Result<()> {
    println!("| {} | seconds | peak of each node, MiB |\n|---|---|---|", content.kind);
    let Filled { batches, refusal } = room.measure("fill", |room| fill(room, content, join_at_bytes))?;
    let count = batches * content.items_per_batch();
    eprintln!("{count} {} fit. The refusal: {refusal}", content.kind);
    let read_sample = |room: &mut LimitedRoom| {
        for sample in 0..SAMPLE_SIZE {
            let batch = sample * (batches - 1) / (SAMPLE_SIZE - 1);
            // A node briefly rejects sign-ins if a compaction adds to its memory usage.
            Deadline::after(READ_TIMEOUT)
                .retry("an account reads its data", || content.verify(room.irc_address(sample), batch))?;
        }
        Ok(())
    };
    room.measure("sign in and read", read_sample)?;
    room.measure("forced snapshot", LimitedRoom::force_snapshots)?;
    room.measure("backup", LimitedRoom::back_up)?;
    room.measure("new member", |room| room.add_members(1))?;
    room.measure("crash of all nodes during a forced snapshot", LimitedRoom::crash_during_snapshots)?;
    room.measure("restart of all nodes", LimitedRoom::restart)?;
    room.measure("sign in and read again", read_sample)?;
    println!("\n{count} {} fit. The refusal: `{refusal}`\n", content.kind);
    Ok(())
}

/// Writes batches until the room is full. Adds the missing nodes when the first node has used `join_at_bytes`.
///
/// Retries a batch that the room rejects temporarily because its buffers are full.
fn fill(room: &mut LimitedRoom, content: Content, join_at_bytes: u64) -> Result<Filled> {
    let (mut batches, mut attempts) = (0, 0);
    let mut reported_at = Instant::now();
    loop {
        if room.node_count() < NODES && (attempts > 0 || room.highest_peak() >= join_at_bytes) {
            eprintln!("adding the other nodes");
            room.add_members(NODES - room.node_count())?;
        }
        let Err(error) = content.write(|client| room.irc_address(client), batches) else {
            batches += 1;
            attempts = 0;
            if reported_at.elapsed() >= PROGRESS_INTERVAL {
                reported_at = Instant::now();
                let count = batches * content.items_per_batch();
                eprintln!("{count} {}, peak MiB: {}", content.kind, room.format_peaks());
            }
            continue;
        };
        eprintln!("batch {batches} failed: {}", error.root_cause());
        room.supervise()?;
        if let Some(Rejection(refusal)) = error.downcast_ref()
            && room.node_count() == NODES
            && room.stays_full()
        {
            ensure!(batches > 0, "the empty room is full: raise --memory-mib");
            return Ok(Filled { batches, refusal: refusal.clone() });
        }
        attempts += 1;
        if attempts == MAX_ATTEMPTS {
            return Err(error);
        }
        thread::sleep(RETRY_DELAY);
        room.wait_until_settled()?;
    }
}
