//! `faults`: builds a room's nodes and the program that injects faults, and runs it in namespaces
//! that end with it.

use std::{ffi::OsStr, path::PathBuf};

use anyhow::Result;
use clap::Args;

use crate::{
    build, requirements,
    step::{Step, heading},
};

#[derive(Args)]
pub(crate) struct Options {
    /// Test a stateless room and the faults of its store, instead of a stateful room.
    #[arg(long, value_parser = STORES, conflicts_with = "earlier")]
    store: Option<String>,
    /// Nodes of the room: 3, 5 or 7. A stateless room can have any number from 2 on.
    #[arg(long, default_value_t = 3)]
    nodes: u32,
    /// Run only this scenario. Can be given several times. The error for an unknown name lists all
    /// scenarios.
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
    /// A `chat-node` of an earlier version, with which `upgrade` begins. Without it, `upgrade`
    /// begins with the present program, held back to what the first version knew.
    #[arg(long, value_name = "PROGRAM")]
    earlier: Option<PathBuf>,
    /// Seconds for which a fault lasts or is repeated.
    #[arg(long, default_value_t = 10)]
    seconds: u32,
    /// Seed for the choice of nodes and times, as an earlier run printed it. Random if left out.
    #[arg(long)]
    seed: Option<u64>,
}

/// Where the log of a stateless room can be.
pub(crate) const STORES: [&str; 3] = ["valkey", "postgres", "jetstream"];

/// Mounts and processes of its own, so that nothing is left on the host, whatever happens.
const NAMESPACE_FLAGS: [&str; 5] = ["--mount", "--pid", "--fork", "--mount-proc", "--kill-child"];

pub(crate) fn run(options: &Options) -> Result<()> {
    let Options { store, nodes, only, earlier, seconds, seed } = options;
    requirements::for_faults()?;
    if store.is_some() {
        // The servers of the stores are among the requirements of the tests.
        requirements::ensure(false)?;
    }
    heading("chat node and fault injector");
    // The nodes have all their assertions, as in the tests.
    build::Compiler::Rustc.build(&["chat-node", "bench"])?;
    let step = match store {
        Some(store) => {
            heading(&format!("a room of real processes, with faults of its store ({store})"));
            store_faults(in_namespaces(&[]), store)
        }
        None => {
            heading("a room of real processes, with faults of hosts, networks and disks");
            // The nodes also get networks of their own.
            in_namespaces(&["--net"]).args(["faults", "--chat-node"]).args([build::program("chat-node")])
        }
    };
    step.args(["--nodes", &nodes.to_string(), "--seconds", &seconds.to_string()])
        .args(only.iter().flat_map(|name| ["--only", name]))
        .args(earlier.iter().flat_map(|program| [OsStr::new("--earlier"), program.as_os_str()]))
        .args(seed.iter().flat_map(|seed| ["--seed".to_owned(), seed.to_string()]))
        .run()
}

/// A round of the tests for one kind of store, with programs that are built already. The short one needs
/// no root: its faults are signals and connections. The full one has all scenarios.
pub(crate) fn round(store: &str, full: bool) -> Step {
    if full {
        store_faults(in_namespaces(&[]), store).args(["--seconds", "60"])
    } else {
        let short = ["--only", "kill-store", "--only", "cut", "--seconds", "4"];
        store_faults(Step::new(build::program("bench")), store).args(short)
    }
}

fn store_faults(bench: Step, store: &str) -> Step {
    bench.args(["store-faults", "--store", store, "--chat-node"]).args([build::program("chat-node")])
}

fn in_namespaces(more: &[&str]) -> Step {
    Step::new("unshare").args(more).args(NAMESPACE_FLAGS).args([build::program("bench")])
}
