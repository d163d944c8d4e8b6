//! The INVITE command.

use chat_protocol::{Line, numeric, tags};
use chat_state::{
    command::{ChannelCommand, Command, Invitee},
    directory::Session,
    ids::UserId,
};

use crate::{
    connection::pending_commands::PendingKind,
    replicas::{ChannelRef, Replicas},
    request::Request,
    storage_quota::StoredItem,
    types::LineOutcome,
};

/// Message tag on the NOTICE that an offline account receives instead of an INVITE. Its value is the channel
/// name.
const INVITE_TAG: &str = "+chatroom.dev/invite";

impl Request<'_> {
    pub(crate) fn invite(&mut self, line: &Line<'_>) -> LineOutcome {
        match (line.params.non_empty(0), line.params.non_empty(1)) {
            (None, _) => self.show_invitations(),
            (_, None) => self.need_more_params("INVITE"),
            (Some(nick), Some(name)) => return self.invite_to(nick, name).unwrap_or(LineOutcome::Done),
        }
        LineOutcome::Done
    }

    /// Invites `nick` to a channel. Returns `None` if the invitation was rejected with an error reply.
    fn invite_to(&mut self, nick: &str, channel_name: &str) -> Option<LineOutcome> {
        let supports_offline = self.supports_offline_invitations();
        if !(supports_offline && self.worker.is_personal_account(nick)) {
            self.require_user(nick)?;
        }
        let channel_ref = self.require_channel(channel_name)?;
        if !self.check_member_or_server_operator(&channel_ref) || !self.check_writable("INVITE") {
            return None;
        }
        let replicas = &self.worker.replicas;
        let Some((target, found)) = replicas.recipient_by_nick(nick) else {
            self.open_mailbox(nick);
            return Some(LineOutcome::Wait);
        };
        let (target_nick, invitee_prefix) = (found.nick.clone(), found.prefix.clone());
        if let Some(numeric) = replicas.blocked_sender_error(target, self.identity.user) {
            self.send_numeric(numeric, &[&target_nick]);
            return None;
        }
        if supports_offline
            && replicas.is_offline_account(target)
            && !self.ensure_shard_access(&[replicas.home_shard(target)])
        {
            return Some(LineOutcome::Wait);
        }
        if !self.check_storage_quota("INVITE", &channel_ref.name, StoredItem::Invitation) {
            return None;
        }
        let (prefix, shard) = (self.worker.replicas.prefix_of(self.identity)?, channel_ref.id.shard);
        let kind = PendingKind::Invite { name: channel_ref.name.to_string(), nick: target_nick.clone() };
        let mut command = ChannelCommand::Invite { channel: channel_ref.id, target, target_nick, prefix };
        if self.worker.shard_tracks_accounts(shard) {
            let invitee =
                Invitee { prefix: invitee_prefix, account: self.worker.account_for_shard(shard, target) };
            command = ChannelCommand::InviteWithIdentity { invitee, invite: Box::new(command) };
        }
        let command = self.worker.with_operator_privileges(self.identity, command);
        self.propose(shard, Command::Channel(command), kind);
        Some(LineOutcome::Done)
    }

    fn supports_offline_invitations(&self) -> bool {
        self.worker.stores_offline_messages() && self.worker.replicas.supports_rich_messages()
    }

    /// Sends the invitation as a direct message if `target` is an account whose owner is offline.
    ///
    /// Unlike an INVITE, a direct message is stored in history.
    pub(crate) fn send_offline_invitation(&mut self, target: UserId, channel: &str) {
        let (directory, home) = (self.worker.replicas.directory(), self.worker.replicas.home_shard(target));
        let has_shard_access =
            directory.user(self.identity.user).is_some_and(|own| own.shards.contains(&home));
        if self.worker.replicas.is_offline_account(target)
            && has_shard_access
            && self.supports_offline_invitations()
        {
            let mut tag = format!("{INVITE_TAG}=").into_bytes();
            tags::escape_into(channel, &mut tag);
            self.send_notice_as_user(
                target,
                &format!("I have invited you to {channel}"),
                &String::from_utf8_lossy(&tag),
            );
        }
    }

    /// Lists the channels that the user has been invited to but has not joined (`RPL_INVITELIST`).
    fn show_invitations(&mut self) {
        let (replicas, user) = (&self.worker.replicas, self.identity.user);
        let account = replicas.directory().named_account_of(user).map(|account| account.number);
        let invited = replicas.channels().iter().flat_map(|shard| {
            shard.channels().filter(move |channel| {
                shard.is_invited(channel, user, account) && channel.member(user).is_none()
            })
        });
        let invited: Vec<ChannelRef> = invited.map(ChannelRef::new).collect();
        for channel_ref in invited {
            self.send_numeric_without_text(numeric::RPL_INVITELIST, &[&channel_ref.name]);
        }
        self.send_numeric(numeric::RPL_ENDOFINVITELIST, &[]);
    }
}

impl Replicas {
    /// Returns whether the user is signed in to an account but has no connected client.
    ///
    /// Detached sessions count as offline, because they may expire without being resumed.
    fn is_offline_account(&self, user: UserId) -> bool {
        let directory = self.directory();
        let sessions = directory.user(user).into_iter().flat_map(|found| &found.sessions);
        directory.account_of(user).is_some()
            && sessions.filter_map(|id| directory.session(*id)).all(Session::is_detached)
    }
}
