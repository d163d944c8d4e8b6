//! The parts that need root, since they create namespaces, cgroups and mounts. Without root they are left out.
//!
//! `devcluster` and `e2e` run as the user, and call sudo themselves.

use std::{ffi::OsStr, path::Path, time::Duration};

use anyhow::Result;
use host::root;

use super::tools::Tools;
use crate::{
    build::{self, Programs},
    faults,
    parts::{LONG, Parts, SHORT},
    requirements,
    step::Step,
};

/// Gets the programs of the default cluster ahead of time.
pub(super) fn get_kubernetes(parts: &Parts) -> Result<()> {
    if !root::is_granted() {
        return Ok(());
    }
    parts.run("the programs of Kubernetes", LONG, || devcluster(&["build"]))
}

/// Compiles metrics-server ahead of time.
pub(super) fn get_metrics_server(parts: &Parts) -> Result<()> {
    if !root::is_granted() {
        return Ok(());
    }
    parts.run("metrics-server", LONG, || devcluster(&["build", "--metrics-server"]))
}

pub(super) fn scenarios(
    parts: &Parts,
    title: &str,
    tools: &Tools,
    programs: &Programs,
    arguments: &[&str],
) -> Result<()> {
    run(parts, title, LONG, || end_to_end(tools, programs, arguments))
}

pub(super) fn self_test(parts: &Parts) -> Result<()> {
    get_metrics_server(parts)?;
    run(parts, "the development cluster's own test", SHORT, || devcluster(&["self-test"]))
}

pub(super) fn store_faults(parts: &Parts, tools: &Tools, store: &str) -> Result<()> {
    run(parts, &format!("all faults of the store {store}"), LONG, || {
        tools.add_to(faults::round(store, true))?.elevated().run()
    })
}

/// `bench` is the optimised program, with a node beside it.
pub(super) fn long_history(parts: &Parts, bench: &Path) -> Result<()> {
    [("on Raft", &[][..]), ("in PostgreSQL", &["--store", "postgres"])].into_iter().try_for_each(
        |(place, store)| {
            let measure = || Step::new(bench).args(["history", "--check"]).args(store).elevated().run();
            run(parts, &format!("a long history {place}"), LONG, measure)
        },
    )
}

/// Runs the end-to-end program with these additional arguments in a new cluster, then removes that.
pub(super) fn end_to_end<S: AsRef<OsStr>>(tools: &Tools, programs: &Programs, arguments: &[S]) -> Result<()> {
    let store = requirements::store()?;
    // Not the path of this process: the build of the tests has replaced its file.
    let xtask = build::program("xtask");
    // The scenarios begin with an empty cluster. A run that was killed has left its own, as does `xtask up`.
    devcluster(&["down"])?;
    let ran = tools
        .add_to(Step::new(build::program("e2e")))?
        .args([OsStr::new("--operator"), programs.operator.as_os_str()])
        .args([OsStr::new("--chat-node"), programs.chat_node.as_os_str()])
        .args([OsStr::new("--store"), store.as_os_str()])
        .args([OsStr::new("--devcluster"), build::program("devcluster").as_os_str()])
        .args([OsStr::new("--xtask"), xtask.as_os_str()])
        .args(arguments)
        .run();
    // Removes what the program has left, after a failure as well.
    let gone = devcluster(&["down"]);
    ran.and(gone)
}

/// Whether there is root. If not, notes that `tests` are left out.
pub(super) fn is_there_for(parts: &Parts, tests: &str) -> bool {
    root::obtain("for this").inspect_err(|refusal| parts.leave_out(tests, &refusal.to_string())).is_ok()
}

/// Runs a part if there is root.
pub(super) fn run(
    parts: &Parts,
    title: &str,
    limit: Duration,
    part: impl FnOnce() -> Result<()>,
) -> Result<()> {
    if is_there_for(parts, title) { parts.run(title, limit, part) } else { Ok(()) }
}

fn devcluster(arguments: &[&str]) -> Result<()> {
    Step::new(build::program("devcluster")).args(arguments).run()
}
