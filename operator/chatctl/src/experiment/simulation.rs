//! Simulates the runs of an experiment in parallel on all cores.

use std::{
    sync::{
        Mutex, OnceLock, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use anstream::eprintln;
use elasticity::{
    recorder::Intervals,
    simulation::{self, Scenario},
    start_time::StartTime,
};

use super::{
    arm::{Arm, Scaler},
    file::Experiment,
    policy_process::PolicyFailed,
    results::{self, FailedRun, Results, Run},
    scaling::Trial,
    thresholds,
};

/// Maximum number of simulated chat nodes, ten times the size of the largest room.
const MAX_NODES: u32 = 100_000;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Room fields that the simulation ignores, because it does not model pods, CPU, the log or messages.
const IGNORED_FIELDS: [&str; 7] = [
    "node.workers",
    "node.resources",
    "mode.stateless.shards",
    "mode.stateful.shards",
    "mode.stateful.storage",
    "podTemplate",
    "networkPolicy",
];

pub(crate) enum SimulationError {
    Interrupted,
    Failed(String),
}

/// Simulates all runs of the experiment. If `is_interrupted` is set, returns the runs completed so far.
/// `start_time` is the node startup time for arms that do not set their own.
pub(crate) fn simulate(
    experiment: &Experiment,
    start_time: StartTime,
    is_interrupted: &AtomicBool,
) -> Results {
    let repeats = if is_stochastic(experiment) { experiment.spec.repeats } else { 1 };
    let count = experiment.arms.len() * repeats as usize;
    let intervals = results::sampling_intervals(experiment, count);
    let mut results = Results::new(experiment, intervals);
    results.simulated_start_seconds = Some(start_time.median.as_secs_f64());
    results.notes.extend(model_limitations(experiment, repeats));

    // All arms of a repeat share one generated demand, which is freed when the last of them finishes.
    let current = Mutex::new((0, std::sync::Arc::new(OnceLock::new())));
    let next = AtomicUsize::new(0);
    let done = Mutex::new((Vec::new(), Instant::now()));
    let work = || {
        loop {
            let (at, demand) = {
                let mut current = current.lock().unwrap_or_else(PoisonError::into_inner);
                let at = next.fetch_add(1, Ordering::Relaxed);
                if current.0 != at / experiment.arms.len() {
                    *current = (at / experiment.arms.len(), std::sync::Arc::default());
                }
                (at, current.1.clone())
            };
            if at >= count || is_interrupted.load(Ordering::Relaxed) {
                return;
            }
            let (arm, repeat) =
                (&experiment.arms[at % experiment.arms.len()], (at / experiment.arms.len()) as u32 + 1);
            let demand = demand.get_or_init(|| experiment.load.demand(experiment.seed(repeat)));
            let trial =
                Trial { experiment, arm, repeat, demand, start_time: arm.start_time.unwrap_or(start_time) };
            let lock = || done.lock().unwrap_or_else(PoisonError::into_inner);
            let has_failed = lock()
                .0
                .iter()
                .any(|(_, run)| matches!(run, Err(FailedRun { arm: name, .. }) if *name == arm.name));
            if has_failed {
                continue;
            }
            let run = match simulate_run(&trial, intervals, is_interrupted) {
                Ok(run) => Ok(run),
                Err(SimulationError::Failed(cause)) => {
                    Err(FailedRun { arm: arm.name.clone(), repeat, cause })
                }
                Err(SimulationError::Interrupted) => return,
            };
            let (runs, reported) = &mut *lock();
            runs.push((at, run));
            if reported.elapsed() >= PROGRESS_INTERVAL {
                eprintln!("  {} of {count} runs", runs.len());
                *reported = Instant::now();
            }
        }
    };
    thread::scope(|scope| (0..results.cores.clamp(1, count)).for_each(|_| drop(scope.spawn(work))));
    let (mut runs, _) = done.into_inner().unwrap_or_else(PoisonError::into_inner);
    runs.sort_by_key(|(at, _)| *at);
    for (_, run) in runs {
        match run {
            Ok(run) => results.runs.push(run),
            Err(failed) => results.failed.push(failed),
        }
    }
    results
}

pub(crate) fn simulate_run(
    trial: &Trial<'_>,
    intervals: Intervals,
    is_interrupted: &AtomicBool,
) -> Result<Run, SimulationError> {
    let Trial { experiment, arm, demand, start_time, .. } = *trial;
    let failed = |PolicyFailed(cause)| SimulationError::Failed(cause);
    let bounded = |nodes: u32| match nodes {
        ..=MAX_NODES => Ok(nodes),
        _ => Err(SimulationError::Failed(format!(
            "{nodes} nodes are more than the {MAX_NODES} that are simulated: raise maxConnections"
        ))),
    };
    bounded(trial.initial_replicas())?;
    let (mut scaling, nodes) = trial.start().map_err(failed)?;
    let scenario = Scenario {
        demand,
        faults: &experiment.faults,
        seed: trial.seed(),
        nodes: bounded(nodes)?,
        capacity: arm.capacity,
        start_time,
        rebalance_rate: arm.room.node.rebalance_rate,
        messages_per_second: experiment.load.messages_per_second,
        is_stateful: arm.is_stateful(),
    };
    let recording = simulation::simulate(&scenario, trial.recorder(intervals), &mut |observation, now| {
        if is_interrupted.load(Ordering::Relaxed) {
            return Err(SimulationError::Interrupted);
        }
        bounded(scaling.decide(observation, now).map_err(failed)?)
    })?;
    Ok(Run::new(trial, recording))
}

/// Returns whether the experiment involves randomness, so that repeats can give different results.
fn is_stochastic(experiment: &Experiment) -> bool {
    let of_arm = |arm: &Arm| {
        arm.start_time.is_some_and(|start| start.p95 > start.median)
            || matches!(arm.scaler, Scaler::Program(_))
    };
    experiment.load.mean_session_duration.is_some() || experiment.arms.iter().any(of_arm)
}

/// Returns notes that list the experiment's settings that the simulation ignores or only approximates.
fn model_limitations(experiment: &Experiment, repeats: u32) -> Vec<String> {
    let Experiment { spec, arms, .. } = experiment;
    let written: Vec<String> = arms.iter().flat_map(Arm::field_paths).collect();
    let is_written = |field: &&str| written.iter().any(|path| path.starts_with(field));
    let mut ignored: Vec<String> =
        IGNORED_FIELDS.into_iter().filter(is_written).map(|field| format!("room.{field}")).collect();
    if spec.slo.as_ref().is_some_and(|slo| slo.acknowledged_within_milliseconds.is_some()) {
        ignored.push("slo.acknowledgedWithinMilliseconds (only connections count for the SLO)".to_owned());
    }
    if spec.load.channel_size != operator::api::Load::DEFAULT_CHANNEL_SIZE {
        ignored.push("load.channelSize".to_owned());
    }
    if spec.load.resources.is_some() {
        ignored.push("load.resources".to_owned());
    }
    ignored.extend(thresholds::unsimulated_metrics(spec).map(|key| format!("the threshold for {key}")));
    let notes = [
        (!ignored.is_empty()).then(|| format!("The simulation has no messages, CPU or pods, so it ignores {}.", ignored.join(", "))),
        arms.iter().any(Arm::is_stateful).then(|| {
            "A simulated stateful room has its smallest size and ends its newest node first. Elections and the copying \
             of shards are not simulated: give its arm a nodeStart that includes the copying."
                .to_owned()
        }),
        (repeats < spec.repeats).then(|| {
            format!(
                "Each arm ran once, not {} times: repeats differ only with load.visits or nodeStart.p95.",
                spec.repeats
            )
        }),
    ];
    notes.into_iter().flatten().collect()
}

#[cfg(test)]
pub(crate) mod tests;
