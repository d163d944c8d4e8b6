//! Formats the results of fault scenarios: a summary after each scenario, and a final table.

use std::{
    fmt::{self, Display, Write},
    time::Duration,
};

use clients::group::Pause;

use super::{env::ResourceUsage, workload::LoadSummary};

/// Maximum number of causes that the report lists for one client's pause. Further causes are mostly just
/// failed retries.
const MAX_LISTED_CAUSES: usize = 3;

#[derive(Debug)]
pub(super) enum Outcome {
    Passed,
    /// The fault did not take effect, so the scenario proved nothing. Contains the reason.
    Inconclusive(String),
    Failed(String),
}

impl Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Passed => f.write_str("every guarantee held"),
            Self::Inconclusive(why) => write!(f, "INCONCLUSIVE: {why}"),
            Self::Failed(what) => write!(f, "FAILED: {what}"),
        }
    }
}

pub(super) struct ScenarioResult {
    description: &'static str,
    pub(super) outcome: Outcome,
    /// The observed effect of the fault, as evidence that the injection worked.
    pub(super) observed_effect: String,
    /// Time from the removal of the fault until every writing client received acknowledgements again.
    pub(super) recovered_after: Option<Duration>,
    pub(super) restarted: usize,
    pub(super) resource_usage: Option<ResourceUsage>,
    pub(super) summary: Option<LoadSummary>,
}

impl ScenarioResult {
    pub(super) fn new(description: &'static str) -> Self {
        let outcome = Outcome::Inconclusive("the scenario did not start".to_owned());
        Self {
            description,
            outcome,
            observed_effect: String::new(),
            recovered_after: None,
            restarted: 0,
            resource_usage: None,
            summary: None,
        }
    }
}

/// Renders the scenario results as a Markdown table.
pub(super) fn render(rows: &[ScenarioResult]) -> String {
    let mut out = String::from(
        "| fault | evidence | acknowledged | in doubt | longest wait on other nodes | on affected nodes | recovered after | \
         resumed | memory | open files |\n|---|---|---|---|---|---|---|---|---|---|\n",
    );
    for row in rows {
        let cells = [
            row.evidence_cell(),
            row.message_cells(),
            format_seconds(row.recovered_after),
            row.resource_cells(),
        ]
        .join(" | ");
        writeln!(out, "| {} | {cells} |", row.description).expect("writing to a String does not fail");
    }
    out
}

impl ScenarioResult {
    /// Describes the longest wait for an acknowledgement, and its causes.
    ///
    /// Returns up to two lines: one for the clients of nodes that the fault did not affect, and one for the
    /// clients of affected nodes.
    pub(super) fn describe_longest_pauses(&self) -> Vec<String> {
        let Some(LoadSummary { longest_unaffected_pause, longest_affected_pause, .. }) = &self.summary else {
            return Vec::new();
        };
        let describe = |pause: &Pause| {
            let Pause { client, longest, causes, .. } = pause;
            let mut text = format!("{client} waited {:.1} s", longest.as_secs_f64());
            for cause in causes.iter().take(MAX_LISTED_CAUSES) {
                text += &format!("; {cause}");
            }
            text
        };
        [longest_unaffected_pause, longest_affected_pause].into_iter().flatten().map(describe).collect()
    }

    fn evidence_cell(&self) -> String {
        match self.outcome {
            Outcome::Passed if self.restarted > 0 => {
                format!("{}; unplanned node exits: {}", self.observed_effect, self.restarted)
            }
            Outcome::Passed => self.observed_effect.clone(),
            Outcome::Inconclusive(_) => "**inconclusive**".to_owned(),
            Outcome::Failed(_) => "**failed**".to_owned(),
        }
    }

    fn message_cells(&self) -> String {
        let Some(LoadSummary {
            acknowledged,
            in_doubt,
            longest_unaffected_pause,
            longest_affected_pause,
            ..
        }) = &self.summary
        else {
            return "– | – | – | –".to_owned();
        };
        let doubt = *in_doubt as f64 * 100.0 / (*acknowledged).max(1) as f64;
        format!(
            "{acknowledged} | {doubt:.1} % | {} | {}",
            format_pause(longest_unaffected_pause),
            format_pause(longest_affected_pause)
        )
    }

    fn resource_cells(&self) -> String {
        let resumed =
            self.summary.as_ref().map_or("–".to_owned(), |summary| summary.reconnections.to_string());
        match self.resource_usage {
            None => format!("{resumed} | – | –"),
            Some(ResourceUsage { memory_bytes, descriptors }) => {
                format!("{resumed} | {} MiB | {descriptors}", memory_bytes >> 20)
            }
        }
    }
}

fn format_pause(pause: &Option<Pause>) -> String {
    format_seconds(pause.as_ref().map(|pause| pause.longest))
}

fn format_seconds(time: Option<Duration>) -> String {
    time.map_or_else(|| "–".to_owned(), |time| format!("{:.1} s", time.as_secs_f64()))
}
