//! Selects the recipients of presence updates: joins, parts, quits, typing notifications, and changes of nick or status.
//!
//! The cost is quadratic in the size of a channel. If 10,000 users joined at once, sending the 50 million lines would
//! block everyone. In large channels and auditoriums, updates therefore skip the clients that request members on demand.
//! In large channels, they are also written with a low priority, and dropped when they exceed a rate limit.

use chat_state::ids::{ChannelId, UserId};

use crate::{
    clients::Clients, connection::table::Recipients, delivery::Delivery,
    rate_limits::token_bucket::TokenBucket, room::RoomView,
};

/// Number of lines per millisecond that a [`PresenceLimit`] allows.
const LINES_PER_MS: u64 = 200;

/// Capacity of the token bucket: the number of lines that accumulate in one idle second.
const MAX_BURST_LINES: u64 = 1_000 * LINES_PER_MS;

/// Whether a channel shows a member to the other members. An auditorium hides the members who have no rank.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Visibility {
    Shown,
    Hidden,
}

impl Visibility {
    /// Returns the current visibility of `user`. A user who is not a member has no rank.
    pub(super) fn of(room: &RoomView, channel: ChannelId, user: UserId) -> Self {
        let is_hidden =
            room.replicas.channel_by_id(channel).is_some_and(|found| found.hides_presence_of(user));
        if is_hidden { Self::Hidden } else { Self::Shown }
    }
}

/// Limits the lines of one kind of presence update that a worker sends in large channels. A token is one line.
pub(super) struct PresenceLimit(TokenBucket);

impl Default for PresenceLimit {
    fn default() -> Self {
        Self(TokenBucket::new(MAX_BURST_LINES, 0))
    }
}

impl PresenceLimit {
    /// Adds to `recipients` the connections in `channel` that receive a presence update about one of its members.
    pub(super) fn add_recipients(
        &mut self,
        room: &RoomView,
        clients: &Clients,
        channel: ChannelId,
        visibility: Visibility,
        recipients: &mut Recipients,
    ) {
        let found = room.replicas.channel_by_id(channel);
        let Some(found) = found.filter(|_| visibility == Visibility::Shown) else { return };
        let connections = &clients.connections;
        if found.is_large() {
            self.0.refill(LINES_PER_MS, MAX_BURST_LINES, room.now.monotonic_ms);
            if self.0.try_take(connections.subscriber_counts(channel).with_live_lists as u64) {
                recipients.deferred.extend(connections.with_live_lists(channel));
            }
        } else if found.is_auditorium() {
            recipients.immediate.extend(connections.with_live_lists(channel));
        } else {
            recipients.immediate.extend(connections.of_channel(channel));
        }
    }
}

impl Delivery {
    /// Returns the connections that receive a presence update (such as JOIN) about `user` in `channel`. They always
    /// include the user's own connections.
    pub(super) fn presence_recipients_in_channel(
        &mut self,
        room: &RoomView,
        clients: &Clients,
        channel: ChannelId,
        user: UserId,
        visibility: Visibility,
    ) -> Recipients {
        let mut recipients = Recipients::from(clients.connections.of_user(user));
        self.presence_limit.add_recipients(room, clients, channel, visibility, &mut recipients);
        recipients
    }

    /// Returns the connections that receive a presence update (such as NICK) about `user`, across all of the user's
    /// channels. They always include the user's own connections.
    pub(super) fn presence_recipients(
        &mut self,
        room: &RoomView,
        clients: &Clients,
        user: UserId,
    ) -> Recipients {
        let mut recipients = Recipients::from(clients.connections.of_user(user));
        for channel in room.replicas.channels_of(user) {
            let visibility = Visibility::of(room, channel, user);
            self.presence_limit.add_recipients(room, clients, channel, visibility, &mut recipients);
        }
        recipients
    }
}
