//! The `faults` command. Builds the chat node and the fault injector, and runs the injector in temporary
//! Linux namespaces. The arguments are defined by the `bench` binary.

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

/// Names of the storage backends that a stateless room can use.
pub(crate) const STORES: [&str; 3] = ["valkey", "postgres", "jetstream"];

/// Reason shown to the user when fault injection requests root.
const FOR_FAULTS: &str = "to inject faults into networks, disks and processes, in namespaces of their own";

/// `unshare` flags for new mount and PID namespaces, so that no mounts or processes are left on the host
/// after a run.
const NAMESPACE_FLAGS: [&str; 5] = ["--mount", "--pid", "--fork", "--mount-proc", "--kill-child"];

pub(crate) fn run(arguments: &Arguments) -> Result<()> {
    let has_store = arguments.words.iter().any(|word| word == "--store" || word.starts_with("--store="));
    let command = if has_store { "store-faults" } else { "faults" };
    if arguments.asks_for_help() {
        return bench::help(&[command, "--help"]);
    }
    root::obtain(FOR_FAULTS)?;
    requirements::install_missing(&requirements::FOR_FAULT_INJECTION)?;
    if has_store {
        // The test requirements include the store servers.
        requirements::ensure(false)?;
    }
    heading("chat node and fault injector");
    // Use a debug build, so that the chat nodes run with debug assertions.
    build::debug(&["chat-node", "bench"])?;
    let bench = if has_store {
        heading("injecting store faults into a room");
        in_namespaces(&[])
    } else {
        heading("injecting host, network and disk faults into a room");
        // Also create a network namespace for the chat nodes.
        in_namespaces(&["--net"])
    };
    // Compile nats-server first. Otherwise the fault injector would compile it as root.
    let needs_nats = arguments.words.iter().any(|word| word.ends_with("jetstream"));
    let tools = if needs_nats {
        build::devcluster().and_then(|_| Tools::default().with_nats_server(&Parts::default()))?
    } else {
        Tools::default()
    };
    tools.add_to(bench.args([command]).args(&arguments.words))?.elevated().run()
}

/// Returns the command that runs the fault injection tests against `store`. The binaries must already be
/// built.
///
/// If `full` is set, the command runs all scenarios and needs root. Otherwise it only kills the store and
/// drops connections, which needs no root.
pub(crate) fn round(store: &str, full: bool) -> Step {
    let command = ["store-faults", "--store", store];
    if full {
        in_namespaces(&[]).args(command).args(["--seconds", "60"])
    } else {
        let short = ["--only", "kill-store", "--only", "cut", "--seconds", "4"];
        Step::new(build::program("bench")).args(command).args(short)
    }
}

fn in_namespaces(extra_flags: &[&str]) -> Step {
    // `unshare` and PID 1 of its namespace ignore Ctrl+C, so `timeout` follows the signal with SIGKILL.
    let ends_on_signal = Step::new("timeout").args(["--foreground", "--kill-after=1", "0"]);
    ends_on_signal.args(["unshare"]).args(extra_flags).args(NAMESPACE_FLAGS).args([build::program("bench")])
}
