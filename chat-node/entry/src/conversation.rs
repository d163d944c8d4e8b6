//! Identifies a conversation, and a message within it.

use serde::{Deserialize, Serialize};

use crate::{
    command::{Message, Target},
    ids::{ChannelId, PersonId, Position, ShardId, UserId},
};

/// Identifies a conversation within a shard: a channel, or the direct messages between two participants.
///
/// In a pair of participants, the lower ID comes first. The key of a conversation is also the key of its main
/// [`Lane`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ConversationKey {
    Channel(ChannelId),
    /// Direct messages between two users, in the legacy format that logs used before feature level 5.
    Direct(UserId, UserId),
    /// Direct messages between two accounts or guests.
    Between(PersonId, PersonId),
    /// Legacy [`Self::Direct`] messages that were copied from another shard. The `ShardId` is that source
    /// shard, which assigned the message IDs.
    Copied(UserId, UserId, ShardId),
    /// A lane of a channel other than the main lane.
    ChannelLane(ChannelId, Lane),
    /// A lane of a [`Self::Between`] conversation other than the main lane.
    BetweenLane(PersonId, PersonId, Lane),
}

/// A subset of a conversation's messages that is numbered, stored and limited separately, so that messages
/// in one lane do not displace those in another. Readers see all lanes merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Lane {
    /// Text messages. Without `Feature::HistoryLanes`, this lane has all messages.
    Main,
    /// Reactions, the notices of redactions, and topic changes.
    Reactions,
    /// The messages that exceeded their account's or address's [share](crate::history_share::HistoryShare) of a
    /// history limit.
    Burst,
    /// The messages of guests that exceeded their address's share of the storage's capacity. Only these messages are
    /// removed without a history limit. Requires `Feature::CapacityShares`.
    Flood,
}

impl Lane {
    pub const ALL: [Self; 4] = [Self::Main, Self::Reactions, Self::Burst, Self::Flood];
    /// Size of the range of sequence numbers that each lane has. A message's number thus identifies its lane.
    const NUMBERS_PER_LANE: u64 = 1 << 48;

    /// Returns the sequence number of the first message in this lane of a conversation.
    pub fn first_number(self) -> u64 {
        self as u64 * Self::NUMBERS_PER_LANE + 1
    }

    /// Returns whether the lane's messages exceeded a share of either kind.
    pub fn is_burst(self) -> bool {
        matches!(self, Self::Burst | Self::Flood)
    }

    /// Returns the lane of the message with the given sequence number.
    pub fn of_number(number: u64) -> Self {
        Self::ALL.into_iter().rfind(|lane| number >= lane.first_number()).unwrap_or(Self::Main)
    }
}

impl ConversationKey {
    pub fn direct(one: UserId, other: UserId) -> Self {
        Self::Direct(one.min(other), one.max(other))
    }

    pub fn between(one: PersonId, other: PersonId) -> Self {
        Self::Between(one.min(other), one.max(other))
    }

    /// Returns the key of the conversation that a new message belongs to. Not valid for legacy logs below
    /// feature level 5.
    pub fn for_message(sender: UserId, target: &Target, message: &Message) -> Self {
        match target {
            Target::Channel { channel, .. } => Self::Channel(*channel),
            Target::User { user } => Self::between(
                PersonId::new(sender, message.author().map(|author| author.number)),
                PersonId::new(*user, message.attribution.as_ref().and_then(|found| found.recipient)),
            ),
        }
    }

    /// Returns the key of the given lane of this conversation. A legacy conversation has only one lane, so its
    /// key is returned unchanged.
    #[must_use]
    pub fn in_lane(self, lane: Lane) -> Self {
        match (self, lane) {
            (Self::Channel(channel) | Self::ChannelLane(channel, _), Lane::Main) => Self::Channel(channel),
            (Self::Channel(channel) | Self::ChannelLane(channel, _), _) => Self::ChannelLane(channel, lane),
            (Self::Between(one, other) | Self::BetweenLane(one, other, _), Lane::Main) => {
                Self::Between(one, other)
            }
            (Self::Between(one, other) | Self::BetweenLane(one, other, _), _) => {
                Self::BetweenLane(one, other, lane)
            }
            (Self::Direct(..) | Self::Copied(..), _) => self,
        }
    }

    pub fn lane(self) -> Lane {
        match self {
            Self::ChannelLane(_, lane) | Self::BetweenLane(.., lane) => lane,
            Self::Channel(_) | Self::Direct(..) | Self::Between(..) | Self::Copied(..) => Lane::Main,
        }
    }

    /// Returns the channel that this key belongs to, or `None` for a direct conversation.
    pub fn channel(self) -> Option<ChannelId> {
        if let Self::Channel(channel) | Self::ChannelLane(channel, _) = self { Some(channel) } else { None }
    }

    /// Returns the two participants of a direct conversation, or `None` for a channel.
    pub fn participants(self) -> Option<(PersonId, PersonId)> {
        match self {
            Self::Channel(_) | Self::ChannelLane(..) => None,
            Self::Direct(one, other) | Self::Copied(one, other, _) => {
                Some((PersonId::Guest(one), PersonId::Guest(other)))
            }
            Self::Between(one, other) | Self::BetweenLane(one, other, _) => Some((one, other)),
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
