//! The reviewed differences from the previous release, which `accepted.yaml` lists.

use std::fs;

use serde::Deserialize;

pub(crate) const FILE: &str = "accepted.yaml";

/// Title of the changelog section that has a release's upgrade steps.
const UPGRADE_HEADING: &str = "### Before you upgrade";

/// An entry of `accepted.yaml`.
#[derive(Debug, Deserialize)]
struct AcceptedFinding {
    /// A sample's file name, or a directory with a trailing slash.
    sample: String,
    finding: String,
    #[serde(flatten)]
    justification: Justification,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Justification {
    /// Explains why everything that worked still works.
    Reason(String),
    /// Quotes the step in the changelog that users must take because of this breaking change.
    UpgradeStep(String),
}

/// Removes the findings about `sample` that `accepted.yaml` lists with a valid justification.
pub(crate) fn remove_accepted(findings: Vec<String>, sample: &str) -> Vec<String> {
    let read = |file| fs::read_to_string(crate::root().join(file)).expect("the file is in the repository");
    remove_listed(findings, sample, &read(FILE), &read("../../CHANGELOG.md"))
}

fn remove_listed(mut findings: Vec<String>, sample: &str, list: &str, changelog: &str) -> Vec<String> {
    let accepted: Vec<AcceptedFinding> = serde_yaml::from_str(list).expect("a list of findings");
    let steps = newest_upgrade_steps(changelog);
    let covers_sample = |entry: &&AcceptedFinding| {
        entry.sample == sample || (entry.sample.ends_with('/') && sample.starts_with(&entry.sample))
    };
    for entry in accepted.iter().filter(covers_sample) {
        let is_justified = match &entry.justification {
            Justification::Reason(reason) => !reason.is_empty(),
            Justification::UpgradeStep(quote) => !quote.is_empty() && steps.contains(&on_one_line(quote)),
        };
        if is_justified {
            findings.retain(|finding| *finding != entry.finding);
        }
    }
    findings
}

/// Returns the upgrade steps of the changelog's first release, on one line.
fn newest_upgrade_steps(changelog: &str) -> String {
    let release = changelog.split("\n## ").nth(1).unwrap_or_default();
    let (_, steps) = release.split_once(UPGRADE_HEADING).unwrap_or_default();
    on_one_line(steps.split("\n### ").next().unwrap_or_default())
}

fn on_one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHANGELOG: &str = "# Changelog\n\n\
        ## 2.0.0\n\n### Before you upgrade\n\n- Rename `size`\n  to `capacity`.\n\n### Added\n\n- A dashboard.\n\n\
        ## 1.0.0\n\n### Before you upgrade\n\n- Take a backup.\n";

    fn is_accepted(sample: &str, justification: &str) -> bool {
        let list = format!("- {{sample: crd.yaml, finding: size was removed, {justification}}}");
        let findings = vec!["size was removed".to_owned(), "mode was removed".to_owned()];
        let remaining = remove_listed(findings, sample, &list, CHANGELOG);
        assert!(remaining.contains(&"mode was removed".to_owned()));
        remaining.len() == 1
    }

    #[test]
    fn accepted_finding_applies_only_to_its_sample() {
        assert!(is_accepted("crd.yaml", "reason: it had no effect"));
        assert!(!is_accepted("values.yaml", "reason: it had no effect"));
    }

    #[test]
    fn breaking_change_needs_an_upgrade_step_of_the_newest_release() {
        assert!(is_accepted("crd.yaml", "upgradeStep: Rename `size` to `capacity`."));
        for quote in ["A dashboard.", "Take a backup.", "''"] {
            assert!(!is_accepted("crd.yaml", &format!("upgradeStep: {quote}")), "{quote}");
        }
    }
}
