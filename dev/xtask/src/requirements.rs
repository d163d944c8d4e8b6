//! System programs that the tests, and the stores in the cluster, need. `devcluster` takes care of
//! what a cluster itself needs.

use std::{
    env,
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};

use crate::step::{Step, heading};

/// A program, by its possible names, and the Debian package that contains it.
pub(crate) type Program = (&'static [&'static str], &'static str);

const NEEDED: [Program; 13] = [
    // Tests send signals with it.
    (&["kill"], "procps"),
    // A static program, from which the tests of the development cluster make an image.
    (&["busybox"], "busybox-static"),
    (&["node"], "nodejs"),
    (&["npm"], "npm"),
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

/// The plugin through which the tests type into WeeChat.
const WEECHAT_FIFO: &[&str] = &[
    "/usr/lib/x86_64-linux-gnu/weechat/plugins/fifo.so",
    "/usr/lib/aarch64-linux-gnu/weechat/plugins/fifo.so",
    "/usr/lib/weechat/plugins/fifo.so",
];

/// Shows a process another time.
const FAKETIME: Program = (&["faketime"], "faketime");

/// Programs for the slow tests, which push to a registry and inject all faults of stores.
const FOR_FULL: [Program; 2] = [(&["docker-registry"], "docker-registry"), FAKETIME];

/// Programs for injecting faults.
const FOR_FAULTS: [Program; 5] = [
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

/// Debian's packages start their services unless this program forbids it.
const SERVICE_POLICY: &str = "/usr/sbin/policy-rc.d";
const START_NOTHING: &str = "#!/bin/sh\nexit 101\n";

/// Installs missing programs where that is possible. Otherwise fails with the command to type.
pub(crate) fn ensure(full: bool) -> Result<()> {
    install_missing(&NEEDED)?;
    if full { install_missing(&FOR_FULL) } else { Ok(()) }
}

fn install_missing(needed: &[Program]) -> Result<()> {
    let packages = missing(needed);
    if packages.is_empty() {
        return Ok(());
    }
    let install = format!("apt-get install --yes --no-install-recommends {}", packages.join(" "));
    if !is_root() || find("apt-get").is_none() {
        bail!("missing packages: {}. Install them: apt-get update && {install}", packages.join(" and "));
    }
    heading(&format!("installing {}", packages.join(" ")));
    let apt = |words: &str| {
        Step::new("apt-get").args(words.split(' ').skip(1)).env("DEBIAN_FRONTEND", "noninteractive").run()
    };
    // The tests start servers of their own.
    let has_policy = Path::new(SERVICE_POLICY).exists();
    if !has_policy {
        fs::write(SERVICE_POLICY, START_NOTHING)?;
        fs::set_permissions(SERVICE_POLICY, Permissions::from_mode(0o755))?;
    }
    let installed = apt("apt-get --quiet update").and_then(|()| apt(&install));
    if !has_policy {
        fs::remove_file(SERVICE_POLICY)?;
    }
    installed
        .with_context(|| format!("cannot install the missing packages. Try: apt-get update && {install}"))?;
    match missing(needed)[..] {
        [] => Ok(()),
        ref still => bail!("{} was installed, but its programs are not in PATH", still.join(" ")),
    }
}

/// Does the same for the programs that `faults` needs. It also needs to run as root.
pub(crate) fn for_faults() -> Result<()> {
    if !is_root() {
        bail!(
            "this command creates networks and mounts, and must run as root: \
             sudo --preserve-env=PATH,HOME cargo xtask faults"
        );
    }
    install_missing(&FOR_FAULTS)
}

/// Installs a program that only one command needs, if it is missing.
pub(crate) fn ensure_program(program: Program) -> Result<()> {
    install_missing(&[program])
}

pub(crate) fn is_root() -> bool {
    Step::new("id").args(["-u"]).output().is_ok_and(|id| id.trim() == "0")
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

fn missing(needed: &[Program]) -> Vec<&'static str> {
    let found = |names: &[&str]| names.iter().any(|name| find(name).is_some());
    needed.iter().filter(|(names, _)| !found(names)).map(|(_, package)| *package).collect()
}

/// Path of a program, if it is in PATH, or the path itself if it is absolute.
pub(crate) fn find(program: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path).map(|folder| folder.join(program)).find(|file| file.is_file())
}
