//! The thread that measures the usage of the disk or store, and passes it to the workers.

use std::{
    io,
    sync::{Arc, Weak},
    thread,
    time::{Duration, Instant},
};

use crate::{admin::shared_state::SharedState, worker::pool::WorkerCommand};

const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(10);
/// The pause after a measurement, as a multiple of its duration. A large history has many files to list.
const PAUSE_FACTOR: u32 = 50;

pub(crate) fn start(node: &Arc<SharedState>) -> io::Result<()> {
    let node = Arc::downgrade(node);
    thread::Builder::new().name("storage-usage".to_owned()).spawn(move || watch(&node)).map(drop)
}

fn watch(node: &Weak<SharedState>) {
    let mut previous = None;
    while let Some(node) = node.upgrade() {
        let started_at = Instant::now();
        if let Some(usage) = node.log.storage_usage().filter(|usage| previous != Some(*usage)) {
            previous = Some(usage);
            node.worker_pool.broadcast(|| WorkerCommand::StorageUsage(usage));
        }
        drop(node);
        thread::sleep((started_at.elapsed() * PAUSE_FACTOR).clamp(MIN_INTERVAL, MAX_INTERVAL));
    }
}
