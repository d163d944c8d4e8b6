//! Checks that the simulation catches every known bug.
#![cfg(feature = "mutations")]

use chat_simulation::injected_bugs::{ALL, InjectedBugCase, MAX_SEEDS};

use crate::parallel::map_on_all_cores;

/// Environment variable that limits the test to the known bugs whose names contain its value.
const BUG_FILTER_VAR: &str = "SIMULATION_BUG";

/// Returns a description of each kind of room in which no seed catches `bug`.
fn find_misses(bug: &InjectedBugCase) -> Vec<String> {
    let mut misses = Vec::new();
    for (rooms, failing_run) in bug.first_failing_runs() {
        match failing_run {
            Some(report) => println!("{} in rooms of {rooms}: caught by seed {}", bug.name, report.seed),
            None => misses.push(format!("{} in rooms of {rooms}", bug.name)),
        }
    }
    misses
}

#[test]
fn every_mutation_is_caught() {
    let filter = std::env::var(BUG_FILTER_VAR).unwrap_or_default();
    let bugs: Vec<_> = ALL.iter().copied().filter(|bug| bug.name.contains(&filter)).collect();
    assert!(!bugs.is_empty(), "no known bug has {filter:?} in its name; change or unset {BUG_FILTER_VAR}");
    let misses = map_on_all_cores(&bugs, find_misses).concat();
    assert!(misses.is_empty(), "these bugs survive {MAX_SEEDS} seeds:\n{}", misses.join("\n"));
}
