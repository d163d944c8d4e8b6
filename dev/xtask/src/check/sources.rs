//! Checks of the sources: formatting, lints, and the unit tests in JavaScript. They need no binary of the product.

use std::{fs, path::PathBuf};

use anyhow::{Context, Result};

use super::{PUSH, packages, tools};
use crate::{
    parts::{LONG, Parts, SHORT},
    step::Step,
};

/// The checks of JavaScript, with their npm packages.
const JAVASCRIPT: &str = "dev/javascript";

/// Folders with tests for `node --test`.
const NODE_TESTS: [&str; 2] = ["chat-node/web/tests", "dev/javascript/tests"];

const PYTHON_SOURCES: &str = "manifests/experiments";
const PYTHON_TESTS: &str = "chat-node/tests";

pub(super) fn formatting(parts: &Parts) -> Result<()> {
    parts.run("formatting", SHORT, || Step::cargo().args(["fmt", "--all", "--check"]).run())?;
    // The program that pushes images has a lock file of its own, which names versions of this workspace.
    parts.run("a lock file", SHORT, || {
        Step::cargo().args(["update", "--workspace", "--locked", "--quiet", "--manifest-path", PUSH]).run()
    })
}

pub(super) fn clippy(parts: &Parts) -> Result<()> {
    parts.run("Clippy", LONG, || {
        Step::cargo()
            .args(["clippy", "--workspace", "--lib", "--bins", "--tests", "--", "--deny", "warnings"])
            .run()
    })
}

pub(super) fn javascript(parts: &Parts) -> Result<()> {
    packages::run_with(packages::JAVASCRIPT, parts, "lints and types of JavaScript", SHORT, || {
        install_npm_packages(JAVASCRIPT)?;
        Step::new("node").args([format!("{JAVASCRIPT}/check.mjs")]).run()
    })?;
    packages::run_with(packages::JAVASCRIPT, parts, "unit tests in JavaScript", SHORT, || {
        let limit = format!("--import=./{JAVASCRIPT}/time-limit.mjs");
        Step::new("node").args([&limit, "--test"]).args(node_tests()?).run()
    })
}

pub(super) fn python(parts: &Parts) -> Result<()> {
    packages::run_with(packages::PYTHON, parts, "lints and types of Python", SHORT, || {
        Step::new("flake8").args(["--max-line-length=120", PYTHON_SOURCES, PYTHON_TESTS]).run()?;
        Step::new("mypy").args(["--strict", "--cache-dir=/dev/null", PYTHON_SOURCES]).run()
    })
}

/// Node 18 accepts no pattern, and Node 22 no folder.
fn node_tests() -> Result<Vec<PathBuf>> {
    let mut tests = Vec::new();
    for folder in NODE_TESTS {
        for file in fs::read_dir(folder).with_context(|| format!("cannot list {folder}"))? {
            tests.push(file?.path());
        }
    }
    tests.retain(|file| file.file_stem().is_some_and(|stem| stem.to_string_lossy().ends_with(".test")));
    Ok(tests)
}

pub(super) fn install_npm_packages(folder: &str) -> Result<()> {
    Step::new("npm").args(["ci", "--prefix", folder, "--prefer-offline", "--no-audit", "--no-fund"]).run()
}

/// Advisories need a network, and change while the code does not: the workflow `test` checks them.
pub(super) fn dependencies(parts: &Parts) -> Result<()> {
    let title = "licences, duplicates and sources of dependencies";
    parts.run(title, SHORT, || {
        let Some(deny) = tools::CARGO_DENY.get_for(parts, title)? else { return Ok(()) };
        // Cargo describes the dependencies only if it has those of all platforms.
        Step::cargo().args(["fetch", "--locked", "--quiet"]).run()?;
        Step::new(deny).args(["--frozen", "check", "licenses", "bans", "sources"]).run()
    })
}

pub(super) fn workflows(parts: &Parts) -> Result<()> {
    let title = "GitHub workflows";
    parts.run(title, SHORT, || {
        let Some(actionlint) = tools::ACTIONLINT.get_for(parts, title)? else { return Ok(()) };
        // Without names of files, it needs a Git repository.
        let files = fs::read_dir(".github/workflows")?.map(|file| Ok(file?.path()));
        Step::new(actionlint).args(files.collect::<Result<Vec<_>>>()?).run()
    })
}
