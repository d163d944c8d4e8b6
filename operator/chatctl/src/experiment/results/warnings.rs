//! Warnings about problems that occurred during an experiment's runs.

use super::{Results, Run, conditions::RunConditions, metric_values::is_capacity_overstated};
use crate::experiment::spec::case::in_case;

/// Returns warnings about failed arms and about conditions that may have distorted the results.
pub(crate) fn run_warnings(results: &Results) -> Vec<String> {
    let mut collapsed = results
        .runs
        .iter()
        .filter(|_| !results.is_simulated())
        .filter_map(|run| Some((run, run.last_sample_if_unrecovered()?)));
    let collapsed = collapsed.next().map(|(run, end)| {
        format!(
            "The room of arm {:?}{} did not recover: at the end, {} of {} clients were connected, although its {} serving \
             nodes had capacity for {}.",
            run.arm,
            in_case(run.case.as_deref()),
            end.connected,
            end.clients,
            end.serving,
            run.capacity.saturating_mul(end.serving)
        )
    });
    let graceful_kills = results
        .runs
        .iter()
        .find(|run| run.conditions.as_ref().is_some_and(|conditions| conditions.had_graceful_kills));
    let graceful_kills = graceful_kills.map(|run| {
        format!(
            "In arm {:?}, nodes were shut down gracefully, not killed. The killNodes fault requires chat-node 0.3.0 or later.",
            run.arm
        )
    });
    let failed = results.failed.iter().map(|run| {
        format!(
            "Arm {:?} failed in repeat {}{}: {}",
            run.arm,
            run.repeat,
            in_case(run.case.as_deref()),
            run.cause
        )
    });
    let others =
        [collapsed, graceful_kills, busy_host_warning(results), overstated_capacity_warning(results)];
    failed.chain(others.into_iter().flatten()).collect()
}

fn is_disturbed(run: &Run) -> bool {
    run.conditions.as_ref().is_some_and(RunConditions::is_disturbed)
}

fn busy_host_warning(results: &Results) -> Option<String> {
    let run = results.runs.iter().find(|run| is_disturbed(run))?;
    Some(format!(
        "The load generator's host was busy while arm {:?} ran{}, which may have inflated the measured latencies. Repeat the \
         experiment on an idle or larger host.",
        run.arm,
        in_case(run.case.as_deref())
    ))
}

/// Returns a warning if a run missed the SLO although it had enough nodes, which means that the configured
/// capacity per node is too high. The provisioning metrics are omitted in that case.
fn overstated_capacity_warning(results: &Results) -> Option<String> {
    let run = results.runs.iter().find(|run| is_capacity_overstated(run))?;
    // Do not suggest calibrating on a busy host, where it would measure the background load.
    let remedy = if is_disturbed(run) {
        ""
    } else {
        " Run `chatctl experiment calibrate` to measure how many clients a node can serve."
    };
    Some(format!(
        "The latency SLO was missed although there were enough nodes for a maxConnections of {}. The number of nodes that \
         the load requires is therefore unknown, and the provisioning metrics are omitted.{remedy}",
        run.capacity
    ))
}
