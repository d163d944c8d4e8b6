//! Waits for helm as long as the pods of its release make progress.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use host::Patience;

use super::Target;
use crate::step::Step;

/// Pods show no progress while their image is pulled.
const MAX_STALLED: Duration = Duration::from_secs(5 * 60);

/// A line for each pod: its id, name, phase, true conditions, and why its containers wait.
const COLUMNS: &str = r#"jsonpath={range .items[*]}{.metadata.uid} {.metadata.name} {.status.phase} {.status.conditions[?(@.status=="True")].type} {.status.containerStatuses[*].state.waiting.reason}{"\n"}{end}"#;

/// Reasons for which a container will not run, however long one waits.
const HOPELESS: [&str; 3] = ["CrashLoopBackOff", "ErrImageNeverPull", "InvalidImageName"];

/// Runs a command of helm that waits for the pods with these labels.
pub(super) fn run(helm: Step, target: &Target, namespace: &str, labels: &str) -> Result<()> {
    let pods = || {
        let list = ["get", "pods", "--namespace", namespace, "--selector", labels, "--output", COLUMNS];
        // An API server that does not answer is one more state.
        target.kubectl().args(list).output().unwrap_or_default()
    };
    let mut progress = Progress::new(&pods(), Instant::now());
    let helm = helm.args([format!("--timeout={}s", Patience::DEADLINE.as_secs())]);
    helm.run_while(|| progress.observe(&pods(), Instant::now())).with_context(|| {
        format!("the installation failed (see `kubectl describe pods --namespace {namespace} --selector {labels}`)")
    })
}

struct Progress {
    patience: Patience,
    /// Ids of the pods from before the command. They may be broken, and about to be replaced.
    earlier: BTreeSet<String>,
}

impl Progress {
    fn new(pods: &str, now: Instant) -> Self {
        let earlier = pods.lines().filter_map(|pod| pod.split(' ').next()).map(str::to_owned).collect();
        Self { patience: Patience::new(MAX_STALLED, now), earlier }
    }

    fn observe(&mut self, pods: &str, now: Instant) -> Result<()> {
        for pod in pods.lines() {
            let words: Vec<_> = pod.split_whitespace().collect();
            let [id, name, ref state @ ..] = words[..] else { continue };
            let hopeless = state.iter().find(|word| HOPELESS.contains(word));
            if let Some(reason) = hopeless.filter(|_| !self.earlier.contains(id)) {
                bail!("the pod {name} cannot run: {reason}");
            }
        }
        self.patience.observe(pods, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_pod_that_crashes_ends_the_wait_and_an_earlier_one_does_not() {
        let (earlier, now) = ("a lounge-0 Running CrashLoopBackOff\n", Instant::now());
        let mut progress = Progress::new(earlier, now);
        progress.observe(earlier, now).unwrap();
        let error = progress.observe("b lounge-0 Running PodScheduled CrashLoopBackOff\n", now).unwrap_err();
        assert_eq!(error.to_string(), "the pod lounge-0 cannot run: CrashLoopBackOff");
    }

    #[test]
    fn the_wait_goes_on_while_pods_change() {
        let start = Instant::now();
        let mut progress = Progress::new("", start);
        let states = ["Pending", "Pending PodScheduled ContainerCreating", "Running PodScheduled"];
        for (step, state) in (1..).zip(states) {
            progress.observe(&format!("a lounge-0 {state}"), start + step * MAX_STALLED).unwrap();
        }
        let later = start + 4 * MAX_STALLED + Duration::from_secs(1);
        let error = progress.observe("a lounge-0 Running PodScheduled", later).unwrap_err();
        assert_eq!(error.to_string(), "no progress for 300 s");
    }
}
