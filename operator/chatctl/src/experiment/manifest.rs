//! Converts an experiment into a self-contained ChatExperiment resource, since a cluster can neither read
//! local files nor expand parameter sweeps.

use anstream::eprintln;
use anyhow::{Result, ensure};
use kube::Resource;
use operator::api::{ChatExperiment, DurationText};
use serde_json::json;

use super::{file::Experiment, limits};

/// Maximum number of arms. This and the following limits mirror the ChatExperiment CRD.
const MAX_ARMS: usize = 50;
const MAX_NAME: usize = 100;
const MAX_CSV: usize = 500_000;

pub(super) fn for_cluster(mut experiment: Experiment) -> Result<String> {
    let mut had_start_time = experiment.spec.node_start.take().is_some();
    for (written, arm) in experiment.spec.arms.iter_mut().zip(&mut experiment.arms) {
        had_start_time |= written.node_start.take().is_some();
        if let (Some(start_time), Some(hindsight)) = (arm.start_time.take(), &mut written.hindsight) {
            hindsight.lead.get_or_insert_with(|| DurationText(format!("{}s", start_time.p95.as_secs())));
        }
        ensure!(
            arm.name.chars().count() <= MAX_NAME,
            "arm {:?}: a cluster takes names of at most {MAX_NAME} characters: shorten it, or sweep fewer fields",
            arm.name
        );
    }
    limits::ensure_fits_cluster(&experiment)?;
    let arms = experiment.arms.len();
    ensure!(
        arms <= MAX_ARMS,
        "{arms} arms are too many for a cluster, at most {MAX_ARMS}: simulate them, and run the best"
    );
    ensure!(
        experiment.spec.load.csv.as_ref().is_none_or(|csv| csv.len() <= MAX_CSV),
        "the recorded load has more than {MAX_CSV} bytes: select a part with from and to, or export fewer lines"
    );
    experiment.load.notes.iter().for_each(|note| eprintln!("{note}"));
    if had_start_time {
        eprintln!("nodeStart is left out: pods take their own time to start.");
    }
    Ok(serde_yaml::to_string(&json!({
        "apiVersion": ChatExperiment::api_version(&()),
        "kind": ChatExperiment::kind(&()),
        "metadata": experiment.metadata,
        "spec": experiment.spec,
    }))?)
}

#[cfg(test)]
mod tests {
    use super::{
        super::file::{parse, tests::manifest},
        *,
    };

    #[test]
    fn a_cluster_gets_the_same_experiment_without_files_and_lists() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("day.csv"), "0,1\n60,7\n120,3\n").unwrap();
        let read = |arms| parse(&manifest(10, "{file: day.csv, scale: 5}", arms), directory.path()).unwrap();
        let experiment = read("[{name: fixed, room: {replicas: [1, 2]}}]");
        let applied = parse(&for_cluster(experiment.clone()).unwrap(), "elsewhere".as_ref()).unwrap();
        assert_eq!((applied.spec, applied.load.curve), (experiment.spec, experiment.load.curve));
        let text =
            manifest(10, "{file: day.csv}", "[{name: best, hindsight: {}}]") + "  nodeStart: {median: 1m}\n";
        assert!(for_cluster(parse(&text, directory.path()).unwrap()).unwrap().contains("lead: 60s"));
        let error = for_cluster(read("[{name: own, policy: {command: [cat], maxReplicas: 2}}]")).unwrap_err();
        assert!(error.to_string().contains("a cluster runs no program"), "{error}");
    }
}
