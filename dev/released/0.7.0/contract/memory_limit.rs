//! The minimum supported memory limit of a chat node.
//!
//! A node scales its buffers to its memory limit, but each buffer has a minimum size. Below this limit, a busy
//! node can be OOM-killed while it restarts or sends a snapshot to a new member.
//!
//! The constants are estimates from the minimum buffer sizes. The node's `memory::` tests verify their sum for
//! the default configuration.

use super::history_size::MIB;

/// Memory for the process itself, its caches and its queues.
const BASE_BYTES: u64 = 64 * MIB;
/// Memory for one worker's copy of the room's state, including the events for resuming clients.
const BYTES_PER_WORKER: u64 = 48 * MIB;
/// Memory that each worker needs per shard, for messages and log entries that are not yet in a snapshot.
const BYTES_PER_SHARD_AND_WORKER: u64 = 4 * MIB;

/// Returns the minimum supported memory limit of a node, in bytes. Users and connections need additional memory.
pub fn minimum_bytes(channel_shards: u16, workers: usize) -> u64 {
    let per_worker = BYTES_PER_WORKER + u64::from(channel_shards) * BYTES_PER_SHARD_AND_WORKER;
    BASE_BYTES + workers as u64 * per_worker
}
