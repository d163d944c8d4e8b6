//! `bench`: builds the load generator and the programs that it measures, for release, and runs a
//! benchmark.

use anyhow::Result;
use clap::Subcommand;

use crate::{
    build,
    faults::STORES,
    requirements,
    step::{Step, heading},
};

#[derive(Subcommand)]
pub(crate) enum Bench {
    /// Publish, store and deliver to 100 clients of a room over each kind of store, compared with a
    /// minimal relay over the same store.
    Stateless {
        /// Measure only this store. Can be given several times.
        #[arg(long, value_parser = STORES)]
        store: Vec<String>,
        /// Number of rounds. They are interleaved.
        #[arg(long, default_value_t = 5)]
        rounds: u32,
    },
    /// Kill, freeze and stop the node that leads the most shards of a stateful room, and measure
    /// how long writers on the other nodes wait.
    Failover {
        /// Nodes of the room: 3, 5 or 7.
        #[arg(long, default_value_t = 3)]
        nodes: u32,
        /// Number of rounds. They are interleaved.
        #[arg(long, default_value_t = 10)]
        rounds: u32,
    },
    /// Let thousands of clients lose a node, and measure how they return and what the others notice. Also
    /// with an update of the room, and with a restart of its store.
    Crowd {
        /// Number of clients. Can be given several times.
        #[arg(long, default_values_t = [10_000])]
        clients: Vec<usize>,
        /// Only this event: `lost-node`, `rollout`, `store-restart`, or `nothing`. Can be given several times.
        #[arg(long)]
        event: Vec<String>,
        /// Only rooms whose log is here: `store` (Valkey) or `nodes`.
        #[arg(long)]
        log: Option<String>,
        /// Clients that register again, as most IRC clients do, instead of resuming their sessions.
        #[arg(long)]
        ordinary: bool,
        /// Number of rounds. They are interleaved.
        #[arg(long, default_value_t = 1)]
        rounds: u32,
    },
    /// Measure a backup and a restore of a room with a large history.
    Backup {
        #[arg(long, default_value_t = 3)]
        rounds: u32,
    },
    /// Measure the processor time and memory of nodes in rooms where nobody writes, and failovers there.
    Idle {
        /// How often a leader is killed, and how often frozen.
        #[arg(long, default_value_t = 5)]
        rounds: u32,
    },
    /// Measure acknowledged messages per second of rooms that keep their own log, with one node and
    /// more, compared with redis and, if they are in PATH, `nats-server` and `etcd`. All of them
    /// flush before they acknowledge.
    Commit {
        /// Number of rounds. They are interleaved.
        #[arg(long, default_value_t = 5)]
        rounds: u32,
        /// Measure only rows whose name contains this. Can be given several times.
        #[arg(long)]
        only: Vec<String>,
    },
}

pub(crate) fn run(bench: &Bench) -> Result<()> {
    requirements::ensure(false)?;
    let programs = build::Programs::release()?;
    let bench_program = build::bench()?;
    let step = |what: &str, rounds: u32| {
        let step = Step::new(bench_program).args([what, "--rounds", &rounds.to_string(), "--chat-node"]);
        step.args([programs.chat_node])
    };
    match bench {
        Bench::Stateless { store, rounds } => {
            heading("rooms over stores, compared with bare relays");
            step("stateless", *rounds)
                .args(store.iter().flat_map(|store| ["--store", store]))
                .run_into("stateless.md")
        }
        Bench::Failover { nodes, rounds } => {
            heading("a room that loses the node that leads the most shards");
            step("failover", *rounds)
                .args(["--nodes", &nodes.to_string()])
                .run_into(&format!("failover-{nodes}-nodes.md"))
        }
        Bench::Crowd { clients, event, log, ordinary, rounds } => {
            heading("a crowd that loses a node");
            step("crowd", *rounds)
                .args(clients.iter().flat_map(|count| ["--clients".to_owned(), count.to_string()]))
                .args(event.iter().flat_map(|event| ["--event", event]))
                .args(log.iter().flat_map(|log| ["--log", log]))
                .args(ordinary.then_some("--ordinary"))
                .run_into("crowd.md")
        }
        Bench::Backup { rounds } => {
            heading("backup and restore");
            step("backup", *rounds).run_into("backup.md")
        }
        Bench::Idle { rounds } => {
            heading("rooms in which nobody writes");
            step("idle", *rounds).run_into("idle.md")
        }
        Bench::Commit { rounds, only } => {
            heading("rooms that keep their own log, compared with stores");
            let mut step = step("commit", *rounds);
            for words in only {
                step = step.args(["--only", words]);
            }
            for peer in ["nats-server", "etcd"] {
                if let Some(program) = requirements::find(peer) {
                    step = step.args([format!("--{peer}")]).args([program]);
                }
            }
            step.run_into("commit.md")
        }
    }
}
