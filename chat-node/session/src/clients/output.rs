//! Appends lines to the output of one connection, and hands that output to the I/O layer.

use std::mem;

use crate::{
    clients::{
        Clients,
        context::{CommandContext, Unidentified},
    },
    connection::history_read::HistoryReply,
    lines::encode::frame,
    room::{RoomView, backpressure::MemoryPressure},
    types::{ConnectionId, Framing},
};

impl Clients {
    /// Appends lines to a connection's output, without adding message tags.
    pub(crate) fn send(&mut self, room: &RoomView, id: ConnectionId, lines: &[u8]) {
        self.send_with(room, id, |framing, out| frame(lines, framing, out));
    }

    /// Calls `write` to append framed lines to a connection's output, and schedules a socket write.
    ///
    /// Does nothing if the final ERROR line was already sent.
    pub(super) fn send_with(
        &mut self,
        room: &RoomView,
        id: ConnectionId,
        write: impl FnOnce(Framing, &mut Vec<u8>),
    ) {
        let connection = self.connections.get_mut(id);
        if connection.output.is_closed() {
            return;
        }
        let framing = connection.framing();
        write(framing, connection.output.buffer_mut().make_owned(&mut self.shared_lines));
        self.mark_dirty(room, id);
    }

    /// Schedules a socket write, and closes the connection if its send queue exceeds the limit.
    fn mark_dirty(&mut self, room: &RoomView, id: ConnectionId) {
        let connection = self.connections.get_mut(id);
        if connection.output.mark_dirty(room.now) {
            self.dirty.push(id);
        }
        if connection.exceeds_send_queue(room.config.limits.max_waiting_output) {
            self.close_slow_reader(room, id);
        }
    }

    /// Calls `write` to send the reply to the history job `number`, and inserts the reply into the output at the
    /// place where it was requested, ahead of any later lines.
    ///
    /// Returns `false` if the connection no longer waits for the reply, or was closed by it.
    pub(crate) fn insert_history_reply(
        &mut self,
        room: &RoomView,
        id: ConnectionId,
        number: u64,
        write: impl FnOnce(&mut CommandContext<'_, Unidentified>, HistoryReply),
    ) -> bool {
        let Some(connection) = self.connections.find_mut(id) else { return false };
        let Some((read, held)) = connection.output.begin_history_reply(number, &mut self.shared_lines) else {
            return false;
        };
        self.send_postponed_reply(room, id, read.label.as_deref(), |cx| write(cx, read.reply));
        let output = &mut self.connections.get_mut(id).output;
        output.end_history_reply(held, &mut self.shared_lines);
        if output.is_closed() {
            return false;
        }
        self.mark_dirty(room, id);
        true
    }

    /// Returns the connections to write to, without duplicates: those that got new output since the last call, and
    /// those whose deferred output is due.
    pub(crate) fn take_dirty(&mut self, room: &RoomView) -> Vec<ConnectionId> {
        // Under memory pressure, clients with unsent output are disconnected as slow readers.
        let may_defer = room.memory_pressure() == MemoryPressure::Low;
        let (writes, now_ms) = (&mut self.deferred_writes, room.now.monotonic_ms);
        while let Some(id) = if may_defer { writes.pop_due(now_ms) } else { writes.pop() } {
            if self.connections.find_mut(id).is_some_and(|connection| connection.output.end_deferral()) {
                self.dirty.push(id);
            }
        }
        let dirty = mem::take(&mut self.dirty);
        for id in &dirty {
            if let Some(connection) = self.connections.find_mut(*id) {
                connection.output.clear_dirty();
            }
        }
        dirty
    }

    pub(crate) fn ready_output(&self, id: ConnectionId) -> &[u8] {
        self.connections.get(id).output.ready_bytes(&self.shared_lines)
    }

    pub(crate) fn consume_output(&mut self, id: ConnectionId, written: usize) {
        self.connections.get_mut(id).output.consume(written, &mut self.shared_lines);
    }
}
