//! A worker's copy of the room's state, and what commands look up in it.
//!
//! Entries change it in one place; everything else can only read it. Delivery gets the outcome of each proposal.

use std::sync::Arc;

use chat_protocol::{Folded, casemap};
use chat_state::{
    channels::{Channel, ChannelShard},
    command::Message,
    directory::{Directory, User},
    entry::{Entry, Proposal},
    ids::{
        ChannelId, FeatureLevel, Lineage, Position, PositionStatus, ShardId, UserId, channel_shard,
        home_shard,
    },
    outcome::Outcome,
};

use crate::types::Identity;

/// One replica of every shard.
pub(crate) struct Replicas {
    directory: Directory,
    /// Shards 1..=S, in order.
    channels: Vec<ChannelShard>,
}

/// The only way in which the replicas change.
impl Replicas {
    pub(crate) fn new(directory: Directory, channels: Vec<ChannelShard>) -> Self {
        Self { directory, channels }
    }

    /// Begins an entry. [`Self::apply`] follows for each of its proposals, then [`Self::end`].
    pub(crate) fn begin(&mut self, shard: ShardId, entry: &Arc<Entry>) {
        match shard {
            ShardId::DIRECTORY => self.directory.begin(entry),
            ShardId(n) => self.channels[usize::from(n) - 1].begin(entry),
        }
    }

    pub(crate) fn apply(&mut self, shard: ShardId, proposal: &Proposal) -> Outcome {
        match shard {
            ShardId::DIRECTORY => self.directory.apply_one(proposal),
            ShardId(n) => self.channels[usize::from(n) - 1].apply_one(proposal),
        }
    }

    pub(crate) fn end(&mut self, shard: ShardId) {
        match shard {
            ShardId::DIRECTORY => self.directory.end(),
            ShardId(n) => self.channels[usize::from(n) - 1].end(),
        }
    }

    /// Changes no replicated state.
    pub(crate) fn drop_stored_messages(&mut self, shard: ShardId, through: Position) {
        self.channels[usize::from(shard.0) - 1].drop_stored_messages(through);
    }
}

impl Replicas {
    pub(crate) fn directory(&self) -> &Directory {
        &self.directory
    }

    pub(crate) fn channels(&self) -> &[ChannelShard] {
        &self.channels
    }

    pub(crate) fn shard(&self, shard: ShardId) -> &ChannelShard {
        &self.channels[usize::from(shard.0) - 1]
    }

    /// The number of channel shards.
    fn shards(&self) -> u16 {
        u16::try_from(self.channels.len()).expect("shards are numbered by u16")
    }

    /// The feature level that every channel shard has reached.
    pub(crate) fn level(&self) -> FeatureLevel {
        self.channels.iter().map(ChannelShard::level).min().unwrap_or_default()
    }

    /// Whether all shards have the feature level of multiline messages, redactions, search and preferences.
    pub(crate) fn has_rich_messages(&self) -> bool {
        self.level().min(self.directory.level()) >= Message::RICH_SINCE
    }

    pub(crate) fn position(&self, shard: ShardId) -> Position {
        match shard {
            ShardId::DIRECTORY => self.directory.position(),
            ShardId(_) => self.shard(shard).position(),
        }
    }

    pub(crate) fn unswept_ms(&self, shard: ShardId) -> u64 {
        match shard {
            ShardId::DIRECTORY => self.directory.unswept_ms(),
            ShardId(_) => self.shard(shard).unswept_ms(),
        }
    }

    /// Status of a position of `lineage` in the current history of a shard.
    pub(crate) fn position_status(
        &self,
        shard: ShardId,
        lineage: Lineage,
        position: Position,
    ) -> PositionStatus {
        match shard {
            ShardId::DIRECTORY => self.directory.position_status(lineage, position),
            ShardId(_) => self.shard(shard).position_status(lineage, position),
        }
    }

    pub(crate) fn lineage(&self, shard: ShardId) -> Lineage {
        match shard {
            ShardId::DIRECTORY => self.directory.lineage(),
            ShardId(_) => self.shard(shard).lineage(),
        }
    }

    /// The lineage for the msgid of an event at this position.
    pub(crate) fn lineage_at(&self, shard: ShardId, position: Position) -> Lineage {
        match shard {
            ShardId::DIRECTORY => self.directory.lineage_at(position),
            ShardId(_) => self.shard(shard).lineage_at(position),
        }
    }

    /// The shard of a channel, by the name that a client wrote.
    pub(crate) fn shard_of(&self, name: &str) -> ShardId {
        channel_shard(Folded::new(name).as_str(), self.shards())
    }

    pub(crate) fn channel(&self, name: &str) -> Option<ChannelRef> {
        self.find_channel(name).map(ChannelRef::of)
    }

    pub(crate) fn find_channel(&self, name: &str) -> Option<&Channel> {
        let name = casemap::fold(name);
        self.shard(channel_shard(&name, self.shards())).channel_by_name(&name)
    }

    /// The channels that a user is in.
    pub(crate) fn channels_of(&self, user: UserId) -> impl Iterator<Item = ChannelId> + '_ {
        self.channels.iter().flat_map(move |shard| shard.channels_of(user))
    }

    /// The same, with their names.
    pub(crate) fn joined_channels(&self, user: UserId) -> Vec<ChannelRef> {
        let found = self.channels_of(user).filter_map(|channel| self.shard(channel.shard).channel(channel));
        found.map(ChannelRef::of).collect()
    }

    /// The shard that stores a user's direct messages.
    pub(crate) fn home_shard(&self, user: UserId) -> ShardId {
        home_shard(user, self.shards())
    }

    /// The user with this nick, unless it is closing.
    pub(crate) fn user_named(&self, nick: &str) -> Option<(UserId, &User)> {
        let id = self.directory.user_by_nick(Folded::new(nick).as_str())?;
        Some((id, self.directory.user(id)?))
    }

    /// The same, or the mailbox of the account with this name.
    pub(crate) fn addressee(&self, nick: &str) -> Option<(UserId, &User)> {
        let id = self.directory.addressee(Folded::new(nick).as_str())?;
        Some((id, self.directory.user(id)?))
    }

    /// The user's nick, or the given one if the user has left.
    pub(crate) fn nick_or(&self, user: UserId, otherwise: &str) -> String {
        self.directory.user(user).map_or_else(|| otherwise.to_owned(), |user| user.nick.to_string())
    }

    /// `nick!user@host` of a connection's user.
    pub(crate) fn prefix_of(&self, identity: Identity) -> Option<Arc<str>> {
        self.directory.user(identity.user).map(|user| Arc::clone(&user.prefix))
    }
}

/// Id and name of an existing channel, without borrowing it.
#[derive(Clone, Debug)]
pub(crate) struct ChannelRef {
    pub(crate) id: chat_state::ids::ChannelId,
    pub(crate) name: Arc<str>,
}

impl ChannelRef {
    pub(crate) fn of(channel: &Channel) -> Self {
        Self { id: channel.id, name: Arc::clone(&channel.name) }
    }
}
