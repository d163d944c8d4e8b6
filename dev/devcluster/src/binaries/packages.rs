//! Extracts binaries from Debian packages into the cache.
//!
//! The packages are not installed, so no service is started and Docker's containerd is not replaced.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use tracing::{info, warn};

use super::FoundComponent;
use super::components::{Component, find_component as find_in};
use crate::process::run;
use crate::prune;

/// Timeout for downloading or extracting a package.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(600);

/// Extracts the missing components from Debian packages, and returns the components that are then available.
///
/// A component is skipped if it has no package or the packaged version is not supported.
pub(super) fn unpack_components(cache: &Path, missing: &[&'static Component]) -> Result<Vec<FoundComponent>> {
    let mut found = Vec::new();
    for component in missing {
        if let Some(package) = component.debian_package {
            found.extend(find_in(component, &ensure_unpacked(cache, package)?));
        }
    }
    Ok(found)
}

/// Extracts a Debian package unless it is cached, and returns the directories that may contain its binaries.
///
/// Returns an empty list if the package cannot be downloaded or extracted.
pub(super) fn ensure_unpacked(cache: &Path, package: &str) -> Result<Vec<PathBuf>> {
    if ["apt-get", "dpkg-deb"].iter().any(|program| host::root::find_program(program).is_none()) {
        return Ok(Vec::new());
    }
    let dir = cache.join(format!("debian-{package}"));
    if dir.exists() {
        prune::mark_used(&dir)?;
    } else if let Err(error) = unpack(package, &dir) {
        warn!("cannot unpack the Debian package {package}; compiling its binaries instead: {error:#}");
        return Ok(Vec::new());
    }
    Ok(["usr/bin", "usr/sbin", "usr/lib/cni"].map(|inside| dir.join(inside)).into())
}

fn unpack(package: &str, dir: &Path) -> Result<()> {
    info!("downloading the Debian package {package}");
    let work = dir.with_extension("unpacking");
    if work.exists() {
        fs::remove_dir_all(&work)?;
    }
    let (download, unpacked) = (work.join("download"), work.join("unpacked"));
    fs::create_dir_all(&download)?;
    let download_it =
        || run(Command::new("apt-get").args(["download", package]).current_dir(&download), COMMAND_TIMEOUT);
    // A freshly installed system has no package lists yet.
    download_it().or_else(|_| host::packages::update_lists().and_then(|()| download_it()))?;
    let archive = fs::read_dir(&download)?.next().context("apt-get downloaded nothing")??.path();
    run(Command::new("dpkg-deb").arg("--extract").arg(archive).arg(&unpacked), COMMAND_TIMEOUT)?;
    // The directory has the package's timestamp, so it would soon be pruned as unused.
    File::open(&unpacked)?.set_modified(SystemTime::now())?;
    // Rename into place, so that the cache never contains an incomplete package.
    fs::rename(&unpacked, dir)?;
    fs::remove_dir_all(&work).context("cannot remove the downloaded package")
}
