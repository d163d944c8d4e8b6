//! Model-based test of permissions. It runs random steps against the session layer and the state machines,
//! and compares the results with a model of `docs/chat/permissions.md`.
//!
//! - `model/`: the rules.
//! - `steps.rs`, `generator/`: the possible steps, and their generation from a seed.
//! - `clients/`: sends the steps as IRC commands.
//! - `run.rs`, `checks/`: the comparison after each step.
//! - `coverage.rs`: the cases that the runs must include.
//! - `outdated_nodes.rs`: runs in which the nodes have different files.
//! - `report.rs`: shrinks a failing run and describes it.
//!
//! Long runs mix many users and channels, and check a sample after each step. Short runs (*stories*) grant and revoke the
//! rights of one account, and check every way of reading after each step.
//!
//! `RIGHTS_SEEDS=500` runs 500 seeds, and `RIGHTS_SEEDS=17..18` runs only seed 17.

mod checks;
mod clients;
mod coverage;
mod generator;
mod model;
mod outdated_nodes;
mod report;
mod run;
mod steps;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use self::{
    generator::{Focus, StepGenerator, Story, display_name_step},
    run::{Run, Setup, Violation},
    steps::Step,
};

const SEEDS_ENV_VAR: &str = "RIGHTS_SEEDS";
/// The seeds of a plain `cargo test`. They cover one and four shards, and a feature level upgrade.
const DEFAULT_SEEDS: Range<u64> = 10..14;
/// Minimum number of seeds at which the test also checks that every rule was exercised. `cargo xtask test` runs
/// this many.
const MIN_SEEDS_FOR_COVERAGE: u64 = 44;
/// Seeds whose stories are always tested, because they contain rare situations:
///
/// - 45: A user loses its account to a managed account, is invited as a guest, and joins.
/// - 108: A device subscribes to pushes while it shares a nick with a device whose address is then banned.
/// - 188: A server operator's account is locked while the operator is in a channel for which it has an invite exception.
/// - 198: An exception for an account name is set again after a managed account has taken over the name.
/// - 368, 493: A member loses the rank that admitted it, and is disconnected at the same time.
const REGRESSION_STORY_SEEDS: [u64; 6] = [45, 108, 188, 198, 368, 493];
const STORIES_PER_SEED: u64 = 8;
const SCENES_PER_RUN: usize = 400;
const SCENES_PER_DISPLAY_NAME: usize = 10;
const SCENES_BEFORE_UPGRADE: usize = 80;

#[test]
fn joins_and_reads_match_the_permission_model() {
    let (mut results, mut most_presences) = (Results::default(), 0);
    for seed in seeds() {
        let mut run = Run::new(Setup {
            shards: shards(seed),
            awaits_upgrade: seed % 5 == 3,
            watched_channel: None,
            has_revisions: false,
        });
        let result = run_seed(&mut run, seed, &mut most_presences);
        results.add(seed, run, result);
    }
    results.assert_success(coverage::joins_and_reads());
    assert!(
        !checks_coverage() || most_presences >= 200,
        "no account connected more than {most_presences} times"
    );
}

#[test]
fn every_right_ends_with_its_source() {
    let mut results = Results::default();
    for seed in seeds().chain(REGRESSION_STORY_SEEDS).collect::<BTreeSet<_>>() {
        for number in seed * STORIES_PER_SEED..(seed + 1) * STORIES_PER_SEED {
            let mut story = Story::new(number);
            let mut run = Run::new(Setup {
                shards: shards(seed),
                awaits_upgrade: false,
                watched_channel: Some(story.channel),
                has_revisions: false,
            });
            let result = run_story(&mut run, &mut story);
            results.add(seed, run, result);
        }
    }
    results.assert_success(coverage::revocations());
}

#[derive(Default)]
struct Results {
    /// For each violated rule, the failing seeds and the report of the first.
    failures: BTreeMap<&'static str, (Vec<u64>, String)>,
    covered: BTreeSet<String>,
}

impl Results {
    fn add(&mut self, seed: u64, mut run: Run, result: Result<(), Violation>) {
        self.covered.append(&mut run.decisive);
        if let Err(violation) = result {
            let failure = self.failures.entry(violation.rule);
            failure.or_insert_with(|| (Vec::new(), report::describe(run, violation))).0.push(seed);
        }
    }

    fn assert_success(&self, mut required_cases: Vec<String>) {
        let reports = self.failures.iter().map(|(rule, (seeds, first))| {
            format!(
                "\n\n\"{rule}\" fails with the seeds {seeds:?}. {SEEDS_ENV_VAR}={}..{}: {first}",
                seeds[0],
                seeds[0] + 1
            )
        });
        assert!(self.failures.is_empty(), "{}", reports.collect::<String>());
        required_cases.retain(|case| checks_coverage() && !self.covered.contains(case));
        assert!(required_cases.is_empty(), "these cases never occurred: {required_cases:#?}");
    }
}

fn checks_coverage() -> bool {
    seeds().count() as u64 >= MIN_SEEDS_FOR_COVERAGE
}

fn shards(seed: u64) -> u16 {
    if seed.is_multiple_of(2) { 1 } else { 4 }
}

fn seeds() -> Range<u64> {
    let Ok(text) = std::env::var(SEEDS_ENV_VAR) else { return DEFAULT_SEEDS };
    let number =
        |part: &str| part.parse().unwrap_or_else(|_| panic!("{SEEDS_ENV_VAR}={text} is no number or range"));
    let (first, end) = text.split_once("..").unwrap_or(("0", &text));
    number(first)..number(end)
}

fn run_seed(run: &mut Run, seed: u64, most_presences: &mut usize) -> Result<(), Violation> {
    let take = |run: &mut Run, steps: Vec<Step>| {
        steps.into_iter().try_for_each(|step| run.execute_and_check_history(step))
    };
    let focus = match seed % 24 {
        0 | 3 => Focus::ManyPresences,
        1..12 => Focus::Everything,
        _ => Focus::Joining,
    };
    let mut choice = StepGenerator::new(seed, focus);
    for scene in 0..SCENES_PER_RUN {
        if scene == SCENES_BEFORE_UPGRADE {
            run.execute_and_check_history(Step::Upgrade)?;
        }
        if focus == Focus::ManyPresences && scene % 5 < 3 {
            take(run, choice.regular_user_steps(&run.model))?;
        }
        if scene.is_multiple_of(SCENES_PER_DISPLAY_NAME) {
            take(run, display_name_step(&run.model, scene / SCENES_PER_DISPLAY_NAME).into_iter().collect())?;
        }
        take(run, choice.scene(&run.model))?;
    }
    *most_presences =
        run.model.accounts.values().map(|account| account.presences).fold(*most_presences, usize::max);
    for steps in choice.final_steps(&run.model) {
        take(run, steps)?;
        run.read_all()?;
    }
    Ok(())
}

fn run_story(run: &mut Run, story: &mut Story) -> Result<(), Violation> {
    while let Some(steps) = story.next_scene(&run.model) {
        steps.into_iter().try_for_each(|step| run.execute_and_check_history(step))?;
    }
    run.read_all()
}
