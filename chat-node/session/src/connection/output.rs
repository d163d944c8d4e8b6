//! The output of one connection: its unsent bytes, and the places among them that are reserved for history replies.

use std::mem;

use crate::{
    connection::{
        history_read::{HistoryReply, PendingHistoryRead},
        output_buffer::{OutputBuffer, SharedLines},
    },
    types::Now,
};

pub(crate) struct Output {
    buffer: OutputBuffer,
    /// Replies that are waiting for history to be read from storage, ordered by their offset in `buffer`.
    history_reads: Vec<PendingHistoryRead>,
    /// The length of the [`HeldOutput`], while there is one.
    held_bytes: usize,
    /// The monotonic time at which output was last queued.
    last_queued_ms: u64,
    /// The ID of the last broadcast sent to this connection. Prevents duplicate delivery of a broadcast.
    last_broadcast: u64,
    /// Whether the connection is in the list of connections that the I/O layer must write to.
    is_dirty: bool,
    /// Whether the connection is in the queue of deferred writes.
    is_deferred: bool,
    /// Whether the final ERROR line was written. No output may follow it.
    is_closed: bool,
    /// Whether the client closed the connection without reading all of its output.
    is_undelivered: bool,
}

/// The unsent bytes that follow a history reply. They are split off while the reply is written.
pub(crate) struct HeldOutput {
    bytes: Vec<u8>,
    /// The offset at which the reply starts.
    offset: usize,
    /// The index in `history_reads` of the first read that follows the reply.
    next_read: usize,
}

impl Output {
    pub(super) fn new(now: Now) -> Self {
        Self {
            buffer: OutputBuffer::EMPTY,
            history_reads: Vec::new(),
            held_bytes: 0,
            last_queued_ms: now.monotonic_ms,
            last_broadcast: 0,
            is_dirty: false,
            is_deferred: false,
            is_closed: false,
            is_undelivered: false,
        }
    }

    pub(crate) fn buffer_mut(&mut self) -> &mut OutputBuffer {
        &mut self.buffer
    }

    /// Returns the number of bytes that have not been written to the socket yet.
    pub(crate) fn unsent_bytes(&self) -> usize {
        self.buffer.len() + self.held_bytes
    }

    /// Returns the bytes that can be written to the socket, which end before the first missing history reply.
    pub(crate) fn ready_bytes<'a>(&'a self, shared: &'a SharedLines) -> &'a [u8] {
        let end = self.history_reads.first().map_or(self.buffer.len(), |read| read.output_offset);
        &self.buffer.bytes(shared)[..end]
    }

    /// Removes the first `written` bytes after they were written to the socket.
    pub(crate) fn consume(&mut self, written: usize, shared: &mut SharedLines) {
        self.buffer.consume(written, shared);
        for read in &mut self.history_reads {
            read.output_offset -= written;
        }
    }

    /// Records that the connection receives the broadcast with this ID. Returns `false` if it already has.
    pub(crate) fn claim_broadcast(&mut self, id: u64) -> bool {
        mem::replace(&mut self.last_broadcast, id) != id
    }

    /// Records that output was added. Returns `true` if the connection was not already marked as dirty.
    pub(crate) fn mark_dirty(&mut self, now: Now) -> bool {
        self.last_queued_ms = now.monotonic_ms;
        !mem::replace(&mut self.is_dirty, true)
    }

    /// Records that output was added whose write may be deferred. Returns `true` if no write is scheduled yet, so that
    /// the caller must queue one.
    pub(crate) fn mark_deferred(&mut self, now: Now) -> bool {
        self.last_queued_ms = now.monotonic_ms;
        !self.is_dirty && !mem::replace(&mut self.is_deferred, true)
    }

    /// Records that the connection has left the queue of deferred writes. Returns `true` if it has output for which no
    /// other write is scheduled, and marks it as dirty in that case.
    pub(crate) fn end_deferral(&mut self) -> bool {
        self.is_deferred = false;
        self.unsent_bytes() > 0 && !mem::replace(&mut self.is_dirty, true)
    }

    pub(crate) fn clear_dirty(&mut self) {
        self.is_dirty = false;
    }

    pub(crate) fn last_queued_ms(&self) -> u64 {
        self.last_queued_ms
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed
    }

    pub(crate) fn close(&mut self) {
        self.is_closed = true;
    }

    pub(crate) fn is_undelivered(&self) -> bool {
        self.is_undelivered
    }

    pub(crate) fn mark_undelivered(&mut self) {
        self.is_undelivered = true;
    }

    pub(crate) fn is_waiting_for_history(&self) -> bool {
        !self.history_reads.is_empty()
    }

    /// Reserves the current end of the output for the reply to the history job `number`.
    pub(crate) fn reserve_history_reply(&mut self, number: u64, label: Option<String>, reply: HistoryReply) {
        self.history_reads.push(PendingHistoryRead {
            number,
            output_offset: self.buffer.len(),
            label,
            reply,
        });
    }

    pub(crate) fn cancel_history_replies(&mut self) {
        self.history_reads.clear();
    }

    /// Splits off the bytes after the place that is reserved for the history job `number`, so that the caller can
    /// append the reply. Returns `None` if there is no such reservation.
    pub(crate) fn begin_history_reply(
        &mut self,
        number: u64,
        shared: &mut SharedLines,
    ) -> Option<(PendingHistoryRead, HeldOutput)> {
        let index = self.history_reads.iter().position(|read| read.number == number)?;
        let read = self.history_reads.remove(index);
        let bytes = self.buffer.split_off(read.output_offset, shared);
        self.held_bytes = bytes.len();
        let held = HeldOutput { bytes, offset: read.output_offset, next_read: index };
        Some((read, held))
    }

    /// Appends the bytes that [`Self::begin_history_reply`] split off, unless the output has been closed since.
    pub(crate) fn end_history_reply(&mut self, held: HeldOutput, shared: &mut SharedLines) {
        self.held_bytes = 0;
        if self.is_closed {
            return;
        }
        let reply_bytes = self.buffer.len() - held.offset;
        for read in self.history_reads.iter_mut().skip(held.next_read) {
            read.output_offset += reply_bytes;
        }
        self.buffer.make_owned(shared).extend(held.bytes);
    }
}
