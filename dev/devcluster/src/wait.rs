//! Polls for a condition as long as the cluster makes progress. Fails early if a machine stops or a daemon
//! keeps crashing.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use host::ProgressTimeout;
use tracing::info;

use crate::cgroup::Cgroups;
use crate::machine::{MachineFiles, running_pid};

/// Time after which a wait fails if the cluster makes no progress. Progress means that the observed state
/// changes or a cluster process is busy.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
/// Minimum interval between polls. The interval grows to a tenth of the time spent waiting so far.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(10);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(2);
const PROGRESS_LOG_INTERVAL: Duration = Duration::from_secs(30);
/// Number of exits during one wait after which a daemon is considered to be crash-looping.
///
/// A single exit is tolerated: on a slow host, Kubernetes daemons can time out and then succeed after a
/// restart.
const CRASH_LOOP_THRESHOLD: usize = 3;

/// Polls for a condition, and fails early if a machine or daemon that the condition depends on dies.
pub(crate) struct Waiter<'a> {
    cgroups: &'a Cgroups,
    machines: Vec<String>,
    /// Daemons to monitor for crash loops.
    daemons: Vec<MonitoredDaemon<'a>>,
    max_stalled: Duration,
}

/// A daemon whose exits are counted during a wait.
struct MonitoredDaemon<'a> {
    files: MachineFiles,
    name: &'a str,
    /// Number of times that the daemon had exited before the wait started.
    initial_exit_count: usize,
}

impl<'a> Waiter<'a> {
    /// Creates a waiter that fails if one of `machines` stops or one of `daemons` keeps crashing.
    pub(crate) fn new(cgroups: &'a Cgroups, machines: Vec<String>, daemons: &[&'a str]) -> Self {
        let of_machine = |files: MachineFiles| {
            daemons.iter().map(move |&name| MonitoredDaemon {
                files: files.clone(),
                name,
                initial_exit_count: read_exit_reasons(&files, name).len(),
            })
        };
        let daemons =
            machines.iter().map(|name| MachineFiles::for_machine(name)).flat_map(of_machine).collect();
        Self { cgroups, machines, daemons, max_stalled: STALL_TIMEOUT }
    }

    /// Calls `probe` repeatedly until it succeeds. `description` names the awaited condition in logs and
    /// errors.
    ///
    /// The wait times out if it makes no progress. A change in the error message of `probe` counts as
    /// progress, so the message should describe the current state.
    pub(crate) fn until(&self, description: &str, mut probe: impl FnMut() -> Result<()>) -> Result<()> {
        let started = Instant::now();
        let mut patience = ProgressTimeout::new(self.max_stalled, started);
        let mut reported = started;
        loop {
            let Err(state) = probe() else { return Ok(()) };
            let failed = || format!("gave up waiting for {description}");
            self.check_alive().with_context(failed)?;
            thread::sleep((started.elapsed() / 10).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL));
            // This activity sample also covers the time spent in the probe, which dominates on a slow host.
            // It is taken after the sleep, because the probe itself makes the API server busy.
            let now = Instant::now();
            if self.is_cluster_busy() {
                patience.record_activity(now);
            }
            if let Err(reason) = patience.observe(&format!("{state:#}"), now) {
                return Err(state.context(reason).context(failed()));
            }
            if now - reported >= PROGRESS_LOG_INTERVAL {
                info!("still waiting for {description}, for {} s now", started.elapsed().as_secs());
                reported = now;
            }
        }
    }

    fn check_alive(&self) -> Result<()> {
        for machine in &self.machines {
            let files = MachineFiles::for_machine(machine);
            // The PID file is missing before a machine has started, and after a deliberate power-off.
            if files.pid_file().exists()
                && running_pid(self.cgroups, machine).is_none()
                && files.pid_file().exists()
            {
                bail!("the machine {machine} has stopped. {}", format_log_tail(&files, "machine"));
            }
        }
        for MonitoredDaemon { files, name: daemon, initial_exit_count } in &self.daemons {
            let exits = read_exit_reasons(files, daemon);
            ensure!(
                exits.len() < initial_exit_count + CRASH_LOOP_THRESHOLD,
                "{daemon} ends after each start ({}). {}",
                exits.last().map_or("", String::as_str),
                format_log_tail(files, daemon)
            );
        }
        Ok(())
    }

    /// Returns whether any cluster process is currently running, runnable or waiting for disk I/O.
    ///
    /// All machines are checked, because they share the host's CPUs.
    fn is_cluster_busy(&self) -> bool {
        let machines = self.cgroups.machine_names();
        // Skip frozen machines, whose processes appear to be waiting for disk I/O.
        let thawed = machines.iter().filter(|machine| !self.cgroups.is_frozen(machine));
        thawed.flat_map(|machine| self.cgroups.process_ids(machine)).any(is_process_busy)
    }
}

/// Returns whether any thread of a process is running, runnable or waiting for disk I/O.
pub(crate) fn is_process_busy(pid: i32) -> bool {
    fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten().any(|thread| {
        let status = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        // The state follows the command name, which may contain any character.
        status.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with(['R', 'D']))
    })
}

fn read_exit_reasons(files: &MachineFiles, daemon: &str) -> Vec<String> {
    fs::read_to_string(files.exit_log_file(daemon)).unwrap_or_default().lines().map(str::to_owned).collect()
}

fn format_log_tail(files: &MachineFiles, daemon: &str) -> String {
    let log = files.log_file(daemon);
    let text = fs::read(&log).unwrap_or_default();
    format!(
        "Its log {} ends with:\n{}",
        log.display(),
        crate::process::last_lines(&String::from_utf8_lossy(&text))
    )
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_wait_survives_restarts_of_a_daemon_and_ends_with_the_log_of_a_dead_one() {
        let directory = tempfile::tempdir().unwrap();
        let files = MachineFiles { dir: directory.path().to_owned() };
        fs::create_dir(files.dir.join("log")).unwrap();
        fs::write(files.log_file("etcd"), "no space left on device\n").unwrap();
        files.record_exit("etcd", "before the wait").unwrap();
        let cgroups = Cgroups::for_tests(directory.path(), "");
        let etcd = MonitoredDaemon { files: files.clone(), name: "etcd", initial_exit_count: 1 };
        let wait = Waiter { daemons: vec![etcd], ..Waiter::new(&cgroups, vec![], &[]) };
        let mut starts = 0;
        let crash = || {
            starts += 1;
            files.record_exit("etcd", "exit status: 2").unwrap();
            bail!("its port does not answer")
        };
        let error = format!("{:#}", wait.until("the API server", crash).unwrap_err());
        assert_eq!(starts, CRASH_LOOP_THRESHOLD);
        assert!(error.contains("the API server: etcd ends after each start (exit status: 2)"), "{error}");
        assert!(error.ends_with("no space left on device"), "{error}");
    }

    #[test]
    fn a_wait_continues_only_while_a_cluster_process_is_busy() {
        for (script, works) in [("while :; do :; done", true), ("exec sleep 1000", false)] {
            let mut child = Command::new("sh").args(["-c", script]).spawn().unwrap();
            let directory = tempfile::tempdir().unwrap();
            let cgroups = Cgroups::for_tests(directory.path(), &child.id().to_string());
            let wait = Waiter { max_stalled: Duration::ZERO, ..Waiter::new(&cgroups, vec![], &[]) };
            let mut probes = 0;
            let outcome = wait.until("the API server", || {
                probes += 1;
                ensure!(works && probes == 10, "TLS handshake timeout");
                Ok(())
            });
            child.kill().and_then(|()| child.wait()).unwrap();
            let stalled = "gave up waiting for the API server: no progress for 0 s: TLS handshake timeout";
            assert_eq!(
                outcome.err().map(|error| format!("{error:#}")).as_deref(),
                (!works).then_some(stalled)
            );
        }
    }
}
