//! Checks that run the built binaries or test the Helm charts.

use std::{
    ffi::OsStr,
    fs,
    path::{self, Path},
};

use anyhow::{Context, Result};

use super::{as_root, packages, run_generate, sources, tools::Tools};
use crate::{
    build::{self, Binaries},
    cmd::{Cmd, target_dir},
    faults,
    requirements::GO,
    runner::{FailedTests, LONG_TIMEOUT, Runner, SHORT_TIMEOUT},
};

pub(super) fn generated_files(runner: &Runner) -> Result<()> {
    runner.run("generated files", SHORT_TIMEOUT, || run_generate(true))
}

pub(super) fn charts(runner: &Runner, tools: &Tools) -> Result<()> {
    packages::run_or_skip(&[GO.package], runner, "charts", LONG_TIMEOUT, || {
        tools.with_go()?.add_to_env(Cmd::new("charts/testing/run"))?.run()
    })
}

/// Runs the web client's browser tests. `selection_args` are passed to the test script to select the
/// scenarios.
pub(super) fn run_browser_tests(runner: &Runner, selection_args: &[&str]) -> Result<()> {
    let mut needed = [packages::JAVASCRIPT, &["chromium"]].concat();
    if selection_args == ["--tier", "extended"] {
        needed.extend(packages::EXTENDED_BROWSER_TESTS);
    }
    packages::run_or_skip(&needed, runner, "the web client in a browser", LONG_TIMEOUT, || {
        sources::install_npm_packages("dev/e2e/page")?;
        let script = Cmd::new("node").args(["dev/e2e/page/run.mjs", "--chat-node"]);
        let script = script.args([build::debug_binary_path("chat-node")]).args(selection_args);
        with_failed_test_names("browser", |file| script.args(["--failures".as_ref(), file.as_os_str()]).run())
    })
}

/// Runs the end-to-end tests in a cluster. `selection_args` are passed to the `e2e` binary to select the
/// scenarios.
pub(super) fn run_cluster_tests(runner: &Runner, tools: &Tools, selection_args: &[&str]) -> Result<()> {
    as_root::run_or_skip(runner, "end-to-end tests in a cluster", LONG_TIMEOUT, || {
        with_failed_test_names("cluster", |file| {
            let mut arguments: Vec<_> = selection_args.iter().map(OsStr::new).collect();
            arguments.extend(["--failures".as_ref(), file.as_os_str()]);
            as_root::run_e2e_tests(tools, &Binaries::debug_paths(), &arguments)
        })
    })
}

pub(super) fn experiment(runner: &Runner) -> Result<()> {
    let needed = [packages::PYTHON, &["redis-tools"]].concat();
    packages::run_or_skip(&needed, runner, "an autoscaling experiment", SHORT_TIMEOUT, || {
        Cmd::new(build::debug_binary_path("chatctl"))
            .args(["experiment", "run", "operator/chatctl/tests/short.yaml", "--out"])
            .args([target_dir().join("experiment")])
            .run()
    })
}

pub(super) fn store_faults(runner: &Runner, tools: &Tools) -> Result<()> {
    for store in faults::STORES {
        let round = || tools.add_to_env(faults::store_faults_command(store, false))?.run();
        packages::run_or_skip(
            &[packages::package_for_store(store)],
            runner,
            &format!("fault injection tests for {store}"),
            SHORT_TIMEOUT,
            round,
        )?;
    }
    Ok(())
}

/// Calls `run` and attaches the names of the failed tests to its error.
///
/// `run` receives the path of an empty file. The test suite must write one failed test name per line to that
/// file.
fn with_failed_test_names(suite: &str, run: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    let file = path::absolute(target_dir().join(format!("failed-{suite}-tests.txt")))?;
    fs::write(&file, "").with_context(|| format!("cannot write {}", file.display()))?;
    run(&file).map_err(|error| {
        let names = fs::read_to_string(&file).unwrap_or_default();
        FailedTests::attach_to(error, names.lines().map(str::to_owned).collect())
    })
}
