//! Identifies a conversation, and a message within it.

use serde::{Deserialize, Serialize};

use crate::{
    command::{Message, Target},
    ids::{ChannelId, PersonId, Position, ShardId, UserId},
};

/// Identifies a conversation within a shard: a channel, or the direct messages between two participants.
///
/// In a pair of participants, the lower ID comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ConversationKey {
    Channel(ChannelId),
    /// Direct messages between two users, in the legacy format that logs used before feature level (format
    /// version) 5.
    Direct(UserId, UserId),
    /// Direct messages between two accounts or guests.
    Between(PersonId, PersonId),
    /// Legacy [`Self::Direct`] messages that were copied from another shard. The `ShardId` is that source
    /// shard, which assigned the message IDs.
    Copied(UserId, UserId, ShardId),
}

impl ConversationKey {
    pub fn direct(one: UserId, other: UserId) -> Self {
        Self::Direct(one.min(other), one.max(other))
    }

    pub fn between(one: PersonId, other: PersonId) -> Self {
        Self::Between(one.min(other), one.max(other))
    }

    /// Returns the key of the conversation that a new message belongs to. Not valid for legacy logs below
    /// feature level (format version) 5.
    pub fn for_message(sender: UserId, target: &Target, message: &Message) -> Self {
        match target {
            Target::Channel { channel, .. } => Self::Channel(*channel),
            Target::User { user } => Self::between(
                PersonId::new(sender, message.author().map(|author| author.number)),
                PersonId::new(*user, message.attribution.as_ref().and_then(|found| found.recipient)),
            ),
        }
    }

    /// Returns the two participants of a direct conversation, or `None` for a channel.
    pub fn participants(self) -> Option<(PersonId, PersonId)> {
        match self {
            Self::Channel(_) => None,
            Self::Direct(one, other) | Self::Copied(one, other, _) => {
                Some((PersonId::Guest(one), PersonId::Guest(other)))
            }
            Self::Between(one, other) => Some((one, other)),
        }
    }

    /// Returns the shard that assigned the conversation's message IDs.
    ///
    /// This is `shard`, which stores the conversation, unless the messages were copied from another shard.
    pub fn source_shard(self, shard: ShardId) -> ShardId {
        if let Self::Copied(.., source) = self { source } else { shard }
    }
}

/// The metadata needed to decide whether a message has expired or been deleted from history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageStamp {
    pub at: Position,
    pub number: u64,
    pub time_ms: u64,
    pub author: Option<PersonId>,
}
