//! Checks what the host must have before anything is started, and installs missing Debian packages.

use std::process::Command;

use anyhow::{Result, bail};
use host::{packages, root};
use tracing::info;

use crate::cgroup::Cgroups;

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
            Kind::Program(name) => root::find(name).is_some(),
            Kind::Library(name) => Command::new("pkg-config")
                .args(["--exists", name])
                .status()
                .is_ok_and(|status| status.success()),
        }
    }
}

/// Checks everything that a cluster needs, and installs missing packages with apt-get.
pub(crate) fn ensure() -> Result<()> {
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
    info!("installing {}", missing.join(" "));
    packages::install(&missing)?;
    let still = missing_packages(requirements);
    if !still.is_empty() {
        bail!(
            "{} are installed, but their programs are not found; PATH must contain /usr/sbin, /usr/bin, /sbin and /bin",
            still.join(" ")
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
