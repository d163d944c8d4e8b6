//! Measures the CPU time and the peak memory of a group of processes during a phase.

use std::time::Duration;

use crate::process::{cpu_time, peak_memory, reset_peak_memory};

/// A group of processes. A process that exits is counted up to the last [`Meter::sample`].
pub(super) struct Meter(Vec<Reading>);

struct Reading {
    pid: u32,
    initial_cpu: Duration,
    latest_cpu: Duration,
    peak_bytes: u64,
}

impl Reading {
    fn cpu(&self) -> Duration {
        self.latest_cpu.saturating_sub(self.initial_cpu)
    }
}

impl Meter {
    pub(super) fn start(pids: &[u32]) -> Self {
        let start = |&pid| {
            let cpu = cpu_time(pid).ok()?;
            reset_peak_memory(pid).ok()?;
            Some(Reading { pid, initial_cpu: cpu, latest_cpu: cpu, peak_bytes: 0 })
        };
        Self(pids.iter().filter_map(start).collect())
    }

    /// Reads the usage of the running processes, and returns the group's CPU time since the start.
    pub(super) fn sample(&mut self) -> Duration {
        for reading in &mut self.0 {
            reading.latest_cpu = cpu_time(reading.pid).unwrap_or(reading.latest_cpu);
            reading.peak_bytes = peak_memory(reading.pid).unwrap_or(reading.peak_bytes);
        }
        self.0.iter().map(Reading::cpu).sum()
    }

    /// Returns the highest CPU time that any one process had used at the last sample.
    pub(super) fn highest_cpu(&self) -> Duration {
        self.0.iter().map(Reading::cpu).max().unwrap_or_default()
    }

    /// Returns the highest resident set size that any one process had reached at the last sample.
    pub(super) fn peak_bytes(&self) -> u64 {
        self.0.iter().map(|reading| reading.peak_bytes).max().unwrap_or_default()
    }
}
