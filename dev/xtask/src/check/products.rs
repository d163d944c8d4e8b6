//! Checks that run the built binaries or test the Helm charts.

use std::{
    ffi::OsStr,
    fs,
    path::{self, Path},
};

use anyhow::{Context, Result};

use super::{as_root, packages, run_generate, sources, tools::Tools};
use crate::{
    build::{self, Programs},
    faults,
    parts::{FailedTests, LONG, Parts, SHORT},
    requirements::GO,
    step::{Step, target_dir},
};

pub(super) fn generated_files(runner: &Parts) -> Result<()> {
    runner.run("generated files", SHORT, || run_generate(true))
}

pub(super) fn charts(runner: &Parts, tools: &Tools) -> Result<()> {
    packages::run_with(&[GO.package], runner, "charts", LONG, || {
        tools.with_go()?.add_to(Step::new("charts/testing/run"))?.run()
    })
}

/// Runs the web client's browser tests. `selection_args` are passed to the test script to select the
/// scenarios.
pub(super) fn browser(runner: &Parts, selection_args: &[&str]) -> Result<()> {
    let needed = [packages::JAVASCRIPT, &["chromium"]].concat();
    packages::run_with(&needed, runner, "the web client in a browser", LONG, || {
        sources::install_npm_packages("dev/e2e/page")?;
        let script = Step::new("node").args(["dev/e2e/page/run.mjs", "--chat-node"]);
        let script = script.args([build::program("chat-node")]).args(selection_args);
        with_list_of_failures("browser", |file| script.args(["--failures".as_ref(), file.as_os_str()]).run())
    })
}

/// Runs the end-to-end tests in a cluster. `selection_args` are passed to the `e2e` binary to select the
/// scenarios.
pub(super) fn cluster(runner: &Parts, tools: &Tools, selection_args: &[&str]) -> Result<()> {
    as_root::run(runner, "end-to-end tests in a cluster", LONG, || {
        with_list_of_failures("cluster", |file| {
            let mut arguments: Vec<_> = selection_args.iter().map(OsStr::new).collect();
            arguments.extend(["--failures".as_ref(), file.as_os_str()]);
            as_root::end_to_end(tools, &Programs::debug(), &arguments)
        })
    })
}

pub(super) fn experiment(runner: &Parts) -> Result<()> {
    let needed = [packages::PYTHON, &["redis-tools"]].concat();
    packages::run_with(&needed, runner, "an autoscaling experiment", SHORT, || {
        Step::new(build::program("chatctl"))
            .args(["experiment", "run", "operator/chatctl/tests/short.yaml", "--out"])
            .args([target_dir().join("experiment")])
            .run()
    })
}

pub(super) fn store_faults(runner: &Parts, tools: &Tools) -> Result<()> {
    for store in faults::STORES {
        let round = || tools.add_to(faults::round(store, false))?.run();
        packages::run_with(
            &[packages::of_store(store)],
            runner,
            &format!("fault injection tests for {store}"),
            SHORT,
            round,
        )?;
    }
    Ok(())
}

/// Calls `run` and attaches the names of the failed tests to its error.
///
/// `run` receives the path of an empty file. The test suite must write one failed test name per line to that
/// file.
fn with_list_of_failures(suite: &str, run: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    let file = path::absolute(target_dir().join(format!("failed-{suite}-tests.txt")))?;
    fs::write(&file, "").with_context(|| format!("cannot write {}", file.display()))?;
    run(&file).map_err(|error| {
        let names = fs::read_to_string(&file).unwrap_or_default();
        FailedTests::add_to(error, names.lines().map(str::to_owned).collect())
    })
}
