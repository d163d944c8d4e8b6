//! Delivers an invitation to all users of the invited account.
//!
//! History does not contain INVITE lines. For devices that sign in later, an invitation is therefore also
//! stored as a NOTICE in the direct conversation of the two users.

use chat_protocol::{Capability, MsgId, numeric};
use chat_state::{
    command::Message,
    event::{Event, EventKind},
    ids::{ChannelId, ShardId, UserId},
};

use crate::{connection::pending_commands::ReplyTarget, lines::Body, replicas::Replicas, worker::Worker};

/// The first tag of a NOTICE that is the stored copy of a delivered INVITE. Its value is the msgid of the
/// INVITE. Clients cannot set this tag, because it is not a client-only tag.
pub(crate) const INVITE_MSGID_TAG: &str = "chatroom.dev/invite-msgid";

/// Returns the msgid of the INVITE if `message` is its stored copy. A copy is not delivered live.
pub(crate) fn copied_invitation(message: &Message) -> Option<MsgId> {
    let value = message.tags.strip_prefix(INVITE_MSGID_TAG)?.strip_prefix('=')?;
    value.split(';').next()?.parse().ok()
}

impl Replicas {
    /// Returns the users who receive an invitation of `target`: that user, and the other users of its account
    /// who are not in the channel.
    pub(crate) fn invited_users(&self, target: UserId, channel: ChannelId) -> Vec<UserId> {
        let channel = self.shard(channel.shard).channel(channel);
        let mut users = self.other_users_of_account(target);
        users.retain(|user| channel.is_none_or(|channel| channel.member(*user).is_none()));
        users.push(target);
        users
    }
}

impl Worker {
    pub(super) fn deliver_invitation(
        &mut self,
        shard: ShardId,
        event: &Event,
        requester: Option<ReplyTarget>,
    ) {
        let EventKind::Invited { channel, name, prefix, target, target_nick } = &event.kind else { return };
        let prefix = self.current_prefix(event, prefix);
        let skip = requester.map(|requester| requester.id);
        for user in self.replicas.invited_users(*target, *channel) {
            let mut recipients = self.connections.of_user(user).to_vec();
            if user == *target {
                let members = self.connections.of_channel(*channel).iter();
                recipients
                    .extend(members.filter(|id| self.connections.get(**id).has(Capability::InviteNotify)));
            }
            let nick = self.replicas.nick_or(user, target_nick);
            self.broadcast(
                shard,
                event,
                &recipients,
                skip,
                &Body::Invite { prefix: &prefix, nick: &nick, name },
            );
        }
        let Some(requester) = requester else { return };
        let is_name_current = self.replicas.addressee(target_nick).is_some_and(|found| found.id == *target);
        let invitee =
            if is_name_current { target_nick.clone() } else { self.replicas.nick_or(*target, target_nick) };
        self.reply_to(requester).send_numeric_without_text(numeric::RPL_INVITING, &[&invitee, name]);
        if let Some(away) = self.replicas.away_reply(*target, &invitee).map(str::to_owned) {
            self.reply_to(requester).send_numeric_with_text(numeric::RPL_AWAY, &[&invitee], &away);
        }
        if let Some(identity) = self.connections.get(requester.id).identity() {
            let msgid = self.replicas.event_meta(shard, event).msgid;
            self.for_connection(requester.id).with_identity(identity).store_invitation(&invitee, name, msgid);
        }
    }
}
