//! A message in history.

use std::sync::Arc;

use chat_entry::conversation::MessageStamp;

use crate::{
    command::{Message, Target},
    event::{Event, EventKind},
    ids::{Position, ShardId},
    replay_buffer::estimated_size,
};

/// A message in history: a text message, a reaction or a redaction.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// The shard in which the message originated. Together with [`Event::position`], it forms the `msgid`.
    pub source: ShardId,
    /// The position of the record in the shard that stores it.
    pub at: Position,
    /// The message's sequence number within its lane of the conversation. Sequence numbers have no gaps.
    ///
    /// Always 0 in log format versions (feature levels) before 5.
    pub number: u64,
    pub event: Arc<Event>,
}

impl Record {
    /// Returns the size in bytes that this record counts against the history limits.
    pub fn bytes(&self) -> u64 {
        estimated_size(&self.event) as u64
    }

    pub fn message(&self) -> Option<(&Target, &Message)> {
        let EventKind::Message { target, message, .. } = &self.event.kind else { return None };
        Some((target, message))
    }

    pub fn stamp(&self) -> MessageStamp {
        MessageStamp {
            at: self.at,
            number: self.number,
            time_ms: self.event.time_ms,
            author: self.event.author(),
        }
    }
}
