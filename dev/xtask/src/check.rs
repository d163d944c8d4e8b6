//! `test`, `generate` and `numbers`.

use std::{
    env,
    ffi::OsStr,
    path::{Path, PathBuf},
    time::Instant,
};

use anyhow::{Context, Result};
use clap::Args;

use crate::{
    build::{self, Compiler, Programs},
    faults,
    parts::Parts,
    requirements,
    step::{Step, results, target_dir},
};

/// Programs that the tests of the page, of the cluster, of experiments and of faults run.
const PROGRAMS: [&str; 6] = ["bench", "chat-node", "chatctl", "devcluster", "e2e", "operator"];

const TEST_THREADS: &str = "8";

/// Scenarios that run in other clusters as well: each kind of room is created, used, changed and deleted.
const IN_OTHER_CLUSTERS: [&str; 11] = [
    "operator_waits_for_the_crd",
    "operator_is_installed_by_helm",
    "invalid_specs_are_rejected",
    "room_becomes_ready",
    "image_is_rolled_out",
    "room_is_deleted",
    "stateless_room_becomes_ready",
    "stateless_room_is_deleted",
    "stateful_room_becomes_ready",
    "stateful_room_scales",
    "stateful_room_is_deleted",
];

const PUSH: &str = "dev/xtask/push/Cargo.toml";

#[derive(Args)]
pub(crate) struct Options {
    /// Run only what needs neither a cluster nor its tools: formatting, lints, unit and integration
    /// tests.
    #[arg(long, conflicts_with = "full")]
    fast: bool,
    /// Run the slow tests as well: more seeds of the simulation, the development cluster's own
    /// test, long scenarios.
    #[arg(long)]
    full: bool,
}

pub(crate) fn test(options: &Options) -> Result<()> {
    let start = Instant::now();
    let full = options.full;
    requirements::ensure(full)?;
    let parts = Parts::default();
    let tested = compile(&parts).and_then(|()| {
        if full {
            slow_tests(&parts)?;
        }
        without_cluster(&parts, full)?;
        if options.fast { Ok(()) } else { in_a_cluster(&parts, full) }
    });
    parts.print_slowest();
    tested?;
    if object_store()?.is_none() {
        eprintln!(
            "\nBackups to S3 were not tested: install micromamba, or put `weed` of SeaweedFS into PATH."
        );
    }
    eprintln!("\nAll tests passed in {} s.", start.elapsed().as_secs());
    Ok(())
}

fn compile(parts: &Parts) -> Result<()> {
    let cargo = || Compiler::Clippy.cargo();
    parts.run("formatting", || Step::cargo().args(["fmt", "--all", "--check"]).run())?;
    // The program that pushes images has a lock file of its own, which names versions of this workspace.
    parts.run("a lock file", || {
        Step::cargo().args(["update", "--workspace", "--locked", "--quiet", "--manifest-path", PUSH]).run()
    })?;
    parts.run("lints, and the programs for the tests", || {
        cargo()?.args(["test", "--workspace", "--quiet", "--no-run"]).run()?;
        Compiler::Clippy.build(&PROGRAMS)
    })
}

/// Tests that only `--full` runs, one after the other, since they keep the processors busy.
fn slow_tests(parts: &Parts) -> Result<()> {
    parts.run("bugs that the simulation must find", || {
        // With openraft's checks of its own state, which everyday builds leave out.
        let check = "profile.dev.package.validit.debug-assertions=true";
        let find =
            ["test", "--package", "chat-simulation", "--features", "mutations", "--quiet", "--config", check];
        Compiler::Clippy.cargo()?.args(find).run()
    })?;
    // Not among the everyday tests: it checks all libraries once more, in another form.
    parts.run("links in comments", || {
        let document = ["doc", "--workspace", "--no-deps", "--document-private-items", "--quiet"];
        let flags = "--cfg tokio_unstable --allow warnings --deny rustdoc::broken_intra_doc_links";
        Step::cargo().args(document).env("RUSTDOCFLAGS", flags).run()
    })?;
    parts.run("pushing images to a registry", || {
        let push = ["test", "--quiet", "--locked", "--manifest-path", PUSH, "--target-dir"];
        Step::cargo().args(push).args([target_dir().join("push")]).run()
    })?;
    parts.run("the development cluster's own test", || {
        Step::new(build::program("devcluster")).args(["self-test"]).run()
    })
}

fn without_cluster(parts: &Parts, full: bool) -> Result<()> {
    parts.run("unit and integration tests", || {
        let seeds = if full { "2000" } else { "200" };
        let tests = with_tools(Compiler::Clippy.cargo()?)?.args(["test", "--workspace", "--quiet"]);
        let tests =
            if object_store()?.is_some() { tests } else { tests.args(["--", "--skip", "object_store::"]) };
        // Most tests of real nodes wait, for longer than they compute.
        let tests = tests.env("SIMULATION_SEEDS", seeds).env("RUST_TEST_THREADS", TEST_THREADS);
        if full { tests.env("ALL_TRANSCRIPTS", "1") } else { tests }.run()
    })?;
    parts.run("generated files", || run_generate(true))?;
    let page = || {
        Step::new("node").args(["--test", "chat-node/web/tests/"]).run()?;
        Step::new("npm").args(["ci", "--prefix", "dev/e2e/page", "--no-audit", "--no-fund"]).run()?;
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
    let faults = || faults::STORES.iter().try_for_each(|store| with_tools(faults::round(store, full))?.run());
    // Both mostly wait.
    parts.side_by_side(
        || parts.run("the page, also in a browser", page),
        || {
            parts.run("an autoscaling experiment", experiment)?;
            parts.run("faults of the stores of stateless rooms", faults)
        },
    )
}

fn in_a_cluster(parts: &Parts, full: bool) -> Result<()> {
    let programs = if full { Programs::release()? } else { Programs::debug() };
    // The long run uses the newest Kubernetes, the short one whichever is there.
    let arguments: &[&str] = if full { &["--full", "--kubernetes", "newest"] } else { &[] };
    parts.run("end-to-end tests in a cluster", || end_to_end(&programs, arguments))?;
    if full {
        for (what, cluster) in [
            ("with programs that exist", ["--kubernetes", "prebuilt"]),
            ("with the oldest release of Kubernetes", ["--kubernetes", "oldest"]),
            ("with IPv6 only", ["--ip-family", "ipv6"]),
        ] {
            parts.run(&format!("the most important scenarios in a cluster {what}"), || {
                let scenarios = IN_OTHER_CLUSTERS.iter().flat_map(|name| ["--scenario", name]);
                end_to_end(&programs, &cluster.into_iter().chain(scenarios).collect::<Vec<_>>())
            })?;
        }
    }
    parts.run("charts", charts)
}

/// Runs after the cluster, which may have compiled most of the libraries of these tools.
fn charts() -> Result<()> {
    with_tools(Step::new("charts/testing/run"))?.run()
}

/// Adds a Go compiler to the program's PATH, for the tools and servers of tests that nobody packages, and the object
/// store. They are installed if they are missing.
fn with_tools(step: Step) -> Result<Step> {
    let go = Step::new(build::program("devcluster")).args(["go"]).output()?;
    let programs = [Some(PathBuf::from(go.trim())), object_store()?];
    let folders = programs.iter().flatten().filter_map(|program| program.parent().map(Path::to_owned));
    let path = env::var_os("PATH").unwrap_or_default();
    Ok(step.env("PATH", env::join_paths(folders.chain(env::split_paths(&path)))?))
}

/// The server of SeaweedFS, which speaks S3. Only conda-forge packages it.
fn object_store() -> Result<Option<PathBuf>> {
    let path =
        Step::new(build::program("devcluster")).args(["conda", "weed", "seaweedfs>=4.18,<5"]).output()?;
    Ok(Some(path.trim()).filter(|path| !path.is_empty()).map(PathBuf::from))
}

/// Runs the end-to-end program with these additional arguments in a new cluster, then removes that.
fn end_to_end<S: AsRef<OsStr>>(programs: &Programs, arguments: &[S]) -> Result<()> {
    let store = requirements::store()?;
    let devcluster = build::program("devcluster");
    let xtask = env::current_exe().context("cannot find the path of this program")?;
    // The scenarios begin with an empty cluster. A run that was killed has left its own, as does `xtask up`.
    Step::new(&devcluster).args(["down"]).run()?;
    let ran = with_tools(Step::new(build::program("e2e")))?
        .args([OsStr::new("--operator"), programs.operator.as_os_str()])
        .args([OsStr::new("--chat-node"), programs.chat_node.as_os_str()])
        .args([OsStr::new("--store"), store.as_os_str()])
        .args([OsStr::new("--devcluster"), devcluster.as_os_str()])
        .args([OsStr::new("--xtask"), xtask.as_os_str()])
        .args(arguments)
        .run();
    // Removes what the program has left, after a failure as well.
    let gone = Step::new(&devcluster).args(["down"]).run();
    ran.and(gone)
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
    let page = results()?.join("cluster.md");
    Compiler::Rustc.build(&["devcluster", "e2e"])?;
    end_to_end(&Programs::release()?, &["--numbers".as_ref(), page.as_os_str()])?;
    eprintln!("\nThe results are in {}. docs/benchmarks.md has a selection.", page.display());
    Ok(())
}
