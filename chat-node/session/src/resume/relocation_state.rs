//! The queue and rate limiters for moving clients to other nodes.

use std::{collections::VecDeque, mem};

use crate::types::{ConnectionId, Now};

/// Limits the rate at which clients are disconnected while a node drains. The first second's quota is
/// available immediately.
#[derive(Debug)]
pub(super) struct DrainRateLimiter {
    pub(super) per_second: u32,
    since_ms: u64,
    pub(super) disconnected: u64,
}

impl DrainRateLimiter {
    pub(super) fn new(per_second: u32, now: Now) -> Self {
        Self { per_second: per_second.max(1), since_ms: now.monotonic_ms, disconnected: 0 }
    }

    /// Returns how many more clients may be disconnected at `now`.
    pub(super) fn available(&self, now: Now) -> usize {
        let elapsed_ms = now.monotonic_ms.saturating_sub(self.since_ms);
        let due = u64::from(self.per_second) * (elapsed_ms + 1000) / 1000;
        usize::try_from(due.saturating_sub(self.disconnected)).unwrap_or(usize::MAX)
    }
}

/// Per-worker state for moving clients to other nodes, during a drain or a rebalance.
#[derive(Debug, Default)]
pub(super) struct Relocation {
    pub(super) drain: Option<DrainRateLimiter>,
    /// Whether the whole room is scaling to zero, so that clients have no other node to reconnect to.
    pub(super) is_hibernating: bool,
    pub(super) rebalance: Option<RebalanceQueue>,
    /// Limits the rate at which clients are moved for rebalancing. Its state carries over between rebalance
    /// requests, which arrive every few seconds.
    pub(super) rate_limiter: TokenBucket,
    /// Number of clients that can be moved to another node, as counted in the last complete scan of the
    /// connections.
    pub(super) movable_clients: usize,
    /// Number of clients that can be moved to another node, as counted so far by the ongoing scan of the
    /// connections.
    partial_movable_count: usize,
}

/// The clients that are queued to move to other nodes in order to rebalance the load.
#[derive(Debug)]
pub(super) struct RebalanceQueue {
    pub(super) per_second: u32,
    /// The connections that have yet to be moved, each with the time at which it connected, in milliseconds.
    /// The time is used to detect that an ID has been reused for a new connection.
    pub(super) remaining: VecDeque<(ConnectionId, u64)>,
}

/// A token bucket that limits the rate at which clients are moved to other nodes.
#[derive(Debug, Default)]
pub(super) struct TokenBucket {
    millitokens: u64,
    refilled_at_ms: u64,
}

impl TokenBucket {
    /// Adds the tokens accrued since the last refill. The bucket holds 250 ms worth of tokens, or one token
    /// if that is more.
    pub(super) fn refill(&mut self, per_second: u32, now: Now) {
        let elapsed_ms = now.monotonic_ms.saturating_sub(self.refilled_at_ms);
        let per_second = u64::from(per_second);
        let capacity = (per_second * 250).max(1000);
        self.millitokens =
            elapsed_ms.saturating_mul(per_second).saturating_add(self.millitokens).min(capacity);
        self.refilled_at_ms = now.monotonic_ms;
    }

    pub(super) fn try_take(&mut self) -> bool {
        let has_token = self.millitokens >= 1000;
        if has_token {
            self.millitokens -= 1000;
        }
        has_token
    }
}

impl Relocation {
    /// Dequeues the next connection to move to another node, and returns it with the time at which it
    /// connected, in milliseconds. Returns `None` if the queue is empty or the rate limit is reached.
    pub(super) fn pop_next_to_move(&mut self) -> Option<(ConnectionId, u64)> {
        let surplus = self.rebalance.as_mut()?;
        if surplus.remaining.is_empty() {
            self.rebalance = None;
            return None;
        }
        if self.rate_limiter.try_take() { surplus.remaining.pop_front() } else { None }
    }

    /// Adds `movable` to the number of clients that the ongoing scan has found can be moved to another node.
    ///
    /// If `is_scan_complete` is set, stores the total in `movable_clients` and resets the running count.
    pub(super) fn count_movable(&mut self, movable: usize, is_scan_complete: bool) {
        self.partial_movable_count += movable;
        if is_scan_complete {
            self.movable_clients = mem::take(&mut self.partial_movable_count);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_requests_do_not_raise_the_rate() {
        let mut allowance = TokenBucket::default();
        let mut left = 0;
        for ms in (10_000..12_000).step_by(20) {
            allowance.refill(50, Now { monotonic_ms: ms, ..Now::default() });
            left += std::iter::from_fn(|| allowance.try_take().then_some(())).count();
        }
        assert!((100..=112).contains(&left), "{left} clients left in two seconds");
    }
}
