//! `chat-simulation`: runs seeds and reports those that violate an invariant.

use std::{collections::BTreeMap, process::ExitCode};

use chat_simulation::{Counts, Report, RoomKind, run};

const USAGE: &str = "usage:
  chat-simulation --seed N [--trace]     run one seed; --trace prints every event
  chat-simulation --seeds COUNT [--from N] [--only alone|replicated|split|shared|lossy]
                                         run COUNT seeds, starting at N (default: 0); --only selects a room kind:
                                           alone       a single node (2 of 8 seeds)
                                           replicated  nodes that replicate the log with Raft (1.5 of 8)
                                           split       replicated, with split history (0.5 of 8)
                                           shared      nodes on a shared store (3 of 8)
                                           lossy       nodes on a shared store that loses commands (1 of 8)
  chat-simulation --mutations [WORDS]    reintroduce each known bug, or only those whose name contains WORDS,
                                         and print the seed that catches it (needs feature `mutations`)";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let mut arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let mut only = None;
    if let [.., "--only", name] = arguments[..] {
        only = RoomKind::from_cli_name(name);
        if only.is_none() {
            eprintln!("unknown kind of room: {name:?}\n{USAGE}");
            return ExitCode::from(2);
        }
        arguments.truncate(arguments.len() - 2);
    }
    match arguments[..] {
        ["--seed", seed] => run_one(seed, false),
        ["--seed", seed, "--trace"] => run_one(seed, true),
        ["--seeds", count] => run_many(count, "0", only),
        ["--seeds", count, "--from", from] => run_many(count, from, only),
        #[cfg(feature = "mutations")]
        ["--mutations"] => run_mutations(""),
        #[cfg(feature = "mutations")]
        ["--mutations", words] => run_mutations(words),
        _ => {
            eprintln!("{USAGE}");
            ExitCode::from(2)
        }
    }
}

#[cfg(feature = "mutations")]
fn run_mutations(words: &str) -> ExitCode {
    use chat_simulation::injected_bugs::{ALL, MAX_SEEDS};

    std::panic::set_hook(Box::new(|_| {}));
    println!("| mutation | rooms of | first seed | caught by |\n|---|---|---|---|");
    let mut survivors = 0;
    for known in ALL.iter().filter(|known| known.name.contains(words)) {
        for (rooms, caught) in known.first_failing_runs() {
            match caught {
                Some(Report { seed, violation: Some(violation), .. }) => {
                    println!("| {} | {rooms} | {seed} | {} |", known.name, violation.checker);
                }
                _ => {
                    survivors += 1;
                    println!("| {} | {rooms} | none in {MAX_SEEDS} | **nothing** |", known.name);
                }
            }
        }
    }
    if survivors == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn run_one(seed: &str, trace: bool) -> ExitCode {
    let Ok(seed) = seed.parse() else {
        eprintln!("invalid seed {seed:?}: expected a non-negative integer");
        return ExitCode::from(2);
    };
    let report = run(seed, trace);
    println!("seed {seed}: trace {:016x}, {:?}", report.trace_hash, report.counts);
    print_result(&report)
}

fn run_many(count: &str, from: &str, only: Option<RoomKind>) -> ExitCode {
    let (Ok(count), Ok(from)) = (count.parse::<u64>(), from.parse::<u64>()) else {
        eprintln!("{USAGE}");
        return ExitCode::from(2);
    };
    std::panic::set_hook(Box::new(|_| {}));
    let mut failed = 0;
    let mut rooms: BTreeMap<&str, (u64, Counts)> = BTreeMap::new();
    let wanted = |seed: &u64| only.is_none_or(|room| RoomKind::from_seed(*seed) == room);
    for seed in (from..).filter(wanted).take(usize::try_from(count).unwrap_or(usize::MAX)) {
        let report = run(seed, false);
        let (runs, counts) = rooms.entry(report.room.name()).or_default();
        *runs += 1;
        *counts += report.counts;
        if let Some(violation) = &report.violation {
            failed += 1;
            println!("seed {seed}: {violation}");
        }
    }
    for (room, (runs, counts)) in rooms {
        println!("{runs} rooms of {room}: {counts:?}");
    }
    println!("{count} seeds, {failed} with a violation");
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn print_result(report: &Report) -> ExitCode {
    match &report.violation {
        None => {
            println!("no violation");
            ExitCode::SUCCESS
        }
        Some(violation) => {
            println!("{violation}");
            ExitCode::FAILURE
        }
    }
}
