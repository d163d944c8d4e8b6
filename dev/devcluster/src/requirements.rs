//! Checks what the host must have before anything is started, and installs missing Debian packages.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tracing::info;

use crate::cgroup::Cgroups;
use crate::process::run;

/// Includes the downloads.
const INSTALL_DEADLINE: Duration = Duration::from_secs(600);

/// A program or library that a Debian package provides.
struct Requirement {
    package: &'static str,
    kind: Kind,
}

enum Kind {
    Program(&'static str),
    /// Name of a C library for pkg-config.
    Library(&'static str),
}

const FOR_A_CLUSTER: [Requirement; 7] = [
    Requirement { package: "iproute2", kind: Kind::Program("ip") },
    Requirement { package: "nftables", kind: Kind::Program("nft") },
    Requirement { package: "util-linux", kind: Kind::Program("nsenter") },
    Requirement { package: "util-linux", kind: Kind::Program("unshare") },
    Requirement { package: "util-linux", kind: Kind::Program("setsid") },
    Requirement { package: "mount", kind: Kind::Program("mount") },
    Requirement { package: "busybox-static", kind: Kind::Program("busybox") },
];

/// For compiling runc.
const FOR_CGO: [Requirement; 3] = [
    Requirement { package: "gcc", kind: Kind::Program("gcc") },
    Requirement { package: "pkg-config", kind: Kind::Program("pkg-config") },
    // The check uses pkg-config, so it must come after that.
    Requirement { package: "libseccomp-dev", kind: Kind::Library("libseccomp") },
];

impl Requirement {
    fn is_met(&self) -> bool {
        match self.kind {
            Kind::Program(name) => find_program(name).is_some(),
            Kind::Library(name) => Command::new("pkg-config")
                .args(["--exists", name])
                .status()
                .is_ok_and(|status| status.success()),
        }
    }
}

/// Checks everything that a cluster needs, and installs missing packages with apt-get.
///
/// # Errors
/// If something is missing and cannot be installed; one error names all missing packages and the
/// command that installs them.
pub fn ensure() -> Result<()> {
    if !rustix::process::geteuid().is_root() {
        bail!(
            "devcluster must run as root, since it creates namespaces, cgroups and mounts: \
             sudo --preserve-env=PATH,HOME {}",
            env::args().collect::<Vec<_>>().join(" ")
        );
    }
    Cgroups::detect()?;
    ensure_all(&FOR_A_CLUSTER)
}

/// Does the same for what Go needs to compile programs that use C libraries.
pub(crate) fn ensure_for_cgo() -> Result<()> {
    ensure_all(&FOR_CGO)
}

fn ensure_all(requirements: &[Requirement]) -> Result<()> {
    let missing = missing_packages(requirements);
    if missing.is_empty() {
        return Ok(());
    }
    install(&missing)?;
    let still = missing_packages(requirements);
    if !still.is_empty() {
        bail!(
            "{} are installed, but their programs are not found; PATH must contain /usr/sbin, /usr/bin, /sbin and /bin",
            still.join(" ")
        );
    }
    Ok(())
}

/// Installs Debian packages, none of which starts a service.
pub(crate) fn install(packages: &[&str]) -> Result<()> {
    if find_program("apt-get").is_none() {
        bail!(
            "these Debian packages (or their equivalents in your distribution) are missing: {}",
            packages.join(" ")
        );
    }
    info!("installing {}", packages.join(" "));
    let arguments = [&["install", "--yes", "--no-install-recommends"], packages].concat();
    let here = Path::new("/");
    apt_get(&["update"], here).and_then(|()| apt_get(&arguments, here)).with_context(|| {
        format!("cannot install missing packages; try: apt-get update && apt-get {}", arguments.join(" "))
    })
}

pub(crate) fn apt_get(arguments: &[&str], directory: &Path) -> Result<()> {
    let mut command = Command::new("apt-get");
    command.args(arguments).current_dir(directory).env("DEBIAN_FRONTEND", "noninteractive");
    run(&mut command, INSTALL_DEADLINE).map(drop)
}

fn missing_packages(requirements: &[Requirement]) -> Vec<&'static str> {
    let mut missing: Vec<_> =
        requirements.iter().filter(|need| !need.is_met()).map(|need| need.package).collect();
    missing.dedup();
    missing
}

/// Looks up a program in `PATH`.
pub(crate) fn find_program(name: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path).map(|dir| dir.join(name)).find(|path| Path::is_file(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_are_looked_up_in_path() {
        assert!(find_program("sh").is_some());
        assert_eq!(find_program("no-such-program-anywhere"), None);
    }
}
