//! Mounts and processes of the new machine.

use std::{
    ffi::OsStr,
    io::{BufRead, BufReader},
    os::unix::process::CommandExt,
    path::Path,
    process::{Child, ChildStdin, Command, Stdio},
};

use anyhow::{Context, Result, bail};

/// Minutes of a machine that may run forever.
pub(crate) const NO_LIMIT: u32 = 0;

/// The fate of the machine's files at its end.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Afterwards {
    Remove,
    Keep,
}

/// Which files the machine starts with.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Files {
    /// None. Those of an earlier run are removed.
    New,
    /// The files of an earlier run.
    Kept,
}

/// Namespaces for mounts and processes, so that the host's mounts stay as they are.
///
/// They end when this value is dropped or this program ends, killed or not: that closes a pipe to
/// their first process. A program on the host then removes the machine's files.
pub(crate) struct Namespaces {
    cleaner: Child,
    /// `None` once the machine ends.
    pipe: Option<ChildStdin>,
    /// Process id of the machine's first process.
    init: String,
}

impl Namespaces {
    /// Starts the namespaces, still with the host's files. The machine's own are for `root`. `minutes`
    /// limits their life, unless it is [`NO_LIMIT`].
    pub(crate) fn start(root: &Path, minutes: u32, files: Files, afterwards: Afterwards) -> Result<Self> {
        let files = if files == Files::New { "new" } else { "kept" };
        let afterwards = if afterwards == Afterwards::Remove { "remove" } else { "keep" };
        let mut cleaner = Command::new("sh")
            .args(["-c", include_str!("host.sh"), "new-machine"])
            .arg(root)
            .args([&minutes.to_string(), files, afterwards, include_str!("init.sh")])
            // Ctrl+C in a terminal ends only this program's group.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start sh")?;
        let pipe = cleaner.stdin.take();
        let mut init = String::new();
        if let Some(output) = cleaner.stdout.take() {
            BufReader::new(output).read_line(&mut init)?;
        }
        let namespaces = Self { cleaner, pipe, init: init.trim().to_owned() };
        if namespaces.init.is_empty() {
            bail!("cannot start the new machine");
        }
        Ok(namespaces)
    }

    /// A command in these namespaces.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--target", &self.init, "--mount", "--pid", "--"]).arg(program);
        command
    }

    /// Makes the directory the root of these namespaces. From then on, commands see none of the host's files.
    pub(crate) fn change_root(&self, root: &Path) -> Result<()> {
        let status =
            self.command("sh").args(["-c", include_str!("mounts.sh"), "mounts"]).arg(root).status()?;
        if !status.success() {
            bail!("cannot mount the new machine's files at {}", root.display());
        }
        Ok(())
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        drop(self.pipe.take());
        if let Err(error) = self.cleaner.wait() {
            eprintln!("cannot wait for the end of the new machine: {error}");
        }
    }
}
