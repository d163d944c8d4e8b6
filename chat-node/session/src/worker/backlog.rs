//! Bounds a worker's memory. When too many messages wait for a snapshot, or the node is out of memory, senders wait for a
//! while; then they are refused.

use std::collections::BTreeMap;

use chat_state::{
    channels::ChannelShard,
    ids::{Lineage, Position, PositionStatus, ShardId},
};
use contract::status::OUT_OF_MEMORY;

use crate::worker::Worker;

/// How long a shard may have a backlog before its senders are refused. A snapshot takes less time, even under load.
const MAX_WAIT_MS: u64 = 5_000;

const CANNOT_STORE: &str = "this node cannot store history fast enough, or not at all: an administrator should check its disk or store";

/// How close the node is to its memory limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemoryPressure {
    #[default]
    Low,
    /// Nothing but the chat itself may take more.
    High,
    /// Not even that.
    Critical,
}

#[derive(Debug, Default)]
pub(crate) struct Backlog {
    limit_bytes: Option<u64>,
    pressure: MemoryPressure,
    /// The shards whose senders have to wait, and the time at which that started for each.
    waiting_since_ms: BTreeMap<ShardId, u64>,
}

impl Worker {
    /// Sets the size of a shard's tail from which on it takes no messages from this worker.
    pub fn limit_tails(&mut self, bytes: u64) {
        self.backlog.limit_bytes = Some(bytes);
    }

    /// A durable snapshot at this position has put the shard's messages into segments.
    pub fn history_stored(&mut self, shard: ShardId, lineage: Lineage, through: Position) {
        // A snapshot of another history says nothing about the messages of this one.
        if matches!(self.replicas.position_status(shard, lineage, through), PositionStatus::Current(_)) {
            self.replicas.drop_stored_messages(shard, through);
        }
    }

    pub fn memory_pressure(&self) -> MemoryPressure {
        self.backlog.pressure
    }

    pub fn set_memory_pressure(&mut self, pressure: MemoryPressure) {
        self.backlog.pressure = pressure;
    }

    /// Closes the connections with the most waiting output, until the others have at most so much together.
    pub fn disconnect_slowest_readers(&mut self, mut bytes: usize) {
        let open = self.connections.every(0, 1).filter(|(_, connection)| !connection.is_closed());
        let waiting = open.map(|(id, connection)| (connection.waiting_output(), id));
        let mut waiting: Vec<_> = waiting.filter(|(bytes, _)| *bytes > 0).collect();
        waiting.sort_unstable_by_key(|(bytes, _)| *bytes);
        for (waiting, id) in waiting {
            if let Some(left) = bytes.checked_sub(waiting) {
                bytes = left;
            } else {
                self.close_slow_reader(id);
            }
        }
    }

    /// Returns why senders are refused, if those of any shard are.
    pub fn overload(&self) -> Option<&'static str> {
        self.backlog.waiting_since_ms.keys().find_map(|shard| self.overload_of(*shard))
    }

    /// Returns why this shard's senders are refused, if they have waited for too long.
    pub(crate) fn overload_of(&self, shard: ShardId) -> Option<&'static str> {
        let since_ms = self.backlog.waiting_since_ms.get(&shard)?;
        (self.now.monotonic_ms >= since_ms + MAX_WAIT_MS)
            .then(|| self.lack_of_memory().unwrap_or(CANNOT_STORE))
    }

    pub(crate) fn lack_of_memory(&self) -> Option<&'static str> {
        (self.backlog.pressure == MemoryPressure::Critical).then_some(OUT_OF_MEMORY)
    }

    /// Whether messages to this shard have to wait.
    pub(crate) fn has_backlog(&self, shard: ShardId) -> bool {
        let is_full = |limit| self.replicas.shard(shard).new_tail_bytes() >= limit;
        self.lack_of_memory().is_some() || self.backlog.limit_bytes.is_some_and(is_full)
    }

    /// Notes which shards have a backlog. Each has its own timer, because shards take turns at being full when the
    /// node is busy.
    pub(crate) fn tick_backlog(&mut self) {
        // Replaying the log at startup fills the tails, but no sender waits before the node has registered.
        if self.incarnation().is_none() {
            return;
        }
        for shard in self.replicas.channels().iter().map(ChannelShard::shard) {
            if self.has_backlog(shard) {
                self.backlog.waiting_since_ms.entry(shard).or_insert(self.now.monotonic_ms);
            } else {
                self.backlog.waiting_since_ms.remove(&shard);
            }
        }
    }
}
