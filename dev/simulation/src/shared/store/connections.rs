//! Simulated connections to the store. Requests and replies are delivered in order, and a connection may
//! break at any time.

use std::collections::VecDeque;

use super::{ConnectionHandle, Reply, Request, Store};
use crate::rng::Rng;

pub(super) struct Connection {
    pub(super) slot: usize,
    pub(super) up: VecDeque<Request>,
    pub(super) down: VecDeque<Reply>,
    /// Whether the store process that accepted the connection is still running.
    pub(super) open: bool,
    /// Whether the chat node has closed its end of the connection. Requests that it already sent may still
    /// reach the store.
    pub(super) orphaned: bool,
}

impl Store {
    /// Opens a connection from the node on host `slot`. Returns `None` if the store is down or unreachable.
    pub(in crate::shared) fn connect(&mut self, slot: usize, now_ms: u64) -> Option<ConnectionHandle> {
        if !self.is_up() || self.is_cut(slot, now_ms) {
            return None;
        }
        let id = self.next_connection;
        self.next_connection += 1;
        let connection =
            Connection { slot, up: VecDeque::new(), down: VecDeque::new(), open: true, orphaned: false };
        self.connections.insert(id, connection);
        Some(ConnectionHandle { id, process_id: self.process_id })
    }

    pub(in crate::shared) fn send(&mut self, connection: u64, request: Request) {
        if let Some(connection) = self.connections.get_mut(&connection)
            && connection.open
        {
            connection.up.push_back(request);
        }
    }

    /// Returns whether the connection has a reply ready or has been closed.
    pub(in crate::shared) fn has_reply_or_end(&self, connection: u64) -> bool {
        self.connections
            .get(&connection)
            .is_none_or(|connection| connection.orphaned || !connection.open || !connection.down.is_empty())
    }

    /// Removes and returns the next reply on a readable connection. `None` means that the connection is
    /// closed.
    pub(in crate::shared) fn receive(&mut self, connection: u64) -> Option<Reply> {
        self.connections.get_mut(&connection).filter(|connection| !connection.orphaned)?.down.pop_front()
    }

    /// Closes the chat node's end of a connection. Requests that the store has not read yet may arrive later
    /// or be lost.
    pub(in crate::shared) fn leave(&mut self, id: u64, rng: &mut Rng) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.orphaned = true;
        let surviving_requests = match rng.below(4) {
            0 => 0,
            1 => rng.index(connection.up.len() + 1),
            _ => connection.up.len(),
        };
        connection.up.truncate(surviving_requests);
        if connection.up.is_empty() {
            self.connections.remove(&id);
        }
    }

    /// Closes all connections of the node on host `slot`, after its process has exited.
    pub(crate) fn abandon(&mut self, slot: usize, rng: &mut Rng) {
        let ids: Vec<u64> = self
            .connections
            .iter()
            .filter(|(_, connection)| connection.slot == slot && !connection.orphaned)
            .map(|(id, _)| *id)
            .collect();
        for id in ids {
            self.leave(id, rng);
        }
    }

    /// Resets a random connection. The chat node notices immediately, and the requests that it already sent
    /// may arrive later or be lost.
    pub(crate) fn reset_one(&mut self, rng: &mut Rng) {
        let ids: Vec<u64> = self
            .connections
            .iter()
            .filter(|(_, connection)| !connection.orphaned)
            .map(|(id, _)| *id)
            .collect();
        if !ids.is_empty() {
            let id = *rng.pick(&ids);
            self.leave(id, rng);
        }
    }
}
