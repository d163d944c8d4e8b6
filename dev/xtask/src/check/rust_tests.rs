//! Selects the Rust tests of each tier, and runs them with cargo-nextest.
//!
//! The selections are [filtersets](https://nexte.st/docs/filtersets/). `.config/nextest.toml` sets the
//! timeouts, and reserves cores for CPU-intensive tests.

use std::{collections::BTreeSet, fs, thread};

use anyhow::Result;

use super::{
    packages,
    tools::{Tools, install_webhook_senders},
};
use crate::{
    cmd::Cmd,
    runner::{FailedTests, LONG_TIMEOUT, Runner, SHORT_TIMEOUT},
};

/// The cargo-nextest filterset for tests that start real chat node or store processes.
const REAL_PROCESS_FILTERSET: &str = "binary_id(chat-node::server) | binary(store) | binary_id(bench::bench)";

/// The cargo-nextest filterset for the autoscaler's property tests, which simulate about a year of load.
///
/// They run with `--extended`, and with `--changed` after a change to the autoscaler or the simulated room.
const AUTOSCALER_PROPERTIES_FILTERSET: &str = "binary_id(elasticity::autoscaler)";

/// Name prefixes of the `chat-node::server` tests that a plain `cargo xtask test` runs.
///
/// They cover every listener, failover of stateful and stateless rooms, backups, and compatibility with
/// earlier releases. The JetStream tests run only with `--extended`, because nats-server has to be compiled.
const STANDARD_SERVER_TEST_PREFIXES: [&str; 26] = [
    "accounts::",
    "admin::",
    "backup::encryption::each_private_key_opens_a_backup",
    "client::",
    "cluster::no_message_is_lost_when_a_leader_is_killed",
    "cluster::without_quorum_the_room_is_read_only",
    "control::",
    "files::requests::",
    "hooks::requests::",
    "http::",
    "lifecycle::",
    "messaging::",
    "push::recipients::an_offline_account_gets_only_the_messages_that_notify_it",
    "push::recipients::nothing_is_pushed_that_the_account_may_not_read",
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

/// The cargo-nextest filterset for in-process tests that are too slow for `--changed`.
const SLOW_FILTERSET: &str = "test(/^seeds::/) | package(operator) & test(/::histories::|history_converges/)";

/// The cargo-nextest filterset for tests of repository conventions, such as valid paths in module comments.
/// Any change can break these tests.
const REPOSITORY_RULES_FILTERSET: &str = "package(xtask) & test(/^check::tests::(layout|map)::/)";

/// Number of tests to run concurrently per CPU core. Most tests with real chat nodes spend more time waiting
/// than computing.
///
/// `threads-required` in `.config/nextest.toml` uses the same number to reserve a whole core.
const TEST_SLOTS_PER_CORE: usize = 4;

/// Path of the JUnit report that `.config/nextest.toml` enables.
const JUNIT_REPORT_PATH: &str = "target/nextest/default/junit.xml";

/// A selection of the workspace's tests.
pub(super) enum TestSelection {
    /// The fast tests of the given packages and their reverse dependencies.
    Fast(BTreeSet<String>),
    Standard,
    /// All tests that are not in [`Self::Standard`].
    Extended,
    /// The tests whose names contain any of the given strings. An empty list selects all tests.
    Named(Vec<String>),
}

impl TestSelection {
    fn filterset(&self) -> String {
        let standard =
            format!("binary_id(chat-node::server) & test(/^({})/)", STANDARD_SERVER_TEST_PREFIXES.join("|"));
        let extended =
            format!("({REAL_PROCESS_FILTERSET} | {AUTOSCALER_PROPERTIES_FILTERSET}) - ({standard})");
        match self {
            Self::Fast(packages) => {
                let affected: Vec<_> = packages.iter().map(|package| format!("rdeps({package})")).collect();
                format!(
                    "(({}) - ({REAL_PROCESS_FILTERSET}) - ({SLOW_FILTERSET})) | ({REPOSITORY_RULES_FILTERSET})",
                    affected.join(" | ")
                )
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

pub(super) fn run(runner: &Runner, tools: &Tools, tests: &TestSelection) -> Result<()> {
    runner.run("Rust tests", LONG_TIMEOUT, || {
        let slots = thread::available_parallelism()?.get() * TEST_SLOTS_PER_CORE;
        let mut nextest =
            tools.nextest_command()?.args(["--workspace", "--test-threads", &slots.to_string()]);
        let mut filterset = packages::without_missing_packages(runner, &tests.filterset());
        if matches!(tests, TestSelection::Extended | TestSelection::Named(_)) {
            filterset = packages::without_missing_privileges(runner, &filterset);
            if packages::require_packages(runner, packages::WEBHOOK_SENDER_TESTS, packages::PIP) {
                nextest = nextest.env("PYTHONPATH", install_webhook_senders()?);
            }
        }
        let nextest = nextest.args(["--filterset", &filterset]);
        // Remove the previous run's report, so that its failures are not attributed to this run.
        drop(fs::remove_file(JUNIT_REPORT_PATH));
        let outcome = nextest.env("SIMULATION_SEEDS", "200").args(["--"]).args(tools.skip_args()).run();
        outcome.map_err(|error| {
            FailedTests::attach_to(
                error,
                parse_failed_tests(&fs::read_to_string(JUNIT_REPORT_PATH).unwrap_or_default()),
            )
        })
    })
}

/// Runs the doctests with `cargo test`, because cargo-nextest does not support them.
pub(super) fn run_doc_tests(runner: &Runner) -> Result<()> {
    runner.run("doctests", SHORT_TIMEOUT, || {
        Cmd::cargo().args(["test", "--workspace", "--doc", "--quiet"]).run()
    })
}

/// Returns the names of the tests that failed or timed out, from a JUnit report.
pub(super) fn parse_failed_tests(report: &str) -> Vec<String> {
    let cases = report.split("<testcase name=\"").skip(1);
    let failed = cases.filter(|case| case.contains("<failure") || case.contains("<error"));
    failed.filter_map(|case| case.split('"').next()).map(str::to_owned).collect()
}
