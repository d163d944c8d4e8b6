//! Simulated connections to the store. Requests and replies are delivered in order, and a connection may
//! break at any time.

use std::collections::VecDeque;

use super::{Change, ConnectionHandle, Reply, Request, Store};
use crate::rng::Rng;

pub(super) struct Connection {
    pub(super) slot: usize,
    pub(super) requests: VecDeque<Request>,
    pub(super) replies: VecDeque<Reply>,
    /// Whether the store process that accepted the connection is still running.
    pub(super) is_open: bool,
    /// Whether the chat node has closed its end of the connection. Requests that it already sent may still
    /// reach the store.
    pub(super) is_orphaned: bool,
}

impl Store {
    /// Opens a connection to the simulated store from the chat node with index `slot`. Returns `None` if the
    /// store is down or unreachable.
    pub(in crate::shared) fn connect(&mut self, slot: usize, now_ms: u64) -> Option<ConnectionHandle> {
        if !self.is_up() || self.is_partitioned(slot, now_ms) {
            return None;
        }
        let id = self.next_connection;
        self.next_connection += 1;
        let connection = Connection {
            slot,
            requests: VecDeque::new(),
            replies: VecDeque::new(),
            is_open: true,
            is_orphaned: false,
        };
        self.connections.insert(id, connection);
        Some(ConnectionHandle { id, process_id: self.process_id })
    }

    /// Ends the lineage of every shard if the log has entries and no chat node is connected.
    pub(in crate::shared) fn end_lineage_if_cold_start(&mut self) {
        let is_in_use = self.connections.values().any(|connection| !connection.is_orphaned);
        if !is_in_use && self.in_memory.appended_count > 0 {
            self.in_memory.apply(&Change::EndLineages);
            self.unflushed.push(Change::EndLineages);
        }
    }

    pub(in crate::shared) fn send(&mut self, connection: u64, request: Request) {
        if let Some(connection) = self.connections.get_mut(&connection)
            && connection.is_open
        {
            connection.requests.push_back(request);
        }
    }

    /// Returns whether the connection has a reply ready or has been closed.
    pub(in crate::shared) fn is_readable(&self, connection: u64) -> bool {
        self.connections.get(&connection).is_none_or(|connection| {
            connection.is_orphaned || !connection.is_open || !connection.replies.is_empty()
        })
    }

    /// Takes the next reply from a connection. Returns `None` if the connection is closed.
    ///
    /// Call this only if [`Self::is_readable`] returns `true`.
    pub(in crate::shared) fn receive(&mut self, connection: u64) -> Option<Reply> {
        self.connections
            .get_mut(&connection)
            .filter(|connection| !connection.is_orphaned)?
            .replies
            .pop_front()
    }

    /// Closes the chat node's end of a connection. Requests that the store has not read yet may arrive later
    /// or be lost.
    pub(in crate::shared) fn close_connection(&mut self, id: u64, rng: &mut Rng) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.is_orphaned = true;
        let surviving_requests = match rng.below(4) {
            0 => 0,
            1 => rng.index(connection.requests.len() + 1),
            _ => connection.requests.len(),
        };
        connection.requests.truncate(surviving_requests);
        if connection.requests.is_empty() {
            self.connections.remove(&id);
        }
    }

    /// Closes all connections of the chat node with index `slot`. Called after the node's process has exited.
    pub(crate) fn close_node_connections(&mut self, slot: usize, rng: &mut Rng) {
        let ids: Vec<u64> = self
            .connections
            .iter()
            .filter(|(_, connection)| connection.slot == slot && !connection.is_orphaned)
            .map(|(id, _)| *id)
            .collect();
        for id in ids {
            self.close_connection(id, rng);
        }
    }

    /// Resets a random connection to the store. The chat node sees the reset immediately. Requests in transit
    /// may still arrive or be lost.
    pub(crate) fn reset_random_connection(&mut self, rng: &mut Rng) {
        let ids: Vec<u64> = self
            .connections
            .iter()
            .filter(|(_, connection)| !connection.is_orphaned)
            .map(|(id, _)| *id)
            .collect();
        if !ids.is_empty() {
            let id = *rng.pick(&ids);
            self.close_connection(id, rng);
        }
    }
}
