//! KICK and INVITE.

use chat_protocol::{Folded, Line, name, numeric};
use chat_state::{
    command::{ChannelCommand, Command},
    ids::UserId,
};

use crate::{
    commands::channel::distinct, connection::pending::PendingKind, replicas::ChannelRef, request::Request,
};

impl Request<'_> {
    pub(crate) fn kick(&mut self, line: &Line<'_>) {
        let (name, nicks) = (line.params.text(0), line.params.text(1));
        let Some(channel_ref) = self.channel_or_403(name) else { return };
        if !self.may_act(&channel_ref) || !self.may_write("KICK") {
            return;
        }
        if !self.is_operator(&channel_ref) {
            return;
        }
        let limit = usize::from(self.worker.replicas.directory().settings().limits.kick_length);
        let by = self.client_name();
        let reason = name::cut(line.params.filled(2).unwrap_or(&by), limit).to_owned();
        for nick in distinct(nicks) {
            self.kick_one(&channel_ref, nick, &reason);
        }
    }

    fn kick_one(&mut self, channel_ref: &ChannelRef, nick: &str, reason: &str) {
        let Some((target, target_nick)) = self.user_or_401(nick) else { return };
        let channel = self.worker.replicas.shard(channel_ref.id.shard).channel(channel_ref.id);
        if channel.is_none_or(|channel| channel.member(target).is_none()) {
            self.numeric(numeric::ERR_USERNOTINCHANNEL, &[&target_nick, &channel_ref.name]);
            return;
        }
        let Some(prefix) = self.worker.replicas.prefix_of(self.identity) else { return };
        let kind = PendingKind::Kick { name: channel_ref.name.to_string(), nick: target_nick.clone() };
        let reason = reason.to_owned();
        let command = ChannelCommand::Kick { channel: channel_ref.id, target, target_nick, reason, prefix };
        let command = self.worker.with_authority(self.identity, command);
        self.propose(channel_ref.id.shard, Command::Channel(command), kind);
    }

    pub(crate) fn invite(&mut self, line: &Line<'_>) {
        let Some(nick) = line.params.filled(0) else {
            self.show_invitations();
            return;
        };
        let Some(name) = line.params.filled(1) else {
            self.need_more_params("INVITE");
            return;
        };
        let Some((target, target_nick)) = self.user_or_401(nick) else { return };
        let Some(channel_ref) = self.channel_or_403(name) else { return };
        if !self.may_act(&channel_ref) || !self.may_write("INVITE") {
            return;
        }
        let Some(prefix) = self.worker.replicas.prefix_of(self.identity) else { return };
        let kind = PendingKind::Invite { name: channel_ref.name.to_string(), nick: target_nick.clone() };
        let command = ChannelCommand::Invite { channel: channel_ref.id, target, target_nick, prefix };
        let command = self.worker.with_authority(self.identity, command);
        self.propose(channel_ref.id.shard, Command::Channel(command), kind);
    }

    /// Sends 336 and 337: the channels to which the user was invited and that it has not joined.
    fn show_invitations(&mut self) {
        let channels =
            self.worker.replicas.channels().iter().flat_map(chat_state::channels::ChannelShard::channels);
        let invited: Vec<ChannelRef> = channels
            .filter(|channel| channel.invited.contains(&self.identity.user))
            .map(ChannelRef::of)
            .collect();
        for channel_ref in invited {
            self.numeric_words(numeric::RPL_INVITELIST, &[&channel_ref.name]);
        }
        self.numeric(numeric::RPL_ENDOFINVITELIST, &[]);
    }

    pub(crate) fn user_or_401(&mut self, nick: &str) -> Option<(UserId, String)> {
        let user = self.worker.replicas.directory().user_by_nick(Folded::new(nick).as_str());
        let Some(user) = user else {
            self.numeric(numeric::ERR_NOSUCHNICK, &[nick]);
            return None;
        };
        Some((user, self.worker.replicas.nick_or(user, nick)))
    }

    /// Whether the user may act on the channel: it is a member, or a server operator. If not, sends
    /// 442. Other users must not propose to the channel's shard, which may not even know them.
    pub(crate) fn may_act(&mut self, channel_ref: &ChannelRef) -> bool {
        self.worker.is_server_operator(self.identity.user) || self.is_member(channel_ref)
    }
}
