//! Runs an experiment: every arm gets the same load, one after the other, in a room of its own.
//!
//! - Input: the manifest (`file.rs`), and the number of clients over time (`load.rs`).
//! - A run: one `arm.rs`, its clients (`population.rs`), its autoscaler (`scaling.rs`, the emulated
//!   `hpa.rs`), and the search for what one node serves (`calibrate.rs`).
//! - Where it runs: `local_room.rs` with `cpu_limit.rs`, `cluster_room.rs` with `job.rs`, or `simulation.rs`.
//! - Output: `results.rs`, their summary (`table.rs`), `charts.rs`, and the HTML file (`report.rs`).

mod admin;
mod arm;
mod calibrate;
mod charts;
mod cluster_room;
#[cfg(test)]
mod compatibility_tests;
mod conditions;
mod cpu_limit;
mod file;
mod host;
mod hpa;
mod job;
mod load;
mod local_room;
mod place;
mod population;
mod report;
mod results;
mod scaling;
mod simulation;
mod table;
mod yaml;

use std::{
    fs::{self, File},
    io::Read,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use contract::duration::Span;
use tokio::signal::unix::{SignalKind, signal};

pub(crate) use self::{
    calibrate::{CalibrateOptions, calibrate},
    job::{JobOptions, run as run_job},
};
use self::{
    file::{Experiment, Scaler},
    host::Host,
    place::Place,
    results::Results,
    simulation::Calibration,
};

#[derive(Args)]
pub(crate) struct RunOptions {
    /// The experiment, such as manifests/experiments/flash-crowd.yaml.
    file: PathBuf,
    /// Directory for the results, which is created.
    #[arg(long, default_value = "experiment")]
    out: PathBuf,
    /// The `chat-node` binary. By default the one beside `chatctl`, or in the PATH.
    #[arg(long)]
    chat_node: Option<PathBuf>,
}

#[derive(Args)]
pub(crate) struct SimulateOptions {
    /// The experiment. It may be larger than one host can run.
    file: PathBuf,
    /// Directory for the results, which is created.
    #[arg(long, default_value = "simulation")]
    out: PathBuf,
    /// The directory of an experiment that was run: the simulation takes the start time of nodes from
    /// it, and has to predict it.
    #[arg(long)]
    measured: Option<PathBuf>,
    /// Time that nodes need to start, such as 90s, instead of the measured one: pods take longer than processes,
    /// above all if they need a new Kubernetes node.
    #[arg(long)]
    node_start: Option<Span>,
}

/// Simulations that are further off than this are refused for large experiments.
const MAX_ERROR_PERCENT: f64 = 15.0;
/// About a million lines of a recorded load.
const MAX_FILE_BYTES: u64 = 32 << 20;
/// Start time of a node if nothing was measured.
const ASSUMED_START: Duration = Duration::from_secs(2);

fn read(file: &Path) -> Result<Experiment> {
    let mut bytes = Vec::new();
    let read = File::open(file).and_then(|opened| opened.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes));
    read.with_context(|| format!("cannot read the experiment {}", file.display()))?;
    ensure!(
        bytes.len() as u64 <= MAX_FILE_BYTES,
        "{} is larger than {} MiB: export the load with fewer lines, such as one per minute",
        file.display(),
        MAX_FILE_BYTES >> 20
    );
    let text = contract::text::decode(&bytes);
    let text =
        text.with_context(|| format!("{} is not UTF-8 text: save it in that encoding", file.display()))?;
    file::parse(&text).with_context(|| file.display().to_string())
}

fn read_results(directory: &Path) -> Result<Results> {
    let file = directory.join(results::FILE);
    let text = fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
    serde_json::from_str(&text).with_context(|| format!("{} has no valid results", file.display()))
}

pub(crate) fn simulate(options: &SimulateOptions) -> Result<()> {
    let experiment = read(&options.file)?;
    experiment.check_without_cluster()?;
    for arm in &experiment.arms {
        let needs_cpu = matches!(
            &arm.scaler,
            Scaler::BuiltIn(policy) if policy.targets.cpu.is_some() || policy.max_delay_ms.is_some()
        );
        ensure!(
            !needs_cpu,
            "arm {:?}: the simulation has no CPU, so it cannot follow cpuPerNode and maxDelayMilliseconds",
            arm.name
        );
    }
    let is_large = experiment.check_fits_host().is_err();
    let start = match &options.measured {
        Some(directory) => {
            let measured = read_results(directory)?;
            ensure!(
                measured.simulated_start_seconds.is_none() && !measured.runs.is_empty(),
                "--measured: {} has no runs with real nodes",
                directory.display()
            );
            let Calibration { start, error_percent } = simulation::calibrate(&measured)?;
            println!(
                "Nodes need {:.1} s to start. In runs that were not used for that, the simulated number of nodes is off by \
                 {error_percent:.0}% on average.",
                start.as_secs_f64()
            );
            ensure!(
                !is_large || error_percent <= MAX_ERROR_PERCENT,
                "the simulation is too inexact for an experiment of this size: at most {MAX_ERROR_PERCENT:.0}% are allowed"
            );
            start
        }
        None if is_large => bail!(
            "one host cannot run an experiment of this size, so nobody could check the simulation: run a smaller one, and \
             give its directory with --measured"
        ),
        None => ASSUMED_START,
    };
    let start = options.node_start.map_or(start, Span::as_duration);
    let results = simulation::simulate(&experiment, start);
    host::write(&results, &options.out)?;
    println!("{}", table::summary(&results));
    println!("Report: {}", options.out.join(report::FILE).display());
    Ok(())
}

/// Runs an experiment on this host.
pub(crate) async fn run(options: &RunOptions) -> Result<()> {
    let experiment = read(&options.file)?;
    experiment.check_without_cluster()?;
    experiment.check_fits_host().context("use `simulate` for larger experiments")?;
    let host = Host::new(options.chat_node.as_deref(), &options.out)?;
    let seconds = experiment.load.duration().as_secs();
    let runs = experiment.arms.len() * experiment.spec.repeats as usize;
    eprintln!("{}: {runs} × {seconds} s, in all about {} min", experiment.name, minutes(&experiment));

    let mut results = Results::new(&experiment);
    let interrupted = run_all(&experiment, &host, &mut results).await?;
    if results.runs.is_empty() {
        bail!("interrupted before the first run was complete: there are no results");
    }
    println!("{}", table::summary(&results));
    println!("Report: {}", options.out.join(report::FILE).display());
    if interrupted {
        bail!("interrupted: the report has the runs that were complete");
    }
    results.failure().map_or(Ok(()), |failure| bail!("{failure}: see results.json"))
}

/// Runs all arms, and saves the results after each run. Returns whether that was interrupted.
async fn run_all(experiment: &Experiment, place: &impl Place, results: &mut Results) -> Result<bool> {
    let clients = experiment.load.most_clients();
    let possible = population::raise_limit(clients);
    ensure!(
        possible >= clients,
        "{clients} clients need as many open files, and this process may have {possible}: raise its limit with `ulimit -n`"
    );
    let mut terminate = signal(SignalKind::terminate())?;
    for repeat in 1..=experiment.spec.repeats {
        // The order changes with each repeat, so that a host that gets slower harms no arm alone.
        let mut order: Vec<_> = experiment.arms.iter().collect();
        if repeat % 2 == 0 {
            order.reverse();
        }
        for arm in order {
            let run = tokio::select! {
                run = arm::run(experiment, arm, repeat, place) => {
                    run.with_context(|| format!("the arm {:?} failed", arm.name))?
                }
                _ = tokio::signal::ctrl_c() => return Ok(true),
                _ = terminate.recv() => return Ok(true),
            };
            results.runs.push(run);
            place.save(results).await?;
        }
    }
    Ok(false)
}

pub(crate) fn compare(before: &Path, after: &Path) -> Result<()> {
    println!("{}", table::comparison(&read_results(before)?, &read_results(after)?));
    Ok(())
}

pub(crate) fn report_again(directory: &Path) -> Result<()> {
    let results = read_results(directory)?;
    host::write(&results, directory)?;
    println!("{}", table::summary(&results));
    Ok(())
}

/// Time of all runs, with the time that a room needs to start and to be checked.
fn minutes(experiment: &Experiment) -> u64 {
    let each = experiment.load.duration() + Duration::from_secs(10);
    (each * experiment.spec.repeats * u32::try_from(experiment.arms.len()).unwrap_or(u32::MAX))
        .as_secs()
        .div_ceil(60)
}
