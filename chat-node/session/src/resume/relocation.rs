//! Moves clients to other nodes: all clients when this node shuts down, or the excess when the load is
//! imbalanced.

use std::cmp::Reverse;

use chat_protocol::{Capability, LineWriter};

use crate::{
    close::CloseReason,
    connection::Connection,
    resume::relocation_state::{DrainRateLimiter, RebalanceQueue},
    types::{ConnectionId, Now},
    worker::Worker,
};

/// Maximum random reconnect delay in seconds. It spreads the reconnects when many clients are
/// drained at a time.
const MAX_RECONNECT_JITTER_S: u32 = 5;
/// Number of reconnects per second from one worker that the other nodes can handle without a random delay
/// (jitter).
///
/// For a faster drain, the maximum jitter in seconds is the drain rate divided by this value.
const JITTER_FREE_RECONNECTS_PER_SECOND: u32 = 200;

impl Worker {
    /// Starts draining the worker: rejects new connections, and closes existing connections at a rate of
    /// `per_second`.
    pub fn drain(&mut self, per_second: u32, now: Now) {
        self.now = now;
        self.resumes.relocation.rebalance = None;
        self.resumes.relocation.drain = Some(DrainRateLimiter::new(per_second, now));
        self.drain_clients(now);
    }

    /// Records that all of the room's nodes are shutting down (hibernation). The next drain then tells
    /// clients that there is no other node to reconnect to.
    pub fn set_hibernating(&mut self) {
        self.resumes.relocation.is_hibernating = true;
    }

    /// Cancels a rebalance started by [`Self::move_clients`].
    ///
    /// Called during a surge of new connections, because moving clients would make the surge worse.
    pub fn cancel_rebalance(&mut self) {
        self.resumes.relocation.rebalance = None;
    }

    /// Advances a drain or rebalance by disconnecting as many clients as the rate limit allows.
    ///
    /// Also updates the count of clients that can move to another node. The caller scans one slice of the
    /// connections per tick, and passes the count for that slice as `movable_count`. `is_scan_complete` is
    /// set for the last slice.
    pub(crate) fn tick_relocation(&mut self, movable_count: usize, is_scan_complete: bool, now: Now) {
        self.resumes.relocation.count_movable(movable_count, is_scan_complete);
        self.drain_clients(now);
        self.advance_rebalance(now);
    }

    fn drain_clients(&mut self, now: Now) {
        let Some(pace) = &self.resumes.relocation.drain else { return };
        let budget = pace.available(now);
        let jitter = (pace.per_second / JITTER_FREE_RECONNECTS_PER_SECOND).min(MAX_RECONNECT_JITTER_S);
        let leaving: Vec<ConnectionId> =
            self.connections_matching(Connection::can_be_drained).map(|(id, _)| id).take(budget).collect();
        for id in leaving {
            if let Some(pace) = &mut self.resumes.relocation.drain {
                pace.disconnected += 1;
            }
            if self.resumes.relocation.is_hibernating {
                self.connections.get_mut(id).is_asked_to_reconnect = true;
                self.close(id, CloseReason::Hibernating);
                continue;
            }
            let mut byte = [0];
            self.random.fill(&mut byte);
            self.close_for_reconnect(id, u32::from(byte[0]) % (jitter + 1), CloseReason::NodeStopping);
        }
    }

    /// Starts a rebalance, which moves clients to other nodes at a rate of `per_second`. It replaces any
    /// rebalance in progress.
    ///
    /// Only clients that can resume their session are moved, because they lose no messages. At most `keep` of
    /// these clients remain. The oldest connections are moved first, so that no client is moved twice in a
    /// row.
    pub fn move_clients(&mut self, keep: usize, per_second: u32, now: Now) {
        self.now = now;
        if self.resumes.is_draining() {
            return;
        }
        let mut left: Vec<_> = self.connections_matching(Connection::can_move).collect();
        left.sort_by_key(|(_, connected_ms)| Reverse(*connected_ms));
        let left = left.split_off(keep.min(left.len()));
        self.resumes.relocation.rebalance =
            Some(RebalanceQueue { per_second, remaining: left.into_iter().rev().collect() });
        self.advance_rebalance(now);
    }

    fn advance_rebalance(&mut self, now: Now) {
        let Some(RebalanceQueue { per_second, .. }) = &self.resumes.relocation.rebalance else { return };
        self.resumes.relocation.rate_limiter.refill(*per_second, now);
        while let Some((id, connected_ms)) = self.resumes.relocation.pop_next_to_move() {
            let connection = self.connections.find(id);
            if connection.is_some_and(|found| found.connected_ms == connected_ms && found.can_move()) {
                self.close_for_reconnect(id, 0, CloseReason::Rebalanced);
            }
        }
    }

    /// Returns the number of clients that can move to another node without losing messages. The count is
    /// about a second old.
    pub fn movable_clients(&self) -> usize {
        self.resumes.relocation.movable_clients
    }

    /// Returns the ID and the connect time in milliseconds of each connection that matches `predicate`.
    fn connections_matching(
        &self,
        predicate: impl Fn(&Connection) -> bool,
    ) -> impl Iterator<Item = (ConnectionId, u64)> {
        let all = self.connections.iter_strided(0, 1);
        all.filter(move |(_, connection)| predicate(connection))
            .map(|(id, connection)| (id, connection.connected_ms))
    }

    /// Closes a connection so that the client reconnects to another node.
    ///
    /// If the client can resume its session, it is first sent a `RECONNECT` with a delay of `delay_secs`
    /// seconds. The server imposes no other delay.
    fn close_for_reconnect(&mut self, id: ConnectionId, delay_secs: u32, reason: CloseReason) {
        self.connections.get_mut(id).is_asked_to_reconnect = true;
        if self.connections.get(id).has(Capability::Resume) && self.connections.get(id).identity().is_some() {
            let host = self.config.reconnect_to.clone();
            self.for_connection(id).reply(|server, out| {
                LineWriter::begin(out)
                    .command(server, "RECONNECT")
                    .param(&host)
                    .param(&delay_secs.to_string())
                    .finish();
            });
        }
        self.close(id, reason);
    }
}
