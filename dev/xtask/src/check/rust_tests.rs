//! Selects the Rust tests of each tier, and runs them with cargo-nextest.
//!
//! The selections are [filtersets](https://nexte.st/docs/filtersets/). `.config/nextest.toml` has the time limits, and
//! reserves cores for the tests that compute heavily.

use std::{collections::BTreeSet, fs, thread};

use anyhow::Result;

use super::{packages, tools::Tools};
use crate::{
    parts::{FailedTests, LONG, Parts, SHORT},
    step::Step,
};

/// Tests that start real chat nodes or stores.
const REAL_PROCESSES: &str = "binary_id(chat-node::server) | binary(store) | binary_id(bench::bench)";

/// Name prefixes of the `chat-node::server` tests in the standard tier. They cover every listener, failover in both
/// modes, backups, and compatibility with releases. JetStream is left to the extended tier, because its server has to be
/// compiled.
const STANDARD_REAL_PROCESSES: [&str; 22] = [
    "accounts::",
    "admin::",
    "backup::encryption::each_private_key_opens_a_backup",
    "client::",
    "cluster::no_message_is_lost_when_a_leader_is_killed",
    "cluster::without_quorum_the_room_is_read_only",
    "control::",
    "http::",
    "lifecycle::",
    "messaging::",
    "released_data::data_of_a_released_local_node_is_complete",
    "released_data::data_of_released_raft_nodes_is_complete",
    "released_data::replaying_a_released_log_gives_the_same_states",
    "released_interfaces::",
    "reload::",
    "startup::",
    "store::postgres::a_client_resumes_on_another_node_after_its_own_was_killed",
    "store::postgres::a_store_restart_loses_nothing_and_keeps_connections",
    "store::valkey::a_client_resumes_on_another_node_after_its_own_was_killed",
    "store::valkey::a_store_restart_loses_nothing_and_keeps_connections",
    "tls::",
    "websocket::",
];

/// Tests without real processes that take too long for `--changed`.
const SLOW: &str = "test(/^seeds::/) | package(operator) & test(/::histories::|history_converges/)";

/// Tests of the repository's rules, such as those of paths in module comments. Any change may break them.
const REPOSITORY_RULES: &str = "package(xtask) & test(/^check::tests::(layout|map)::/)";

/// cargo-nextest runs this many tests for each core, since most tests of real nodes wait longer than they compute.
/// `threads-required` in `.config/nextest.toml` uses the same number to reserve a core.
const TEST_SLOTS_PER_CORE: usize = 4;

/// The report that `.config/nextest.toml` asks for.
const JUNIT_REPORT: &str = "target/nextest/default/junit.xml";

/// A selection of the workspace's tests.
pub(super) enum RustTests {
    /// The fast tests of these packages, and of the packages that depend on them.
    Fast(BTreeSet<String>),
    Standard,
    /// All tests that are not in [`Self::Standard`].
    Extended,
    /// The tests whose names contain any of these texts, or all tests if there is none.
    Named(Vec<String>),
}

impl RustTests {
    fn filterset(&self) -> String {
        let standard =
            format!("binary_id(chat-node::server) & test(/^({})/)", STANDARD_REAL_PROCESSES.join("|"));
        let extended = format!("({REAL_PROCESSES}) - ({standard})");
        match self {
            Self::Fast(packages) => {
                let affected: Vec<_> = packages.iter().map(|package| format!("rdeps({package})")).collect();
                format!("(({}) - ({REAL_PROCESSES}) - ({SLOW})) | ({REPOSITORY_RULES})", affected.join(" | "))
            }
            Self::Standard => format!("not ({extended})"),
            Self::Extended => extended,
            Self::Named(names) if names.is_empty() => "all()".to_owned(),
            Self::Named(names) => {
                names.iter().map(|name| format!("test(~{name})")).collect::<Vec<_>>().join(" | ")
            }
        }
    }
}

pub(super) fn run(parts: &Parts, tools: &Tools, tests: &RustTests) -> Result<()> {
    parts.run("Rust tests", LONG, || {
        let slots = thread::available_parallelism()?.get() * TEST_SLOTS_PER_CORE;
        let nextest = tools.nextest()?.args(["--workspace", "--test-threads", &slots.to_string()]);
        let mut filterset = packages::without_missing_packages(parts, &tests.filterset());
        if matches!(tests, RustTests::Extended | RustTests::Named(_)) {
            filterset = packages::without_missing_privileges(parts, &filterset);
        }
        let nextest = nextest.args(["--filterset", &filterset]);
        // A report of an earlier run would name the wrong tests.
        drop(fs::remove_file(JUNIT_REPORT));
        let outcome = nextest.env("SIMULATION_SEEDS", "200").args(["--"]).args(tools.skipped_tests()).run();
        outcome.map_err(|error| {
            FailedTests::add_to(error, failed_tests(&fs::read_to_string(JUNIT_REPORT).unwrap_or_default()))
        })
    })
}

/// Runs the examples in doc comments, which cargo-nextest does not support.
pub(super) fn run_doc_tests(parts: &Parts) -> Result<()> {
    parts.run("examples in comments", SHORT, || {
        Step::cargo().args(["test", "--workspace", "--doc", "--quiet"]).run()
    })
}

/// Returns the names of the tests that failed or timed out, from a JUnit report.
pub(super) fn failed_tests(report: &str) -> Vec<String> {
    let cases = report.split("<testcase name=\"").skip(1);
    let failed = cases.filter(|case| case.contains("<failure") || case.contains("<error"));
    failed.filter_map(|case| case.split('"').next()).map(str::to_owned).collect()
}
