//! `faults`: builds a room's nodes and the program that injects faults, and runs it in namespaces
//! that end with it. The program `bench` declares the arguments.

use anyhow::Result;
use host::root;

use crate::{
    bench::{self, Arguments},
    build,
    check::Tools,
    parts::Parts,
    requirements,
    step::{Step, heading},
};

/// Where the log of a stateless room can be.
pub(crate) const STORES: [&str; 3] = ["valkey", "postgres", "jetstream"];

/// The purpose of root.
const FOR_FAULTS: &str = "to inject faults into networks, disks and processes, in namespaces of their own";

/// Mounts and processes of its own, so that nothing is left on the host, whatever happens.
const NAMESPACE_FLAGS: [&str; 5] = ["--mount", "--pid", "--fork", "--mount-proc", "--kill-child"];

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let has_store = arguments.words.iter().any(|word| word == "--store" || word.starts_with("--store="));
    let command = if has_store { "store-faults" } else { "faults" };
    if arguments.asks_for_help() {
        return bench::help(&[command, "--help"]);
    }
    root::obtain(FOR_FAULTS)?;
    requirements::install_missing(&requirements::FOR_FAULTS)?;
    if has_store {
        // The servers of the stores are among the requirements of the tests.
        requirements::ensure(false)?;
    }
    heading("chat node and fault injector");
    // The nodes have all their assertions, as in the tests.
    build::debug(&["chat-node", "bench"])?;
    let bench = if has_store {
        heading("a room of real processes, with faults of its store");
        in_namespaces(&[])
    } else {
        heading("a room of real processes, with faults of hosts, networks and disks");
        // The nodes also get networks of their own.
        in_namespaces(&["--net"])
    };
    // Otherwise the fault injector would compile nats-server, as root.
    let needs_nats = arguments.words.iter().any(|word| word.ends_with("jetstream"));
    let tools = if needs_nats {
        build::devcluster().and_then(|_| Tools::default().with_nats_server(&Parts::default()))?
    } else {
        Tools::default()
    };
    tools.add_to(bench.args([command]).args(&arguments.words))?.elevated().run()
}

/// A round of the tests for one kind of store, with programs that are built already. The short one needs
/// no root: its faults are signals and connections. The full one has all scenarios.
pub(crate) fn round(store: &str, full: bool) -> Step {
    let command = ["store-faults", "--store", store];
    if full {
        in_namespaces(&[]).args(command).args(["--seconds", "60"])
    } else {
        let short = ["--only", "kill-store", "--only", "cut", "--seconds", "4"];
        Step::new(build::program("bench")).args(command).args(short)
    }
}

fn in_namespaces(more: &[&str]) -> Step {
    // `unshare` and the first process in its namespace ignore Ctrl+C. `timeout` follows it with SIGKILL.
    let ends_on_signal = Step::new("timeout").args(["--foreground", "--kill-after=1", "0"]);
    ends_on_signal.args(["unshare"]).args(more).args(NAMESPACE_FLAGS).args([build::program("bench")])
}
