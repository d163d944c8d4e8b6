//! Compatibility tests: compares today's interfaces with samples of those that each release
//! offered.
//!
//! A comparison reports everything that was removed, or that accepts less than before. Additions
//! are never reported. `README.md` describes how a release adds its samples.

#![allow(unexpected_cfgs, reason = "released files name features of `contract`; only a crate can allow that")]

pub mod command;
pub mod crd;
pub mod data;
pub mod name_lists;
pub mod programs;
pub mod schema;

use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
};

use serde::Deserialize;

/// Environment variable that makes [`Release::check`] write the missing samples of the current
/// version.
const WRITE: &str = "WRITE_RELEASED";

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// File with the findings that were reviewed and are compatible, each with the reason.
const ACCEPTED: &str = "accepted.yaml";

/// The samples of one release, in a folder that is named after its version.
pub struct Release {
    pub version: String,
    folder: PathBuf,
}

/// A finding that a comparison cannot evaluate, and that was reviewed by hand.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Accepted {
    sample: String,
    finding: String,
    #[serde(rename = "reason")]
    _reason: String,
}

/// Compares today's interface with the sample of each release that has one.
///
/// # Panics
///
/// If anything was removed or accepts less. The message lists all findings.
pub fn check(sample: &str, today: &str, removed: impl Fn(&str, &str) -> Vec<String>) {
    let checked = releases().iter().filter(|release| release.check(sample, today, &removed)).count();
    assert!(checked > 0, "no release has a sample {sample}: run the test with {WRITE}=1 to write it");
}

/// Returns every release that has samples.
pub fn releases() -> Vec<Release> {
    let root = root();
    if is_writing() {
        fs::create_dir_all(root.join(VERSION)).expect("the repository can be written");
    }
    let folders = fs::read_dir(&root).expect("the samples are in the repository");
    let mut releases: Vec<_> = folders
        .map(|entry| entry.expect("the folder can be read"))
        .filter_map(|entry| Some((entry.file_name().into_string().ok()?, entry.path())))
        .filter(|(version, _)| version.starts_with(|first: char| first.is_ascii_digit()))
        .map(|(version, folder)| Release { version, folder })
        .collect();
    releases.sort_by(|one, other| one.version.cmp(&other.version));
    releases
}

impl Release {
    /// Like [`check`], for this release only. Returns false if it has no such sample.
    pub fn check(&self, sample: &str, today: &str, removed: impl Fn(&str, &str) -> Vec<String>) -> bool {
        self.write(sample, today);
        let Some(released) = self.read(sample) else { return false };
        let text = fs::read_to_string(root().join(ACCEPTED)).expect("the list is in the repository");
        let accepted: Vec<Accepted> = serde_yaml::from_str(&text).expect("a list of findings");
        let losses = not_accepted(removed(&released, today), sample, &accepted);
        assert!(
            losses.is_empty(),
            "\nThis is not compatible with version {} ({sample}):\n\n  {}\n\n\
             Restore it, or accept the old name as an alias of the new one. If everything that worked still works, add \
             the finding with its reason to dev/released/{ACCEPTED}.\n",
            self.version,
            losses.join("\n  "),
        );
        true
    }

    /// Writes a sample if writing is enabled, and this release is the current version and lacks it.
    pub fn write(&self, sample: &str, text: &str) {
        let file = self.folder.join(sample);
        if is_writing() && self.version == VERSION && !file.exists() {
            fs::create_dir_all(file.parent().expect("it is in the folder")).expect("a folder");
            fs::write(file, text).expect("it can be written");
        }
    }

    pub fn read(&self, sample: &str) -> Option<String> {
        fs::read_to_string(self.folder.join(sample)).ok()
    }

    /// Returns the names and texts of the samples in a folder, sorted by name.
    pub fn samples(&self, folder: &str) -> Vec<(String, String)> {
        let Ok(entries) = fs::read_dir(self.folder.join(folder)) else { return Vec::new() };
        let names: BTreeSet<_> =
            entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()).collect();
        names
            .into_iter()
            .map(|name| {
                let text = self.read(&format!("{folder}/{name}")).expect("a sample can be read");
                (name, text)
            })
            .collect()
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).to_owned()
}

fn is_writing() -> bool {
    env::var_os(WRITE).is_some()
}

fn not_accepted(findings: Vec<String>, sample: &str, accepted: &[Accepted]) -> Vec<String> {
    let is_accepted = |finding: &String| {
        accepted.iter().any(|accepted| accepted.sample == sample && accepted.finding == *finding)
    };
    findings.into_iter().filter(|finding| !is_accepted(finding)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_is_accepted_for_its_own_sample_alone() {
        let accepted = [Accepted {
            sample: "crd.yaml".into(),
            finding: "spec: a new rule".into(),
            _reason: "it accepts everything that was valid before".into(),
        }];
        let findings = || vec!["spec: a new rule".to_owned(), "spec.chat: removed".to_owned()];
        assert_eq!(not_accepted(findings(), "crd.yaml", &accepted), ["spec.chat: removed"]);
        assert_eq!(not_accepted(findings(), "values.yaml", &accepted), findings());
    }

    #[test]
    #[should_panic(expected = "no release has a sample nowhere.txt")]
    fn a_comparison_with_nothing_fails() {
        check("nowhere.txt", "", |_, _| Vec::new());
    }
}
