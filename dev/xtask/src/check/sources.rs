//! Checks that need no product binary: formatting, lints and the JavaScript unit tests.

use std::{fs, path::PathBuf};

use anyhow::{Context, Result};

use super::{PUSH, packages, tools};
use crate::{
    parts::{LONG, Parts, SHORT},
    step::Step,
};

/// Directory of the npm project that lints and type-checks the JavaScript code.
const JAVASCRIPT: &str = "dev/javascript";

/// Directories that contain the JavaScript unit tests for `node --test`.
const NODE_TESTS: [&str; 2] = ["chat-node/web/tests", "dev/javascript/tests"];

const PYTHON_SOURCES: &str = "manifests/experiments";
const PYTHON_TESTS: &str = "chat-node/tests";

pub(super) fn formatting(runner: &Parts) -> Result<()> {
    runner.run("formatting", SHORT, || Step::cargo().args(["fmt", "--all", "--check"]).run())?;
    // The image push tool has its own lock file, which includes the versions of this workspace's crates.
    runner.run("the push tool's lock file", SHORT, || {
        Step::cargo().args(["update", "--workspace", "--locked", "--quiet", "--manifest-path", PUSH]).run()
    })
}

pub(super) fn clippy(runner: &Parts) -> Result<()> {
    runner.run("Clippy", LONG, || {
        Step::cargo()
            .args(["clippy", "--workspace", "--lib", "--bins", "--tests", "--", "--deny", "warnings"])
            .run()
    })
}

pub(super) fn javascript(runner: &Parts) -> Result<()> {
    packages::run_with(packages::JAVASCRIPT, runner, "lints and types of JavaScript", SHORT, || {
        install_npm_packages(JAVASCRIPT)?;
        Step::new("node").args([format!("{JAVASCRIPT}/check.mjs")]).run()
    })?;
    packages::run_with(packages::JAVASCRIPT, runner, "unit tests in JavaScript", SHORT, || {
        let limit = format!("--import=./{JAVASCRIPT}/time-limit.mjs");
        Step::new("node").args([&limit, "--test"]).args(node_tests()?).run()
    })
}

pub(super) fn python(runner: &Parts) -> Result<()> {
    packages::run_with(packages::PYTHON, runner, "lints and types of Python", SHORT, || {
        Step::new("flake8").args(["--max-line-length=120", PYTHON_SOURCES, PYTHON_TESTS]).run()?;
        Step::new("mypy").args(["--strict", "--cache-dir=/dev/null", PYTHON_SOURCES]).run()
    })
}

/// Lists the JavaScript test files. They are passed individually because Node.js 18 accepts no glob and
/// Node.js 22 accepts no directory.
fn node_tests() -> Result<Vec<PathBuf>> {
    let mut tests = Vec::new();
    for directory in NODE_TESTS {
        for file in fs::read_dir(directory).with_context(|| format!("cannot list {directory}"))? {
            tests.push(file?.path());
        }
    }
    tests.retain(|file| file.file_stem().is_some_and(|stem| stem.to_string_lossy().ends_with(".test")));
    Ok(tests)
}

pub(super) fn install_npm_packages(directory: &str) -> Result<()> {
    Step::new("npm").args(["ci", "--prefix", directory, "--prefer-offline", "--no-audit", "--no-fund"]).run()
}

/// Checks the licences, duplicates and sources of dependencies with cargo-deny.
///
/// Security advisories are checked by the `test` CI workflow instead, because they need network access and
/// change independently of the code.
pub(super) fn dependencies(runner: &Parts) -> Result<()> {
    let title = "licences, duplicates and sources of dependencies";
    runner.run(title, SHORT, || {
        let Some(deny) = tools::CARGO_DENY.get_for(runner, title)? else { return Ok(()) };
        // `cargo metadata` needs the dependencies of all platforms to be downloaded.
        Step::cargo().args(["fetch", "--locked", "--quiet"]).run()?;
        Step::new(deny).args(["--frozen", "check", "licenses", "bans", "sources"]).run()
    })
}

pub(super) fn workflows(runner: &Parts) -> Result<()> {
    let title = "GitHub workflows";
    runner.run(title, SHORT, || {
        let Some(actionlint) = tools::ACTIONLINT.get_for(runner, title)? else { return Ok(()) };
        // List the files explicitly, because actionlint otherwise requires a Git repository.
        let files = fs::read_dir(".github/workflows")?.map(|file| Ok(file?.path()));
        Step::new(actionlint).args(files.collect::<Result<Vec<_>>>()?).run()
    })
}
