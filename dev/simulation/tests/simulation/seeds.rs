//! Runs the simulation with many seeds. No run may violate an invariant, and each seed must always produce
//! the same run.

use std::collections::BTreeSet;

use chat_simulation::{Counts, Report, RoomKind, run};

use crate::parallel::map_on_all_cores;

/// Environment variable that sets the number of seeds to run.
const SEED_COUNT_VAR: &str = "SIMULATION_SEEDS";

/// Number of seeds in a plain `cargo test`, in addition to [`REGRESSION_SEEDS`]. `cargo xtask test` runs 200.
const DEFAULT_SEED_COUNT: u64 = 4;

/// Minimum number of seeds at which the test also checks that every kind of fault has occurred.
const MIN_SEEDS_FOR_COVERAGE: u64 = 50;

/// Seeds that are always tested because they trigger rare situations:
///
/// - 90: In an idle shard, purged segments become due again while later segments still contain removed text.
/// - 191: The store loses a snapshot but no entries.
/// - 213: The last entry that a node read is compacted while the node is partitioned.
/// - 294: A member restarts from an old copy of its disk and contacts the leader that it had replaced.
/// - 436: A retried direct message is stored for two successive users of one account.
/// - 718: A Raft node has applied all entries while its worker is still fetching the last one.
/// - 1137: A delayed `NICK` from a client's previous connection closes its current connection.
/// - 1161: Clients queue up on a stalled node, and cause a storm of sign-ins.
/// - 1446: In a compressed block, an erased text appears as the prefix of another text.
/// - 1892: A restored backup lacks the departure of a user whom `NAMES` had already omitted.
const REGRESSION_SEEDS: [u64; 10] = [90, 191, 213, 294, 436, 718, 1137, 1161, 1446, 1892];

fn seed_count() -> u64 {
    match std::env::var(SEED_COUNT_VAR) {
        Ok(count) => {
            count.parse().unwrap_or_else(|_| panic!("{SEED_COUNT_VAR}={count} is not a whole number"))
        }
        Err(_) => DEFAULT_SEED_COUNT,
    }
}

#[test]
fn no_seed_violates_an_invariant() {
    let mut violations = Vec::new();
    let seeds: BTreeSet<u64> = (0..seed_count()).chain(REGRESSION_SEEDS).collect();
    let mut reports = map_on_all_cores(&Vec::from_iter(seeds), |seed| run(*seed, false));
    reports.sort_by_key(|report| report.seed);
    for report in &reports {
        let seed = report.seed;
        violations.extend(report.violation.as_ref().map(|violation| format!("seed {seed}: {violation}\n")));
    }
    assert!(
        violations.is_empty(),
        "{}replay one with: cargo run -p chat-simulation -- --seed N --trace",
        violations.concat()
    );
    if seed_count() >= MIN_SEEDS_FOR_COVERAGE {
        assert_all_events_occurred(&reports);
    }
}

fn assert_all_events_occurred(reports: &[Report]) {
    let mut all = Counts::default();
    for report in reports {
        all += report.counts;
    }
    let counts = [
        all.crashes,
        all.acknowledged,
        all.store_restarts,
        all.log_losses,
        all.drained,
        all.hints_received,
        all.hint_timeouts,
        all.tolerance_changes,
        all.disk_rollbacks,
        all.majority_writes,
        all.quiet_periods,
        all.erasures,
        all.chunks_damaged,
        all.history_transfers,
        all.hours_until_purged,
        all.burst_messages,
        all.archive_gaps,
        all.restored_messages,
    ];
    assert!(
        counts.iter().chain(&all.purged_messages).all(|count| *count > 0),
        "the seeds do not cover all expected events, because some of these counts are 0: {all:?}"
    );
    for room in [RoomKind::Replicated, RoomKind::SharedStore] {
        assert!(
            reports.iter().any(|report| report.room == room && report.counts.restores_across_failovers > 0),
            "no restore across a failover was compared in a room of {}",
            room.name()
        );
    }
}

#[test]
#[ignore = "slow"]
fn the_same_seed_gives_the_same_run() {
    for seed in [1, 2, 3, 6, 7, 10, 14, 38, 1000] {
        let (one, other) = (run(seed, false), run(seed, false));
        assert_eq!(one, other, "seed {seed}");
    }
    assert_ne!(run(1, false).trace_hash, run(2, false).trace_hash);
}
