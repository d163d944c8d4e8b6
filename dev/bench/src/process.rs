//! Processes as `/proc` shows them: their state, descendants, and use of CPU time, memory and files.

use std::{collections::BTreeMap, ffi::OsStr, fs, process::Command, time::Duration};

use anyhow::{Context, Result};
use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, setrlimit};

/// A command that runs a program in the network namespace of another process.
pub(crate) fn in_network(holder: u32, program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net=/proc/{holder}/ns/net")).arg("--").arg(program);
    command
}

/// The fields of `/proc/PID/stat` after the name: state, parent, and others.
fn stat(id: u32) -> Result<Vec<String>> {
    let stat = fs::read_to_string(format!("/proc/{id}/stat"))?;
    let after_name = stat.rsplit(')').next().context("unexpected contents of /proc/PID/stat")?;
    Ok(after_name.split_whitespace().map(str::to_owned).collect())
}

/// Whether the process is frozen by SIGSTOP.
pub(crate) fn is_stopped(id: u32) -> Result<bool> {
    Ok(stat(id)?[0] == "T")
}

/// Whether the process is gone, except that its parent may not have noticed yet.
pub(crate) fn has_ended(id: u32) -> bool {
    stat(id).map_or(true, |fields| fields[0] == "Z")
}

/// Sends a signal to a process that need not be a child of this one.
pub(crate) fn signal(id: u32, signal: Signal) -> Result<()> {
    let id = Pid::from_raw(id.cast_signed()).context("0 is no process")?;
    Ok(kill_process(id, signal)?)
}

/// Children of a process, and theirs.
pub(crate) fn descendants(id: u32) -> Result<Vec<u32>> {
    let mut parents = BTreeMap::new();
    for entry in fs::read_dir("/proc")? {
        let Some(child) = entry?.file_name().to_str().and_then(|name| name.parse::<u32>().ok()) else {
            continue;
        };
        // The process may have ended meanwhile.
        if let Some(parent) = stat(child).ok().and_then(|fields| fields[1].parse::<u32>().ok()) {
            parents.insert(child, parent);
        }
    }
    let is_descendant = |child: &u32| {
        let mut ancestors = std::iter::successors(parents.get(child), |parent| parents.get(parent));
        ancestors.any(|ancestor| *ancestor == id)
    };
    Ok(parents.keys().copied().filter(is_descendant).collect())
}

/// User and system time of a process so far.
pub(crate) fn cpu(id: u32) -> Result<Duration> {
    let fields = stat(id)?;
    let ticks: u64 = fields[11].parse::<u64>()? + fields[12].parse::<u64>()?;
    // Linux reports hundredths of a second here, whatever its own timer does.
    Ok(Duration::from_millis(ticks * 10))
}

/// The proportional set size of a process, in bytes.
pub(crate) fn memory(id: u32) -> Result<u64> {
    let rollup = fs::read_to_string(format!("/proc/{id}/smaps_rollup"))?;
    let line = rollup
        .lines()
        .find_map(|line| line.strip_prefix("Pss:"))
        .context("no Pss in /proc/PID/smaps_rollup")?;
    Ok(line.trim().trim_end_matches(" kB").parse::<u64>()? * 1024)
}

/// Lets this process and its children open as many sockets as the hard limit allows.
pub(crate) fn allow_most_descriptors() -> Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    Ok(setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?)
}

/// Number of files and sockets that a process has open.
pub(crate) fn descriptors(id: u32) -> Result<usize> {
    Ok(fs::read_dir(format!("/proc/{id}/fd"))?.count())
}
