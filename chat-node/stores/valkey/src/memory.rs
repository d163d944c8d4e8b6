//! Tracks how much memory the server has left below its `maxmemory` limit.

use std::sync::{Mutex, MutexGuard};

use chat_log::log::StorageUsage;

/// The server's allocator rounds the size of a value up by at most the size divided by this number.
const ALLOCATOR_OVERHEAD_DIVISOR: u64 = 4;

#[derive(Default)]
pub(crate) struct MemoryTracker(Mutex<State>);

#[derive(Default)]
struct State {
    /// The usage that `INFO` last reported, plus the uploads and entries since then. `None` if the server does not report it.
    usage: Option<StorageUsage>,
    /// Whether the latest heartbeat or upload found the server at its limit. This does not depend on `INFO`.
    is_full: bool,
    is_limit_enforced: bool,
}

impl MemoryTracker {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no thread panics while it holds the memory state")
    }

    /// Returns whether values with a total size of `bytes` fit below the limit, as far as the limit is known.
    pub(crate) fn has_space_for(&self, bytes: u64) -> bool {
        let state = self.state();
        let allocated_bytes = bytes.saturating_add(bytes / ALLOCATOR_OVERHEAD_DIVISOR);
        !state.is_full
            && state.usage.and_then(StorageUsage::free_bytes).is_none_or(|free| allocated_bytes <= free)
    }

    pub(crate) fn usage(&self) -> Option<StorageUsage> {
        self.state().usage
    }

    pub(crate) fn set_usage(&self, usage: Option<StorageUsage>) {
        self.state().usage = usage;
    }

    pub(crate) fn set_full(&self, is_full: bool) {
        self.state().is_full = is_full;
    }

    pub(crate) fn record_write(&self, bytes: usize) {
        if let Some(usage) = &mut self.state().usage {
            usage.used_bytes = usage.used_bytes.saturating_add(bytes as u64);
        }
    }

    /// Returns whether uploads may exceed the limit. A running room needs this, because its snapshots free memory.
    /// A restore frees no memory.
    pub(crate) fn may_exceed_limit(&self) -> bool {
        !self.state().is_limit_enforced
    }

    pub(crate) fn enforce_limit(&self) {
        self.state().is_limit_enforced = true;
    }
}
