//! KICK and INVITE.

use chat_protocol::{Folded, Line, name, numeric};
use chat_state::{
    command::{ChannelCommand, Command},
    ids::UserId,
};

use crate::{
    commands::channel::distinct,
    connection::pending::PendingKind,
    replicas::ChannelRef,
    types::{ConnectionId, Identity},
    worker::Worker,
};

impl Worker {
    pub(crate) fn kick(&mut self, id: ConnectionId, identity: Identity, line: &Line<'_>) {
        let (Some(name), Some(nicks)) = (line.params.filled(0), line.params.filled(1)) else {
            self.need_more_params(id, "KICK");
            return;
        };
        let Some(channel_ref) = self.channel_or_403(id, identity, name) else { return };
        if !self.may_act(id, identity, &channel_ref) || !self.may_write(id, "KICK") {
            return;
        }
        if !self.is_operator(id, identity, &channel_ref) {
            return;
        }
        let limit = usize::from(self.replicas.directory.settings().limits.kick_length);
        let by = self.client_name(id);
        let reason = name::cut(line.params.filled(2).unwrap_or(&by), limit).to_owned();
        for nick in distinct(nicks) {
            self.kick_one(id, identity, &channel_ref, nick, &reason);
        }
    }

    fn kick_one(
        &mut self,
        id: ConnectionId,
        identity: Identity,
        channel_ref: &ChannelRef,
        nick: &str,
        reason: &str,
    ) {
        let Some((target, target_nick)) = self.user_or_401(id, nick) else { return };
        let channel = self.replicas.shard(channel_ref.id.shard).channel(channel_ref.id);
        if channel.is_none_or(|channel| channel.member(target).is_none()) {
            self.numeric(id, numeric::ERR_USERNOTINCHANNEL, &[&target_nick, &channel_ref.name]);
            return;
        }
        let Some(prefix) = self.replicas.prefix_of(identity) else { return };
        let kind = PendingKind::Kick { name: channel_ref.name.to_string(), nick: target_nick.clone() };
        let reason = reason.to_owned();
        let command = ChannelCommand::Kick { channel: channel_ref.id, target, target_nick, reason, prefix };
        let command = self.with_authority(identity, command);
        self.propose(id, identity, channel_ref.id.shard, Command::Channel(command), kind);
    }

    pub(crate) fn invite(&mut self, id: ConnectionId, identity: Identity, line: &Line<'_>) {
        let Some(nick) = line.params.filled(0) else {
            self.show_invitations(id, identity);
            return;
        };
        let Some(name) = line.params.filled(1) else {
            self.need_more_params(id, "INVITE");
            return;
        };
        let Some((target, target_nick)) = self.user_or_401(id, nick) else { return };
        let Some(channel_ref) = self.channel_or_403(id, identity, name) else { return };
        if !self.may_act(id, identity, &channel_ref) || !self.may_write(id, "INVITE") {
            return;
        }
        let Some(prefix) = self.replicas.prefix_of(identity) else { return };
        let kind = PendingKind::Invite { name: channel_ref.name.to_string(), nick: target_nick.clone() };
        let command = ChannelCommand::Invite { channel: channel_ref.id, target, target_nick, prefix };
        let command = self.with_authority(identity, command);
        self.propose(id, identity, channel_ref.id.shard, Command::Channel(command), kind);
    }

    /// Sends 336 and 337: the channels to which the user was invited and that it has not joined.
    fn show_invitations(&mut self, id: ConnectionId, identity: Identity) {
        let channels = self.replicas.channels.iter().flat_map(chat_state::channels::ChannelShard::channels);
        let invited: Vec<ChannelRef> =
            channels.filter(|channel| channel.invited.contains(&identity.user)).map(ChannelRef::of).collect();
        for channel_ref in invited {
            self.numeric_words(id, numeric::RPL_INVITELIST, &[&channel_ref.name]);
        }
        self.numeric(id, numeric::RPL_ENDOFINVITELIST, &[]);
    }

    pub(crate) fn user_or_401(&mut self, id: ConnectionId, nick: &str) -> Option<(UserId, String)> {
        let user = self.replicas.directory.user_by_nick(Folded::new(nick).as_str());
        let Some(user) = user else {
            self.numeric(id, numeric::ERR_NOSUCHNICK, &[nick]);
            return None;
        };
        Some((user, self.replicas.nick_or(user, nick)))
    }

    /// Whether the user may act on the channel: it is a member, or a server operator. If not, sends
    /// 442. Other users must not propose to the channel's shard, which may not even know them.
    pub(crate) fn may_act(&mut self, id: ConnectionId, identity: Identity, channel_ref: &ChannelRef) -> bool {
        self.is_server_operator(identity.user) || self.is_member(id, identity, channel_ref)
    }
}
