//! Installs Debian packages, without starting their services.

use std::{
    io,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, bail, ensure};

use crate::root;

/// Timeout for an installation, including downloads, in the syntax of the `timeout` command.
const INSTALL_TIMEOUT: &str = "30m";

/// Installs Debian packages, through sudo if necessary. Each element may list several packages, separated by
/// spaces.
///
/// # Errors
/// Fails if apt-get is missing or fails, or if root is unavailable. The error explains how to install the
/// packages manually.
pub fn install(packages: &[&str]) -> Result<()> {
    let names = packages.join(" ");
    if root::find_program("apt-get").is_none() {
        bail!("these Debian packages, or their equivalents in your distribution, are missing: {names}");
    }
    run_apt(&format!("to install {names}"), &names).with_context(|| {
        format!(
            "cannot install missing packages (as root: apt-get update && apt-get install \
             --no-install-recommends {names})"
        )
    })
}

/// Runs `apt-get update`. A freshly installed system has no package lists.
///
/// # Errors
/// Fails if root is unavailable or apt-get fails.
pub fn update_lists() -> Result<()> {
    run_apt("to download the Debian package lists", "")
}

fn run_apt(purpose: &str, names: &str) -> Result<()> {
    root::obtain(purpose)?;
    let mut script = Command::new("sh");
    script
        .args(["-c", include_str!("packages.sh"), "packages", INSTALL_TIMEOUT])
        .args(names.split_whitespace());
    // Redirect to stderr, because some callers print their result, such as a path, to stdout.
    let status = root::elevated(script).stdin(Stdio::null()).stdout(io::stderr()).status()?;
    ensure!(status.success(), "apt-get failed or took longer than {INSTALL_TIMEOUT} ({status})");
    Ok(())
}
