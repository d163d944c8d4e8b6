//! System packages of the tests. Without root they cannot be installed, and the tests that need one are left out.

use std::time::Duration;

use anyhow::Result;
use host::root;

use crate::{
    parts::Parts,
    requirements::{self, FOR_FULL, GO, NEEDED},
    step::Step,
};

pub(super) const JAVASCRIPT: &[&str] = &["nodejs", "npm"];
pub(super) const PYTHON: &[&str] = &["flake8", "mypy"];

/// Packages, the tests in Rust that need all of them, and these tests as a filterset of cargo-nextest.
const RUST_TESTS: [(&[&str], &str, &str); 7] = [
    (
        &["procps", "redis-tools"],
        "tests of chat node processes and of Valkey",
        "binary(server) | package(chat-valkey) & kind(test)",
    ),
    (
        &["postgresql"],
        "tests of PostgreSQL",
        "package(chat-postgres) & kind(test) | binary(server) & test(/postgres/)",
    ),
    (
        &[GO.1],
        "tests of JetStream",
        "package(chat-jetstream) & kind(test) | binary(server) & test(/jetstream/)",
    ),
    (&["pgbouncer"], "tests of PgBouncer", "package(chat-postgres) & test(/^pooler::/)"),
    (&["openssl"], "tests of TLS to PostgreSQL", "package(chat-postgres) & kind(test) & test(/^tls::/)"),
    (
        &["irssi", "weechat-headless", "weechat-plugins", "python3-irc"],
        "tests with IRC clients",
        "binary(server) & test(/^programs::/)",
    ),
    (&["busybox-static"], "tests of images", "package(devcluster) & test(/^images::/)"),
];

const FULL_DISK_TESTS: &str = "binary(server) & test(/^disk::/)";
const MEMORY_LIMIT_TESTS: &str = "binary(server) & test(/^memory::/)";

/// Asks for root if a package is missing, before other output can hide the question.
pub(super) fn ask_for_root(full: bool) {
    let missing = missing(full);
    if !missing.is_empty() {
        // `install` reports a refusal.
        drop(root::obtain(&format!("to install {}", missing.join(" "))));
    }
}

/// Installs the missing packages, or notes the command that does.
pub(super) fn install(parts: &Parts, full: bool) -> Result<()> {
    let missing = missing(full).join(" ");
    if missing.is_empty() {
        return Ok(());
    }
    let Err(refusal) = root::obtain("for this") else { return requirements::ensure(full) };
    let remedy =
        format!("{refusal}. Ask an administrator for: apt-get install --no-install-recommends {missing}");
    parts.leave_out("installing packages", &remedy);
    Ok(())
}

/// Whether these packages are there. If not, notes that `tests` are left out.
pub(super) fn are_there_for(parts: &Parts, tests: &str, packages: &[&str]) -> bool {
    let mut missing = missing(true);
    // With root, `devcluster` gets Go, which it may keep outside of PATH.
    missing.retain(|package| packages.contains(package) && !root::is_granted());
    if !missing.is_empty() {
        parts.leave_out(tests, &format!("missing packages: {}", missing.join(" ")));
    }
    missing.is_empty()
}

/// Runs a part if these packages are there.
pub(super) fn run_with(
    packages: &[&str],
    parts: &Parts,
    title: &str,
    limit: Duration,
    part: impl FnOnce() -> Result<()>,
) -> Result<()> {
    if are_there_for(parts, title, packages) { parts.run(title, limit, part) } else { Ok(()) }
}

/// Removes the Rust tests whose packages are missing from a filterset of cargo-nextest, and notes them as left out.
pub(super) fn without_missing_packages(parts: &Parts, filterset: &str) -> String {
    let impossible = RUST_TESTS.iter().filter(|(packages, tests, _)| !are_there_for(parts, tests, packages));
    impossible.fold(format!("({filterset})"), |set, (.., tests)| format!("{set} - ({tests})"))
}

/// Removes the Rust tests for which this user lacks privileges from a filterset, and notes them as left out.
pub(super) fn without_missing_privileges(parts: &Parts, filterset: &str) -> String {
    let privileged = [(FULL_DISK_TESTS, may_mount(parts)), (MEMORY_LIMIT_TESTS, may_limit_memory(parts))];
    let impossible = privileged.into_iter().filter(|(_, is_permitted)| !is_permitted);
    impossible.fold(format!("({filterset})"), |set, (tests, _)| format!("{set} - ({tests})"))
}

/// Whether a test can mount a small disk in a namespace of its own. If not, notes that those tests are left out.
fn may_mount(parts: &Parts) -> bool {
    let flags: &[&str] = if root::is_root() { &["--mount"] } else { &["--map-root-user", "--mount"] };
    let may_mount = Step::new("unshare").args(flags).args(["true"]).output().is_ok();
    if !may_mount {
        parts.leave_out("tests of a full disk", "they mount one. Allow unprivileged user namespaces");
    }
    may_mount
}

/// Whether a test can create a cgroup. If not, notes that those tests are left out.
fn may_limit_memory(parts: &Parts) -> bool {
    let script = "cd /sys/fs/cgroup && { test -w memory || { test -w . && grep -qw memory cgroup.subtree_control; }; }";
    let may_limit = root::is_root() && Step::new("sh").args(["-c", script]).output().is_ok();
    if !may_limit {
        parts.leave_out("tests of a memory limit", "they create a cgroup. Run the tests as root");
    }
    may_limit
}

/// The package with the server of a store, or with its compiler.
pub(super) fn of_store(store: &str) -> &'static str {
    match store {
        "valkey" => "redis-tools",
        "postgres" => "postgresql",
        _ => GO.1,
    }
}

fn missing(full: bool) -> Vec<&'static str> {
    requirements::missing(&[&NEEDED[..], &[GO], if full { &FOR_FULL } else { &[] }].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_package_says_which_tests_need_it() {
        let named = RUST_TESTS
            .iter()
            .flat_map(|(packages, ..)| *packages)
            .chain(JAVASCRIPT)
            .chain(PYTHON)
            .chain(&["chromium"]);
        let mut named: Vec<_> = named.copied().collect();
        let mut needed: Vec<_> = NEEDED.iter().chain(&[GO]).map(|(_, package)| *package).collect();
        named.sort_unstable();
        needed.sort_unstable();
        assert_eq!(named, needed);
    }
}
