//! Delivers an invitation to all users of the invited account.
//!
//! History does not contain INVITE lines. For devices that sign in later, an invitation is therefore also
//! stored as a NOTICE in the direct conversation of the two users.

use chat_protocol::{Capability, MsgId, numeric};
use chat_state::{
    command::Message,
    event::{Event, EventKind},
    ids::{ChannelId, ShardId},
};

use crate::{
    clients::Clients,
    commands::invite::{INVITE_MSGID_TAG, store_invitation},
    connection::{Connection, pending_commands::ReplyTarget},
    delivery::channels::current_prefix,
    lines::Body,
    room::RoomView,
};

/// Returns the msgid of the INVITE if `message` is its stored copy. A copy is not delivered live.
pub(crate) fn copied_invitation(message: &Message) -> Option<MsgId> {
    let value = message.tags.strip_prefix(INVITE_MSGID_TAG)?.strip_prefix('=')?;
    value.split(';').next()?.parse().ok()
}

pub(super) fn deliver_invitation(
    room: &RoomView,
    clients: &mut Clients,
    shard: ShardId,
    event: &Event,
    requester: Option<ReplyTarget>,
) {
    let EventKind::Invited { channel, name, prefix, target, target_nick } = &event.kind else { return };
    let prefix = current_prefix(room, event, prefix);
    let skip = requester.map(|requester| requester.id);
    for user in room.replicas.invited_users(*target, *channel) {
        let mut recipients = clients.connections.of_user(user).to_vec();
        if user == *target {
            let members = clients.connections.of_channel(*channel).iter();
            recipients
                .extend(members.filter(|id| is_notified(room, clients.connections.get(**id), *channel)));
        }
        let nick = room.replicas.nick_or(user, target_nick);
        clients.broadcast(
            room,
            shard,
            event,
            &recipients.into(),
            skip,
            &Body::Invite { prefix: &prefix, nick: &nick, name },
        );
    }
    let Some(requester) = requester else { return };
    let is_name_current = room.replicas.addressee(target_nick).is_some_and(|found| found.id == *target);
    let invitee =
        if is_name_current { target_nick.clone() } else { room.replicas.nick_or(*target, target_nick) };
    clients.reply_to(room, requester).send_numeric_without_text(numeric::RPL_INVITING, &[&invitee, name]);
    if let Some(away) = room.replicas.away_reply(*target, &invitee).map(str::to_owned) {
        clients.reply_to(room, requester).send_numeric_with_text(numeric::RPL_AWAY, &[&invitee], &away);
    }
    if let Some(identity) = clients.connections.get(requester.id).identity() {
        let msgid = room.replicas.event_meta(shard, event).msgid;
        store_invitation(
            &mut clients.for_connection(room, requester.id).with_identity(identity),
            &invitee,
            name,
            msgid,
        );
    }
}

/// Returns whether a member's connection is told about the invitations to `channel`. An auditorium tells only its
/// moderators.
fn is_notified(room: &RoomView, connection: &Connection, channel: ChannelId) -> bool {
    let viewer = connection.identity().filter(|_| connection.has(Capability::InviteNotify));
    let channel = room.replicas.channel_by_id(channel);
    viewer.zip(channel).is_some_and(|(viewer, channel)| channel.shows_all_members_to(viewer.user))
}
