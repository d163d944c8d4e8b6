//! Compatibility tests that compare the current interfaces with samples of the previous release.
//!
//! A comparison reports everything that was removed or has become more restrictive. Additions are never
//! reported. `README.md` describes how to accept a difference, and how to record the samples of a new release.

#![allow(unexpected_cfgs, reason = "released files name features of `contract`; only a crate can allow that")]

mod accepted;
pub mod command;
pub mod crd;
pub mod json_values;
pub mod name_lists;
pub mod parsers;
pub mod schema;

use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
};

/// Version of the previous release, and name of the directory with its samples.
pub const RELEASE: &str = "0.7.0";

/// Environment variable that makes [`record_sample`] create missing sample files.
const WRITE_SAMPLES_ENV: &str = "WRITE_RELEASED";

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Asserts that a public interface, such as a schema, is backward compatible with the previous release.
///
/// `current` is the interface in text form, and `sample` is the name of the file in which the release
/// recorded it. `compare` receives the released text and the current text, and returns the incompatibilities.
///
/// # Panics
///
/// Panics if there are incompatibilities that `accepted.yaml` does not list, or if the file is missing.
pub fn check(sample: &str, current: &str, compare: impl Fn(&str, &str) -> Vec<String>) {
    record_sample(sample, current);
    let findings = accepted::remove_accepted(compare(&read_sample(sample), current), sample);
    assert!(
        findings.is_empty(),
        "\nThis is not compatible with version {RELEASE} ({sample}):\n\n  {}\n\n\
         Restore it, or list the finding in dev/released/{} with a reason or an upgrade step. \
         See dev/released/README.md.\n",
        findings.join("\n  "),
        accepted::FILE,
    );
}

/// Writes `text` to the sample file `sample`.
///
/// The file is written only if `WRITE_RELEASED` is set, [`RELEASE`] is the current version, and the file does
/// not exist yet.
pub fn record_sample(sample: &str, text: &str) {
    let file = sample_path(sample);
    if env::var_os(WRITE_SAMPLES_ENV).is_some() && RELEASE == VERSION && !file.exists() {
        fs::create_dir_all(file.parent().expect("a sample has a parent directory"))
            .expect("the directory can be created");
        fs::write(file, text).expect("it can be written");
    }
}

/// Returns the name and contents of each sample file in `subdirectory`, sorted by name.
///
/// # Panics
///
/// Panics if the directory is missing.
pub fn samples(subdirectory: &str) -> Vec<(String, String)> {
    let entries = fs::read_dir(sample_path(subdirectory))
        .unwrap_or_else(|error| panic!("release {RELEASE} has no samples in {subdirectory}: {error}"));
    let names: BTreeSet<_> = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()).collect();
    let with_text = |name: String| {
        let text = read_sample(&format!("{subdirectory}/{name}"));
        (name, text)
    };
    names.into_iter().map(with_text).collect()
}

fn read_sample(sample: &str) -> String {
    fs::read_to_string(sample_path(sample))
        .unwrap_or_else(|error| panic!("release {RELEASE} has no sample {sample}: {error}"))
}

fn sample_path(sample: &str) -> PathBuf {
    root().join(RELEASE).join(sample)
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "has no sample nowhere.txt")]
    fn reading_fails_without_a_sample() {
        read_sample("nowhere.txt");
    }
}
