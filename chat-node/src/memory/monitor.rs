//! The thread that monitors the memory usage of the node's cgroup.
//!
//! The buffers are bounded, but the memory used by the room's state, the connections and other processes in the
//! container is not. The thresholds apply to the *demand*: the usage plus the reserve from `reserve.rs`.

use std::{
    io,
    sync::{Arc, Weak},
    thread,
    time::{Duration, Instant},
};

use chat_session::MemoryPressure;
use contract::{
    history_size::MIB,
    storage::{SpaceLevel, SpaceStatus},
};

use super::{
    cgroup::Cgroup,
    reserve::{MemoryReserve, Reserved},
};
use crate::{admin::shared_state::SharedState, worker::pool::WorkerCommand};

/// Demand, in percent of the limit, from which the node warns that memory is low. It restricts nothing yet.
const WARN_FROM_PERCENT: u64 = 75;
/// Demand, in percent of the limit, below which that warning ends.
const WARN_UNTIL_PERCENT: u64 = 70;
/// Minimum interval between checks for that warning, each of which first releases free memory.
const WARNING_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Demand, in percent of the limit, at which memory pressure becomes high.
const HIGH_PRESSURE_PERCENT: u64 = 85;
/// Demand, in percent of the limit, at which the node is full.
///
/// The rest is for the requests that the nodes have already accepted, for sign-ins, and for the fixed-size buffers of
/// a backup, a compaction or a new member.
const FULL_PERCENT: u64 = 90;
/// Demand, in percent of the limit, at which memory pressure becomes critical.
const CRITICAL_PRESSURE_PERCENT: u64 = 95;
/// Percentage points by which the demand must fall below a threshold before the pressure level drops.
const HYSTERESIS_PERCENT: u64 = 2;

/// The highest expected growth rate of memory usage. It determines how often the usage is polled.
const MAX_GROWTH_BYTES_PER_MS: u64 = MIB / 2;
const MIN_POLL_INTERVAL_MS: u64 = 20;
const MAX_POLL_INTERVAL_MS: u64 = 1_000;

/// Starts the thread that monitors memory usage. Does nothing if the process has no memory limit.
pub(crate) fn start(node: &Arc<SharedState>, reserve: Arc<MemoryReserve>) -> io::Result<()> {
    let (Some(cgroup), node) = (Cgroup::for_current_process(), Arc::downgrade(node)) else { return Ok(()) };
    thread::Builder::new().name("memory".to_owned()).spawn(move || watch(cgroup, &node, &reserve)).map(drop)
}

/// One measurement of the node's memory.
#[derive(Clone, Copy)]
struct Reading {
    limit_bytes: u64,
    used_bytes: u64,
    reserved: Reserved,
}

impl Reading {
    /// Returns `None` if the usage cannot be read, as when the process has run out of file descriptors.
    fn take(cgroup: &Cgroup, reserve: &MemoryReserve) -> Option<Self> {
        // A snapshot may start or finish while the usage is read.
        let (before, used_bytes, after) = (reserve.reserved(), cgroup.used_bytes()?, reserve.reserved());
        let reserved =
            Reserved { bytes: after.bytes, in_use_bytes: before.in_use_bytes.max(after.in_use_bytes) };
        Some(Self { limit_bytes: cgroup.limit, used_bytes, reserved })
    }

    fn demand_bytes(self) -> u64 {
        self.used_bytes + self.reserved.bytes
    }

    /// Returns the lowest and the highest possible demand, in percent of the limit. They differ during a snapshot or a
    /// scan, when the usage includes an unknown part of the reserve.
    fn demand_percent_range(self) -> (u64, u64) {
        let percent = |bytes: u64| bytes * 100 / self.limit_bytes.max(1);
        let highest = percent(self.demand_bytes());
        let lowest =
            percent(self.used_bytes + self.reserved.bytes.saturating_sub(self.reserved.in_use_bytes));
        (lowest, highest)
    }

    /// Returns whether to warn that memory is low, given whether the node is already warning.
    fn is_low(self, was_low: bool) -> bool {
        let (lowest, highest) = self.demand_percent_range();
        if was_low { highest >= WARN_UNTIL_PERCENT } else { lowest >= WARN_FROM_PERCENT }
    }

    fn status(self, pressure: MemoryPressure, is_low: bool) -> SpaceStatus {
        let level = match pressure {
            MemoryPressure::Low if !is_low => SpaceLevel::Enough,
            MemoryPressure::Low | MemoryPressure::High => SpaceLevel::Low,
            MemoryPressure::Full | MemoryPressure::Critical => SpaceLevel::Full,
        };
        SpaceStatus { used_bytes: self.demand_bytes(), capacity_bytes: Some(self.limit_bytes), level }
    }

    /// Returns the pressure level that follows the level `before`. The level changes only if it would change for every
    /// possible demand.
    fn pressure(self, before: MemoryPressure) -> MemoryPressure {
        let (lowest, highest) = self.demand_percent_range();
        let levels = [
            (MemoryPressure::Critical, CRITICAL_PRESSURE_PERCENT),
            (MemoryPressure::Full, FULL_PERCENT),
            (MemoryPressure::High, HIGH_PRESSURE_PERCENT),
        ];
        let is_reached = |(level, from): &(MemoryPressure, u64)| {
            if before >= *level { highest >= from - HYSTERESIS_PERCENT } else { lowest >= *from }
        };
        levels.into_iter().find(is_reached).map_or(MemoryPressure::Low, |(level, _)| level)
    }
}

fn watch(mut cgroup: Cgroup, node: &Weak<SharedState>, reserve: &MemoryReserve) {
    let mut pressure = MemoryPressure::Low;
    let mut is_low = false;
    let mut next_warning_check = Instant::now();
    while let Some(node) = node.upgrade() {
        cgroup.reload_limit();
        let mut reading = Reading::take(&cgroup, reserve);
        let checks_warning = Instant::now() >= next_warning_check
            && reading.is_some_and(|reading| is_low || reading.is_low(false));
        if checks_warning || reading.is_some_and(|reading| reading.pressure(pressure) != MemoryPressure::Low)
        {
            // The allocator releases free memory only after a delay and only when it is called, so an idle
            // node would keep it.
            mimalloc::collect(true);
            reading = Reading::take(&cgroup, reserve);
        }
        if let Some(reading) = reading.filter(|reading| reading.pressure(pressure) != pressure) {
            pressure = reading.pressure(pressure);
            log_pressure_change(pressure, reading);
            node.admission.set_memory_pressure(pressure);
            node.worker_pool.broadcast(|| WorkerCommand::MemoryPressure(pressure));
        }
        if let Some(reading) = reading {
            if checks_warning {
                next_warning_check = Instant::now() + WARNING_CHECK_INTERVAL;
                let was_low = is_low;
                is_low = reading.is_low(was_low);
                if is_low && !was_low {
                    log_early_warning(reading);
                }
            }
            node.set_memory_status(reading.status(pressure, is_low));
        }
        drop(node);
        let demand_bytes = reading.map_or(cgroup.limit, Reading::demand_bytes);
        let bytes_until_high = (cgroup.limit / 100 * HIGH_PRESSURE_PERCENT).saturating_sub(demand_bytes);
        let interval_ms =
            (bytes_until_high / MAX_GROWTH_BYTES_PER_MS).clamp(MIN_POLL_INTERVAL_MS, MAX_POLL_INTERVAL_MS);
        thread::sleep(Duration::from_millis(interval_ms));
    }
}

fn log_early_warning(reading: Reading) {
    tracing::warn!(
        demand_mib = reading.demand_bytes() / MIB,
        limit_mib = reading.limit_bytes / MIB,
        "the node needs more than {WARN_FROM_PERCENT}% of its memory limit, and the room is full at {FULL_PERCENT}%. \
         Raise the memory limit of all nodes"
    );
}

fn log_pressure_change(pressure: MemoryPressure, reading: Reading) {
    let [used_mib, reserved_mib, limit_mib] =
        [reading.used_bytes, reading.reserved.bytes, reading.limit_bytes].map(|bytes| bytes / MIB);
    let warning = match pressure {
        MemoryPressure::Low => {
            return tracing::info!(used_mib, reserved_mib, limit_mib, "the node has enough memory again");
        }
        MemoryPressure::High => {
            "the node is low on memory: it accepts no further connections, and disconnects the slowest readers. Raise \
             its memory limit, or add nodes"
        }
        MemoryPressure::Full => {
            "the node is out of memory, so the room is full: it rejects messages and other new data. Raise the memory limit of all \
             nodes, or delete data"
        }
        MemoryPressure::Critical => {
            "the node is out of memory, and the shortage is critical: the room rejects all new data, and only server operators can \
             sign in. Raise the memory limit of all nodes"
        }
    };
    tracing::warn!(used_mib, reserved_mib, limit_mib, "{warning}");
}

#[cfg(test)]
mod tests {
    use MemoryPressure::{Critical, Full, High, Low};

    use super::*;

    /// Returns a reading with a limit of 100 bytes.
    fn reading(used_bytes: u64, bytes: u64, in_use_bytes: u64) -> Reading {
        Reading { limit_bytes: 100, used_bytes, reserved: Reserved { bytes, in_use_bytes } }
    }

    #[test]
    fn pressure_levels_have_hysteresis() {
        let mut pressure = Low;
        for (percent, expected) in [
            (84, Low),
            (85, High),
            (83, High),
            (89, High),
            (90, Full),
            (94, Full),
            (95, Critical),
            (93, Critical),
            (92, Full),
            (88, Full),
            (87, High),
            (82, Low),
            (99, Critical),
            (10, Low),
        ] {
            pressure = reading(percent, 0, 0).pressure(pressure);
            assert_eq!(pressure, expected, "at {percent} %");
        }
    }

    #[test]
    fn the_warning_starts_before_anything_is_restricted() {
        let mut is_low = false;
        for (percent, expected) in [(74, false), (75, true), (70, true), (69, false)] {
            is_low = reading(percent, 0, 0).is_low(is_low);
            assert_eq!((is_low, reading(percent, 0, 0).pressure(Low)), (expected, Low), "at {percent} %");
        }
    }

    #[test]
    fn a_node_is_full_while_a_snapshot_still_fits() {
        assert_eq!(reading(59, 25, 0).pressure(Low), Low);
        assert_eq!(reading(65, 25, 0).pressure(Low), Full);
    }

    #[test]
    fn writing_a_snapshot_does_not_change_the_pressure() {
        for (idle_bytes, pressure) in [(50, Low), (65, Full)] {
            for encoded_bytes in 0..=24 {
                assert_eq!(reading(idle_bytes + encoded_bytes, 25, 24).pressure(pressure), pressure);
            }
        }
        // The state has grown in the meantime.
        assert_eq!(reading(65 + 24, 25, 24).pressure(Low), Full);
    }
}
