//! Selects the recipients of presence updates: joins, parts, quits, and changes of nick or status.
//!
//! The cost is quadratic in the size of a channel. If 10,000 users joined at once, sending the 50 million
//! lines would block everyone. In large channels, presence updates are therefore dropped when they exceed a
//! rate limit.

use chat_state::{
    ids::{ChannelId, UserId},
    replay::LARGE_CHANNEL_THRESHOLD,
};

use crate::{types::ConnectionId, worker::Worker};

impl Worker {
    /// Returns the connections in `channel` that receive a presence update (such as JOIN) about `user`.
    ///
    /// Normally these are the connections of all members. Updates in large channels are rate-limited. If the
    /// limit is exceeded, only `user`'s own connections are returned.
    pub(crate) fn presence_recipients_in_channel(
        &mut self,
        channel: ChannelId,
        user: UserId,
    ) -> Vec<ConnectionId> {
        let members = self.connections.of_channel(channel);
        let is_large = self
            .replicas
            .shard(channel.shard)
            .channel(channel)
            .is_some_and(|channel| channel.members.len() > LARGE_CHANNEL_THRESHOLD);
        if !is_large || self.presence_budget.take(members.len() as u64, self.now.monotonic_ms) {
            members.to_vec()
        } else {
            self.connections.of_user(user).to_vec()
        }
    }

    /// Returns the connections that receive a presence update (such as NICK) about `user`, across all of the
    /// user's channels.
    ///
    /// The result includes the user's own connections, and may contain duplicates.
    pub(crate) fn presence_recipients(&mut self, user: UserId) -> Vec<ConnectionId> {
        let mut found = self.connections.of_user(user).to_vec();
        let channels: Vec<ChannelId> = self.replicas.channels_of(user).collect();
        for channel in channels {
            found.extend(self.presence_recipients_in_channel(channel, user));
        }
        found
    }
}
