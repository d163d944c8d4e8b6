//! Compatibility of the names that users, scripts and dashboards rely on: metrics, conditions, events and
//! labels.

use std::{collections::BTreeSet, fs, path::Path, time::Duration};

use released::name_lists;

use crate::reconcile::metrics::Metrics;

#[test]
fn metrics_of_the_previous_release_keep_their_names_types_and_labels() {
    let metrics = Metrics::new(Default::default());
    metrics.count_reconcile("ok", Duration::ZERO);
    metrics.writes.count("ConfigMap");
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
fn conditions_events_labels_and_annotations_of_the_previous_release_keep_their_names() {
    let sources = Path::new(env!("CARGO_MANIFEST_DIR"));
    let literals_in = |parts: &[&str], is_name: fn(&str) -> bool| -> BTreeSet<String> {
        let files = parts.iter().flat_map(|part| layering::source_files(&sources.join(part)));
        let texts = files.map(|file| fs::read_to_string(file).unwrap());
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
    let current = lines(literals_in(&["src", "api/src", "workloads/src"], |_| true));
    let reasons = literals_in(
        &["src/reconcile/report", "api/src/condition_types.rs", "api/src/experiment_status.rs"],
        is_reason,
    );
    for (sample, names) in [
        ("conditions-and-events.txt", reasons),
        (
            "labels-and-annotations.txt",
            literals_in(&["api/src/names.rs"], |word| word.contains('/') && !word.contains([' ', ':'])),
        ),
    ] {
        released::check(sample, &lines(names), |released, _| name_lists::removed_lines(released, &current));
    }
}

/// Returns whether a string literal looks like a Kubernetes reason, such as `VolumePending`.
fn is_reason(word: &str) -> bool {
    word.starts_with(|first: char| first.is_ascii_uppercase()) && word.chars().all(char::is_alphanumeric)
}
