//! Checks that the experiment manifests and results of every release can still be read. The fixtures are in
//! `dev/released`.

use std::{fs, path::Path};

use released::json_values;

use super::{
    report::{html, terminal},
    results::Results,
    simulation::tests::simulated,
    spec::parse,
};

/// An experiment manifest that sets the fields not covered by the examples in `manifests/experiments`.
const OTHER_FIELDS: &str = "\
apiVersion: chatroom.dev/v1alpha1
kind: ChatExperiment
metadata: {name: other-fields}
spec:
  room: {node: {maxConnections: 50}}
  load:
    channelSize: 10
    messagesPerSecond: 2
    csv: |
      0,20
      1m,90
    speed: 2
    resources: {requests: {cpu: 500m}}
  slo: {acknowledgedWithinMilliseconds: 100}
  repeats: 2
  thresholds:
    - {arm: HPA, figure: peakNodes, from: 10s, to: 20s, min: 1, max: 4}
  arms:
    - name: HPA
      hpa: {minReplicas: 2, maxReplicas: 4, connectionsPerNode: 40, scaleDownStabilization: 1m}
";

#[test]
fn experiments_of_every_release_are_still_accepted() {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../manifests/experiments");
    let mut accepted = 0;
    for release in released::releases() {
        release.record_sample("experiments/other-fields.yaml", OTHER_FIELDS);
        for example in fs::read_dir(&examples).unwrap().map(|file| file.unwrap()) {
            if example.path().extension().is_none_or(|extension| extension != "yaml") {
                continue;
            }
            let text = fs::read_to_string(example.path()).unwrap();
            release.record_sample(&format!("experiments/{}", example.file_name().display()), &text);
        }
        for (file, text) in release.samples("experiments") {
            let parsed = parse(&text, &examples);
            assert!(parsed.is_ok(), "{file} of {} is rejected now: {parsed:?}", release.version);
            accepted += 1;
        }
    }
    assert!(accepted > 0, "no release has experiments");
}

#[test]
fn results_of_every_release_are_still_read_and_written() {
    let mut results = simulated(&parse(OTHER_FIELDS, Path::new(".")).unwrap());
    results.cores = 2;
    results.runs[0].samples.truncate(1);
    let current = serde_json::to_string_pretty(&results).unwrap() + "\n";
    released::check("experiment-results.json", &current, |released, current| {
        match serde_json::from_str::<Results>(released) {
            Ok(results) => {
                let html = html::tests::render(&results);
                assert!(html.contains("HPA"), "the report must list the arms");
                let comparison =
                    terminal::comparison(&results, &serde_json::from_str(current).unwrap()).unwrap();
                let has_other_definitions = !released.contains("metricsVersion");
                assert_eq!(comparison.contains("define their metrics differently"), has_other_definitions);
                assert!(!comparison.contains("0.0 ms"), "a simulation has no latency:\n{comparison}");
                let values = [released, current].map(|text| serde_json::from_str(text).unwrap());
                let mut problems = json_values::incompatible_keys(&values[0], &values[1]);
                // Releases before 0.7 wrote 0 for these measurements if there was no data.
                let is_corrected_zero = |problem: &String| {
                    let keys = ["p50Ms", "p99Ms", "clientsCpu"];
                    problem.ends_with("null") && keys.iter().any(|key| problem.contains(&format!(".{key}:")))
                };
                problems.retain(|problem| !is_corrected_zero(problem));
                problems
            }
            Err(error) => vec![format!("cannot be read: {error}")],
        }
    });
}
