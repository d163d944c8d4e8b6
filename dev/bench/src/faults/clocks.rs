//! Faults of clocks. libfaketime shows a node another time; the clock of the host stays as it is.
//!
//! The clocks are further ahead than history is kept, so the checks after each scenario notice if it expired.

use std::{
    fs,
    path::PathBuf,
    thread,
    time::{Duration, SystemTime},
};

use anyhow::{Context, Result, ensure};
use clients::server_time;
use harness::wait_until;

use super::env::{FaultEnv, Proof};
use crate::load::channel_in_each_shard;

/// The dynamic linker fills in `$LIB`. The program `faketime` would run the node as its child, out of the reach of
/// signals.
const LIBRARY: &str = "/usr/$LIB/faketime/libfaketimeMT.so.1";

const DAYS_AHEAD: u64 = 30;
/// Most that the time of a message may differ from the host's to count as right.
const TOLERATED: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
enum Clock {
    Right,
    Ahead,
}

/// In a stateful room, the node that orders the entries of a shard also dates them.
pub(super) fn leader_ahead<T>(env: &mut FaultEnv<'_, T>, victim: usize) -> Result<Proof> {
    restart_with(env, &[victim], Clock::Ahead)?;
    wait_until("the node with the wrong clock leads a channel shard", || {
        env.room.leaders()?[1..].contains(&victim).then_some(())
    })?;
    check_without_effect(env, &[victim])
}

/// In a stateless room, the store dates the entries. All nodes have the wrong time, so the one that runs the background
/// jobs has it too.
pub(super) fn ahead_of_store<T>(env: &mut FaultEnv<'_, T>) -> Result<Proof> {
    let nodes = env.others(&[]);
    restart_with(env, &nodes, Clock::Ahead)?;
    check_without_effect(env, &nodes)
}

/// The clocks jump while the nodes run. No node of a stateful room knows better, so the time of the log jumps too, and
/// has to come back.
pub(super) fn all_ahead<T>(env: &mut FaultEnv<'_, T>) -> Result<Proof> {
    let nodes = env.others(&[]);
    // A jump empties the replay buffers, so a client that is away at that moment is told of a gap.
    env.load.keep_readers_connected();
    restart_with(env, &nodes, Clock::Right)?;
    set_clock(env, Clock::Ahead)?;
    thread::sleep(env.duration);
    let error = error_of_dates(env, nodes[0])?;
    set_clock(env, Clock::Right)?;
    // The nodes compare their clocks only every few seconds.
    wait_until("new messages have the right time again", || check_dates(env, nodes[0]).ok())?;
    Ok(match error > TOLERATED {
        true => Proof::Seen(format!("messages were dated {:.0} days ahead, then rightly", days(error))),
        false => Proof::NotSeen("no message had the wrong time".to_owned()),
    })
}

/// Checks that messages have the right time while the clocks of these nodes are ahead, and once they are corrected.
fn check_without_effect<T>(env: &mut FaultEnv<'_, T>, nodes: &[usize]) -> Result<Proof> {
    thread::sleep(env.duration);
    let libraries = fs::read_to_string(format!("/proc/{}/maps", env.room.process(nodes[0])?.id()))?;
    check_dates(env, nodes[0]).context("while the clock is ahead")?;
    restart_with(env, nodes, Clock::Right)?;
    check_dates(env, nodes[0]).context("after the clock was corrected")?;
    Ok(match libraries.contains("libfaketime") {
        true => Proof::Seen(format!("{DAYS_AHEAD} days ahead, messages had the right time")),
        false => Proof::NotSeen(format!(
            "the node did not load {LIBRARY}: that is missing, or the node is a static program"
        )),
    })
}

/// Sets the clock of all nodes that run with libfaketime. Returns the file in which they look it up every second.
fn set_clock<T>(env: &FaultEnv<'_, T>, clock: Clock) -> Result<PathBuf> {
    let days = match clock {
        Clock::Right => 0,
        Clock::Ahead => DAYS_AHEAD,
    };
    let [next, file] = ["clock.next", "clock"].map(|name| env.room.data_dir(0).with_file_name(name));
    fs::write(&next, format!("+{days}d\n"))?;
    fs::rename(next, &file)?;
    Ok(file)
}

/// Restarts these nodes with libfaketime, one after the other.
fn restart_with<T>(env: &mut FaultEnv<'_, T>, nodes: &[usize], clock: Clock) -> Result<()> {
    let environment = vec![
        ("LD_PRELOAD", LIBRARY.to_owned()),
        ("FAKETIME_TIMESTAMP_FILE", set_clock(env, clock)?.display().to_string()),
        ("FAKETIME_CACHE_DURATION", "1".to_owned()),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1".to_owned()),
    ];
    env.affected.extend(nodes);
    for node in nodes {
        env.room.kill(*node);
        env.room.set_environment(*node, environment.clone());
        env.room.start_node(*node)?;
        env.wait_settled()?;
        remove_shared_memory(env.room.process(*node)?.id());
        env.wait_progress_at(&env.others(&[]))?;
    }
    Ok(())
}

/// libfaketime creates these files for the children of a process, and leaves them if that is killed. A node has no
/// children.
fn remove_shared_memory(process: u32) {
    for name in ["faketime_shm", "sem.faketime_sem"] {
        // Not every version creates them.
        let _ = fs::remove_file(format!("/dev/shm/{name}_{process}"));
    }
}

fn check_dates<T>(env: &mut FaultEnv<'_, T>, node: usize) -> Result<()> {
    let error = error_of_dates(env, node)?;
    ensure!(error <= TOLERATED, "the time of a new message is wrong by {:.3} days", days(error));
    Ok(())
}

/// Writes a message to each shard, and returns the most that its time differs from the host's.
fn error_of_dates<T>(env: &mut FaultEnv<'_, T>, node: usize) -> Result<Duration> {
    let mut most = Duration::ZERO;
    for channel in channel_in_each_shard("#time", env.shards) {
        let name = format!("clock{}", env.random.below(usize::MAX));
        let time = env.runtime.block_on(server_time::of_new_message(env.room.irc(node), &channel, &name))?;
        most = most.max(SystemTime::now().duration_since(time).unwrap_or_else(|ahead| ahead.duration()));
    }
    Ok(most)
}

fn days(time: Duration) -> f64 {
    time.as_secs_f64() / 86_400.0
}
