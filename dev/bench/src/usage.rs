//! Measures the CPU time and wake-ups of threads. The scheduler's statistics have nanosecond resolution, so a
//! one-second run is long enough.

use std::{collections::BTreeMap, fs, path::Path, time::Duration};

use anyhow::{Context, Result, ensure};

/// The CPU time and wake-up count of each thread in a set of processes, keyed by thread ID. Threads that have
/// exited are not included.
pub(crate) struct Usage(BTreeMap<u32, ThreadUsage>);

struct ThreadUsage {
    name: String,
    cpu: Duration,
    /// Number of voluntary context switches, each of which means that the thread slept and was woken.
    wake_ups: u64,
}

impl Usage {
    /// Reads the cumulative usage of all threads of the given processes from `/proc`.
    pub(crate) fn read(processes: &[u32]) -> Result<Self> {
        let mut threads = BTreeMap::new();
        // Ignore read errors, because processes and threads may exit at any time.
        for tasks in processes.iter().filter_map(|id| fs::read_dir(format!("/proc/{id}/task")).ok()) {
            threads.extend(tasks.flatten().filter_map(|task| read_thread(&task.path()).ok()));
        }
        ensure!(
            processes.is_empty() || !threads.is_empty(),
            "cannot read /proc/PID/task/*/schedstat of the processes {processes:?}"
        );
        Ok(Self(threads))
    }

    pub(crate) fn since(mut self, earlier: &Self) -> Self {
        for (id, thread) in &mut self.0 {
            if let Some(earlier) = earlier.0.get(id) {
                thread.cpu = thread.cpu.saturating_sub(earlier.cpu);
                thread.wake_ups = thread.wake_ups.saturating_sub(earlier.wake_ups);
            }
        }
        self
    }

    pub(crate) fn cpu(&self) -> Duration {
        self.0.values().map(|thread| thread.cpu).sum()
    }

    /// Returns the number of wake-ups per thread name. Threads whose names differ only in a numeric suffix
    /// are summed.
    pub(crate) fn wake_ups_by_name(&self) -> BTreeMap<&str, u64> {
        let mut by_name = BTreeMap::new();
        for ThreadUsage { name, wake_ups, .. } in self.0.values() {
            let name = name.trim_end_matches(|letter: char| !letter.is_alphabetic());
            *by_name.entry(name).or_default() += wake_ups;
        }
        by_name
    }
}

fn read_thread(task: &Path) -> Result<(u32, ThreadUsage)> {
    let status = fs::read_to_string(task.join("status"))?;
    let field = |name| status.lines().find_map(|line| line.strip_prefix(name)).map(str::trim).context(name);
    let schedstat = fs::read_to_string(task.join("schedstat"))?;
    let thread = ThreadUsage {
        name: field("Name:")?.to_owned(),
        cpu: Duration::from_nanos(schedstat.split(' ').next().unwrap_or_default().parse()?),
        wake_ups: field("voluntary_ctxt_switches:")?.parse()?,
    };
    Ok((field("Pid:")?.parse()?, thread))
}
