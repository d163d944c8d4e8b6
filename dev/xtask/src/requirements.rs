//! System programs that the tests, and the stores in the cluster, need. `devcluster` takes care of
//! what a cluster itself needs.

use std::path::PathBuf;

use anyhow::{Context, Result, bail};
pub(crate) use host::root::find;

use crate::step::heading;

/// A program, by its possible names, and the Debian package that contains it.
pub(crate) type Program = (&'static [&'static str], &'static str);

pub(crate) const NEEDED: [Program; 15] = [
    // Tests send signals with it.
    (&["kill"], "procps"),
    // A static program, from which the tests of the development cluster make an image.
    (&["busybox"], "busybox-static"),
    (&["node"], "nodejs"),
    (&["npm"], "npm"),
    (&["flake8"], "flake8"),
    (&["mypy"], "mypy"),
    (&["chromium", "chromium-browser", "google-chrome"], "chromium"),
    // Makes certificates as people do.
    (&["openssl"], "openssl"),
    (STORE, "redis-tools"),
    (POSTGRES, "postgresql"),
    (&["pgbouncer", "/usr/sbin/pgbouncer"], "pgbouncer"),
    // Clients that people have, and a library for bots, which is a file of the system's Python.
    (&["irssi"], "irssi"),
    (&["weechat-headless"], "weechat-headless"),
    (WEECHAT_FIFO, "weechat-plugins"),
    (&["/usr/lib/python3/dist-packages/irc/bot.py"], "python3-irc"),
];

/// `devcluster` installs it when it is needed, and a newer version with it.
pub(crate) const GO: Program = (&["go", "/usr/local/go/bin/go"], "golang-go");

/// The plugin through which the tests type into WeeChat.
const WEECHAT_FIFO: &[&str] = &[
    "/usr/lib/x86_64-linux-gnu/weechat/plugins/fifo.so",
    "/usr/lib/aarch64-linux-gnu/weechat/plugins/fifo.so",
    "/usr/lib/weechat/plugins/fifo.so",
];

/// Shows a process another time.
const FAKETIME: Program = (&["faketime"], "faketime");

/// Programs for the slow tests, which push to a registry, make file systems, and inject all faults of stores.
pub(crate) const FOR_FULL: [Program; 3] = [
    (&["docker-registry"], "docker-registry"),
    (&["mkfs.ext4", "/usr/sbin/mkfs.ext4"], "e2fsprogs"),
    FAKETIME,
];

/// Programs for injecting faults.
pub(crate) const FOR_FAULTS: [Program; 5] = [
    (&["ip"], "iproute2"),
    (&["nft"], "nftables"),
    (&["strace"], "strace"),
    (&["unshare"], "util-linux"),
    FAKETIME,
];

/// The server of Valkey or Redis. `redis-tools` contains it as well, under the name of another
/// program, which decides by the name it is called with.
const STORE: &[&str] = &["valkey-server", "redis-server", "redis-check-rdb"];

/// The server of PostgreSQL. Debian keeps it out of PATH, in a folder for each version.
const POSTGRES: &[&str] = &[
    "postgres",
    "/usr/lib/postgresql/15/bin/postgres",
    "/usr/lib/postgresql/16/bin/postgres",
    "/usr/lib/postgresql/17/bin/postgres",
    "/usr/lib/postgresql/18/bin/postgres",
];

/// Installs the missing programs of the tests.
pub(crate) fn ensure(full: bool) -> Result<()> {
    install_missing(&NEEDED)?;
    if full { install_missing(&FOR_FULL) } else { Ok(()) }
}

/// Installs missing programs where that is possible. Otherwise fails with the command to type.
pub(crate) fn install_missing(needed: &[Program]) -> Result<()> {
    let packages = missing(needed);
    if packages.is_empty() {
        return Ok(());
    }
    heading(&format!("installing {}", packages.join(" ")));
    host::packages::install(&packages)?;
    match missing(needed)[..] {
        [] => Ok(()),
        ref still => bail!("{} was installed, but its programs are not in PATH", still.join(" ")),
    }
}

/// Path of the server of Valkey or Redis, which is installed if necessary. Stores in the
/// development cluster run it.
pub(crate) fn store() -> Result<PathBuf> {
    install_missing(&[(STORE, "redis-tools")])?;
    STORE
        .iter()
        .find_map(|name| find(name))
        .context("cannot find valkey-server or redis-server, although it is installed")
}

/// The packages of those programs that are missing.
pub(crate) fn missing(needed: &[Program]) -> Vec<&'static str> {
    let found = |names: &[&str]| names.iter().any(|name| find(name).is_some());
    needed.iter().filter(|(names, _)| !found(names)).map(|(_, package)| *package).collect()
}
