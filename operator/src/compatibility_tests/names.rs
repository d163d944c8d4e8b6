//! Compatibility of the names that users, scripts and dashboards rely on: metrics, conditions, events and
//! labels.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use released::name_lists;

use crate::metrics::Metrics;

#[test]
fn metrics_of_every_release_keep_their_names_types_and_labels() {
    let metrics = Metrics::new(Default::default());
    metrics.count_reconcile("ok", Duration::ZERO);
    metrics.count_write("ConfigMap");
    released::check(
        "metrics/operator.txt",
        &name_lists::metric_names(&metrics.text()),
        name_lists::removed_lines,
    );
}

/// Checks that released condition types, reasons, events and labels have not been renamed.
///
/// The test searches the sources for string literals, because there is no central list of these names and
/// running the operator would produce only a few.
#[test]
fn conditions_events_labels_and_annotations_of_every_release_keep_their_names() {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let literals_in = |part: &str, is_name: fn(&str) -> bool| -> BTreeSet<String> {
        let texts =
            source_files(&sources.join(part)).into_iter().map(|file| fs::read_to_string(file).unwrap());
        texts
            .flat_map(|text| {
                name_lists::string_literals(&text)
                    .filter(|word| is_name(word))
                    .map(str::to_owned)
                    .collect::<Vec<_>>()
            })
            .collect()
    };
    let lines = |names: BTreeSet<String>| names.into_iter().map(|name| name + "\n").collect::<String>();
    let current = lines(literals_in("", |_| true));
    let reasons = &literals_in("report", is_reason) | &literals_in("experiments/status.rs", is_reason);
    for (sample, names) in [
        ("conditions-and-events.txt", reasons),
        (
            "labels-and-annotations.txt",
            literals_in("names.rs", |word| word.contains('/') && !word.contains([' ', ':'])),
        ),
    ] {
        released::check(sample, &lines(names), |released, _| name_lists::removed_lines(released, &current));
    }
}

/// Returns whether a string literal looks like a Kubernetes reason, such as `VolumePending`.
fn is_reason(word: &str) -> bool {
    word.starts_with(|first: char| first.is_ascii_uppercase()) && word.chars().all(char::is_alphanumeric)
}

/// Returns the source files under `path`, excluding test code.
fn source_files(path: &Path) -> Vec<PathBuf> {
    if path.is_file() {
        return vec![path.to_owned()];
    }
    let entries = fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    let is_test_code = |path: &PathBuf| {
        path.file_stem()
            .is_some_and(|name| name == "tests" || name == "testing" || name == "compatibility_tests")
    };
    entries.filter(|path| !is_test_code(path)).flat_map(|path| source_files(&path)).collect()
}
