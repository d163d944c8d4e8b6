//! The project's commands. `cargo xtask --help` lists them.
//!
//! This program has almost no dependencies, so that it starts at once. It builds the heavy programs
//! and calls them.
//!
//! - Commands: `up.rs`, `check.rs`, `images.rs`, `bench.rs`, `faults.rs`, `fuzz.rs`, `new_machine.rs`.
//! - Getting the product into a cluster: `build.rs`, `load.rs`, `push.rs`, `install.rs`.
//! - Running others: `step.rs`, `parts.rs`, `watchdog.rs`, `privileges.rs`, `requirements.rs`.

mod bench;
mod build;
mod check;
mod faults;
mod fuzz;
mod images;
mod install;
mod load;
mod new_machine;
mod parts;
mod privileges;
mod push;
mod requirements;
mod step;
mod up;
mod watchdog;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

/// Set up, run and test the chat room operator.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    /// Start a Kubernetes cluster on this host (or use an existing one), install the operator, and
    /// create a chat room.
    Up(up::Options),
    /// Stop the cluster and remove everything that `up` created on this host. Build results stay
    /// cached.
    Down,
    /// Build the container images, as archives that clusters and container engines load.
    Images(images::Options),
    /// Run the lints and tests. Without an option: all lints, all tests that need no real process, and a selection of
    /// the tests of real nodes, stores, browsers and a cluster.
    Test(check::Options),
    /// Kill, freeze, cut off and starve the nodes of a stateful room while clients talk in it, and
    /// check that no message is lost, duplicated or reordered.
    Faults(bench::Arguments),
    /// Search for input that makes a parser panic, hang or take too much memory.
    Fuzz(fuzz::Options),
    /// Write CRDs, RBAC, the plain install and the examples into `manifests/` and the charts, and the
    /// references of the CRDs and of the node's configuration into `docs/`.
    Generate {
        /// Change nothing. Fail if a file is out of date.
        #[arg(long)]
        check: bool,
    },
    /// Build the documentation site with mdBook, and check its links.
    Site,
    /// Run a benchmark, compared with similar systems, and print a table.
    Bench(bench::Arguments),
    /// Measure rooms and the operator in a cluster, and write `cluster.md` among the build results.
    Numbers,
    /// Type the README's commands as an ordinary user, with and without sudo, on a new machine: a minimal
    /// Debian on this host, without its programs and caches. Takes more than an hour.
    NewMachine(new_machine::Options),
}

fn main() -> ExitCode {
    match run(Arguments::parse().verb) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(verb: Verb) -> Result<()> {
    step::enter_workspace()?;
    privileges::refuse_sudo()?;
    match verb {
        Verb::Up(options) => up::up(&options),
        Verb::Down => up::down(),
        Verb::Images(options) => parts::with_limit(parts::LONG, || images::run(&options)),
        Verb::Test(options) => check::test(&options),
        Verb::Faults(arguments) => faults::run(&arguments),
        Verb::Fuzz(options) => fuzz::run(&options),
        Verb::Bench(arguments) => bench::run(&arguments),
        Verb::Generate { check } => check::generate(check),
        Verb::Site => check::build_site(),
        Verb::Numbers => check::numbers(),
        Verb::NewMachine(options) => new_machine::run(&options),
    }
}
