//! Identifies a conversation, and a message within it.

use serde::{Deserialize, Serialize};

use crate::{
    command::{Message, Target},
    ids::{ChannelId, PersonId, Position, ShardId, UserId},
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
    pub fn direct(one: UserId, other: UserId) -> Self {
        Self::Direct(one.min(other), one.max(other))
    }

    pub fn between(one: PersonId, other: PersonId) -> Self {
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
    pub fn people(self) -> Option<(PersonId, PersonId)> {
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

/// The properties of a message that decide whether it is still in history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    pub at: Position,
    pub number: u64,
    pub time_ms: u64,
    pub author: Option<PersonId>,
}
