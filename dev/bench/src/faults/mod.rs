//! Fault injection into rooms of real processes, while clients talk and record everything.
//! Afterwards every acknowledged message must be on every node, once and in order.
//!
//! [`stateful`] rooms have faults of hosts, networks and disks. For stateless rooms, [`store`] injects
//! the faults of their store. A scenario that does not pass leaves its [`evidence`].

mod clocks;
mod env;
mod evidence;
mod load;
mod report;
mod small_disk;
pub(crate) mod stateful;
pub(crate) mod store;

use std::{
    collections::BTreeSet,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use clap::Args;
use clients::{random::Random, transcript::Transcript};
use tokio::runtime::Runtime;

use self::{
    env::{FaultEnv, Proof},
    evidence::{Infrastructure, catch_panic},
    load::Load,
    report::{Outcome, Row},
};
use crate::room::Room;

/// Times for which a process is frozen: a moment, longer than an election takes, and longer than it
/// takes to consider a node dead.
const STOPS: [Duration; 3] = [Duration::from_millis(500), Duration::from_secs(2), Duration::from_secs(10)];

/// Options of every kind of room.
#[derive(Args)]
struct RunOptions {
    /// The `chat-node` program.
    #[arg(long, default_value_os_t = crate::chat_node())]
    chat_node: PathBuf,
    /// Seconds for which a fault lasts or is repeated.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Seed for the choice of nodes and times, as an earlier run printed it. Random if left out.
    #[arg(long)]
    seed: Option<u64>,
    /// Channel shards. Clients talk in one channel of each.
    #[arg(long, default_value_t = 4)]
    shards: u16,
    /// Milliseconds between two messages of a writer.
    #[arg(long, default_value_t = 100)]
    every: u64,
    /// Make segments so small that each node writes and compacts them all the time.
    #[arg(long)]
    compacting: bool,
}

/// Runs scenarios one after the other, and collects the results.
struct Runner<'a> {
    options: &'a RunOptions,
    seed: u64,
    runtime: Runtime,
    rows: Vec<Row>,
}

impl<'a> Runner<'a> {
    fn new(options: &'a RunOptions) -> Result<Self> {
        let runtime = Runtime::new()?;
        // This process may be the first of its PID namespace, which gets only signals that it handles.
        runtime.spawn(async {
            if tokio::signal::ctrl_c().await.is_ok() {
                std::process::exit(130);
            }
        });
        let seed = options.seed.unwrap_or_else(|| Random::from_clock().seed());
        Ok(Self { options, seed, runtime, rows: Vec::new() })
    }

    /// Runs a scenario in a room of its own, whose directory remains unless the scenario passes. `what` describes the
    /// fault in the table. `options` repeat the scenario, together with its name and the options of this type.
    fn run_scenario(
        &mut self,
        (name, what): (&str, &'static str),
        options: &str,
        mut room: Room,
        inject_fault: impl FnOnce(&Self, &mut Room, &mut Row) -> Result<Proof>,
    ) {
        let began = Instant::now();
        let mut row = Row::new(what);
        room.has_small_segments = self.options.compacting;
        row.outcome = match catch_panic(|| inject_fault(self, &mut room, &mut row)) {
            Ok(Proof::Seen(seen)) => {
                row.proof = seen;
                Outcome::Passed
            }
            Ok(Proof::NotSeen(why)) => Outcome::Inconclusive(why),
            Err(error) => Outcome::Broken(format!("{error:#}")),
        };
        let mut report = format!("{name} ({} s): {}", began.elapsed().as_secs(), row.outcome);
        row.waits().iter().for_each(|wait| report += &format!("\n    {wait}"));
        if !matches!(row.outcome, Outcome::Passed) {
            let (seconds, seed) = (self.options.seconds, self.seed);
            let compacting = if self.options.compacting { " --compacting" } else { "" };
            report += &format!(
                "\n    to repeat it: cargo xtask faults {options}{compacting} --only {name} --seconds {seconds} --seed {seed}"
            );
            let directory = evidence::save_report(&mut room, &report);
            report += &format!("\n    the evidence is in {}", directory.display());
        }
        eprintln!("{report}");
        self.rows.push(row);
    }

    /// Starts a room and tests it under load. Saves the state of everything unless the room passes.
    fn under_load<T: Infrastructure>(
        &self,
        room: &mut Room,
        start: fn(&mut Room) -> Result<()>,
        infrastructure: &mut T,
        row: &mut Row,
        inject_fault: impl FnOnce(&mut FaultEnv<'_, T>) -> Result<Proof>,
    ) -> Result<Proof> {
        let transcript = Transcript::in_memory();
        let proof = catch_panic(|| {
            start(room)?;
            self.inject_and_check(room, infrastructure, &transcript, row, inject_fault)
        });
        if !matches!(proof, Ok(Proof::Seen(_))) {
            evidence::save_state(room, infrastructure, &transcript);
        }
        proof
    }

    /// Puts a running room under load, injects the fault, and checks the room's guarantees.
    fn inject_and_check<T>(
        &self,
        room: &mut Room,
        infrastructure: &mut T,
        transcript: &Transcript,
        row: &mut Row,
        inject_fault: impl FnOnce(&mut FaultEnv<'_, T>) -> Result<Proof>,
    ) -> Result<Proof> {
        let RunOptions { shards, every, seconds, .. } = self.options;
        let mut random = Random::new(self.seed);
        let nodes: Vec<_> = (0..room.nodes()).map(|n| (room.name(n).to_owned(), room.irc(n))).collect();
        let load =
            Load::begin(&nodes, *shards, Duration::from_millis(*every), &mut random, transcript.clone());
        let load = self.runtime.block_on(load)?;
        let mut env = FaultEnv {
            room,
            infrastructure,
            random,
            duration: Duration::from_secs(*seconds),
            shards: *shards,
            load,
            runtime: &self.runtime,
            affected: BTreeSet::new(),
            restarted: 0,
        };
        let before = env.resource_usage()?;
        transcript.note("scenario", "the fault begins");
        let proof = inject_fault(&mut env)?;
        transcript.note("scenario", "the fault has ended");
        row.recovered_after = Some(env.recover()?);
        env.wait_settled()?;
        let after = env.resource_usage()?;
        after.check(before)?;
        row.resource_usage = Some(after);
        let judged = env.verify()?;
        row.restarted = judged.restarted;
        row.summary = Some(judged.summary);
        if self.options.compacting && room.segment_bytes(0)? == 0 {
            return Ok(Proof::NotSeen(
                "no segment was written: use a node with assertions, and more --seconds".to_owned(),
            ));
        }
        Ok(proof)
    }

    /// Prints a table of the results, and fails unless every scenario passed.
    fn finish(self) -> Result<()> {
        println!("{}", report::render(&self.rows));
        let failed = self.rows.iter().filter(|row| !matches!(row.outcome, Outcome::Passed)).count();
        ensure!(failed == 0, "{failed} of {} scenarios failed or were inconclusive", self.rows.len());
        Ok(())
    }
}
