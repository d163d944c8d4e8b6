//! Programs from Debian's packages. They are unpacked into the cache instead of being installed: nothing
//! starts a service, and containerd does not replace that of Docker.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use tracing::{info, warn};

use super::Found;
use super::parts::{Part, find as find_in};
use crate::process::run;
use crate::prune;

/// Includes the download.
const DEADLINE: Duration = Duration::from_secs(600);

/// Unpacks the packages of these parts, unless the cache has them. Packages that do not exist, or have
/// other versions, are left out.
pub(super) fn find(cache: &Path, missing: &[&'static Part]) -> Result<Vec<Found>> {
    let mut found = Vec::new();
    for part in missing {
        if let Some(package) = part.debian {
            found.extend(find_in(part, &folders(cache, package)?));
        }
    }
    Ok(found)
}

/// The folders with the programs of this package, which is unpacked unless the cache has it. If that fails, there are none.
pub(super) fn folders(cache: &Path, package: &str) -> Result<Vec<PathBuf>> {
    if ["apt-get", "dpkg-deb"].iter().any(|program| host::root::find(program).is_none()) {
        return Ok(Vec::new());
    }
    let folder = cache.join(format!("debian-{package}"));
    if folder.exists() {
        prune::used(&folder)?;
    } else if let Err(error) = unpack(package, &folder) {
        warn!("Debian's package {package} cannot be unpacked, so its programs are compiled: {error:#}");
        return Ok(Vec::new());
    }
    Ok(["usr/bin", "usr/sbin", "usr/lib/cni"].map(|inside| folder.join(inside)).into())
}

fn unpack(package: &str, folder: &Path) -> Result<()> {
    info!("downloading Debian's package {package}");
    let work = folder.with_extension("unpacking");
    if work.exists() {
        fs::remove_dir_all(&work)?;
    }
    let (download, unpacked) = (work.join("download"), work.join("unpacked"));
    fs::create_dir_all(&download)?;
    let download_it =
        || run(Command::new("apt-get").args(["download", package]).current_dir(&download), DEADLINE);
    // A new system has no list of packages yet.
    download_it().or_else(|_| host::packages::update_lists().and_then(|()| download_it()))?;
    let archive = fs::read_dir(&download)?.next().context("apt-get downloaded nothing")??.path();
    run(Command::new("dpkg-deb").arg("--extract").arg(archive).arg(&unpacked), DEADLINE)?;
    // It has the date of the package, and would soon be taken for one that nobody uses.
    File::open(&unpacked)?.set_modified(SystemTime::now())?;
    // The rename makes sure that the cache never has an incomplete package.
    fs::rename(&unpacked, folder)?;
    fs::remove_dir_all(&work).context("cannot remove the downloaded package")
}
