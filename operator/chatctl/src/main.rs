//! The commands of the kubectl plugin, and autoscaling experiments: the same load for several rooms that scale in
//! different ways, and a report that compares them.

mod experiment;

use std::{
    env,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anstream::eprintln;
use anyhow::Result;
use chatctl::plugin;
use clap::{Parser, Subcommand};

/// Operate chat rooms in a cluster, and compare how they scale.
///
/// Under the name kubectl-chatroom, this program is the plugin `kubectl chatroom`.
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
    /// Run and report experiments. docs/experiments.md describes the file.
    #[command(subcommand)]
    Experiment(Experiment),
}

#[derive(Subcommand)]
enum Experiment {
    /// Run an experiment with chat nodes on this host.
    Run(experiment::RunOptions),
    /// Find how many clients a node serves within the objective of an experiment.
    Calibrate(experiment::CalibrateOptions),
    /// Simulate an experiment, which may be larger than one host can run.
    Simulate(experiment::SimulateOptions),
    /// Print an experiment for `kubectl apply`, with its recorded load and an arm for each setting of a sweep.
    Manifest {
        /// The experiment.
        file: PathBuf,
    },
    /// Run a ChatExperiment of the cluster that this process runs in. The operator uses this command.
    #[command(hide = true)]
    Job(experiment::JobOptions),
    /// Show what changed between two runs of an experiment, such as before and after an upgrade.
    Compare {
        /// The directories that `run` wrote.
        before: PathBuf,
        after: PathBuf,
    },
    /// Write the report of an experiment again, from its results.json.
    Report {
        /// The directory that `run` wrote.
        directory: PathBuf,
    },
}

/// The exit code of an experiment that is complete, but not good enough.
const THRESHOLDS_CROSSED: u8 = 3;

fn main() -> ExitCode {
    if env::args_os().next().is_some_and(|program| Path::new(&program).ends_with(plugin::PROGRAM)) {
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
            if error.is::<experiment::Crossed>() { THRESHOLDS_CROSSED.into() } else { ExitCode::FAILURE }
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
        Experiment::Report { directory } => experiment::report_again(&directory),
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
    fn command_lines_of_every_release_are_still_accepted() {
        released::command::check(Arguments::command());
    }
}
