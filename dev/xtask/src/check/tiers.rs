//! The tiers of `cargo xtask test`: which checks each has, and in which order they run.
//!
//! Cheap checks come first, and downloads run beside the compiler.

use anyhow::Result;
use clap::ValueEnum;

use super::{
    as_root,
    changes::Changes,
    packages, products,
    rust_tests::{self, RustTests},
    site, sources,
    tools::Tools,
};
use crate::{
    build,
    parts::{LONG, Parts, SHORT, side_by_side},
};

/// One kind of lint or test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Check {
    Formatting,
    Javascript,
    Python,
    Dependencies,
    Workflows,
    Site,
    Clippy,
    Generated,
    DocTests,
    Charts,
    Rust,
    Browser,
    Experiment,
    StoreFaults,
    Cluster,
}

impl Check {
    pub(super) fn name(self) -> String {
        self.to_possible_value().expect("no check is hidden").get_name().to_owned()
    }

    /// Whether the check consists of tests that can be selected by name.
    pub(super) fn has_named_tests(self) -> bool {
        matches!(self, Self::Rust | Self::Browser | Self::Cluster)
    }

    /// Whether the check runs a tool that `devcluster` installs.
    fn needs_tools(self) -> bool {
        self.needs_binaries()
            || matches!(self, Self::Dependencies | Self::Workflows | Self::Site | Self::Charts)
    }

    /// Whether the check runs a binary or a test of the workspace.
    fn needs_binaries(self) -> bool {
        use Check::*;
        matches!(self, Generated | DocTests | Rust | Browser | Experiment | StoreFaults | Cluster)
    }
}

/// A selection of checks and tests.
pub(super) enum Tier {
    /// The lints and the fast tests that these changes affect.
    Changed(Changes),
    /// The README's command.
    Standard,
    /// The tests that CI runs after [`Self::Standard`].
    Extended,
    /// One check: the tests with these names, or all of its tests.
    Only(Check, Vec<String>),
}

impl Tier {
    pub(super) fn checks(&self) -> Vec<Check> {
        use Check::*;
        match self {
            Self::Changed(changes) => changes.affected_checks(),
            Self::Standard => {
                let all = Check::value_variants().iter().copied();
                all.filter(|check| !matches!(check, Experiment | StoreFaults)).collect()
            }
            Self::Extended => vec![Rust, Browser, Experiment, StoreFaults, Cluster],
            Self::Only(check, _) => vec![*check],
        }
    }

    /// Whether the tier has tests of JetStream, whose server has to be compiled.
    fn needs_nats_server(&self) -> bool {
        matches!(self, Self::Extended | Self::Only(Check::Rust | Check::StoreFaults | Check::Cluster, _))
    }

    /// Whether the tier has cluster scenarios that need metrics-server, which has to be compiled.
    fn needs_metrics_server(&self) -> bool {
        matches!(self, Self::Extended | Self::Only(Check::Cluster, _))
    }

    fn rust_tests(&self) -> RustTests {
        match self {
            Self::Changed(changes) => RustTests::Fast(changes.packages.clone()),
            Self::Standard => RustTests::Standard,
            Self::Extended => RustTests::Extended,
            Self::Only(_, names) => RustTests::Named(names.clone()),
        }
    }

    /// Returns the runner arguments that select this tier's browser scenarios.
    fn browser_arguments(&self) -> Vec<&str> {
        match self {
            Self::Extended => vec!["--tier", "extended"],
            Self::Only(_, names) => names.iter().flat_map(|name| ["--only", name]).collect(),
            _ => vec!["--tier", "standard"],
        }
    }

    /// Returns the runner arguments that select this tier's cluster scenarios. The extended tier repeats the standard
    /// scenarios, because later scenarios reuse their rooms.
    fn cluster_arguments(&self) -> Vec<&str> {
        match self {
            Self::Extended => Vec::new(),
            Self::Only(_, names) => names.iter().flat_map(|name| ["--up-to", name]).collect(),
            _ => vec!["--standard"],
        }
    }
}

/// Runs the checks of a tier, and stops at the first one that fails.
pub(super) fn run(parts: &Parts, tier: &Tier) -> Result<()> {
    let run = Run { parts, tier, checks: tier.checks() };
    parts.expect_checks(run.checks.len());
    run.check(Check::Formatting, || sources::formatting(parts))?;
    side_by_side(|| run.build_tool_installer(), || run.check_scripts())?;
    let ((), tools) = side_by_side(|| run.lint_and_build(), || run.install_tools())?;
    run.check(Check::Generated, || products::generated_files(parts))?;
    run.check(Check::DocTests, || rust_tests::run_doc_tests(parts))?;
    run.check(Check::Charts, || products::charts(parts, &tools))?;
    run.check(Check::Rust, || rust_tests::run(parts, &tools, &tier.rust_tests()))?;
    run.test_products(&tools)
}

struct Run<'a> {
    parts: &'a Parts,
    tier: &'a Tier,
    checks: Vec<Check>,
}

impl Run<'_> {
    /// Runs a check if the tier has it. If it fails, records the command that repeats the failed tests.
    fn check(&self, check: Check, work: impl FnOnce() -> Result<()>) -> Result<()> {
        if !self.checks.contains(&check) {
            return Ok(());
        }
        self.parts.run_check(&format!("cargo xtask test --only {}", check.name()), work)
    }

    fn any(&self, has_property: fn(Check) -> bool) -> bool {
        self.checks.iter().copied().any(has_property)
    }

    fn build_tool_installer(&self) -> Result<()> {
        if !self.any(Check::needs_tools) {
            return Ok(());
        }
        self.parts.run("compiling the installer of tools", LONG, || build::debug(&["devcluster"]))
    }

    fn check_scripts(&self) -> Result<()> {
        self.parts.run("system packages", SHORT, || packages::install(self.parts, false))?;
        self.check(Check::Javascript, || sources::javascript(self.parts))?;
        self.check(Check::Python, || sources::python(self.parts))
    }

    fn lint_and_build(&self) -> Result<()> {
        self.check(Check::Clippy, || sources::clippy(self.parts))?;
        if !self.any(Check::needs_binaries) {
            return Ok(());
        }
        self.parts.run("compiling binaries and tests", LONG, build::debug_with_tests)
    }

    fn install_tools(&self) -> Result<Tools> {
        self.check(Check::Dependencies, || sources::dependencies(self.parts))?;
        self.check(Check::Workflows, || sources::workflows(self.parts))?;
        self.check(Check::Site, || site::build(self.parts).map(drop))?;
        if !self.any(Check::needs_tools) {
            return Ok(Tools::default());
        }
        let tools = Tools::get(self.parts)?;
        if self.checks.contains(&Check::Cluster) {
            as_root::get_kubernetes(self.parts)?;
        }
        if self.tier.needs_nats_server() { tools.with_nats_server(self.parts) } else { Ok(tools) }
    }

    /// Runs the tests of the built binaries. They mostly wait, so some run side by side.
    fn test_products(&self, tools: &Tools) -> Result<()> {
        let Self { parts, tier, .. } = self;
        let browser = || self.check(Check::Browser, || products::browser(parts, &tier.browser_arguments()));
        let local_rooms = || {
            self.check(Check::Experiment, || products::experiment(parts))?;
            self.check(Check::StoreFaults, || products::store_faults(parts, tools))?;
            // Compiled now, so that the time does not count against a scenario's limit.
            if tier.needs_metrics_server() { as_root::get_metrics_server(parts) } else { Ok(()) }
        };
        let cluster =
            || self.check(Check::Cluster, || products::cluster(parts, tools, &tier.cluster_arguments()));
        if matches!(tier, Tier::Standard) {
            // The few browser scenarios of this tier take about as long as the start of the cluster.
            return side_by_side(cluster, browser).map(drop);
        }
        side_by_side(browser, local_rooms)?;
        cluster()
    }
}
