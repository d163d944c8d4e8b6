//! The thread that measures the usage of the disk or store, and tells the workers when space runs out.

use std::{
    io,
    sync::{Arc, Weak},
    thread,
    time::{Duration, Instant},
};

use contract::{
    history_size::MIB,
    storage::{SpaceLevel, SpaceStatus, StorageUsage},
};

use crate::{admin::shared_state::SharedState, worker::pool::WorkerCommand};

const INTERVAL: Duration = Duration::from_secs(1);
/// Replaces [`INTERVAL`] at startup and while space is low, so that fast writers cannot use up the headroom unnoticed.
const SHORT_INTERVAL: Duration = Duration::from_millis(100);
const MAX_INTERVAL: Duration = Duration::from_secs(10);
/// The minimum pause after a measurement, as a multiple of its duration. A large history has many files to list.
const PAUSE_FACTOR: u32 = 20;
/// How long after startup a store may take to report its usage, before the size of the history stands in for it.
const FIRST_REPORT_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) fn start(node: &Arc<SharedState>) -> io::Result<()> {
    let node = Arc::downgrade(node);
    thread::Builder::new().name("storage-usage".to_owned()).spawn(move || watch(&node)).map(drop)
}

fn watch(node: &Weak<SharedState>) {
    let (mut monitor, started_at) = (Monitor::default(), Instant::now());
    let mut previous_duration = Duration::ZERO;
    while let Some(node) = node.upgrade() {
        let measured_at = Instant::now();
        let fallback = || {
            // A failed measurement does not show that there is space again.
            let last_known = monitor.usage.filter(|usage| usage.capacity_bytes.is_some());
            last_known.or_else(|| (started_at.elapsed() >= FIRST_REPORT_TIMEOUT).then(|| history_size(&node)))
        };
        let usage = node.log.storage_usage().or_else(fallback);
        // A single slow measurement only shows that the thread was preempted.
        let duration = measured_at.elapsed();
        let pause = duration.min(previous_duration) * PAUSE_FACTOR;
        previous_duration = duration;
        if let Some(usage) = usage {
            monitor.record(&node, usage);
        }
        drop(node);
        let is_calm = usage.is_some() && monitor.level.max(monitor.latest_level) == SpaceLevel::Enough;
        thread::sleep(pause.clamp(if is_calm { INTERVAL } else { SHORT_INTERVAL }, MAX_INTERVAL));
    }
}

fn history_size(node: &SharedState) -> StorageUsage {
    let used_bytes = node.segments.shards().map(|shard| node.segments.catalog(shard).total_bytes()).sum();
    StorageUsage { used_bytes, ..StorageUsage::default() }
}

#[derive(Default)]
struct Monitor {
    usage: Option<StorageUsage>,
    level: SpaceLevel,
    /// The level of the latest measurement. It takes effect once the next measurement confirms it, because a
    /// measurement is wrong if it coincides with the creation of a log file.
    latest_level: SpaceLevel,
}

impl Monitor {
    fn record(&mut self, node: &SharedState, usage: StorageUsage) {
        let before = (self.usage, self.level);
        let measured = usage.level(self.level);
        if self.usage.is_none() || measured == self.latest_level {
            self.level = measured;
        }
        self.latest_level = measured;
        self.usage = Some(usage);
        let level = self.level;
        if level != before.1 {
            log_level_change(level, usage);
        }
        if (self.usage, level) != before {
            node.worker_pool.broadcast(|| WorkerCommand::StorageUsage(usage, level));
            let StorageUsage { used_bytes, capacity_bytes, .. } = usage;
            node.set_storage_status(SpaceStatus { used_bytes, capacity_bytes, level });
        }
    }
}

fn log_level_change(level: SpaceLevel, usage: StorageUsage) {
    let used_mib = usage.used_bytes / MIB;
    let capacity_mib = usage.capacity_bytes.map(|bytes| bytes / MIB);
    match level {
        SpaceLevel::Enough => {
            tracing::info!(used_mib, capacity_mib, "the disk or store has enough space again");
        }
        SpaceLevel::Low => tracing::warn!(
            used_mib,
            capacity_mib,
            "the disk or store is low on space, and a full room rejects new messages. Add space, or set a limit in \
             chat.history"
        ),
        SpaceLevel::Full => tracing::warn!(
            used_mib,
            capacity_mib,
            "the disk or store has no space for more messages. Add space, or set a limit in chat.history, which a full \
             room applies without waiting for the grace period"
        ),
    }
}
