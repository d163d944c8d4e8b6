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

fn find_column(figure: &str) -> Option<&'static Column> {
    COLUMNS.into_iter().find(|column| column.key == figure || column.key.strip_prefix("slo.") == Some(figure))
}

fn applies(threshold: &Threshold, arm: &str) -> bool {
    threshold.arm.as_deref().is_none_or(|name| name == arm || sweep::sweep_name(arm) == Some(name))
        && threshold.versus.as_deref() != Some(arm)
}

pub(super) fn validate(spec: &ChatExperimentSpec) -> Result<()> {
    for (at, threshold) in spec.thresholds.iter().enumerate() {
        let Threshold { arm, figure, versus, max, min } = threshold;
        let place = format!("spec.thresholds[{at}]");
        let column = find_column(figure).with_context(|| {
            format!("{place}.figure: {figure:?} is none of {}", COLUMNS.map(|column| column.key).join(", "))
        })?;
        ensure!(spec.slo.is_some() || !column.key.starts_with("slo."), "{place}: {figure} needs spec.slo");
        ensure!(max.is_some() || min.is_some(), "{place}: set max, min or both");
        let example = spec.arms.first().map_or("", |arm| &arm.name);
        ensure!(
            spec.arms.iter().any(|arm| applies(threshold, &arm.name)),
            "{place}.arm: the experiment has no arm {:?}; its first one is {example:?}",
            arm.as_deref().unwrap_or_default()
        );
        if let Some(versus) = versus {
            ensure!(
                spec.arms.iter().any(|arm| arm.name == *versus),
                "{place}.versus: the experiment has no arm {versus:?}; its first one is {example:?}"
            );
            ensure!(
                spec.repeats > 1,
                "{place}.versus: the interval of a difference needs `repeats: 2` or more"
            );
        }
    }
    Ok(())
}

/// Returns the keys of the metrics that have a threshold but are unavailable in simulations.
pub(super) fn unsimulated_metrics(spec: &ChatExperimentSpec) -> impl Iterator<Item = &'static str> {
    let columns = spec.thresholds.iter().filter_map(|threshold| find_column(&threshold.figure));
    columns.filter(|column| !column.is_simulated()).map(|column| column.key)
}

/// Returns the lower bound, upper bound and display text of a metric, or `None` if it is unknown. With
/// `versus`, the bounds are those of the difference from that arm. Otherwise both are the median.
fn metric_bounds(
    results: &Results,
    column: &Column,
    runs: &ArmRuns<'_>,
    versus: Option<&str>,
) -> Option<(f64, f64, String)> {
    let median = column.median(results, runs)?;
    let Some(versus) = versus else { return Some((median, median, column.format_value(median))) };
    let base = results.by_arm().into_iter().find(|base| base.arm.name == versus)?;
    if let Some(difference) = column.paired_difference(results, &base, runs) {
        let text = format!("{} against {versus}", column.format_difference(results, &base, runs));
        return Some((difference.lower, difference.upper, text));
    }
    // A deterministic simulation runs only once, and its difference is exact.
    let difference = median - column.median(results, &base).filter(|_| results.is_simulated())?;
    Some((difference, difference, format!("{} against {versus}", column.format_signed(difference))))
}

/// Checks the results against the experiment's thresholds. An unknown value counts as a violation, but
/// simulations skip the metrics that they do not model.
pub(crate) fn check(results: &Results) -> Result<(), ThresholdsViolated> {
    let mut crossed = Vec::new();
    for runs in results.by_arm() {
        let arm = &runs.arm.name;
        for threshold in results.experiment.thresholds.iter().filter(|threshold| applies(threshold, arm)) {
            let column = find_column(&threshold.figure)
                .filter(|column| column.is_simulated() || !results.is_simulated());
            let Some(column) = column else { continue };
            let range = metric_bounds(results, column, &runs, threshold.versus.as_deref());
            let how = match (range, threshold.min, threshold.max) {
                (None, ..) => "unknown".to_owned(),
                (Some((least, _, text)), _, Some(max)) if least > max => format!("{text}, above {max}"),
                (Some((_, most, text)), Some(min), _) if most < min => format!("{text}, below {min}"),
                _ => continue,
            };
            crossed.push(format!("{} of {arm} is {how}", column.key));
        }
    }
    if crossed.len() > MAX_LISTED_VIOLATIONS {
        let more = crossed.split_off(MAX_LISTED_VIOLATIONS).len();
        crossed.push(format!("and {more} more"));
    }
    if crossed.is_empty() { Ok(()) } else { Err(ThresholdsViolated(crossed.join("; "))) }
}
