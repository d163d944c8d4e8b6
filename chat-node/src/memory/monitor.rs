//! The thread that monitors the memory usage of the node's cgroup.
//!
//! The buffers are bounded, but the memory used by users, their connections and other processes in the
//! container is not.

use std::{
    io,
    sync::{Arc, Weak},
    thread,
    time::Duration,
};

use chat_session::MemoryPressure;
use contract::history_size::MIB;

use super::cgroup::Cgroup;
use crate::{admin::shared_state::SharedState, worker::pool::WorkerCommand};

/// Memory usage, in percent of the limit, at which memory pressure becomes high.
const HIGH_PRESSURE_PERCENT: u64 = 85;
/// Memory usage, in percent of the limit, at which memory pressure becomes critical.
const CRITICAL_PRESSURE_PERCENT: u64 = 95;
/// Percentage points by which memory usage must fall below a threshold before the pressure level drops.
const HYSTERESIS_PERCENT: u64 = 2;

/// The highest expected growth rate of memory usage. It determines how often the usage is polled.
const MAX_GROWTH_BYTES_PER_MS: u64 = MIB / 2;
const MIN_POLL_INTERVAL_MS: u64 = 20;
const MAX_POLL_INTERVAL_MS: u64 = 1_000;

/// Starts the thread that monitors memory usage. Does nothing if the process has no memory limit.
pub(crate) fn start(node: &Arc<SharedState>) -> io::Result<()> {
    let (Some(cgroup), node) = (Cgroup::for_current_process(), Arc::downgrade(node)) else { return Ok(()) };
    thread::Builder::new().name("memory".to_owned()).spawn(move || watch(cgroup, &node)).map(drop)
}

fn watch(mut cgroup: Cgroup, node: &Weak<SharedState>) {
    let mut pressure = MemoryPressure::Low;
    while let Some(node) = node.upgrade() {
        cgroup.reload_limit();
        let limit = cgroup.limit;
        // Reading fails temporarily if the process has run out of file descriptors.
        let measure = || {
            let used = cgroup.used_bytes();
            (used, used.map_or(pressure, |used| pressure_at(used * 100 / limit.max(1), pressure)))
        };
        let (mut used, mut next) = measure();
        if next != MemoryPressure::Low {
            // The allocator releases free memory only after a delay and only when it is called, so an idle
            // node would keep it.
            mimalloc::collect(true);
            (used, next) = measure();
        }
        let used = used.unwrap_or(limit);
        if next != pressure {
            pressure = next;
            log_pressure_change(pressure, used / MIB, limit / MIB);
            node.admission.set_memory_pressure(pressure);
            node.worker_pool.broadcast(|| WorkerCommand::MemoryPressure(pressure));
        }
        drop(node);
        let bytes_until_high = (limit / 100 * HIGH_PRESSURE_PERCENT).saturating_sub(used);
        let interval_ms =
            (bytes_until_high / MAX_GROWTH_BYTES_PER_MS).clamp(MIN_POLL_INTERVAL_MS, MAX_POLL_INTERVAL_MS);
        thread::sleep(Duration::from_millis(interval_ms));
    }
}

fn pressure_at(percent: u64, before: MemoryPressure) -> MemoryPressure {
    let levels = [
        (MemoryPressure::Critical, CRITICAL_PRESSURE_PERCENT),
        (MemoryPressure::High, HIGH_PRESSURE_PERCENT),
    ];
    let is_reached = |(level, from): &(MemoryPressure, u64)| {
        percent >= if before >= *level { from - HYSTERESIS_PERCENT } else { *from }
    };
    levels.into_iter().find(is_reached).map_or(MemoryPressure::Low, |(level, _)| level)
}

fn log_pressure_change(pressure: MemoryPressure, used_mib: u64, limit_mib: u64) {
    match pressure {
        MemoryPressure::Low => tracing::info!(used_mib, limit_mib, "the node has enough memory again"),
        MemoryPressure::High => tracing::warn!(
            used_mib,
            limit_mib,
            "the node is low on memory: it accepts no further connections, and disconnects the slowest readers. Raise \
             its memory limit, or add nodes"
        ),
        MemoryPressure::Critical => tracing::warn!(
            used_mib,
            limit_mib,
            "the node is out of memory: new messages are delayed and eventually rejected. Raise its memory limit"
        ),
    }
}

#[cfg(test)]
mod tests {
    use MemoryPressure::{Critical, High, Low};

    use super::*;

    #[test]
    fn pressure_levels_have_hysteresis() {
        let mut pressure = Low;
        for (percent, expected) in [
            (84, Low),
            (85, High),
            (83, High),
            (94, High),
            (95, Critical),
            (93, Critical),
            (92, High),
            (82, Low),
            (99, Critical),
            (10, Low),
        ] {
            pressure = pressure_at(percent, pressure);
            assert_eq!(pressure, expected, "at {percent} %");
        }
    }
}
