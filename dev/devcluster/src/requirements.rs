//! Checks the host's prerequisites before anything is started, and installs missing Debian packages.

use std::process::Command;

use anyhow::{Result, bail};
use host::{packages, root};
use tracing::info;

use crate::cgroup::Cgroups;

/// A binary or library that the host must have, and the Debian package that provides it.
struct Requirement {
    package: &'static str,
    kind: Kind,
}

enum Kind {
    Program(&'static str),
    /// A C library, identified by its pkg-config name.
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

/// Requirements for compiling runc, which uses cgo.
const FOR_CGO: [Requirement; 3] = [
    Requirement { package: "gcc", kind: Kind::Program("gcc") },
    Requirement { package: "pkg-config", kind: Kind::Program("pkg-config") },
    // This check runs pkg-config, so it must come after the pkg-config entry.
    Requirement { package: "libseccomp-dev", kind: Kind::Library("libseccomp") },
];

impl Requirement {
    fn is_met(&self) -> bool {
        match self.kind {
            Kind::Program(name) => root::find(name).is_some(),
            Kind::Library(name) => Command::new("pkg-config")
                .args(["--exists", name])
                .status()
                .is_ok_and(|status| status.success()),
        }
    }
}

/// Checks that the host can run a cluster, and installs missing packages with apt-get.
pub(crate) fn ensure() -> Result<()> {
    Cgroups::detect()?;
    ensure_all(&FOR_A_CLUSTER)
}

/// Installs any missing packages that are needed to compile Go binaries with cgo.
pub(crate) fn ensure_for_cgo() -> Result<()> {
    ensure_all(&FOR_CGO)
}

fn ensure_all(requirements: &[Requirement]) -> Result<()> {
    let missing = missing_packages(requirements);
    if missing.is_empty() {
        return Ok(());
    }
    info!("installing {}", missing.join(" "));
    packages::install(&missing)?;
    let still_missing = missing_packages(requirements);
    if !still_missing.is_empty() {
        bail!(
            "{} are installed, but their binaries are not found; PATH must contain /usr/sbin, /usr/bin, /sbin and /bin",
            still_missing.join(" ")
        );
    }
    Ok(())
}

fn missing_packages(requirements: &[Requirement]) -> Vec<&'static str> {
    let mut missing: Vec<_> =
        requirements.iter().filter(|need| !need.is_met()).map(|need| need.package).collect();
    missing.dedup();
    missing
}
