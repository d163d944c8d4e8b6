//! The name of a conversation, and a message in it.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    command::{Message, Target},
    event::{Event, EventKind},
    ids::{ChannelId, PersonId, Position, ShardId, UserId},
    replay_buffer::weight,
};

/// A conversation, as far as one shard has it. Of two people, the lower id is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ConversationKey {
    Channel(ChannelId),
    /// Direct messages from before feature level 5.
    Direct(UserId, UserId),
    Between(PersonId, PersonId),
    /// Copies of such early messages, which this other shard has numbered.
    Copied(UserId, UserId, ShardId),
}

impl ConversationKey {
    pub(crate) fn direct(one: UserId, other: UserId) -> Self {
        Self::Direct(one.min(other), one.max(other))
    }

    pub(crate) fn between(one: PersonId, other: PersonId) -> Self {
        Self::Between(one.min(other), one.max(other))
    }

    /// That of a new message, from feature level 5 on.
    pub fn of(sender: UserId, target: &Target, message: &Message) -> Self {
        match target {
            Target::Channel { channel, .. } => Self::Channel(*channel),
            Target::User { user } => Self::between(
                PersonId::of(sender, message.author().map(|author| author.number)),
                PersonId::of(*user, message.attribution.as_ref().and_then(|found| found.recipient)),
            ),
        }
    }

    /// None for a channel.
    pub(crate) fn people(self) -> Option<(PersonId, PersonId)> {
        match self {
            Self::Channel(_) => None,
            Self::Direct(one, other) | Self::Copied(one, other, _) => {
                Some((PersonId::Guest(one), PersonId::Guest(other)))
            }
            Self::Between(one, other) => Some((one, other)),
        }
    }

    /// The shard that has numbered the messages, if `shard` keeps them.
    pub fn source(self, shard: ShardId) -> ShardId {
        if let Self::Copied(.., source) = self { source } else { shard }
    }
}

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

/// The properties of a message that decide whether it is still in history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    pub at: Position,
    pub number: u64,
    pub time_ms: u64,
    pub author: Option<PersonId>,
}
