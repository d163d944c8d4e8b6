//! Pass/fail thresholds on an experiment's metrics, which determine the exit code.

use anyhow::{Context, Result, ensure};
use operator::api::{ChatExperimentSpec, Threshold};

use super::{
    columns::{COLUMNS, Column},
    results::{ArmRuns, Results},
    sweep,
};

#[derive(Debug, thiserror::Error)]
#[error("thresholds were crossed: {0}")]
pub(crate) struct ThresholdsViolated(String);

/// Maximum number of threshold violations listed in the error message.
const MAX_LISTED_VIOLATIONS: usize = 10;

fn find_column(key: &str) -> Option<&'static Column> {
    COLUMNS.into_iter().find(|column| column.key == key || column.key.strip_prefix("slo.") == Some(key))
}

fn applies_to_arm(threshold: &Threshold, arm: &str) -> bool {
    threshold.arm.as_deref().is_none_or(|name| name == arm || sweep::sweep_name(arm) == Some(name))
        && threshold.versus.as_deref() != Some(arm)
}

pub(super) fn validate(spec: &ChatExperimentSpec) -> Result<()> {
    for (index, threshold) in spec.thresholds.iter().enumerate() {
        let Threshold { arm, figure, versus, max, min } = threshold;
        let path = format!("spec.thresholds[{index}]");
        let column = find_column(figure).with_context(|| {
            format!(
                "{path}.figure: unknown metric {figure:?}; expected one of {}",
                COLUMNS.map(|column| column.key).join(", ")
            )
        })?;
        ensure!(spec.slo.is_some() || !column.key.starts_with("slo."), "{path}: {figure} requires spec.slo");
        ensure!(max.is_some() || min.is_some(), "{path}: set max, min or both");
        let example = spec.arms.first().map_or("", |arm| &arm.name);
        ensure!(
            spec.arms.iter().any(|arm| applies_to_arm(threshold, &arm.name)),
            "{path}.arm: the experiment has no arm {:?}; its first arm is {example:?}",
            arm.as_deref().unwrap_or_default()
        );
        if let Some(versus) = versus {
            ensure!(
                spec.arms.iter().any(|arm| arm.name == *versus),
                "{path}.versus: the experiment has no arm {versus:?}; its first arm is {example:?}"
            );
            ensure!(
                spec.repeats > 1,
                "{path}.versus: comparing two arms requires `repeats: 2` or more, to compute a confidence interval"
            );
        }
    }
    Ok(())
}

/// Returns the keys of the metrics that have a threshold but are unavailable in simulations.
pub(super) fn unsimulated_metrics(spec: &ChatExperimentSpec) -> impl Iterator<Item = &'static str> {
    let columns = spec.thresholds.iter().filter_map(|threshold| find_column(&threshold.figure));
    columns.filter(|column| !column.can_be_simulated()).map(|column| column.key)
}

/// The lower and upper bound of a measured metric, which are checked against a threshold's limits.
struct MetricBounds {
    lower: f64,
    upper: f64,
    /// The value as it is shown in error messages.
    text: String,
}

/// Returns the bounds to check against a threshold, or `None` if the metric has no value for `runs`.
///
/// Normally, both bounds are the metric's median. If `versus` names a baseline experiment arm, the bounds are
/// the confidence interval of the difference from that arm.
fn metric_bounds(
    results: &Results,
    column: &Column,
    runs: &ArmRuns<'_>,
    versus: Option<&str>,
) -> Option<MetricBounds> {
    let median = column.median(results, runs)?;
    let Some(versus) = versus else {
        return Some(MetricBounds { lower: median, upper: median, text: column.format_value(median) });
    };
    let base = results.by_arm().into_iter().find(|base| base.arm.name == versus)?;
    if let Some(difference) = column.paired_difference(results, &base, runs) {
        let text = format!("{} relative to {versus}", column.format_difference(results, &base, runs));
        return Some(MetricBounds { lower: difference.lower, upper: difference.upper, text });
    }
    // A deterministic simulation runs only once, and its difference is exact.
    let difference = median - column.median(results, &base).filter(|_| results.is_simulated())?;
    let text = format!("{} relative to {versus}", column.format_signed(difference));
    Some(MetricBounds { lower: difference, upper: difference, text })
}

/// Checks the results against the experiment's thresholds.
///
/// A metric without a value counts as a violation. For simulated results, metrics that the simulation does
/// not model are skipped.
pub(crate) fn check(results: &Results) -> Result<(), ThresholdsViolated> {
    let mut crossed = Vec::new();
    for runs in results.by_arm() {
        let arm = &runs.arm.name;
        for threshold in
            results.experiment.thresholds.iter().filter(|threshold| applies_to_arm(threshold, arm))
        {
            let column = find_column(&threshold.figure)
                .filter(|column| column.can_be_simulated() || !results.is_simulated());
            let Some(column) = column else { continue };
            let bounds = metric_bounds(results, column, &runs, threshold.versus.as_deref());
            let violation = match (bounds, threshold.min, threshold.max) {
                (None, ..) => "unknown".to_owned(),
                (Some(bounds), _, Some(max)) if bounds.lower > max => {
                    format!("{}, above the maximum of {max}", bounds.text)
                }
                (Some(bounds), Some(min), _) if bounds.upper < min => {
                    format!("{}, below the minimum of {min}", bounds.text)
                }
                _ => continue,
            };
            crossed.push(format!("{} of {arm} is {violation}", column.key));
        }
    }
    if crossed.len() > MAX_LISTED_VIOLATIONS {
        let more = crossed.split_off(MAX_LISTED_VIOLATIONS).len();
        crossed.push(format!("and {more} more"));
    }
    if crossed.is_empty() { Ok(()) } else { Err(ThresholdsViolated(crossed.join("; "))) }
}
