//! Fault injection tests for rooms of real processes.
//!
//! Clients send messages during each fault and record what they receive. Afterwards, every node must have
//! every acknowledged message exactly once and in order. Meanwhile, [`readiness`] compares each
//! node's readiness with what a client sees.
//!
//! [`stateful`] injects process, network and disk faults into stateful rooms. [`store`] injects faults into
//! the store of a stateless room. [`diagnostics`] saves diagnostic files if a scenario does not pass.

mod clocks;
mod diagnostics;
mod env;
mod readiness;
mod report;
mod small_disk;
mod starvation;
pub(crate) mod stateful;
pub(crate) mod store;
mod workload;

use std::{
    collections::BTreeSet,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use chat_log::{
    clock::{Clock, SystemClock},
    random::SplitMix64,
};
use clap::Args;
use clients::transcript::Transcript;
use contract::{config::HistorySettings, duration::Span};
use tokio::runtime::Runtime;

use self::{
    diagnostics::{Infrastructure, catch_panic},
    env::{FaultEffect, FaultEnv},
    readiness::ReadinessCheck,
    report::{Outcome, ScenarioResult},
    workload::Workload,
};
use crate::room::Room;

/// Durations for which a process is suspended. The first is a short pause, the second outlasts a leader
/// election, and the third causes the node to be declared dead.
const FREEZE_DURATIONS: [Duration; 3] =
    [Duration::from_millis(500), Duration::from_secs(2), Duration::from_secs(10)];

/// Command-line options shared by the fault tests of stateful and stateless rooms.
#[derive(Args)]
struct RunOptions {
    /// Path of the `chat-node` binary.
    #[arg(long, default_value_os_t = crate::default_chat_node_path())]
    chat_node: PathBuf,
    /// Duration of each fault, in seconds. Short faults are repeated for this long.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Seed for the random choice of nodes and timings. Pass the seed printed by an earlier run to repeat it.
    /// Random by default.
    #[arg(long)]
    seed: Option<u64>,
    /// Number of channel shards. The clients use one channel in each shard.
    #[arg(long, default_value_t = 4)]
    shards: u16,
    /// Interval between the messages of each writing client, in milliseconds.
    #[arg(long, default_value_t = 100)]
    every: u64,
    /// Use very small history segments, so that the nodes write and compact segments continuously.
    #[arg(long)]
    compacting: bool,
}

/// Runs fault scenarios sequentially and collects their results.
struct ScenarioRunner<'a> {
    options: &'a RunOptions,
    seed: u64,
    runtime: Runtime,
    rows: Vec<ScenarioResult>,
}

impl<'a> ScenarioRunner<'a> {
    fn new(options: &'a RunOptions) -> Result<Self> {
        let runtime = Runtime::new()?;
        // Handle Ctrl+C explicitly. This process may be PID 1 of its namespace, which ignores signals that
        // have no handler.
        runtime.spawn(async {
            if tokio::signal::ctrl_c().await.is_ok() {
                std::process::exit(130);
            }
        });
        let seed = options.seed.unwrap_or_else(|| SystemClock::new().now_ms());
        Ok(Self { options, seed, runtime, rows: Vec::new() })
    }

    /// Runs one fault scenario in `room`, then prints and records the outcome.
    ///
    /// `description` labels the scenario in the results table. If the scenario does not pass, the room's
    /// directory is kept and a command for reproducing the run is printed. `repeat_args` contains the
    /// room-specific arguments for that command.
    fn run_scenario(
        &mut self,
        (name, description): (&str, &'static str),
        repeat_args: &str,
        mut room: Room,
        inject_fault: impl FnOnce(&Self, &mut Room, &mut ScenarioResult) -> Result<FaultEffect>,
    ) {
        let began = Instant::now();
        let mut row = ScenarioResult::new(description);
        room.has_small_segments = self.options.compacting;
        row.outcome = match catch_panic(|| inject_fault(self, &mut room, &mut row)) {
            Ok(FaultEffect::Observed(seen)) => {
                row.observed_effect = seen;
                Outcome::Passed
            }
            Ok(FaultEffect::NotObserved(why)) => Outcome::Inconclusive(why),
            Err(error) => Outcome::Failed(format!("{error:#}")),
        };
        let mut report = format!("{name} ({} s): {}", began.elapsed().as_secs(), row.outcome);
        for wait in row.describe_longest_pauses() {
            report += &format!("\n    {wait}");
        }
        if !matches!(row.outcome, Outcome::Passed) {
            let (seconds, seed) = (self.options.seconds, self.seed);
            let compacting = if self.options.compacting { " --compacting" } else { "" };
            report += &format!(
                "\n    to repeat it: cargo xtask faults {repeat_args}{compacting} --only {name} --seconds {seconds} --seed {seed}"
            );
            let directory = diagnostics::save_report(&mut room, &report);
            report += &format!("\n    the evidence is in {}", directory.display());
        }
        eprintln!("{report}");
        self.rows.push(row);
    }

    /// Starts the room and injects a fault while clients send messages. Saves diagnostic files if the
    /// scenario does not pass.
    fn run_under_load<T: Infrastructure>(
        &self,
        room: &mut Room,
        start: fn(&mut Room) -> Result<()>,
        infrastructure: &mut T,
        row: &mut ScenarioResult,
        inject_fault: impl FnOnce(&mut FaultEnv<'_, T>) -> Result<FaultEffect>,
    ) -> Result<FaultEffect> {
        let transcript = Transcript::in_memory();
        let proof = catch_panic(|| {
            start(room)?;
            self.inject_and_check(room, infrastructure, &transcript, row, inject_fault)
        });
        if !matches!(proof, Ok(FaultEffect::Observed(_))) {
            diagnostics::save_state(room, infrastructure, &transcript);
        }
        proof
    }

    /// Puts a running room under load, injects the fault, and checks that the room recovers without losing
    /// messages.
    fn inject_and_check<T>(
        &self,
        room: &mut Room,
        infrastructure: &mut T,
        transcript: &Transcript,
        row: &mut ScenarioResult,
        inject_fault: impl FnOnce(&mut FaultEnv<'_, T>) -> Result<FaultEffect>,
    ) -> Result<FaultEffect> {
        let RunOptions { shards, every, seconds, .. } = self.options;
        let mut random = SplitMix64::new(self.seed);
        let nodes: Vec<_> =
            (0..room.node_count()).map(|n| (room.name(n).to_owned(), room.irc_address(n))).collect();
        let load =
            Workload::start(&nodes, *shards, Duration::from_millis(*every), &mut random, transcript.clone());
        let load = self.runtime.block_on(load)?;
        let readiness = ReadinessCheck::start(room, *shards, &self.runtime)?;
        let mut env = FaultEnv {
            room,
            infrastructure,
            random,
            duration: Duration::from_secs(*seconds),
            shards: *shards,
            load,
            runtime: &self.runtime,
            affected_nodes: BTreeSet::new(),
            restart_count: 0,
        };
        let before = env.max_resource_usage()?;
        transcript.log("scenario", "the fault begins");
        let proof = inject_fault(&mut env).and_then(|proof| {
            transcript.log("scenario", "the fault has ended");
            row.recovered_after = Some(env.wait_for_recovery()?);
            env.wait_settled()?;
            Ok(proof)
        });
        // Wrong readiness is reported first, because it often explains the scenario's own failure.
        readiness.finish()?;
        let proof = proof?;
        let after = env.max_resource_usage()?;
        after.check_limits(before)?;
        row.resource_usage = Some(after);
        let verification = env.verify()?;
        row.restarted = verification.restarted;
        row.summary = Some(verification.summary);
        if self.options.compacting && room.segment_bytes(0)? == 0 {
            return Ok(FaultEffect::NotObserved(
                "no segment was written: build chat-node with debug assertions, and increase --seconds"
                    .to_owned(),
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

/// Returns the history settings of a scenario's room.
///
/// The clock faults check that a jump of a month expires nothing. The disk faults flood the room from the clients' own
/// address, so shares are off.
fn history_settings() -> HistorySettings {
    HistorySettings {
        max_age: Some(Span::from_secs(7 * 86_400)),
        max_share_percent: Some(100),
        ..HistorySettings::default()
    }
}
