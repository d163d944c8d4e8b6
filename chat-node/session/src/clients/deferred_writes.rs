//! Limits the rate of socket writes that carry only presence updates of large channels.
//!
//! A write costs about a hundred times as much as appending a line to a connection's output. While a connection waits
//! for its turn, further lines accumulate and share one write. Any other output is written at once, together with the
//! lines before it, so the order never changes.

use std::collections::VecDeque;

use crate::{rate_limits::token_bucket::TokenBucket, types::ConnectionId};

/// Number of deferred writes per millisecond. At the measured 13 µs per write, they take 13 % of a worker's time.
const WRITES_PER_MS: u64 = 10;

/// Capacity of the token bucket: the writes that accumulate between two ticks of the worker, 100 ms apart.
const MAX_BURST_WRITES: u64 = 100 * WRITES_PER_MS;

/// The connections with deferred output, in the order of their turns.
pub(super) struct DeferredWrites {
    queue: VecDeque<ConnectionId>,
    writes: TokenBucket,
}

impl Default for DeferredWrites {
    fn default() -> Self {
        Self { queue: VecDeque::new(), writes: TokenBucket::new(MAX_BURST_WRITES, 0) }
    }
}

impl DeferredWrites {
    pub(super) fn push(&mut self, id: ConnectionId) {
        self.queue.push_back(id);
    }

    /// Returns the next connection, unless the rate limit has been reached.
    pub(super) fn pop_due(&mut self, now_ms: u64) -> Option<ConnectionId> {
        self.writes.refill(WRITES_PER_MS, MAX_BURST_WRITES, now_ms);
        self.queue.pop_front_if(|_| self.writes.try_take(1))
    }

    /// Returns the next connection, regardless of the rate limit.
    pub(super) fn pop(&mut self) -> Option<ConnectionId> {
        self.queue.pop_front()
    }
}
