//! The mount and PID namespaces that isolate the test machine from the host.

use std::{
    ffi::OsStr,
    io::{BufRead, BufReader},
    os::unix::process::CommandExt,
    path::Path,
    process::{Child, ChildStdin, Command, Stdio},
};

use anyhow::{Context, Result, bail};

/// Timeout value that lets the test machine run indefinitely.
pub(crate) const NO_TIMEOUT: u32 = 0;

/// Whether the test machine's files are removed or kept when the machine stops.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CleanupPolicy {
    Remove,
    Keep,
}

/// The initial contents of the test machine's root directory.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum InitialFiles {
    /// An empty directory. Files from an earlier run are removed.
    Empty,
    /// The files left by an earlier run are reused.
    Kept,
}

/// The mount and PID namespaces that isolate the test machine from the host.
///
/// The namespaces' init process waits on a pipe from this process. The pipe closes when this value is dropped
/// or this process exits, even if it is killed. This destroys the namespaces, and a script on the host then
/// cleans up the machine's files.
pub(crate) struct Namespaces {
    host_script: Child,
    /// Pipe to the test machine's init process. Closing the pipe stops the machine. `None` only during drop.
    shutdown_pipe: Option<ChildStdin>,
    /// Host PID of the test machine's init process.
    init_pid: String,
}

impl Namespaces {
    /// Creates the mount and PID namespaces for a test machine with the root directory `root`.
    ///
    /// Commands still see the host's file system until [`Self::change_root`] is called.
    ///
    /// The machine stops after `timeout_minutes`. Pass [`NO_TIMEOUT`] to disable the timeout.
    pub(crate) fn start(
        root: &Path,
        timeout_minutes: u32,
        files: InitialFiles,
        cleanup: CleanupPolicy,
    ) -> Result<Self> {
        let files = if files == InitialFiles::Empty { "new" } else { "kept" };
        let cleanup = if cleanup == CleanupPolicy::Remove { "remove" } else { "keep" };
        let mut host_script = Command::new("sh")
            .args(["-c", include_str!("host.sh"), "new-machine"])
            .arg(root)
            .args([&timeout_minutes.to_string(), files, cleanup, include_str!("init.sh")])
            // Use a separate process group, so that Ctrl+C does not interrupt the cleanup.
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start sh")?;
        let shutdown_pipe = host_script.stdin.take();
        let mut init = String::new();
        if let Some(output) = host_script.stdout.take() {
            BufReader::new(output).read_line(&mut init)?;
        }
        let namespaces = Self { host_script, shutdown_pipe, init_pid: init.trim().to_owned() };
        if namespaces.init_pid.is_empty() {
            bail!("cannot start the new machine");
        }
        Ok(namespaces)
    }

    /// Returns a command that runs `program` inside the namespaces.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--target", &self.init_pid, "--mount", "--pid", "--"]).arg(program);
        command
    }

    /// Makes `root` the root directory of the mount namespace. Later commands cannot see the host's files.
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
        drop(self.shutdown_pipe.take());
        if let Err(error) = self.host_script.wait() {
            eprintln!("cannot wait for the new machine to stop: {error}");
        }
    }
}
