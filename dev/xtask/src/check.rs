//! `test`, `generate`, `site` and `numbers`.
//!
//! | module | job |
//! |---|---|
//! | [`tiers`] | the checks of each tier, and their order |
//! | [`full`] | the parts of `--full` |
//! | [`changes`] | the checks and packages that `--changed` selects |
//! | [`sources`] | checks that read sources and run nothing of the product |
//! | [`site`] | the documentation site, and the check of its links |
//! | [`rust_tests`] | the Rust tests of each tier |
//! | [`products`] | checks that run the built binaries |
//! | [`as_root`] | everything that needs root |
//! | [`packages`] | system packages, and the tests that need each |
//! | [`tools`] | programs that the tests run, and where they come from |

mod as_root;
mod changes;
mod full;
mod packages;
mod products;
mod rust_tests;
mod site;
mod sources;
#[cfg(test)]
mod tests;
mod tiers;
mod tools;

use std::env;

use anyhow::{Context, Result, anyhow, ensure};
use clap::{Args, ValueEnum};
use host::root;

use crate::{
    build::{self, Programs},
    parts::Parts,
    step::{Step, results},
    up::FOR_A_CLUSTER,
};
use changes::Changes;
use tiers::{Check, Tier};
pub(crate) use tools::Tools;

/// The program that pushes images, a workspace of its own.
const PUSH: &str = "dev/xtask/push/Cargo.toml";

#[derive(Args)]
#[group(multiple = false)]
pub(crate) struct Options {
    /// Run only the lints and the fast tests that your changes affect. Compares the working tree with BASE, by default
    /// with the upstream branch, or with HEAD if there is none.
    #[arg(long, value_name = "BASE", num_args = 0..=1)]
    changed: Option<Option<String>>,
    /// Run the remaining tests of real nodes, stores, browsers and clusters. CI runs this after `cargo xtask test`.
    #[arg(long)]
    extended: bool,
    /// Run one check: formatting, javascript, python, dependencies, workflows, site, clippy, generated, doc-tests,
    /// charts, rust, browser, experiment, store-faults or cluster. Names of tests may follow rust, browser and cluster.
    #[arg(long, value_names = ["CHECK", "TEST"], num_args = 1..)]
    only: Option<Vec<String>>,
    /// Run these parts of the slow tests, or all of them. Each part ends within an hour on two cores.
    #[arg(long, value_name = "PART", num_args = 0..)]
    full: Option<Vec<full::Part>>,
}

impl Options {
    fn tier(&self) -> Result<Tier> {
        if let Some(base) = &self.changed {
            Ok(Tier::Changed(Changes::since(base.as_deref(), ".".as_ref())?))
        } else if let Some([name, tests @ ..]) = self.only.as_deref() {
            let check = Check::from_str(name, true).map_err(|_| {
                let names: Vec<_> = Check::value_variants().iter().map(|check| check.name()).collect();
                anyhow!("there is no check `{name}`. Choose one of: {}", names.join(", "))
            })?;
            ensure!(
                tests.is_empty() || check.has_named_tests(),
                "the check `{name}` has no tests that can be selected. Run: cargo xtask test --only {name}"
            );
            Ok(Tier::Only(check, tests.to_vec()))
        } else if self.extended {
            Ok(Tier::Extended)
        } else {
            Ok(Tier::Standard)
        }
    }
}

pub(crate) fn build_site() -> Result<()> {
    build::debug(&["devcluster"])?;
    let start_page = site::build(&Parts::default())?.context(
        "the site needs mdbook, mdbook-mermaid and lychee. Put them into PATH, or install micromamba",
    )?;
    eprintln!("\nOpen {} in a browser.", start_page.display());
    Ok(())
}

pub(crate) fn test(options: &Options) -> Result<()> {
    let parts = Parts::default();
    let outcome = if let Some(chosen) = options.full.as_deref() {
        let chosen = if chosen.is_empty() { full::Part::value_variants() } else { chosen };
        ask_for_root(chosen.iter().any(full::Part::needs_root), true);
        full::run(&parts, chosen)
    } else {
        let tier = options.tier()?;
        if let Tier::Changed(changes) = &tier
            && tier.checks().is_empty()
        {
            let count = changes.files.len();
            eprintln!(
                "No check is affected (changed files: {count}). To include earlier commits, name a base: --changed main"
            );
            return Ok(());
        }
        ask_for_root(tier.checks().contains(&Check::Cluster), false);
        tiers::run(&parts, &tier)
    };
    // Nobody reads the last lines of a green run in CI.
    let must_be_complete = env::var_os("CI").is_some_and(|ci| ci == "true") && tools::has_conda();
    parts.conclude(outcome.and_then(|()| {
        ensure!(
            parts.is_complete() || !must_be_complete,
            "tests were left out, which CI=true forbids: see above"
        );
        Ok(())
    }))?;
    if options.changed.is_some() {
        eprintln!(
            "--changed omits slow tests and those of real nodes, browsers and clusters. To run one of them: \
             cargo xtask test --only rust|browser|cluster NAME"
        );
    }
    Ok(())
}

/// Asks for the password of sudo if it will be needed, before other output can hide the question.
fn ask_for_root(needs_cluster: bool, is_full: bool) {
    if needs_cluster {
        // Each part that is left out reports a refusal.
        drop(root::obtain(FOR_A_CLUSTER));
    }
    packages::ask_for_root(is_full);
}

pub(crate) fn generate(check: bool) -> Result<()> {
    build::debug(&["operator"])?;
    run_generate(check)
}

fn run_generate(check: bool) -> Result<()> {
    let operator = Step::new(build::program("operator")).args(["generate"]);
    if check { operator.args(["--check"]).run() } else { operator.run() }
}

pub(crate) fn numbers() -> Result<()> {
    root::obtain(FOR_A_CLUSTER)?;
    let page = results()?.join("cluster.md");
    build::debug(&["devcluster", "e2e"])?;
    let arguments = ["--numbers".as_ref(), page.as_os_str()];
    as_root::end_to_end(&Tools::default(), &Programs::release()?, &arguments)?;
    eprintln!("\nThe results are in {}. docs/benchmarks.md has a selection.", page.display());
    Ok(())
}
