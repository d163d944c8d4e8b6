//! Benchmarks. Each command prints one table, in which only ratios between rows mean anything:
//! rounds are interleaved, every row has the same payload, rate and sockets, and a run fails if it
//! loses or duplicates a message.
//!
//! - Commands: `commit.rs`, `crowd.rs`, `failover.rs`, `fanout.rs`, `faults/mod.rs`, `history.rs`,
//!   `idle.rs`, `scale.rs`, `stateless.rs`.
//! - What they start: `room.rs`, `store.rs`, and for comparison `bare.rs`, `etcd.rs`, `nats.rs`.
//! - How they measure: `load/mod.rs`, `process.rs`, `usage.rs`, `table.rs`.

mod bare;
mod commit;
mod crowd;
mod etcd;
mod failover;
mod fanout;
mod faults;
mod history;
mod idle;
mod load;
mod nats;
mod process;
mod room;
mod scale;
mod stateless;
mod store;
mod table;
mod usage;

use std::{path::PathBuf, process::ExitCode};

use clap::{Parser, Subcommand};

/// Run a benchmark, compared with similar systems, and print a table.
#[derive(Parser)]
#[command(name = "bench", bin_name = "cargo xtask bench")]
struct Arguments {
    #[command(subcommand)]
    command: BenchCommand,
}

#[derive(Subcommand)]
enum BenchCommand {
    /// Publish, store and deliver to many clients: chat nodes over a store, compared with a minimal
    /// relay over the same store.
    Stateless(stateless::Options),
    /// Kill, freeze and stop the node that leads the most shards of a stateful room, and measure
    /// how long writers on the other nodes wait.
    Failover(failover::Options),
    /// Inject faults of processes, networks and disks into a stateful room, and check that it keeps
    /// its guarantees. With `--store valkey`, `postgres` or `jetstream`, the faults hit the store of a stateless room.
    #[command(hide = true, override_usage = "cargo xtask faults [OPTIONS]")]
    Faults(faults::stateful::Options),
    /// Inject faults into the store of a stateless room, and check that the room keeps its guarantees.
    #[command(hide = true, override_usage = "cargo xtask faults --store <STORE> [OPTIONS]")]
    StoreFaults(faults::store::Options),
    /// Measure acknowledged messages per second of rooms that keep their own log, compared with
    /// stores that flush as they do.
    Commit(commit::Options),
    /// Let thousands of clients lose a node, and measure how they return and what the others notice.
    Crowd(crowd::Options),
    /// Measure the processor time and memory of nodes in rooms where nobody writes, and failovers there.
    Idle(idle::Options),
    /// Measure a node with a long history under a memory limit, its backup and its restore.
    History(history::Options),
    /// Measure the CPU time, wake-ups and latency of a message in rooms of more and more nodes.
    Scale(scale::Options),
    /// Deliver each message to many clients: a chat node, compared with a bare loop, Redis, NATS and ngircd.
    Fanout(fanout::Options),
    /// The loop that `fanout` compares with. `fanout` starts it itself.
    #[command(hide = true)]
    BareLoop(fanout::floor::Options),
    /// Many clients. `crowd` starts it itself.
    #[command(hide = true)]
    CrowdMembers(crowd::MembersOptions),
    /// The relay that `stateless` compares with. `stateless` starts it itself.
    #[command(hide = true)]
    BareRelay(bare::Options),
}

/// The `chat-node` beside this program, where Cargo puts it.
fn chat_node() -> PathBuf {
    std::env::current_exe().unwrap_or_default().with_file_name("chat-node")
}

fn main() -> ExitCode {
    let outcome = match Arguments::parse().command {
        BenchCommand::Stateless(options) => stateless::run(&options),
        BenchCommand::Failover(options) => failover::run(&options),
        BenchCommand::Faults(options) => faults::stateful::run(&options),
        BenchCommand::StoreFaults(options) => faults::store::run(&options),
        BenchCommand::Commit(options) => commit::run(&options),
        BenchCommand::Crowd(options) => crowd::run(&options),
        BenchCommand::History(options) => history::run(&options),
        BenchCommand::Idle(options) => idle::run(&options),
        BenchCommand::Scale(options) => scale::run(&options),
        BenchCommand::Fanout(options) => fanout::run(&options),
        BenchCommand::BareLoop(options) => fanout::floor::run(&options),
        BenchCommand::CrowdMembers(options) => crowd::run_members(&options),
        BenchCommand::BareRelay(options) => bare::run(&options),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
