//! Runs a ChatExperiment inside its cluster, in the pod that the operator starts for it. The progress goes
//! to the status of the experiment, and the results to a ConfigMap.

use std::{
    collections::BTreeMap,
    io::Write as _,
    sync::Mutex,
    time::{Duration, Instant},
};

use anstream::{eprintln, println};
use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use flate2::{Compression, write::GzEncoder};
use harness::{Deadline, PATIENCE};
use k8s_openapi::{
    ByteString,
    api::{batch::v1::Job, core::v1::ConfigMap},
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
    jiff::Timestamp,
};
use kube::{
    Api, Client, Resource,
    api::{Patch, PatchParams},
};
use operator::{
    api::ChatExperiment,
    experiments::{Phase, write_status},
    names,
};

use super::{
    cluster_room::{self, ClusterRoom, plain},
    file::Experiment,
    limits, output,
    place::Place,
    results::{self, Results},
    run_all,
    scaling::Trial,
    table, thresholds,
};

/// Shortest time between two writes of the status.
const REPORT_INTERVAL: Duration = Duration::from_secs(3);
/// Largest ConfigMap, less some space for its metadata.
const MAX_RESULTS_BYTES: usize = 1_000_000;

#[derive(Args)]
pub(crate) struct JobOptions {
    /// Name of the ChatExperiment.
    #[arg(long, env = "EXPERIMENT")]
    experiment: String,
    /// Name of the Job that runs it. The rooms are deleted with it.
    #[arg(long, env = "JOB")]
    job: String,
    /// Generation of the ChatExperiment that the Job belongs to. After a change there is another Job.
    #[arg(long, env = "GENERATION")]
    generation: i64,
    #[arg(long, env = "POD_NAMESPACE")]
    namespace: String,
}

struct InCluster {
    client: Client,
    namespace: String,
    experiment: String,
    generation: i64,
    /// Owns the rooms.
    job: OwnerReference,
    /// Owns the results.
    owner: OwnerReference,
    /// Number of all runs.
    runs: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    complete: usize,
    started: usize,
    /// The room that exists at the moment.
    room: Option<String>,
    reported: Option<Instant>,
}

pub(crate) async fn run(options: &JobOptions) -> Result<()> {
    let JobOptions { experiment: name, job, generation, namespace } = options;
    let client = Client::try_default().await?;
    let found = Api::<ChatExperiment>::namespaced(client.clone(), namespace).get(name).await;
    let found = found.map_err(plain).with_context(|| format!("cannot read the ChatExperiment {name}"))?;
    ensure!(found.metadata.generation == Some(*generation), "the ChatExperiment {name} was changed");
    let jobs = Api::<Job>::namespaced(client.clone(), namespace);
    let job = jobs.get(job).await.map_err(plain).with_context(|| format!("cannot read the Job {job}"))?;
    let in_cluster = InCluster {
        client,
        namespace: namespace.clone(),
        experiment: name.clone(),
        generation: *generation,
        job: job.owner_ref(&()).context("the Job has no uid")?,
        owner: found.owner_ref(&()).context("the ChatExperiment has no uid")?,
        runs: found.spec.arms.len() * found.spec.repeats as usize,
        state: Mutex::default(),
    };
    let ended = in_cluster.run(found).await;
    let left = in_cluster.state().room.take();
    if let Some(room) = left {
        cluster_room::delete(&in_cluster.client, namespace, &room).await?;
    }
    let phase = match &ended {
        Ok(message) => Phase::Complete(message.clone()),
        Err(error) => Phase::Failed(format!("{error:#}")),
    };
    in_cluster.report(phase).await.context("cannot write the status of the ChatExperiment")?;
    ended.map(|message| println!("{message}"))
}

impl InCluster {
    /// Returns where the results are.
    async fn run(&self, found: ChatExperiment) -> Result<String> {
        let experiment = Experiment::of(self.experiment.clone(), found.spec)?;
        limits::fits_cluster(&experiment)?;
        let mut results = Results::new(&experiment, results::intervals(&experiment, experiment.runs()));
        let interrupted = run_all(&experiment, self, &mut results).await;
        let place = format!("the report is in ConfigMap {}", names::experiment_results(&self.experiment));
        let so_far = if results.runs.is_empty() { "there are no results".to_owned() } else { place.clone() };
        let interrupted = interrupted.with_context(|| so_far.clone())?;
        println!("{}", table::summary(&results));
        ensure!(!interrupted, "interrupted: {so_far}");
        let failure = results.failure().or_else(|| Some(thresholds::check(&results).err()?.to_string()));
        failure.map_or(Ok(place.clone()), |failure| bail!("{failure}: {place}"))
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        // Every change is complete after one statement.
        self.state.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// Writes the status, unless the experiment was changed: then another Job does that. Another writer may
    /// come in between, so it is read first.
    async fn report(&self, phase: Phase) -> Result<()> {
        let progress = format!("{}/{}", self.state().complete, self.runs);
        let experiments = Api::<ChatExperiment>::namespaced(self.client.clone(), &self.namespace);
        let deadline = Deadline::after(PATIENCE);
        loop {
            let current = experiments.get(&self.experiment).await?;
            if current.metadata.generation != Some(self.generation) {
                return Ok(());
            }
            let written =
                write_status(&self.client, &current, phase.clone(), progress.clone(), Timestamp::now()).await;
            match written {
                Err(kube::Error::Api(status)) if status.code == 409 => {
                    deadline.check("the status of the ChatExperiment is written without a conflict")?;
                }
                written => return Ok(written?),
            }
        }
    }
}

impl Place for InCluster {
    type Room = ClusterRoom;

    async fn start_room(&self, trial: &Trial<'_>) -> Result<ClusterRoom> {
        let name = {
            let mut state = self.state();
            state.started += 1;
            let name = format!("{}-{}", self.experiment, state.started);
            state.room = Some(name.clone());
            name
        };
        let names = (name.as_str(), self.experiment.as_str(), &self.job);
        let progress = async |text: &str| self.progress(text).await;
        ClusterRoom::start(&self.client, &self.namespace, names, trial, progress).await
    }

    async fn progress(&self, text: &str) {
        let is_due = |state: &State| state.reported.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL);
        if !is_due(&self.state()) {
            return;
        }
        self.state().reported = Some(Instant::now());
        println!("{text}");
        // The experiment goes on without it.
        if let Err(error) = self.report(Phase::Running(text.to_owned())).await {
            eprintln!("cannot write the status of the ChatExperiment: {error:#}");
        }
    }

    async fn save(&self, results: &Results) -> Result<()> {
        {
            let mut state = self.state();
            state.complete = results.runs.len();
            // It has ended.
            state.room = None;
        }
        let map = config_map(results, &self.owner, MAX_RESULTS_BYTES)?;
        let maps = Api::<ConfigMap>::namespaced(self.client.clone(), &self.namespace);
        let params = PatchParams::apply("chatctl").force();
        let name = names::experiment_results(&self.experiment);
        let written = maps.patch(&name, &params, &Patch::Apply(&map)).await;
        written.map(drop).map_err(plain).with_context(|| format!("cannot write the ConfigMap {name}"))
    }
}

/// The results as a ConfigMap: the summary as text, and the files compressed. Long experiments keep only
/// some of their samples, so that they fit.
fn config_map(results: &Results, owner: &OwnerReference, max_bytes: usize) -> Result<ConfigMap> {
    let mut results = results.clone();
    let mut files = compressed(&results)?;
    while files.values().map(|file| file.0.len() * 4 / 3).sum::<usize>() > max_bytes {
        let more = results.keep_half_of_the_samples();
        ensure!(more, "the results of so many runs do not fit into a ConfigMap: use fewer arms or repeats");
        files = compressed(&results)?;
    }
    Ok(ConfigMap {
        metadata: ObjectMeta {
            name: Some(names::experiment_results(&results.name)),
            labels: Some(names::experiment_labels(&results.name)),
            owner_references: Some(vec![owner.clone()]),
            ..ObjectMeta::default()
        },
        data: Some([("summary.txt".into(), table::summary(&results) + "\n")].into()),
        binary_data: Some(files),
        immutable: None,
    })
}

fn compressed(results: &Results) -> Result<BTreeMap<String, ByteString>> {
    let compress = |(name, text): (&str, String)| {
        let mut compressed = GzEncoder::new(Vec::new(), Compression::best());
        compressed.write_all(text.as_bytes())?;
        Ok((format!("{name}.gz"), ByteString(compressed.finish()?)))
    };
    output::files(results)?.into_iter().map(compress).collect()
}

#[cfg(test)]
mod tests {
    use super::{
        super::{file::tests::experiment, simulation::tests::simulated},
        *,
    };

    #[test]
    fn results_of_long_experiments_fit_into_a_config_map() {
        // Numbers that cannot be compressed well.
        let load = "{start: 9000, stages: [{duration: 1h, target: 9000}], visits: {stay: 1s}}";
        let results = simulated(&experiment(1_000, load, "[{name: fixed, room: {replicas: [9, 10]}}]"));
        let owner = OwnerReference::default();
        let size = |max_bytes| {
            serde_json::to_string(&config_map(&results, &owner, max_bytes).unwrap()).unwrap().len()
        };
        let whole = size(usize::MAX);
        assert!((whole / 8..whole / 3).contains(&size(whole / 3)), "{} of {whole}", size(whole / 3));
    }
}
