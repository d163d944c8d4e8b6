//! A message in history.

use std::sync::Arc;

use chat_entry::conversation::Stamp;

use crate::{
    command::{Message, Target},
    event::{Event, EventKind},
    ids::{Position, ShardId},
    replay_buffer::weight,
};

/// A message in history: a text, a reaction or a redaction.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// Shard that numbered the message. With [`Event::position`] it is the msgid.
    pub source: ShardId,
    /// Position in the shard that keeps the record.
    pub at: Position,
    /// Counts the messages of its conversation without gaps. 0 below feature level 5.
    pub number: u64,
    pub event: Arc<Event>,
}

impl Record {
    /// The size with which it counts against the limits.
    pub fn bytes(&self) -> u64 {
        weight(&self.event) as u64
    }

    pub fn message(&self) -> Option<(&Target, &Message)> {
        let EventKind::Message { target, message, .. } = &self.event.kind else { return None };
        Some((target, message))
    }

    pub fn stamp(&self) -> Stamp {
        Stamp { at: self.at, number: self.number, time_ms: self.event.time_ms, author: self.event.author() }
    }
}
