//! Input about the node's load: memory pressure, backlogs, and requests to move clients to other nodes.

use chat_state::command::StorageShortage;
use contract::storage::{SpaceLevel, StorageUsage};

use crate::{relocation::ShedClients, room::backpressure::MemoryPressure, types::Now, worker::Worker};

impl Worker {
    /// Sets the maximum size of the messages that a shard holds only in memory. At this size, new messages
    /// are delayed until a snapshot has saved the existing ones.
    pub fn set_max_tail_bytes(&mut self, bytes: u64) {
        self.room.set_max_tail_bytes(bytes);
    }

    pub fn memory_pressure(&self) -> MemoryPressure {
        self.room.memory_pressure()
    }

    pub fn set_memory_pressure(&mut self, pressure: MemoryPressure) {
        self.room.set_memory_pressure(pressure);
    }

    /// Returns the latest usage of the disk or store, or `None` if it is unknown.
    pub fn storage_usage(&self) -> Option<StorageUsage> {
        self.room.storage_usage
    }

    pub fn set_storage_usage(&mut self, usage: StorageUsage) {
        self.room.storage_usage = Some(usage);
    }

    /// Sets how much space is left on this node's disk or in its store.
    pub fn set_storage_level(&mut self, level: SpaceLevel) {
        self.room.storage_shortage = match level {
            SpaceLevel::Enough => None,
            SpaceLevel::Low => Some(StorageShortage::Low),
            SpaceLevel::Full => Some(StorageShortage::Full),
        };
    }

    /// Returns the error message if any shard is rejecting messages because of overload.
    pub fn overload_reason(&self) -> Option<&'static str> {
        self.room.overload_reason()
    }

    /// Closes the connections with the most unsent output, until the remaining output totals at most
    /// `budget_bytes`.
    pub fn disconnect_slowest_readers(&mut self, budget_bytes: usize) {
        self.clients.disconnect_slowest_readers(&self.room, budget_bytes);
    }

    /// Starts draining the worker: rejects new connections, and closes existing connections at a rate of
    /// `per_second`.
    pub fn drain(&mut self, per_second: u32, now: Now) {
        self.room.now = now;
        self.relocation.drain(&self.room, &mut self.clients, per_second);
    }

    /// Starts sending clients to other nodes and rejecting new connections, because this node has stalled. `None` stops
    /// both.
    pub fn set_shedding(&mut self, selection: Option<ShedClients>, now: Now) {
        self.room.now = now;
        self.relocation.set_shedding(&self.room, &self.clients, selection);
    }

    /// Records that all of the room's nodes are shutting down (hibernation). The next drain then tells
    /// clients that there is no other node to reconnect to.
    pub fn set_hibernating(&mut self) {
        self.relocation.set_hibernating();
    }

    /// Starts a rebalance, which moves clients to other nodes at a rate of `per_second`. It replaces any
    /// rebalance in progress.
    ///
    /// Only clients that can resume their session are moved, because they lose no messages. At most `keep` of
    /// these clients remain.
    pub fn move_clients(&mut self, keep: usize, per_second: u32, now: Now) {
        self.room.now = now;
        self.relocation.move_clients(&self.room, &mut self.clients, keep, per_second);
    }

    /// Cancels a rebalance started by [`Self::move_clients`].
    ///
    /// Called during a surge of new connections, because moving clients would make the surge worse.
    pub fn cancel_rebalance(&mut self) {
        self.relocation.cancel_rebalance();
    }

    /// Returns the number of clients that can move to another node without losing messages. The count is
    /// about a second old.
    pub fn movable_clients(&self) -> usize {
        self.relocation.movable_clients()
    }
}
