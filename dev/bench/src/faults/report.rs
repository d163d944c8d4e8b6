//! Reports: a line after each scenario, and a table at the end.

use std::{
    fmt::{self, Display, Write},
    time::Duration,
};

use clients::group::Pause;

use super::{env::ResourceUsage, load::LoadSummary};

/// Reasons for a wait that are shown. The others are mostly failed attempts.
const REASONS: usize = 3;

#[derive(Debug)]
pub(super) enum Outcome {
    Passed,
    /// The fault did not happen, so nothing was proved.
    Inconclusive(String),
    Broken(String),
}

impl Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Passed => f.write_str("every guarantee held"),
            Self::Inconclusive(why) => write!(f, "INCONCLUSIVE: {why}"),
            Self::Broken(what) => write!(f, "FAILED: {what}"),
        }
    }
}

pub(super) struct Row {
    what: &'static str,
    pub(super) outcome: Outcome,
    /// Evidence that the fault happened.
    pub(super) proof: String,
    /// Time from the end of the fault until every writer was acknowledged again.
    pub(super) recovered_after: Option<Duration>,
    pub(super) restarted: usize,
    pub(super) resource_usage: Option<ResourceUsage>,
    pub(super) summary: Option<LoadSummary>,
}

impl Row {
    pub(super) fn new(what: &'static str) -> Self {
        let outcome = Outcome::Inconclusive("the scenario did not begin".to_owned());
        Self {
            what,
            outcome,
            proof: String::new(),
            recovered_after: None,
            restarted: 0,
            resource_usage: None,
            summary: None,
        }
    }
}

/// A Markdown table of the scenarios.
pub(super) fn render(rows: &[Row]) -> String {
    let mut out = String::from(
        "| fault | evidence | acknowledged | in doubt | longest wait on other nodes | on affected nodes | recovered after | \
         resumed | memory | open files |\n|---|---|---|---|---|---|---|---|---|---|\n",
    );
    for row in rows {
        let cells = [row.happened(), row.talk(), seconds(row.recovered_after), row.end()].join(" | ");
        writeln!(out, "| {} | {cells} |", row.what).expect("writing to a String does not fail");
    }
    out
}

impl Row {
    /// The clients that waited longest, and what went wrong for them meanwhile.
    pub(super) fn waits(&self) -> Vec<String> {
        let Some(LoadSummary { elsewhere, affected, .. }) = &self.summary else { return Vec::new() };
        let describe = |pause: &Pause| {
            let Pause { client, longest, causes, .. } = pause;
            let mut text = format!("{client} waited {:.1} s", longest.as_secs_f64());
            causes.iter().take(REASONS).for_each(|reason| text += &format!("; {reason}"));
            text
        };
        [elsewhere, affected].into_iter().flatten().map(describe).collect()
    }

    fn happened(&self) -> String {
        match self.outcome {
            Outcome::Passed if self.restarted > 0 => {
                format!("{}; {} ended by itself", self.proof, self.restarted)
            }
            Outcome::Passed => self.proof.clone(),
            Outcome::Inconclusive(_) => "**inconclusive**".to_owned(),
            Outcome::Broken(_) => "**failed**".to_owned(),
        }
    }

    fn talk(&self) -> String {
        let Some(LoadSummary { acknowledged, in_doubt, elsewhere, affected, .. }) = &self.summary else {
            return "– | – | – | –".to_owned();
        };
        let doubt = *in_doubt as f64 * 100.0 / (*acknowledged).max(1) as f64;
        format!("{acknowledged} | {doubt:.1} % | {} | {}", wait(elsewhere), wait(affected))
    }

    fn end(&self) -> String {
        let resumed = self.summary.as_ref().map_or("–".to_owned(), |summary| summary.resumed.to_string());
        match self.resource_usage {
            None => format!("{resumed} | – | –"),
            Some(ResourceUsage { bytes, descriptors }) => {
                format!("{resumed} | {} MiB | {descriptors}", bytes >> 20)
            }
        }
    }
}

fn wait(pause: &Option<Pause>) -> String {
    seconds(pause.as_ref().map(|pause| pause.longest))
}

fn seconds(time: Option<Duration>) -> String {
    time.map_or_else(|| "–".to_owned(), |time| format!("{:.1} s", time.as_secs_f64()))
}
