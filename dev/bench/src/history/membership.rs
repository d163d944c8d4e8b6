//! Measures membership changes in a room with a long history: adding members, unsafe recovery, and splitting
//! the history across nodes.

use std::{
    path::{Path, PathBuf},
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use contract::status::NodeState;
use harness::{process, wait_until};

use super::{HISTORY_COPY_TIMEOUT, SHARDS};
use crate::{process::peak_memory, room::Room};

pub(super) fn measure_join_and_recovery(room: &mut Room, chat_node: &Path) -> Result<()> {
    println!("\n| step | seconds | node's peak, MiB | new members' peak, MiB |\n|---|---|---|---|");
    let bytes = room.segment_bytes(0)?;
    let peak = |room: &Room, n| anyhow::Ok(peak_memory(room.process(n)?.id())? >> 20);

    room.kill(0);
    room.add_nodes(2);
    let began = Instant::now();
    (0..3).try_for_each(|n| room.start_node(n))?;
    while !room.is_settled() {
        ensure!((0..3).all(|n| room.exit_status(n).is_none()), "a node has exited: {}", room.describe());
        ensure!(began.elapsed() < HISTORY_COPY_TIMEOUT, "the members have not joined: {}", room.describe());
        sleep(Duration::from_millis(100));
    }
    let seconds = began.elapsed().as_secs_f64();
    println!("| join | {seconds:.1} | {} | {} |", peak(room, 0)?, peak(room, 1)?.max(peak(room, 2)?));
    (1..3).try_for_each(|n| check_history_size(room, n, bytes))?;

    (1..3).for_each(|n| room.kill(n));
    wait_until("the node reports the loss of its peers", || room.status(0)?.cluster?.loss)?;
    let rescue = |arguments: &str| process::run(Command::new(chat_node).args(arguments.split(' ')), "");
    let report = rescue(&format!("rescue {}", room.admin_address(0)))?;
    let command = report.lines().find_map(|line| line.strip_prefix("  chat-node "));
    let began = Instant::now();
    rescue(command.with_context(|| format!("the report does not contain a command: {report}"))?)?;
    wait_until("the node has exited", || room.exit_status(0))?;
    room.start_node(0)?;
    wait_until("the node serves alone", || {
        room.status(0).filter(|status| status.state == NodeState::Serving)
    })?;
    println!("| rescue | {:.1} | {} | |", began.elapsed().as_secs_f64(), peak(room, 0)?);
    check_history_size(room, 0, bytes)
}

/// Adds nodes and distributes the message history among them, so that each node stores the history of one
/// shard.
///
/// Returns the directory that contains the data directories of all nodes.
pub(super) fn split_history(room: &mut Room) -> Result<PathBuf> {
    let (bytes, began) = (room.segment_bytes(0)?, Instant::now());
    room.kill(0);
    room.add_nodes(usize::from(SHARDS) - 1);
    room.tolerated_failures = Some(0);
    room.splits_history = true;
    (0..room.node_count()).try_for_each(|n| room.start_node(n))?;
    while !(room.is_settled() && room.segment_bytes(0)? < bytes / 5 * 2) {
        ensure!(began.elapsed() < HISTORY_COPY_TIMEOUT, "the history was not split: {}", room.describe());
        sleep(Duration::from_millis(100));
    }
    println!("\nWith split history, on a node that has {} % of it:\n", 100 * room.segment_bytes(0)? / bytes);
    Ok(room.data_dir(0).parent().context("the nodes have a common directory")?.to_owned())
}

/// Checks that the node at `index` stores at least 90% of `expected_bytes` of message history. The margin is
/// needed because compaction can shrink the history.
fn check_history_size(room: &Room, index: usize, expected_bytes: u64) -> Result<()> {
    let found = room.segment_bytes(index)?;
    ensure!(
        found >= expected_bytes / 10 * 9,
        "{} has {found} bytes of segments instead of {expected_bytes}",
        room.name(index)
    );
    Ok(())
}
