//! Runs the scenarios: rooms in tracks side by side, since most of a scenario is waiting.

use std::{
    cmp::Reverse,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail};
use clap::{Args, ValueEnum};
use futures::future::join_all;
use tokio::{
    sync::RwLock,
    time::{Instant, timeout},
};

use super::{ALL, World, install, print_diagnostics, run_one};
use crate::room::{Room, ready_rooms};

/// How long a room may need to recover from what a scenario of another track did to the cluster.
const SETTLES_WITHIN: Duration = Duration::from_secs(90);
/// Time limit of a scenario. Its waits have shorter ones, with better messages.
const LIMIT: Duration = Duration::from_mins(25);
/// The same for a long scenario, which may compile programs.
const LONG_LIMIT: Duration = Duration::from_mins(50);
/// Number of scenarios in the table of the slowest.
const SLOWEST: usize = 12;

/// Scenarios that run one after the other, in a namespace of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Track {
    /// Installs the product, before all others.
    SetUp,
    /// A room of one node.
    Lounge,
    /// A stateless room.
    Plaza,
    /// A stateful room of several nodes.
    Forum,
    /// Rooms that only one scenario uses.
    Others,
    /// Rooms that a platform team changes, also by mistake.
    Team,
    /// Rooms that are backed up and restored.
    Backups,
    /// Scenarios that fill the cluster or add an autoscaler to it, after the tracks above.
    Scale,
    /// The week in which everything goes wrong, also the operator's version.
    Week,
    /// Scenarios that install another operator, after all others.
    Last,
}

/// Tracks that can run without the others, after [`Track::SetUp`]. All of them together take over an hour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Stage {
    /// A room of one node, rooms that a team changes, and backups.
    Rooms,
    /// A stateless and a stateful room of several nodes.
    MultiNode,
    /// A thousand rooms, other autoscalers, and a room that is larger than its volumes.
    Scale,
    /// Scenarios that install the product in other ways.
    Installations,
    /// Mistakes and outages that must delete nothing.
    BadWeek,
}

/// Each list runs beside the others. One more would use up two cores, and everything would take four times as long.
pub(super) const SIDE_BY_SIDE: [&[Track]; 5] =
    [&[Track::Lounge], &[Track::Plaza], &[Track::Forum], &[Track::Others], &[Track::Team, Track::Backups]];

impl Track {
    fn is_in(self, stage: Stage) -> bool {
        match self {
            Self::SetUp => true,
            Self::Scale => stage == Stage::Scale,
            Self::Week => stage == Stage::BadWeek,
            Self::Last => stage == Stage::Installations,
            Self::Plaza | Self::Forum => stage == Stage::MultiNode,
            Self::Lounge | Self::Others | Self::Team | Self::Backups => stage == Stage::Rooms,
        }
    }

    pub fn namespace(self) -> &'static str {
        match self {
            Self::SetUp | Self::Lounge | Self::Scale | Self::Last => "e2e",
            Self::Week => super::bad_week::NAMESPACE,
            Self::Plaza => "e2e-plaza",
            Self::Forum => "e2e-forum",
            Self::Others => "e2e-others",
            Self::Team => "e2e-team",
            Self::Backups => "e2e-backups",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flag {
    /// Stops a Kubernetes node, the API server or the operator, which every room would notice. No
    /// scenario of another track runs at the same time.
    Alone,
    /// Also runs with `--standard`, in the README's test command.
    Standard,
    /// Runs only with `--full` or by name.
    Long,
    /// Needs SeaweedFS, and without it runs only by name.
    ObjectStore,
}

#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    pub name: &'static str,
    pub text: &'static str,
    pub track: Track,
    pub flags: &'static [Flag],
}

impl Scenario {
    fn has(&self, flag: Flag) -> bool {
        self.flags.contains(&flag)
    }
}

/// The options that select scenarios. Without any, all but the long ones run.
#[derive(Args, Clone, Debug, Default)]
pub struct Selection {
    /// Run only these scenarios, in the order of the full list; each builds on what earlier ones of its
    /// track left in the cluster.
    #[arg(long = "scenario", value_name = "NAME")]
    scenarios: Vec<String>,
    /// Run this scenario after those that it builds on: the installation, and the earlier ones of its track.
    #[arg(long, value_name = "NAME")]
    up_to: Vec<String>,
    /// Run only the scenarios of the README's test command.
    #[arg(long, conflicts_with_all = ["scenarios", "up_to", "full", "stage"])]
    standard: bool,
    /// Run the long scenarios too.
    #[arg(long)]
    full: bool,
    /// Run only the scenarios of this stage.
    #[arg(long, conflicts_with_all = ["scenarios", "up_to"])]
    stage: Option<Stage>,
}

impl Selection {
    /// Selects exactly the scenarios with these names.
    pub fn named(names: &[&str]) -> Self {
        Self { scenarios: names.iter().map(|name| (*name).to_owned()).collect(), ..Self::default() }
    }

    /// Returns the selected scenarios in the order of [`ALL`]. Fails if a name is unknown.
    pub fn scenarios(&self) -> Result<Vec<Scenario>> {
        let mut named = self.scenarios.iter().chain(&self.up_to).peekable();
        let has_names = named.peek().is_some();
        if let Some(unknown) = named.find(|name| ALL.iter().all(|known| known.name != **name)) {
            let names: Vec<&str> = ALL.iter().map(|scenario| scenario.name).collect();
            bail!("there is no scenario {unknown}. These exist:\n{}", names.join("\n"));
        }
        let has_object_store = chat_backup::test_server::TestServer::is_installed();
        let mut selected = Vec::new();
        for (index, scenario) in ALL.iter().enumerate() {
            let runs_by_default = (self.full || !scenario.has(Flag::Long))
                && (has_object_store || !scenario.has(Flag::ObjectStore));
            let is_selected = if has_names {
                let is_named = self.scenarios.iter().chain(&self.up_to).any(|name| name == scenario.name);
                is_named || (runs_by_default && self.is_prerequisite(scenario, &ALL[index + 1..]))
            } else if self.standard {
                scenario.has(Flag::Standard)
            } else {
                runs_by_default && self.stage.is_none_or(|stage| scenario.track.is_in(stage))
            };
            if is_selected {
                selected.push(*scenario);
            }
        }
        Ok(selected)
    }

    /// Whether `scenario` must run before one of the `later` scenarios that `--up-to` names.
    fn is_prerequisite(&self, scenario: &Scenario, later: &[Scenario]) -> bool {
        let mut targets = later.iter().filter(|target| self.up_to.iter().any(|name| name == target.name));
        targets.any(|target| [Track::SetUp, target.track].contains(&scenario.track))
    }
}

/// The result of a run.
#[derive(Debug, Default)]
pub struct Outcome {
    pub passed: usize,
    /// Names of the scenarios that failed.
    pub failed: Vec<&'static str>,
}

/// The state that the tracks share.
struct Run {
    chosen: Vec<Scenario>,
    /// Held by every scenario, exclusively by those that run alone.
    cluster: RwLock<()>,
    /// Number of scenarios that have started.
    started: AtomicUsize,
    /// Names of the scenarios that have failed.
    failed: Mutex<Vec<&'static str>>,
}

/// Runs the scenarios. The first failure stops all tracks.
pub async fn run(world: &mut World, chosen: Vec<Scenario>) -> Result<Outcome> {
    install::build_images(world).await?;
    let run =
        Run { chosen, cluster: RwLock::new(()), started: AtomicUsize::new(0), failed: Mutex::default() };
    let mut times = run.track(Track::SetUp, world).await;
    let lanes = join_all(SIDE_BY_SIDE.map(|tracks| run.one_after_the_other(tracks, world))).await;
    for (passed, ended) in lanes.into_iter().flatten() {
        times.extend(passed);
        world.pauses.extend(ended.pauses);
    }
    times.extend(run.track(Track::Scale, world).await);
    times.extend(run.track(Track::Week, &mut world.beside(Track::Week.namespace())).await);
    times.extend(run.track(Track::Last, world).await);

    times.sort_by_key(|(_, took)| Reverse(*took));
    eprintln!("\nThe slowest scenarios:");
    for (name, took) in times.iter().take(SLOWEST) {
        eprintln!("{:>7.1} s  {name}", took.as_secs_f64());
    }
    Ok(Outcome { passed: times.len(), failed: run.failed.into_inner().expect("no panic") })
}

/// Names and durations of the scenarios that passed.
type Passed = Vec<(&'static str, Duration)>;

impl Run {
    /// Runs each track in a world of its own, and returns that too.
    async fn one_after_the_other(&self, tracks: &[Track], world: &World) -> Vec<(Passed, World)> {
        let mut ended = Vec::new();
        for track in tracks {
            let mut world = world.beside(track.namespace());
            ended.push((self.track(*track, &mut world).await, world));
        }
        ended
    }

    async fn track(&self, track: Track, world: &mut World) -> Passed {
        let mut passed = Vec::new();
        for scenario in self.chosen.iter().filter(|scenario| scenario.track == track) {
            let (shared, exclusive) = if scenario.has(Flag::Alone) {
                (None, Some(self.cluster.write().await))
            } else {
                (Some(self.cluster.read().await), None)
            };
            if !self.failed.lock().expect("no panic").is_empty() {
                break;
            }
            let Scenario { name, text, .. } = scenario;
            let number = self.started.fetch_add(1, Ordering::Relaxed) + 1;
            eprintln!("--- [{number} of {}] {name}: {text}", self.chosen.len());
            let start = Instant::now();
            let limit = if scenario.has(Flag::Long) { LONG_LIMIT } else { LIMIT };
            let outcome = match settle(track, world).await {
                Ok(()) => timeout(limit, run_and_clean_up(scenario, world))
                    .await
                    .unwrap_or_else(|_| Err(anyhow!("the scenario did not end within its time limit"))),
                Err(error) => Err(error.context("the room did not recover from an earlier scenario")),
            };
            drop((shared, exclusive));
            let took = start.elapsed();
            match outcome {
                Ok(found) => {
                    let colon = if found.is_empty() { "" } else { ": " };
                    eprintln!("    {name} passed in {:.1} s{colon}{found}", took.as_secs_f64());
                    passed.push((*name, took));
                }
                Err(error) => {
                    self.failed.lock().expect("no panic").push(name);
                    eprintln!("    {name} FAILED after {:.1} s: {error:#}", took.as_secs_f64());
                    print_diagnostics(world).await;
                    break;
                }
            }
        }
        passed
    }
}

/// A scenario that runs alone ends only when the rooms of the other tracks are as ready as it found them.
async fn run_and_clean_up(scenario: &Scenario, world: &mut World) -> Result<String> {
    let mut bystanders = Vec::new();
    if scenario.has(Flag::Alone) {
        let others = SIDE_BY_SIDE.into_iter().flatten().map(|track| track.namespace());
        for namespace in others.filter(|namespace| *namespace != world.namespace) {
            let names = ready_rooms(&world.cluster, namespace).await?;
            bystanders.extend(names.into_iter().map(|name| (namespace, name)));
        }
    }
    let found = run_one(scenario.name, world).await?;
    for (namespace, name) in &bystanders {
        let recovered = world.room(namespace, name).wait_ready(SETTLES_WITHIN).await;
        recovered.with_context(|| format!("the room {namespace}/{name} of another track did not recover"))?;
    }
    Ok(found)
}

/// Waits until the track's room and clients have recovered from what ran alone in another track.
async fn settle(track: Track, world: &World) -> Result<()> {
    let Some(group) = &world.group else { return Ok(()) };
    let room = match track {
        Track::Plaza | Track::Forum => {
            Room { cluster: &world.cluster, namespace: world.namespace, name: world.multi_node_room.name }
        }
        _ => world.lounge(),
    };
    room.wait_ready(SETTLES_WITHIN).await?;
    group.wait_progress(SETTLES_WITHIN).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(selection: &Selection) -> Vec<&'static str> {
        selection.scenarios().unwrap().iter().map(|scenario| scenario.name).collect()
    }

    #[test]
    fn a_scenario_is_repeated_after_those_that_it_builds_on() {
        let selection = Selection { up_to: vec!["process_is_killed".into()], ..Selection::default() };
        let installation =
            ["operator_waits_for_the_crd", "operator_is_installed_by_helm", "invalid_specs_are_rejected"];
        let track = ["room_becomes_ready", "admin_port_is_closed_to_other_pods", "process_is_killed"];
        assert_eq!(names(&selection), [installation, track].concat());
    }
}
