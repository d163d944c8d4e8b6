//! Checks that the simulation catches every known bug.
#![cfg(feature = "mutations")]

use chat_simulation::injected_bugs::{ALL, MAX_SEEDS};

/// Environment variable that limits the test to the known bugs whose names contain its value.
const BUG_FILTER_VAR: &str = "SIMULATION_BUG";

#[test]
fn every_mutation_is_caught() {
    let only = std::env::var(BUG_FILTER_VAR).unwrap_or_default();
    for known in ALL.iter().filter(|known| known.name.contains(&only)) {
        for (rooms, caught) in known.first_failing_runs() {
            assert!(caught.is_some(), "{} survives {MAX_SEEDS} seeds in rooms of {rooms}", known.name);
        }
    }
}
