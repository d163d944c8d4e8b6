//! The audience of lines about members: that somebody came, left, or changed their name or status.
//!
//! In a large channel, that is everybody about everybody: 10,000 people who come at once would cost 50 million lines,
//! and nobody would get in. There, these lines are left out while too many are due.

use chat_state::{
    ids::{ChannelId, UserId},
    replay::LARGE_CHANNEL,
};

use crate::{types::ConnectionId, worker::Worker};

impl Worker {
    /// The connections of a channel's members that are told what happens to a user: all, or only its own.
    pub(crate) fn told_in_channel(&mut self, channel: ChannelId, user: UserId) -> Vec<ConnectionId> {
        let members = self.connections.of_channel(channel);
        let is_large = self
            .replicas
            .shard(channel.shard)
            .channel(channel)
            .is_some_and(|channel| channel.members.len() > LARGE_CHANNEL);
        if !is_large || self.allowance.take(members.len() as u64, self.now.monotonic_ms) {
            members.to_vec()
        } else {
            self.connections.of_user(user).to_vec()
        }
    }

    /// The user's own connections, and those of everyone who shares a channel with the user and is told of it.
    /// Contains duplicates.
    pub(crate) fn told_in_all_channels(&mut self, user: UserId) -> Vec<ConnectionId> {
        let mut found = self.connections.of_user(user).to_vec();
        let channels: Vec<ChannelId> = self.replicas.channels_of(user).collect();
        for channel in channels {
            found.extend(self.told_in_channel(channel, user));
        }
        found
    }
}
