//! Installs Debian packages, without starting their services.

use std::{
    io,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, bail, ensure};

use crate::root;

/// Time limit for an installation with its downloads, as `timeout` reads it.
const DEADLINE: &str = "30m";

/// Installs packages, through sudo if necessary. An entry can name several, separated by spaces.
///
/// # Errors
/// If that is impossible or fails. The error has the command that installs them.
pub fn install(packages: &[&str]) -> Result<()> {
    let names = packages.join(" ");
    if root::find("apt-get").is_none() {
        bail!("these Debian packages, or their equivalents in your distribution, are missing: {names}");
    }
    apt(&format!("to install {names}"), &names).with_context(|| {
        format!(
            "cannot install missing packages (as root: apt-get update && apt-get install \
             --no-install-recommends {names})"
        )
    })
}

/// Downloads the lists of packages, which a new system lacks.
///
/// # Errors
/// If there is no root, or apt-get fails.
pub fn update_lists() -> Result<()> {
    apt("to download the lists of Debian's packages", "")
}

fn apt(purpose: &str, names: &str) -> Result<()> {
    root::obtain(purpose)?;
    let mut script = Command::new("sh");
    script.args(["-c", include_str!("packages.sh"), "packages", DEADLINE]).args(names.split_whitespace());
    // Standard output is the result of some commands, such as the path of a program.
    let status = root::elevated(script).stdin(Stdio::null()).stdout(io::stderr()).status()?;
    ensure!(status.success(), "apt-get failed or took longer than {DEADLINE} ({status})");
    Ok(())
}
