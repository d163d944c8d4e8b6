//! Waits for the cluster: as long as it makes progress, and not at all for a process that has died.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use host::Patience;
use tracing::info;

use crate::cgroup::Cgroups;
use crate::machine::{MachineFiles, running};

/// A wait ends after this time in which nothing changed and no process worked.
const MAX_STALLED: Duration = Duration::from_secs(120);
/// The pause between two probes is a tenth of the time waited, within these limits.
const MIN_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_secs(2);
const REPORT_EVERY: Duration = Duration::from_secs(30);
/// A daemon is dead once it has ended this often during a wait. One end is no proof: on a slow host,
/// Kubernetes' daemons give up on their own timeouts, and succeed after their restart.
const MAX_EXITS: usize = 3;

/// A wait, and the machines and daemons on which its success depends.
pub(crate) struct Wait<'a> {
    cgroups: &'a Cgroups,
    machines: Vec<String>,
    /// Each with the number of its exits before the wait.
    daemons: Vec<(MachineFiles, &'a str, usize)>,
    max_stalled: Duration,
}

impl<'a> Wait<'a> {
    /// A wait that fails when one of these machines stops, or one of these daemons in them is dead.
    pub(crate) fn on(cgroups: &'a Cgroups, machines: Vec<String>, daemons: &[&'a str]) -> Self {
        let of_machine = |files: MachineFiles| {
            daemons.iter().map(move |&daemon| (files.clone(), daemon, exits(&files, daemon).len()))
        };
        let daemons = machines.iter().map(|name| MachineFiles::of(name)).flat_map(of_machine).collect();
        Self { cgroups, machines, daemons, max_stalled: MAX_STALLED }
    }

    /// Calls `probe` until it succeeds. Its error describes the present state; `what` names the awaited one.
    pub(crate) fn until(&self, what: &str, mut probe: impl FnMut() -> Result<()>) -> Result<()> {
        let started = Instant::now();
        let mut patience = Patience::new(self.max_stalled, started);
        let mut reported = started;
        loop {
            let Err(state) = probe() else { return Ok(()) };
            let failed = || format!("gave up waiting for {what}");
            self.check_alive().with_context(failed)?;
            thread::sleep((started.elapsed() / 10).clamp(MIN_PAUSE, MAX_PAUSE));
            // The sample stands for the probe too, which takes most of the time on a slow host. It is taken
            // after the pause, since the probe itself makes the API server work.
            let now = Instant::now();
            if self.is_working() {
                patience.excuse(now);
            }
            if let Err(reason) = patience.observe(&format!("{state:#}"), now) {
                return Err(state.context(reason).context(failed()));
            }
            if now - reported >= REPORT_EVERY {
                info!("still waiting for {what}, for {} s now", started.elapsed().as_secs());
                reported = now;
            }
        }
    }

    fn check_alive(&self) -> Result<()> {
        for machine in &self.machines {
            let files = MachineFiles::of(machine);
            // The file is missing before a machine has started, and after it was powered off on purpose.
            if files.pid().exists() && running(self.cgroups, machine).is_none() && files.pid().exists() {
                bail!("the machine {machine} has stopped. {}", end_of_log(&files, "machine"));
            }
        }
        for (files, daemon, before) in &self.daemons {
            let exits = exits(files, daemon);
            ensure!(
                exits.len() < before + MAX_EXITS,
                "{daemon} ends after each start ({}). {}",
                exits.last().map_or("", String::as_str),
                end_of_log(files, daemon)
            );
        }
        Ok(())
    }

    /// Whether a process of the cluster works at this moment. All of them share this host's processors.
    fn is_working(&self) -> bool {
        let machines = self.cgroups.machines();
        // Frozen processes look as if they waited for a disk.
        let thawed = machines.iter().filter(|machine| !self.cgroups.is_frozen(machine));
        thawed.flat_map(|machine| self.cgroups.processes(machine)).any(is_working)
    }
}

/// Whether a thread of a process runs, or waits for a processor or a disk.
pub(crate) fn is_working(process: i32) -> bool {
    fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten().any(|thread| {
        let status = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        // The state follows the program's name, which can contain anything.
        status.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with(['R', 'D']))
    })
}

fn exits(files: &MachineFiles, daemon: &str) -> Vec<String> {
    fs::read_to_string(files.exits(daemon)).unwrap_or_default().lines().map(str::to_owned).collect()
}

fn end_of_log(files: &MachineFiles, daemon: &str) -> String {
    let log = files.log(daemon);
    let text = fs::read(&log).unwrap_or_default();
    format!("Its log {} ends with:\n{}", log.display(), crate::process::tail(&String::from_utf8_lossy(&text)))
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
        fs::write(files.log("etcd"), "no space left on device\n").unwrap();
        files.note_exit("etcd", "before the wait").unwrap();
        let cgroups = Cgroups::for_tests(directory.path(), "");
        let wait = Wait { daemons: vec![(files.clone(), "etcd", 1)], ..Wait::on(&cgroups, vec![], &[]) };
        let mut starts = 0;
        let crash = || {
            starts += 1;
            files.note_exit("etcd", "exit status: 2").unwrap();
            bail!("its port does not answer")
        };
        let error = format!("{:#}", wait.until("the API server", crash).unwrap_err());
        assert_eq!(starts, MAX_EXITS);
        assert!(error.contains("the API server: etcd ends after each start (exit status: 2)"), "{error}");
        assert!(error.ends_with("no space left on device"), "{error}");
    }

    #[test]
    fn a_wait_goes_on_only_while_a_process_of_the_cluster_works() {
        for (script, works) in [("while :; do :; done", true), ("exec sleep 1000", false)] {
            let mut child = Command::new("sh").args(["-c", script]).spawn().unwrap();
            let directory = tempfile::tempdir().unwrap();
            let cgroups = Cgroups::for_tests(directory.path(), &child.id().to_string());
            let wait = Wait { max_stalled: Duration::ZERO, ..Wait::on(&cgroups, vec![], &[]) };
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
