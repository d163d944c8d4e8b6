//! Helpers for the processes that a benchmark starts: versions, signals, and state and resource usage from `/proc`.

use std::{collections::BTreeMap, ffi::OsStr, fs, process::Command, time::Duration};

use anyhow::{Context, Result};
use nix::time::ClockId;
use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, setrlimit};

use crate::load::RESPONSE_TIMEOUT;

/// Runs `command` with `--version`, and returns the first line of its output.
pub(crate) fn read_version(mut command: Command) -> Result<String> {
    let output = harness::process::output(command.arg("--version"), "", RESPONSE_TIMEOUT)?;
    Ok(str::from_utf8(&output.stdout)?.lines().next().unwrap_or_default().to_owned())
}

/// Returns a command that runs `program` in the network namespace of the process `pid`.
pub(crate) fn command_in_netns(pid: u32, program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("nsenter");
    command.arg(format!("--net=/proc/{pid}/ns/net")).arg("--").arg(program);
    command
}

/// Returns the fields of `/proc/PID/stat` that follow the command name, starting with the process state.
fn read_stat_fields(pid: u32) -> Result<Vec<String>> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let after_name = stat.rsplit(')').next().context("unexpected contents of /proc/PID/stat")?;
    Ok(after_name.split_whitespace().map(str::to_owned).collect())
}

/// Returns whether the process is stopped by a signal such as SIGSTOP.
pub(crate) fn is_stopped(pid: u32) -> Result<bool> {
    Ok(read_stat_fields(pid)?[0] == "T")
}

/// Returns whether the process has exited. A zombie counts as exited.
pub(crate) fn has_exited(pid: u32) -> bool {
    read_stat_fields(pid).map_or(true, |fields| fields[0] == "Z")
}

/// Sends a signal to a process, which does not have to be a child of the current process.
pub(crate) fn send_signal(pid: u32, signal: Signal) -> Result<()> {
    let pid = Pid::from_raw(pid.cast_signed()).context("0 is not a valid process ID")?;
    Ok(kill_process(pid, signal)?)
}

/// Returns the IDs of all descendants of a process.
pub(crate) fn descendants(pid: u32) -> Result<Vec<u32>> {
    let mut parents = BTreeMap::new();
    for entry in fs::read_dir("/proc")? {
        let Some(child) = entry?.file_name().to_str().and_then(|name| name.parse::<u32>().ok()) else {
            continue;
        };
        // The process may have exited since `/proc` was listed.
        if let Some(parent) = read_stat_fields(child).ok().and_then(|fields| fields[1].parse::<u32>().ok()) {
            parents.insert(child, parent);
        }
    }
    let is_descendant = |child: &u32| {
        let mut ancestors = std::iter::successors(parents.get(child), |parent| parents.get(parent));
        ancestors.any(|ancestor| *ancestor == pid)
    };
    Ok(parents.keys().copied().filter(is_descendant).collect())
}

/// Returns the total user and system CPU time of a process, including its threads that have exited.
pub(crate) fn cpu_time(pid: u32) -> Result<Duration> {
    let clock = ClockId::pid_cpu_clock_id(nix::unistd::Pid::from_raw(pid.cast_signed()));
    let time = clock.and_then(ClockId::now);
    Ok(time.with_context(|| format!("cannot read the CPU time of the process {pid}"))?.into())
}

/// Returns the proportional set size (PSS) of a process, in bytes.
pub(crate) fn pss_bytes(pid: u32) -> Result<u64> {
    let rollup = fs::read_to_string(format!("/proc/{pid}/smaps_rollup"))?;
    let line = rollup
        .lines()
        .find_map(|line| line.strip_prefix("Pss:"))
        .context("no Pss in /proc/PID/smaps_rollup")?;
    Ok(line.trim().trim_end_matches(" kB").parse::<u64>()? * 1024)
}

/// Returns the peak resident set size (RSS) of a process, in bytes.
pub(crate) fn peak_memory(pid: u32) -> Result<u64> {
    status_field_bytes(pid, "VmHWM:")
}

/// Like [`peak_memory`], but without the resident pages of the executable, which the kernel can reclaim.
pub(crate) fn peak_anonymous_memory(pid: u32) -> Result<u64> {
    let file_bytes = status_field_bytes(pid, "RssFile:")?;
    Ok(peak_memory(pid)?.saturating_sub(file_bytes))
}

/// Returns the resident memory of a process without its executable, in bytes.
pub(crate) fn anonymous_memory(pid: u32) -> Result<u64> {
    status_field_bytes(pid, "RssAnon:")
}

fn status_field_bytes(pid: u32, field: &str) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    Ok(line.with_context(|| format!("no {field}"))?.trim().trim_end_matches(" kB").parse::<u64>()? << 10)
}

/// Resets the value of [`peak_memory`] to the current RSS of the process.
pub(crate) fn reset_peak_memory(pid: u32) -> Result<()> {
    Ok(fs::write(format!("/proc/{pid}/clear_refs"), "5")?)
}

/// Raises the soft limit on open files to the hard limit. Child processes inherit the new limit.
pub(crate) fn raise_open_file_limit() -> Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    Ok(setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?)
}

/// Returns the number of open file descriptors of a process.
pub(crate) fn open_descriptor_count(pid: u32) -> Result<usize> {
    Ok(fs::read_dir(format!("/proc/{pid}/fd"))?.count())
}
