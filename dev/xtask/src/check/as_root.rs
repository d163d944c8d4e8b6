//! Tests that need root because they create namespaces, cgroups and mounts. They are skipped if root is
//! unavailable.
//!
//! `devcluster` and `e2e` run as the user, and call sudo themselves.

use std::{ffi::OsStr, path::Path, time::Duration};

use anyhow::Result;
use host::root;

use super::tools::Tools;
use crate::{
    build::{self, Programs},
    faults,
    parts::{LONG, Parts, SHORT},
    requirements,
    step::Step,
};

/// Downloads or builds the Kubernetes binaries before the cluster tests need them. Does nothing without root.
pub(super) fn get_kubernetes(runner: &Parts) -> Result<()> {
    if !root::is_granted() {
        return Ok(());
    }
    runner.run("Kubernetes binaries", LONG, || devcluster(&["build"]))
}

/// Compiles metrics-server before the cluster tests need it. Does nothing without root.
pub(super) fn get_metrics_server(runner: &Parts) -> Result<()> {
    if !root::is_granted() {
        return Ok(());
    }
    runner.run("metrics-server", LONG, || devcluster(&["build", "--metrics-server"]))
}

pub(super) fn scenarios(
    runner: &Parts,
    title: &str,
    tools: &Tools,
    binaries: &Programs,
    arguments: &[&str],
) -> Result<()> {
    run(runner, title, LONG, || end_to_end(tools, binaries, arguments))
}

pub(super) fn self_test(runner: &Parts) -> Result<()> {
    get_metrics_server(runner)?;
    run(runner, "the development cluster's own test", SHORT, || devcluster(&["self-test"]))
}

pub(super) fn store_faults(runner: &Parts, tools: &Tools, store: &str) -> Result<()> {
    run(runner, &format!("all fault injection tests for {store}"), LONG, || {
        tools.add_to(faults::round(store, true))?.elevated().run()
    })
}

/// Tests a very large message history, first with Raft and then with PostgreSQL.
///
/// `bench` is the path of the release build of the benchmark binary. `chat-node` must be in the same directory.
pub(super) fn test_long_history(runner: &Parts, bench: &Path) -> Result<()> {
    for (backend, store_args) in [("on Raft", &[][..]), ("in PostgreSQL", &["--store", "postgres"])] {
        let measure = || Step::new(bench).args(["history", "--check"]).args(store_args).elevated().run();
        run(runner, &format!("a long history {backend}"), LONG, measure)?;
    }
    Ok(())
}

/// Runs the end-to-end tests in a new cluster, then deletes the cluster. `arguments` are passed to the `e2e`
/// binary.
pub(super) fn end_to_end<S: AsRef<OsStr>>(tools: &Tools, binaries: &Programs, arguments: &[S]) -> Result<()> {
    let store = requirements::store()?;
    // `current_exe` would not work, because building the tests has replaced this process's executable.
    let xtask = build::program("xtask");
    // The scenarios need an empty cluster. Remove any cluster left by `xtask up` or by a killed run.
    devcluster(&["down"])?;
    let test_result = tools
        .add_to(Step::new(build::program("e2e")))?
        .args([OsStr::new("--operator"), binaries.operator.as_os_str()])
        .args([OsStr::new("--chat-node"), binaries.chat_node.as_os_str()])
        .args([OsStr::new("--store"), store.as_os_str()])
        .args([OsStr::new("--devcluster"), build::program("devcluster").as_os_str()])
        .args([OsStr::new("--xtask"), xtask.as_os_str()])
        .args(arguments)
        .run();
    // Remove the cluster even if the tests failed.
    let cleanup_result = devcluster(&["down"]);
    test_result.and(cleanup_result)
}

/// Returns whether root privileges are available. If not, records `tests` as skipped.
pub(super) fn is_there_for(runner: &Parts, tests: &str) -> bool {
    root::obtain("for this").inspect_err(|error| runner.leave_out(tests, &error.to_string())).is_ok()
}

/// Runs a test step that needs root, or records it as skipped if root is unavailable.
pub(super) fn run(
    runner: &Parts,
    title: &str,
    timeout: Duration,
    step: impl FnOnce() -> Result<()>,
) -> Result<()> {
    if is_there_for(runner, title) { runner.run(title, timeout, step) } else { Ok(()) }
}

fn devcluster(arguments: &[&str]) -> Result<()> {
    Step::new(build::program("devcluster")).args(arguments).run()
}
