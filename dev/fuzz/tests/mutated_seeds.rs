//! Runs every fuzz target on its seeds and on deterministic mutations of them.

#![cfg(debug_assertions)]

use std::{collections::BTreeSet, env, fs, panic};

use fuzz::{TARGETS, corpus};
use rand::{RngExt, SeedableRng, rngs::StdRng};

/// Maximum total size of the mutated inputs for one target.
const MAX_MUTATED_BYTES: usize = 200_000;
/// Maximum number of mutated inputs for one target.
const MAX_MUTATIONS: usize = 500;

#[test]
fn no_input_breaks_a_target() {
    let seed = env::var("FUZZ_SEED").map_or(1, |seed| seed.parse().expect("FUZZ_SEED is a number"));
    let words = corpus::dictionary();
    let mut failures = Vec::new();
    for target in TARGETS {
        let (seeds, mut random) = (target.seeds(), StdRng::seed_from_u64(seed));
        let mut bytes = 0;
        let mutations =
            (0..MAX_MUTATIONS).map(|_| mutate_random_seed(&seeds, &words, &mut random)).take_while(|input| {
                // Count at most 1000 bytes per input, so that a few long seeds do not exhaust the budget.
                bytes += input.len().min(1000);
                bytes <= MAX_MUTATED_BYTES
            });
        let mut inputs = seeds.iter().cloned().chain(mutations);
        if let Some(input) = inputs.find(|input| panic::catch_unwind(|| target.run(input)).is_err()) {
            failures.push(format!("dev/fuzz/corpus/{}.txt:\n{}", target.name, input.escape_ascii()));
        }
    }
    assert!(failures.is_empty(), "these inputs fail; add them to the corpus:\n{}", failures.join("\n"));
}

/// Corpus files and targets must match, because `cargo xtask fuzz` discovers the targets by listing the
/// files.
#[test]
fn every_corpus_has_a_target() {
    let files = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/corpus")).unwrap();
    let files: BTreeSet<_> = files.map(|file| file.unwrap().file_name().into_string().unwrap()).collect();
    assert_eq!(files, TARGETS.iter().map(|target| format!("{}.txt", target.name)).collect());
}

fn mutate_random_seed(seeds: &[Vec<u8>], words: &[Vec<u8>], random: &mut StdRng) -> Vec<u8> {
    let one_of =
        |inputs: &[Vec<u8>], random: &mut StdRng| inputs[random.random_range(0..inputs.len())].clone();
    let mut input = one_of(seeds, random);
    for _ in 0..random.random_range(1..=3) {
        let at = random.random_range(0..=input.len());
        let (removed, inserted) = match random.random_range(0..8) {
            0 => (input.len(), Vec::new()),
            1 => (random.random_range(1..8), Vec::new()),
            2 => (1, vec![random.random()]),
            3 => (1, vec![random.random_range(0..8)]),
            4 => (0, input[at..input.len().min(at + 2)].repeat(random.random_range(1..200))),
            5 => {
                let mut other = one_of(seeds, random);
                (input.len(), other.split_off(random.random_range(0..=other.len())))
            }
            _ => (random.random_range(0..=1), one_of(words, random)),
        };
        input.splice(at..input.len().min(at + removed), inserted);
    }
    input
}
