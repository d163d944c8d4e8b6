//! The `chatctl` binary: the commands of the kubectl plugin, plus autoscaling experiments. An experiment
//! applies the same load to several rooms that scale in different ways, and writes a report that compares
//! them.

mod experiment;

use std::{path::PathBuf, process::ExitCode};

use anstream::eprintln;
use anyhow::Result;
use chatctl::plugin;
use clap::{Parser, Subcommand};

/// Operate chat rooms in a cluster, and compare how they scale.
///
/// When invoked as kubectl-chatroom, this binary acts as the plugin `kubectl chatroom`.
#[derive(Parser)]
#[command(name = "chatctl", version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    #[command(flatten)]
    Plugin(Box<plugin::Command>),
    /// Run experiments and report their results. docs/autoscale/experiments.md describes the file format.
    #[command(subcommand)]
    Experiment(Experiment),
}

#[derive(Subcommand)]
enum Experiment {
    /// Run an experiment with chat nodes on this host.
    Run(experiment::RunOptions),
    /// Measure how many clients one chat node can serve while meeting the experiment's SLO.
    Calibrate(experiment::CalibrateOptions),
    /// Simulate an experiment. Unlike `run`, this is not limited by the capacity of this host.
    Simulate(experiment::SimulateOptions),
    /// Print an experiment as a self-contained manifest for `kubectl apply`. The load's CSV file is inlined,
    /// and parameter sweeps are expanded.
    Manifest {
        /// Path of the experiment file.
        file: PathBuf,
    },
    /// Run a ChatExperiment from inside its cluster. The operator uses this command in the experiment's Job.
    #[command(hide = true)]
    Job(experiment::JobOptions),
    /// Show what changed between two runs of an experiment, such as before and after an upgrade.
    Compare {
        /// Output directory of the earlier run, as written by `run`.
        before: PathBuf,
        /// Output directory of the later run.
        after: PathBuf,
    },
    /// Regenerate an experiment's report from its results.json.
    Report {
        /// Output directory written by `run`.
        directory: PathBuf,
    },
}

/// Exit code for an experiment that completed, but whose results violate one of its thresholds.
const EXIT_THRESHOLD_VIOLATED: u8 = 3;

fn main() -> ExitCode {
    if plugin::is_invoked_as_plugin() {
        return plugin::main();
    }
    let experiment = match Arguments::parse().command {
        Command::Plugin(command) => return command.run(),
        Command::Experiment(experiment) => experiment,
    };
    match run(experiment) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            if error.is::<experiment::ThresholdsViolated>() {
                EXIT_THRESHOLD_VIOLATED.into()
            } else {
                ExitCode::FAILURE
            }
        }
    }
}

fn run(experiment: Experiment) -> Result<()> {
    match experiment {
        Experiment::Run(options) => runtime()?.block_on(experiment::run(&options)),
        Experiment::Calibrate(options) => runtime()?.block_on(experiment::calibrate(&options)),
        Experiment::Job(options) => runtime()?.block_on(experiment::run_job(&options)),
        Experiment::Simulate(options) => runtime()?.block_on(experiment::simulate(&options)),
        Experiment::Manifest { file } => experiment::print_manifest(&file),
        Experiment::Compare { before, after } => experiment::compare(&before, &after),
        Experiment::Report { directory } => experiment::regenerate_report(&directory),
    }
}

fn runtime() -> Result<tokio::runtime::Runtime> {
    Ok(tokio::runtime::Builder::new_multi_thread().enable_all().build()?)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::Arguments;

    #[test]
    fn command_lines_of_the_previous_release_are_still_accepted() {
        released::command::check(Arguments::command());
    }
}
