//! The everyday run: cheap checks first, downloads beside the compiler, and Go's builds beside tests that wait.

use anyhow::Result;

use super::{as_root, packages, run_generate, sources, tools::Tools};
use crate::{
    build::{self, Compiler, Programs},
    faults,
    parts::{LONG, Parts, SHORT, side_by_side},
    requirements::GO,
    step::{Step, target_dir},
};

/// Programs that the tests of the web client, of the cluster, of experiments and of faults run.
const PROGRAMS: [&str; 6] = ["bench", "chat-node", "chatctl", "devcluster", "e2e", "operator"];

pub(super) fn run(parts: &Parts) -> Result<()> {
    let tools = compile_and_test(parts)?;
    let products = || {
        side_by_side(|| processes(parts, &tools), || as_root::get_kubernetes(parts))?;
        as_root::scenarios(parts, "end-to-end tests in a cluster", &tools, &Programs::debug(), &[])
    };
    // The tests of the charts take a second, and the first build of their tools takes minutes.
    let charts = || {
        packages::run_with(&[GO.1], parts, "charts", LONG, || {
            tools.add_to(Step::new("charts/testing/run"))?.run()
        })
    };
    side_by_side(products, charts).map(drop)
}

pub(super) fn without_cluster(parts: &Parts) -> Result<()> {
    processes(parts, &compile_and_test(parts)?)
}

/// Checks the sources, builds everything, and runs the tests that are written in Rust.
fn compile_and_test(parts: &Parts) -> Result<Tools> {
    sources::rust(parts)?;
    side_by_side(
        || parts.run("the program that gets tools", LONG, || Compiler::Clippy.build(&["devcluster"])),
        || {
            parts.run("system packages", SHORT, || packages::install(parts, false))?;
            sources::javascript(parts)?;
            sources::python(parts)
        },
    )?;
    sources::dependencies(parts)?;
    sources::workflows(parts)?;
    let compile = || {
        Compiler::Clippy.cargo()?.args(["test", "--workspace", "--quiet", "--no-run"]).run()?;
        Compiler::Clippy.build(&PROGRAMS)
    };
    let ((), tools) = side_by_side(
        || parts.run("lints, and the programs for the tests", LONG, compile),
        || Tools::get(parts),
    )?;
    parts.run("generated files", SHORT, || run_generate(true))?;
    parts.run("unit and integration tests", LONG, || {
        let tests = tools.nextest(Compiler::Clippy)?.args(["--workspace"]).env("SIMULATION_SEEDS", "200");
        let tests = packages::possible_tests(parts, tests, "all()");
        tests.args(["--"]).args(tools.skipped_tests()).run()
    })?;
    Ok(tools)
}

/// Tests of the built programs on this host. They mostly wait.
fn processes(parts: &Parts, tools: &Tools) -> Result<()> {
    let browser = || {
        sources::install_npm_packages("dev/e2e/page")?;
        Step::new("node")
            .args(["dev/e2e/page/run.mjs", "--chat-node"])
            .args([build::program("chat-node")])
            .run()
    };
    let experiment = || {
        Step::new(build::program("chatctl"))
            .args(["experiment", "run", "operator/chatctl/tests/short.yaml", "--out"])
            .args([target_dir().join("experiment")])
            .run()
    };
    let faults = |store| {
        let round = || tools.add_to(faults::round(store, false))?.run();
        let title = format!("faults of the store {store}");
        packages::run_with(&[packages::of_store(store)], parts, &title, SHORT, round)
    };
    // cargo-nextest does not run them.
    let examples = || Compiler::Clippy.cargo()?.args(["test", "--workspace", "--doc", "--quiet"]).run();
    side_by_side(
        || {
            packages::run_with(
                &[packages::JAVASCRIPT, &["chromium"]].concat(),
                parts,
                "the web client in a browser",
                LONG,
                browser,
            )
        },
        || {
            parts.run("examples in comments", SHORT, examples)?;
            packages::run_with(
                &[packages::PYTHON, &["redis-tools"]].concat(),
                parts,
                "an autoscaling experiment",
                SHORT,
                experiment,
            )?;
            faults::STORES.into_iter().try_for_each(faults)
        },
    )
    .map(drop)
}
