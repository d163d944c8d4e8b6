//! The `failover` benchmark: how long writes pause when a stateful room loses the node that leads the most
//! shards.

use std::{
    fmt::Write,
    path::PathBuf,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use clap::Args;
use harness::process::Signal;

use crate::{
    load::{
        channel_in_each_shard,
        irc::{self, Echo},
        open_loop::{self, Client, Outcome, Role},
    },
    room::Room,
};

#[derive(Args)]
pub(crate) struct Options {
    /// Path of the `chat-node` binary.
    #[arg(long, default_value_os_t = crate::default_chat_node_path())]
    chat_node: PathBuf,
    /// Number of chat nodes in the room: 3, 5 or 7.
    #[arg(long, default_value_t = 3, value_parser = parse_node_count)]
    nodes: usize,
    /// Number of rounds. Each round injects every fault once.
    #[arg(long, default_value_t = 10)]
    rounds: usize,
    /// Number of channel shards. Every healthy node has one writing client per shard.
    #[arg(long, default_value_t = 4)]
    shards: u16,
    /// Interval between the messages of each writing client, in milliseconds.
    #[arg(long, default_value_t = 5)]
    every: u64,
}

pub(crate) fn parse_node_count(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(nodes @ (3 | 5 | 7)) => Ok(nodes),
        _ => Err("the number of nodes must be 3, 5 or 7".to_owned()),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Killed,
    Frozen,
    Stopped,
}

const FAULTS: [Fault; 3] = [Fault::Killed, Fault::Frozen, Fault::Stopped];

impl Fault {
    fn name(self) -> &'static str {
        match self {
            Self::Killed => "killed (SIGKILL)",
            Self::Frozen => "frozen (SIGSTOP)",
            Self::Stopped => "stopped (SIGTERM)",
        }
    }

    fn goal(self) -> &'static str {
        match self {
            Self::Killed => "p50 20, p99 200",
            Self::Frozen => "p50 500, p99 1000",
            Self::Stopped => "p99 300",
        }
    }
}

/// How long the load runs before the fault is injected, to measure a baseline.
const BASELINE_DURATION: Duration = Duration::from_secs(2);
/// Minimum time for which the failed node stays down.
const MIN_DOWNTIME: Duration = Duration::from_secs(3);

/// The longest gap between two consecutive acknowledgements that any client observed in each phase of a
/// failover.
struct LongestPauses {
    before: Duration,
    /// The longest gap between acknowledgements while the failed node was down.
    during_fault: Duration,
    /// The longest gap between acknowledgements during recovery, while the failed node caught up and regained
    /// leadership of its shards.
    during_recovery: Duration,
}

struct Row {
    fault: Fault,
    runs: Vec<LongestPauses>,
    sent: u32,
    refused: u64,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    let mut room = Room::start(&options.chat_node, options.nodes, options.shards)?;
    let leaders = room.wait_for_stable_leaders()?;
    let mut rows = FAULTS.map(|fault| Row { fault, runs: Vec::new(), sent: 0, refused: 0 });
    for round in 0..options.rounds {
        // Rotate the order of the faults in each round, to reduce ordering effects.
        for turn in 0..FAULTS.len() {
            let row = &mut rows[(round + turn) % FAULTS.len()];
            let tag = format!("r{round}t{turn}");
            let (pauses, outcome) = inject_fault(&mut room, &leaders, row.fault, options, &tag)?;
            eprintln!(
                "round {} of {}: {}: longest pause {:.0} ms; before the fault {:.0} ms, after the return {:.0} ms",
                round + 1,
                options.rounds,
                row.fault.name(),
                milliseconds(pauses.during_fault),
                milliseconds(pauses.before),
                milliseconds(pauses.during_recovery)
            );
            row.runs.push(pauses);
            row.sent += outcome.sent;
            row.refused += outcome.rejected;
        }
    }
    println!(
        "{} nodes that replicate the log, {} channel shards and the directory. Every node but the one with the fault has a \
         writer for each shard, which sends a message of 128 bytes every {} ms, in an open loop. {} interleaved \
         rounds. A pause is the time between two acknowledgements of a writer; each round counts with its longest. Pauses \
         as p50, p99, longest, in ms.\n",
        options.nodes, options.shards, options.every, options.rounds
    );
    print!("{}", render_table(&rows));
    Ok(())
}

/// Injects one fault under load, waits for the room to recover, and returns the measurements.
fn inject_fault(
    room: &mut Room,
    leaders: &[usize],
    fault: Fault,
    options: &Options,
    tag: &str,
) -> Result<(LongestPauses, Outcome)> {
    let victim = busiest_leader(leaders, room.node_count());
    let writers = connect_writers(room, victim, options.shards, tag)?;
    let interval = Duration::from_millis(options.every) / u32::try_from(writers.len())?;
    let stop = AtomicBool::new(false);
    let (outcome, times) = std::thread::scope(|scope| {
        let writing = scope.spawn(|| open_loop::run(&writers, interval, |_| !stop.load(Ordering::Relaxed)));
        let times = inject_fault_and_recover(room, leaders, victim, fault);
        stop.store(true, Ordering::Relaxed);
        (writing.join().expect("the writers do not panic"), times)
    });
    drop(writers);
    let Timeline { started, faulted, restarted, recovered } = times?;
    let outcome = outcome.with_context(|| fault.name())?;
    room.wait_for_replicas_to_converge()?;
    let worst = |of: &dyn Fn(&[Instant]) -> Option<Duration>| -> Result<Duration> {
        let pauses: Option<Vec<_>> = outcome.acknowledged_at.iter().map(|times| of(times)).collect();
        pauses.and_then(|pauses| pauses.into_iter().max()).context("a writer had no acknowledgement in time")
    };
    let before_fault = |acknowledged: &[Instant]| {
        let before = acknowledged.partition_point(|at| *at < faulted);
        longest_gap(&acknowledged[..before], started, faulted)
    };
    let pauses = LongestPauses {
        before: worst(&before_fault)?,
        during_fault: worst(&|acknowledged| longest_gap(acknowledged, faulted, restarted))?,
        during_recovery: worst(&|acknowledged| longest_gap(acknowledged, restarted, recovered))?,
    };
    Ok((pauses, outcome))
}

/// The timestamps that separate the phases of a failover: baseline, fault and recovery.
struct Timeline {
    started: Instant,
    faulted: Instant,
    restarted: Instant,
    recovered: Instant,
}

/// Injects `fault` into the node with index `victim`, then restarts or resumes the node.
///
/// Waits until each shard is led by its original leader again. `leaders` holds the index of that node for
/// each shard.
fn inject_fault_and_recover(
    room: &mut Room,
    leaders: &[usize],
    victim: usize,
    fault: Fault,
) -> Result<Timeline> {
    let started = Instant::now();
    std::thread::sleep(BASELINE_DURATION);
    let faulted = Instant::now();
    match fault {
        Fault::Killed => room.kill(victim),
        Fault::Frozen => room.signal(victim, Signal::STOP)?,
        Fault::Stopped => room.signal(victim, Signal::TERM)?,
    }
    room.wait_for_leadership_to_leave(victim)?;
    std::thread::sleep(MIN_DOWNTIME.saturating_sub(faulted.elapsed()));
    if fault == Fault::Stopped {
        room.wait_for_exit(victim)?;
    }
    let restarted = Instant::now();
    match fault {
        Fault::Killed | Fault::Stopped => room.start_node(victim)?,
        Fault::Frozen => room.signal(victim, Signal::CONT)?,
    }
    room.wait_settled()?;
    room.wait_for_leaders(leaders)?;
    std::thread::sleep(Duration::from_millis(500));
    Ok(Timeline { started, faulted, restarted, recovered: Instant::now() })
}

/// Returns the index of the node that is the Raft leader of the most channel shards.
///
/// `leaders` holds each shard's leader. Its first element is for the directory shard (users and accounts),
/// which is not counted. Ties are broken in favor of that shard's leader, and then of the lowest index.
pub(crate) fn busiest_leader(leaders: &[usize], nodes: usize) -> usize {
    let led = |node: usize| leaders[1..].iter().filter(|leader| **leader == node).count();
    let rank = |node: &usize| (led(*node), leaders[0] == *node, nodes - node);
    (0..nodes).max_by_key(rank).unwrap_or_default()
}

/// Connects one writing client per shard to every node except `victim`. `tag` is a prefix that makes the
/// nicks and channel names unique.
fn connect_writers(room: &Room, victim: usize, shards: u16, tag: &str) -> Result<Vec<Client>> {
    let mut writers = Vec::new();
    for node in (0..room.node_count()).filter(|node| *node != victim) {
        for channel in channel_in_each_shard(&format!("#{tag}n"), shards) {
            let connection =
                irc::join(room.irc_address(node), &format!("{tag}w{}", writers.len()), &channel, Echo::On)?;
            writers.push(Client::new(connection, &channel, Role::PublisherAndSubscriber));
        }
    }
    Ok(writers)
}

/// Returns the longest gap between consecutive acknowledgements that overlaps the interval `from..to`.
fn longest_gap(acknowledged: &[Instant], from: Instant, to: Instant) -> Option<Duration> {
    let pairs = acknowledged.windows(2).filter(|pair| pair[1] > from && pair[0] < to);
    pairs.map(|pair| pair[1] - pair[0]).max()
}

fn render_table(rows: &[Row]) -> String {
    let mut out = String::from(
        "| the node is | pause at the fault | goal | after its return | before the fault | messages | rejected | lost | duplicated |\n\
         |---|---|---|---|---|---|---|---|---|\n",
    );
    for Row { fault, runs, sent, refused } in rows {
        let of = |pick: fn(&LongestPauses) -> Duration| {
            let mut all: Vec<f64> = runs.iter().map(|run| milliseconds(pick(run))).collect();
            all.sort_by(f64::total_cmp);
            let at = |share: f64| all[(((all.len() as f64) * share).ceil() as usize).clamp(1, all.len()) - 1];
            format!("{:.0}, {:.0}, {:.0}", at(0.5), at(0.99), at(1.0))
        };
        let (at_fault, at_return, before) =
            (of(|run| run.during_fault), of(|run| run.during_recovery), of(|run| run.before));
        // The last two columns are always 0, because a lost or duplicated message fails the benchmark.
        writeln!(
            out,
            "| {} | {at_fault} | {} | {at_return} | {before} | {sent} | {refused} | 0 | 0 |",
            fault.name(),
            fault.goal()
        )
        .expect("writing to a String does not fail");
    }
    out
}

fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_counts_if_it_overlaps_the_interval() {
        let zero = Instant::now();
        let at = |ms: u64| zero + Duration::from_millis(ms);
        let acknowledged = [0, 10, 500, 510, 520].map(at);
        assert_eq!(longest_gap(&acknowledged, at(100), at(200)), Some(Duration::from_millis(490)));
        assert_eq!(longest_gap(&acknowledged, at(505), at(520)), Some(Duration::from_millis(10)));
        assert_eq!(longest_gap(&acknowledged, at(600), at(700)), None);
    }

    #[test]
    fn the_busiest_leader_has_the_most_channel_shards() {
        assert_eq!(busiest_leader(&[0, 1, 1, 2, 0], 3), 1);
        assert_eq!(busiest_leader(&[2, 0, 1, 2, 0, 1, 2], 3), 2, "the directory shard breaks the tie");
    }
}
