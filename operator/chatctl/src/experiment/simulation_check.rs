//! Validates the simulation against real runs by leave-one-out cross-validation. The only fitted parameter is
//! the node startup time: each run is predicted with the median startup time of the other runs.

use std::{sync::atomic::AtomicBool, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use elasticity::{
    recorder::{Intervals, StartTimeTracker},
    start_time::StartTime,
    statistics::median,
};
use serde::{Deserialize, Serialize};

use super::{
    arm::Scaler,
    columns::COLUMNS,
    file::Experiment,
    limits,
    number_format::NumberFormat,
    results::{Results, Run},
    scaling::Trial,
    simulation::{SimulationError, simulate_run},
};

/// Maximum mean error of the simulated node count, in percent, for the simulation to pass validation.
pub(crate) const MAX_ERROR_PERCENT: f64 = 15.0;
const NODE_ERROR_FORMAT: NumberFormat = NumberFormat::percent(1);

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SimulationCheck {
    /// Name of the experiment whose real runs were compared with the simulation.
    pub(crate) experiment: String,
    /// Median node startup time in the real runs, in seconds.
    pub(crate) start_seconds: f64,
    pub(crate) arms: Vec<ArmComparison>,
    /// Names of the experiment arms that were excluded from the validation because they cannot be simulated.
    pub(crate) left_out: Vec<String>,
}

/// Comparison of the real and the simulated results of one experiment arm (configuration under test),
/// averaged over its runs.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ArmComparison {
    pub(crate) arm: String,
    /// Mean absolute percentage error of the simulated number of serving nodes, sampled every second.
    pub(crate) nodes_error_percent: f64,
    pub(crate) figures: Vec<MetricComparison>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct MetricComparison {
    pub(crate) key: String,
    pub(crate) real: f64,
    pub(crate) simulated: f64,
}

fn has_scaled(run: &Run) -> bool {
    let first = run.totals().next().map(|totals| totals.running);
    run.summary
        .scaling_actions
        .map_or_else(|| run.totals().any(|totals| Some(totals.running) != first), |count| count > 0)
}

fn startup_times(run: &Run) -> Vec<f64> {
    run.start_seconds.clone().unwrap_or_else(|| {
        let mut starts = StartTimeTracker::default();
        run.totals().for_each(|totals| starts.record(totals));
        starts.measured
    })
}

fn median_startup_seconds<'a>(runs: impl Iterator<Item = &'a Run>) -> Option<f64> {
    let mut all: Vec<f64> = runs.flat_map(startup_times).collect();
    all.sort_by(f64::total_cmp);
    median(&all).filter(|seconds| (0.0..1e6).contains(seconds))
}

fn mean(values: impl Iterator<Item = f64>) -> Option<f64> {
    let (count, sum) = values.fold((0.0, 0.0), |(count, sum), value| (count + 1.0, sum + value));
    (count > 0.0).then(|| sum / count)
}

fn node_count_error_percent(real: &Run, simulated: &Run) -> f64 {
    let errors = real.totals().filter_map(|totals| {
        let other = simulated.csv_rows.get((totals.seconds as usize).checked_sub(1)?)?;
        Some(100.0 * f64::from(other.serving.abs_diff(totals.serving)) / f64::from(totals.serving.max(1)))
    });
    mean(errors).unwrap_or(100.0)
}

impl SimulationCheck {
    pub(crate) fn from_results(measured: &Results) -> Result<Self> {
        ensure!(
            !measured.is_simulated() && !measured.runs.is_empty(),
            "the results contain no real runs: use the output directory of `chatctl experiment run`"
        );
        let mut experiment = Experiment::from_spec(measured.name.clone(), measured.experiment.clone())?;
        experiment.spec.begin = Some(measured.begin);
        let start_seconds = median_startup_seconds(measured.runs.iter().filter(|run| has_scaled(run))).context(
            "no room scaled up in these results, so they cannot validate the simulation: run an experiment with an \
             autoscaler and a rising load",
        )?;
        let (mut arms, mut left_out, mut has_checked_scaling) = (Vec::new(), Vec::new(), false);
        for arm in &experiment.arms {
            // Skip external policies: the results do not include the executable, and a results file must
            // never make this process run a command.
            let is_real_hpa =
                matches!(&arm.scaler, Scaler::Hpa(hpa) if hpa.emulator_settings(1, 1).is_none());
            if is_real_hpa
                || matches!(arm.scaler, Scaler::Program(_))
                || limits::ensure_can_be_simulated(arm).is_err()
            {
                left_out.push(arm.name.clone());
                continue;
            }
            let mut pairs = Vec::new();
            for real in measured.runs.iter().filter(|run| run.arm == arm.name) {
                let others = measured.runs.iter().filter(|run| !std::ptr::eq(*run, real));
                let fitted =
                    || Some(StartTime::constant(Duration::from_secs_f64(median_startup_seconds(others)?)));
                let Some(start_time) = arm.start_time.or_else(fitted) else { continue };
                let demand = experiment.load.demand(experiment.seed(real.repeat));
                let trial =
                    Trial { experiment: &experiment, arm, repeat: real.repeat, demand: &demand, start_time };
                match simulate_run(
                    &trial,
                    Intervals { samples: usize::MAX, rows: 1 },
                    &AtomicBool::new(false),
                ) {
                    Ok(simulated) => pairs.push((real, simulated)),
                    Err(SimulationError::Failed(cause)) => bail!("arm {:?}: {cause}", arm.name),
                    Err(SimulationError::Interrupted) => {}
                }
                has_checked_scaling |= has_scaled(real) && !matches!(arm.scaler, Scaler::Hindsight { .. });
            }
            match ArmComparison::from_pairs(&arm.name, measured, &pairs) {
                Some(checked) => arms.push(checked),
                None => left_out.push(arm.name.clone()),
            }
        }
        ensure!(
            has_checked_scaling,
            "validation needs a run that scaled, and another run from which to take the node startup time: run the \
             experiment with `repeats: 2`, and with the built-in autoscaler or an HPA that scales on connections"
        );
        Ok(Self { experiment: measured.name.clone(), start_seconds, arms, left_out })
    }

    /// Returns an error message if, for any arm (configuration under test), the simulated node count differs
    /// from the real one by more than `MAX_ERROR_PERCENT`.
    pub(crate) fn failure_message(&self) -> Option<String> {
        let worst =
            self.arms.iter().max_by(|a, b| a.nodes_error_percent.total_cmp(&b.nodes_error_percent))?;
        (worst.nodes_error_percent > MAX_ERROR_PERCENT).then(|| {
            format!(
                "the simulated node count has a mean error of {} in arm {:?}, and the limit is {MAX_ERROR_PERCENT}%",
                NODE_ERROR_FORMAT.format_against_limit(worst.nodes_error_percent, MAX_ERROR_PERCENT),
                worst.arm
            )
        })
    }

    pub(crate) fn introduction(&self) -> String {
        let left_out = match &self.left_out[..] {
            [] => String::new(),
            arms => format!(" These arms cannot be simulated and were skipped: {}.", arms.join(", ")),
        };
        format!(
            "In the real runs of {}, the median node startup time was {:.1} s. Each run was simulated without using its own \
             measured startup times.{left_out} The table shows real → simulated (error), averaged over the repeats:",
            self.experiment, self.start_seconds
        )
    }

    /// Returns the comparison of real and simulated results as a table. It has one row per metric, and one
    /// column per arm (configuration under test).
    pub(crate) fn table_rows(&self) -> Vec<Vec<String>> {
        let row = |first: &str, cell: &dyn Fn(&ArmComparison) -> String| {
            [first.to_owned()].into_iter().chain(self.arms.iter().map(cell)).collect::<Vec<_>>()
        };
        let mut rows = vec![
            row("", &|arm| arm.arm.clone()),
            row("node count error", &|arm| NODE_ERROR_FORMAT.value(arm.nodes_error_percent)),
        ];
        for column in COLUMNS {
            let cell = |arm: &ArmComparison| {
                let MetricComparison { real, simulated, .. } =
                    arm.figures.iter().find(|figure| figure.key == column.key)?;
                Some(format!(
                    "{} → {} ({})",
                    column.format.value(*real),
                    column.format.value(*simulated),
                    column.format.difference(simulated - real)
                ))
            };
            if self.arms.iter().any(|arm| cell(arm).is_some()) {
                rows.push(row(column.heading, &|arm| cell(arm).unwrap_or_else(|| "–".to_owned())));
            }
        }
        rows
    }
}

impl ArmComparison {
    fn from_pairs(arm: &str, measured: &Results, pairs: &[(&Run, Run)]) -> Option<Self> {
        let figures = COLUMNS.into_iter().filter(|column| column.can_be_simulated()).filter_map(|column| {
            Some(MetricComparison {
                key: column.key.to_owned(),
                real: mean(pairs.iter().filter_map(|(real, _)| column.value_for(measured, real)))?,
                simulated: mean(
                    pairs.iter().filter_map(|(_, simulated)| (column.value)(&simulated.summary)),
                )?,
            })
        });
        let nodes_error_percent =
            mean(pairs.iter().map(|(real, simulated)| node_count_error_percent(real, simulated)))?;
        Some(Self { arm: arm.to_owned(), nodes_error_percent, figures: figures.collect() })
    }
}
