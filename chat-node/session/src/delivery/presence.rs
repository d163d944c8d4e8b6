//! Selects the recipients of presence updates: joins, parts, quits, typing notifications, and changes of nick or status.
//!
//! The cost is quadratic in the size of a channel. If 10,000 users joined at once, sending the 50 million lines would
//! block everyone. In large channels and auditoriums, updates therefore skip the clients that request members on demand.
//! In large channels, they are also written with a low priority, and dropped when they exceed a rate limit.

use chat_state::{
    channels::Member,
    ids::{ChannelId, UserId},
};

use crate::{clients::Clients, connection::table::Recipients, delivery::Delivery, room::RoomView};

/// Number of presence update lines per millisecond that a worker may send in large channels.
const LINES_PER_MS: u64 = 200;

/// Capacity of the token bucket: the number of lines that accumulate in one idle second.
pub(super) const MAX_BURST_LINES: u64 = 1_000 * LINES_PER_MS;

/// Whether the member whom a presence update is about has a rank. An auditorium hides the members who have none.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MemberKind {
    Ranked,
    Ordinary,
}

impl MemberKind {
    /// Returns the kind of a current member. A user who is not a member counts as ordinary.
    pub(super) fn of(room: &RoomView, channel: ChannelId, user: UserId) -> Self {
        let member = room.replicas.channel_by_id(channel).and_then(|channel| channel.member(user));
        if member.is_some_and(Member::has_rank) { Self::Ranked } else { Self::Ordinary }
    }
}

impl Delivery {
    /// Adds to `recipients` the connections in `channel` that receive a presence update about one of its members.
    pub(super) fn add_presence_recipients(
        &mut self,
        room: &RoomView,
        clients: &Clients,
        channel: ChannelId,
        kind: MemberKind,
        recipients: &mut Recipients,
    ) {
        let Some(found) = room.replicas.channel_by_id(channel) else { return };
        let connections = &clients.connections;
        if found.is_auditorium() && kind == MemberKind::Ordinary {
            return;
        }
        if found.is_large() {
            self.presence_lines.refill(LINES_PER_MS, MAX_BURST_LINES, room.now.monotonic_ms);
            if self.presence_lines.try_take(connections.subscriber_counts(channel).with_live_lists as u64) {
                recipients.deferred.extend(connections.with_live_lists(channel));
            }
        } else if found.is_auditorium() {
            recipients.immediate.extend(connections.with_live_lists(channel));
        } else {
            recipients.immediate.extend(connections.of_channel(channel));
        }
    }

    /// Returns the connections that receive a presence update (such as JOIN) about `user` in `channel`. They always
    /// include the user's own connections.
    pub(super) fn presence_recipients_in_channel(
        &mut self,
        room: &RoomView,
        clients: &Clients,
        channel: ChannelId,
        (user, kind): (UserId, MemberKind),
    ) -> Recipients {
        let mut recipients = Recipients::from(clients.connections.of_user(user));
        self.add_presence_recipients(room, clients, channel, kind, &mut recipients);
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
            self.add_presence_recipients(
                room,
                clients,
                channel,
                MemberKind::of(room, channel, user),
                &mut recipients,
            );
        }
        recipients
    }
}
