//! Checks that run the built binaries, or the charts.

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

pub(super) fn generated_files(parts: &Parts) -> Result<()> {
    parts.run("generated files", SHORT, || run_generate(true))
}

pub(super) fn charts(parts: &Parts, tools: &Tools) -> Result<()> {
    packages::run_with(&[GO.1], parts, "charts", LONG, || {
        tools.with_go()?.add_to(Step::new("charts/testing/run"))?.run()
    })
}

/// Runs the scenarios of the web client that these arguments of the runner select.
pub(super) fn browser(parts: &Parts, selection: &[&str]) -> Result<()> {
    let needed = [packages::JAVASCRIPT, &["chromium"]].concat();
    packages::run_with(&needed, parts, "the web client in a browser", LONG, || {
        sources::install_npm_packages("dev/e2e/page")?;
        let runner = Step::new("node").args(["dev/e2e/page/run.mjs", "--chat-node"]);
        let runner = runner.args([build::program("chat-node")]).args(selection);
        with_list_of_failures("browser", |file| runner.args(["--failures".as_ref(), file.as_os_str()]).run())
    })
}

/// Runs the scenarios in a cluster that these arguments of the runner select.
pub(super) fn cluster(parts: &Parts, tools: &Tools, selection: &[&str]) -> Result<()> {
    as_root::run(parts, "end-to-end tests in a cluster", LONG, || {
        with_list_of_failures("cluster", |file| {
            let mut arguments: Vec<_> = selection.iter().map(OsStr::new).collect();
            arguments.extend(["--failures".as_ref(), file.as_os_str()]);
            as_root::end_to_end(tools, &Programs::debug(), &arguments)
        })
    })
}

pub(super) fn experiment(parts: &Parts) -> Result<()> {
    let needed = [packages::PYTHON, &["redis-tools"]].concat();
    packages::run_with(&needed, parts, "an autoscaling experiment", SHORT, || {
        Step::new(build::program("chatctl"))
            .args(["experiment", "run", "operator/chatctl/tests/short.yaml", "--out"])
            .args([target_dir().join("experiment")])
            .run()
    })
}

pub(super) fn store_faults(parts: &Parts, tools: &Tools) -> Result<()> {
    for store in faults::STORES {
        let round = || tools.add_to(faults::round(store, false))?.run();
        packages::run_with(
            &[packages::of_store(store)],
            parts,
            &format!("faults of the store {store}"),
            SHORT,
            round,
        )?;
    }
    Ok(())
}

/// Calls `run` with the path of an empty file, into which a runner writes the names of its failed tests, one on each
/// line. Adds these names to the error.
fn with_list_of_failures(runner: &str, run: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    let file = path::absolute(target_dir().join(format!("failed-{runner}-tests.txt")))?;
    fs::write(&file, "").with_context(|| format!("cannot write {}", file.display()))?;
    run(&file).map_err(|error| {
        let names = fs::read_to_string(&file).unwrap_or_default();
        FailedTests::add_to(error, names.lines().map(str::to_owned).collect())
    })
}
