//! Warnings about problems that occurred during an experiment's runs.

use super::{
    columns::is_capacity_overstated,
    conditions::RunConditions,
    results::{Results, Run},
};

/// Returns warnings about failed arms and about conditions that may have distorted the results.
pub(crate) fn run_warnings(results: &Results) -> Vec<String> {
    let mut collapsed = results
        .runs
        .iter()
        .filter(|_| !results.is_simulated())
        .filter_map(|run| Some((run, run.collapsed_sample()?)));
    let collapsed = collapsed.next().map(|(run, end)| {
        format!(
            "The room of the arm {} did not recover: at the end, {} of {} clients were connected, although {} nodes had \
             places for {}.",
            run.arm,
            end.connected,
            end.clients,
            end.serving,
            run.capacity.saturating_mul(end.serving)
        )
    });
    let stops = results.runs.iter().find(|run| run.conditions.as_ref().is_some_and(|of| of.were_kills_stops));
    let stops = stops.map(|run| {
        format!(
            "The nodes of the arm {} were shut down gracefully, not killed: that needs chat-node 0.3.0.",
            run.arm
        )
    });
    let failed = results
        .failed
        .iter()
        .map(|run| format!("The arm {} failed in repeat {}: {}", run.arm, run.repeat, run.cause));
    let others = [collapsed, stops, busy_host_warning(results), missing_columns_warning(results)];
    failed.chain(others.into_iter().flatten()).collect()
}

fn is_disturbed(run: &Run) -> bool {
    run.conditions.as_ref().is_some_and(RunConditions::is_disturbed)
}

fn busy_host_warning(results: &Results) -> Option<String> {
    let run = results.runs.iter().find(|run| is_disturbed(run))?;
    Some(format!(
        "The host of the clients was busy while the arm {} ran, so delays may be its own: repeat on a \
         quiet or larger one.",
        run.arm
    ))
}

/// Returns a warning if the provisioning metrics were omitted because nodes missed the SLO within their
/// configured capacity.
fn missing_columns_warning(results: &Results) -> Option<String> {
    let run = results.runs.iter().find(|run| is_capacity_overstated(run))?;
    // Do not suggest calibrating on a busy host, where it would measure the background load.
    let remedy = if is_disturbed(run) {
        ""
    } else {
        " `chatctl experiment calibrate` finds how many clients a node can serve."
    };
    Some(format!(
        "A node that accepts {} clients was too slow although there were enough nodes, so it is unknown how many the \
         clients needed.{remedy}",
        run.capacity
    ))
}
