//! `test`, `generate` and `numbers`.
//!
//! | module | job |
//! |---|---|
//! | [`everyday`] | the order of the everyday run |
//! | [`full`] | the parts of `--full` |
//! | [`sources`] | checks that read sources and run nothing of the product |
//! | [`as_root`] | everything that needs root |
//! | [`packages`] | system packages, and the tests that need each |
//! | [`tools`] | programs that the tests run, and where they come from |

mod as_root;
mod everyday;
mod full;
mod packages;
mod sources;
#[cfg(test)]
mod tests;
mod tools;

use std::{env, time::Instant};

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};
use host::root;

use crate::{
    build::{self, Compiler, Programs},
    parts::Parts,
    step::{Step, results},
    up::FOR_A_CLUSTER,
};
pub(crate) use tools::Tools;

/// The program that pushes images, a workspace of its own.
const PUSH: &str = "dev/xtask/push/Cargo.toml";

#[derive(Args)]
pub(crate) struct Options {
    /// Run only what needs neither a cluster nor its tools: formatting, lints, unit and integration
    /// tests.
    #[arg(long, conflicts_with = "full")]
    fast: bool,
    /// Run these parts of the slow tests, or all of them. Each part ends within an hour on two cores.
    #[arg(long, value_name = "PART", num_args = 0..)]
    full: Option<Vec<full::Part>>,
}

pub(crate) fn test(options: &Options) -> Result<()> {
    let start = Instant::now();
    let parts = Parts::default();
    let needs_root = match options.full.as_deref() {
        None => !options.fast,
        Some(chosen) => chosen.is_empty() || chosen.iter().any(full::Part::needs_root),
    };
    if needs_root {
        // Each part that is left out reports a refusal.
        drop(root::obtain(FOR_A_CLUSTER));
    }
    packages::ask_for_root(options.full.is_some());
    let tested = match options.full.as_deref() {
        None if options.fast => everyday::without_cluster(&parts),
        None => everyday::run(&parts),
        Some([]) => full::run(&parts, full::Part::value_variants()),
        Some(chosen) => full::run(&parts, chosen),
    };
    parts.print_slowest();
    let is_complete = parts.print_left_out();
    tested?;
    // Nobody reads the last lines of a green run in CI.
    let must_be_complete = env::var_os("CI").is_some_and(|ci| ci == "true") && tools::has_conda();
    ensure!(is_complete || !must_be_complete, "tests were left out, which CI=true forbids: see above");
    let tests = if is_complete { "All tests" } else { "All other tests" };
    eprintln!("\n{tests} passed in {} s.", start.elapsed().as_secs());
    Ok(())
}

pub(crate) fn generate(check: bool) -> Result<()> {
    Compiler::Rustc.build(&["operator"])?;
    run_generate(check)
}

fn run_generate(check: bool) -> Result<()> {
    let operator = Step::new(build::program("operator")).args(["generate"]);
    if check { operator.args(["--check"]).run() } else { operator.run() }
}

pub(crate) fn numbers() -> Result<()> {
    root::obtain(FOR_A_CLUSTER)?;
    let page = results()?.join("cluster.md");
    Compiler::Rustc.build(&["devcluster", "e2e"])?;
    let arguments = ["--numbers".as_ref(), page.as_os_str()];
    as_root::end_to_end(&Tools::default(), &Programs::release()?, &arguments)?;
    eprintln!("\nThe results are in {}. docs/benchmarks.md has a selection.", page.display());
    Ok(())
}
