//! Limits the joins of one channel that a worker has in flight, by the size of the member lists that they will cause.
//!
//! A worker applies a batch of the log without pausing. If the batch had thousands of joins of a large channel, their
//! member lists would take gigabytes of memory, and would block all other clients for seconds.

use std::collections::{BTreeMap, VecDeque};

use crate::types::ConnectionId;

/// The expected size of the member lists in flight at which further joins of the channel wait. Writing this much takes
/// a worker 10 to 20 ms.
const MAX_PENDING_BYTES: usize = 16 << 20;

/// The joins in flight and the waiting joins, by case-folded channel name.
#[derive(Default)]
pub(crate) struct PendingJoins {
    channels: BTreeMap<String, ChannelJoins>,
    has_waiting: bool,
}

#[derive(Default)]
struct ChannelJoins {
    /// May include joins that have completed since the last call to [`PendingJoins::release`].
    in_flight: Vec<Join>,
    in_flight_bytes: usize,
    waiting: VecDeque<Join>,
}

#[derive(Clone, Copy)]
struct Join {
    connection: ConnectionId,
    /// The expected size of the member list.
    bytes: usize,
}

/// A channel that a client wants to join, with the data to estimate the size of its member list.
pub(crate) struct ExpectedList {
    pub(crate) folded_name: String,
    pub(crate) member_count: usize,
    pub(crate) entry_bytes: usize,
    /// The size at which the list is truncated.
    pub(crate) max_bytes: usize,
}

impl ChannelJoins {
    fn expected_join(&self, connection: ConnectionId, list: &ExpectedList) -> Join {
        let member_count = list.member_count + self.in_flight.len() + 1;
        Join { connection, bytes: (member_count * list.entry_bytes).min(list.max_bytes) }
    }
}

impl PendingJoins {
    /// Counts a JOIN of the channels in `lists` as in flight. If one of them has reached the limit, queues the
    /// connection for that channel instead, and returns `false`.
    pub(crate) fn admit(&mut self, connection: ConnectionId, lists: Vec<ExpectedList>) -> bool {
        for list in &lists {
            if let Some(joins) = self.channels.get_mut(&list.folded_name)
                && joins.in_flight_bytes >= MAX_PENDING_BYTES
            {
                joins.waiting.push_back(joins.expected_join(connection, list));
                self.has_waiting = true;
                return false;
            }
        }
        for list in lists {
            let joins = self.channels.entry(list.folded_name.clone()).or_default();
            let join = joins.expected_join(connection, &list);
            joins.in_flight_bytes += join.bytes;
            joins.in_flight.push(join);
        }
        true
    }

    /// Returns whether one of the channels in `lists` has reached the limit.
    pub(crate) fn is_at_limit(&self, lists: &[ExpectedList]) -> bool {
        let mut channels = lists.iter().filter_map(|list| self.channels.get(&list.folded_name));
        channels.any(|joins| joins.in_flight_bytes >= MAX_PENDING_BYTES)
    }

    pub(crate) fn has_waiting(&self) -> bool {
        self.has_waiting
    }

    /// Drops the joins of the connections for which `is_joining` returns `false`. Returns the waiting connections for
    /// which there is room now, and which must run their JOIN again.
    pub(crate) fn release(&mut self, is_joining: impl Fn(ConnectionId) -> bool) -> Vec<ConnectionId> {
        let mut woken = Vec::new();
        for joins in self.channels.values_mut() {
            joins.in_flight.retain(|join| is_joining(join.connection));
            joins.in_flight_bytes = joins.in_flight.iter().map(|join| join.bytes).sum();
            let mut expected_bytes = joins.in_flight_bytes;
            while let Some(join) = joins.waiting.pop_front_if(|_| expected_bytes < MAX_PENDING_BYTES) {
                expected_bytes += join.bytes;
                woken.push(join.connection);
            }
        }
        self.channels.retain(|_, joins| !joins.in_flight.is_empty() || !joins.waiting.is_empty());
        self.has_waiting = self.channels.values().any(|joins| !joins.waiting.is_empty());
        woken
    }
}
