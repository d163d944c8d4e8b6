//! Connections to the store. Commands and replies keep their order, and a connection may break at
//! any time.

use std::collections::VecDeque;

use super::{Reply, Request, Store};
use crate::rng::Rng;

pub(super) struct Connection {
    pub(super) slot: usize,
    pub(super) up: VecDeque<Request>,
    pub(super) down: VecDeque<Reply>,
    /// The store's process that accepted the connection still runs.
    pub(super) open: bool,
    /// The node has abandoned the connection. Commands that it sent may still arrive.
    pub(super) orphaned: bool,
}

impl Store {
    /// Opens a connection. Returns its id and the store's process that it leads to.
    pub(in crate::shared) fn connect(&mut self, slot: usize, now_ms: u64) -> Option<(u64, u64)> {
        if !self.is_up() || self.is_cut(slot, now_ms) {
            return None;
        }
        let id = self.next_connection;
        self.next_connection += 1;
        let (up, down) = (VecDeque::new(), VecDeque::new());
        self.connections.insert(id, Connection { slot, up, down, open: true, orphaned: false });
        Some((id, self.run))
    }

    pub(in crate::shared) fn send(&mut self, connection: u64, request: Request) {
        if let Some(connection) = self.connections.get_mut(&connection)
            && connection.open
        {
            connection.up.push_back(request);
        }
    }

    /// Whether the node can receive a reply from the connection, or notice its end.
    pub(in crate::shared) fn has_reply_or_end(&self, connection: u64) -> bool {
        self.connections
            .get(&connection)
            .is_none_or(|connection| connection.orphaned || !connection.open || !connection.down.is_empty())
    }

    /// The next reply; `None` if the connection has ended.
    pub(in crate::shared) fn receive(&mut self, connection: u64) -> Option<Reply> {
        self.connections.get_mut(&connection).filter(|connection| !connection.orphaned)?.down.pop_front()
    }

    /// Closes the node's end of a connection. Commands that the store has not read may arrive later
    /// or never.
    pub(in crate::shared) fn leave(&mut self, id: u64, rng: &mut Rng) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.orphaned = true;
        let arrives = match rng.below(4) {
            0 => 0,
            1 => rng.index(connection.up.len() + 1),
            _ => connection.up.len(),
        };
        connection.up.truncate(arrives);
        if connection.up.is_empty() {
            self.connections.remove(&id);
        }
    }

    /// Abandons all connections of a node whose process is gone.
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

    /// Breaks a connection. The node notices at once; commands that it sent reach the store later
    /// or never.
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
