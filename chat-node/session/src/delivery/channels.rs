//! Handles channel shard events: membership changes, modes and messages.

use std::{borrow::Cow, sync::Arc};

use chat_protocol::{Capability, numeric};
use chat_state::{
    command::{Command, CommonCommand, MemberRank, MessageKind, Target},
    entry::Proposal,
    event::{Event, EventKind},
    ids::{ChannelId, ShardId, UserId},
};
use smallvec::SmallVec;

use crate::{
    connection::pending_commands::{PendingKind, ReplyTarget, Requester},
    lines::{Body, statusmsg_prefix},
    replicas::ChannelRef,
    types::ConnectionId,
    worker::Worker,
};

impl Worker {
    pub(crate) fn handle_channel_event(
        &mut self,
        shard: ShardId,
        event: &Arc<Event>,
        requester: Option<&Requester>,
    ) {
        let reply_target = requester.map(Requester::reply_target);
        match &event.kind {
            EventKind::Joined { channel, name, prefix, real_name, .. } => {
                let Some(actor) = event.actor else { return };
                let joiner_connections = self.connections.of_user(actor).to_vec();
                self.connections.subscribe_user(actor, *channel);
                let prefix = self.current_prefix(event, prefix);
                let seen = self.replicas.directory_cursor(event, self.replicas.directory().position());
                let body = Body::Join { prefix: &prefix, name, real_name, seen };
                let recipients = self.presence_recipients_in_channel(*channel, actor);
                self.send_to_all(shard, event, &recipients, reply_target, &body);
                self.send_away_notify(shard, event, recipients, actor);
                let known = ChannelRef { id: *channel, name: Arc::clone(name) };
                for id in joiner_connections {
                    self.reply_to(ReplyTarget::for_recipient(id, reply_target)).send_topic_and_names(&known);
                }
                if reply_target.is_some() {
                    self.grant_entitled_rank(actor, &known);
                }
            }
            EventKind::Parted { channel, name, prefix, reason } => {
                let prefix = self.current_prefix(event, prefix);
                let body = Body::Part { prefix: &prefix, name, reason: reason.as_deref() };
                let Some(actor) = event.actor else { return };
                let recipients = self.presence_recipients_in_channel(*channel, actor);
                self.send_to_all(shard, event, &recipients, reply_target, &body);
                self.connections.unsubscribe_user(actor, *channel);
            }
            EventKind::Kicked { channel, name, prefix, target, target_nick, reason } => {
                let (prefix, nick) =
                    (self.current_prefix(event, prefix), self.replicas.nick_or(*target, target_nick));
                let body = Body::Kick { prefix: &prefix, name, nick: &nick, reason };
                self.send_to_channel(shard, event, *channel, reply_target, &body);
                self.connections.unsubscribe_user(*target, *channel);
            }
            EventKind::TopicChanged { channel, name, prefix, topic } => {
                let prefix = self.current_prefix(event, prefix);
                self.send_to_channel(
                    shard,
                    event,
                    *channel,
                    reply_target,
                    &Body::Topic { prefix: &prefix, name, topic },
                );
            }
            EventKind::ModeChanged { channel, name, prefix, changes } => {
                let (prefix, changes) =
                    (self.current_prefix(event, prefix), self.replicas.with_current_nicks(changes));
                let body = Body::Mode { prefix: &prefix, name, changes: &changes };
                self.send_to_channel(shard, event, *channel, reply_target, &body);
            }
            EventKind::Invited { .. } => self.deliver_invitation(shard, event, reply_target),
            EventKind::Forgotten { user, channels } => self.on_quitting_user_removed(*user, channels),
            _ => {}
        }
    }

    /// Returns the current `nick!user@host` of the user who caused `event`, or `fallback` if that user no
    /// longer exists.
    ///
    /// A user who is in the process of quitting still has a prefix.
    pub(super) fn current_prefix(&self, event: &Event, fallback: &Arc<str>) -> Arc<str> {
        let current = event.actor.and_then(|actor| self.replicas.directory().prefix(actor));
        Arc::clone(current.unwrap_or(fallback))
    }

    /// Sends a message event to its recipients, and echoes it to the sender.
    pub(super) fn deliver_message(
        &mut self,
        shard: ShardId,
        event: &Arc<Event>,
        requester: Option<&Requester>,
    ) {
        let EventKind::Message { target, name, message, session, .. } = &event.kind else { return };
        let Target::Channel { channel, min_rank } = *target else {
            return self.deliver_direct_message(shard, event, requester);
        };
        let sender = self.connections.of_session(*session);
        let mut receivers: SmallVec<[ConnectionId; 8]> =
            SmallVec::from_slice(self.connections.of_channel(channel));
        if let Some(rank) = min_rank {
            receivers.retain(|id| self.has_rank(*id, channel, rank));
        }
        // In a room with many nodes, most nodes have no recipient.
        if receivers.is_empty() && sender.is_none() {
            return;
        }
        let prefix = self.current_prefix(event, &message.prefix);
        let shown = match min_rank {
            None => Cow::Borrowed(&**name),
            Some(_) => [statusmsg_prefix(min_rank), name].concat().into(),
        };
        let body = Body::message(message, &prefix, &shown);
        self.counters.deliveries += self.broadcast(shard, event, &receivers, sender, &body);
        self.confirm_message(shard, event, sender, requester, &body);
    }

    /// Sends the echo of a message, and the recipient's away message, to the connection of its sender.
    pub(super) fn confirm_message(
        &mut self,
        shard: ShardId,
        event: &Event,
        sender: Option<ConnectionId>,
        requester: Option<&Requester>,
        echo: &Body<'_>,
    ) {
        let EventKind::Message { message, .. } = &event.kind else { return };
        // Echo even if the session has since moved to another connection. That connection has already
        // received the events that it missed.
        if let Some(id) = sender.filter(|id| self.connections.get(*id).gets_echo(message.kind)) {
            let id_tag = message.id.filter(|_| self.connections.get(id).has(Capability::MessageId));
            self.send_to_requester(
                shard,
                event,
                ReplyTarget::for_recipient(id, requester.map(Requester::reply_target)),
                echo,
                id_tag,
            );
        }
        let Some(requester @ Requester { pending: Some(pending), .. }) = requester else { return };
        self.counters.committed_messages += 1;
        self.log_burst(event);
        let PendingKind::Message { away, .. } = &pending.kind else { return };
        if let (Some(away), Body::Message { kind: MessageKind::Privmsg, target, .. }) = (away, echo) {
            self.reply_to(requester.reply_target()).send_numeric_with_text(
                numeric::RPL_AWAY,
                &[target],
                away,
            );
        }
    }

    fn has_rank(&self, id: ConnectionId, channel: ChannelId, rank: MemberRank) -> bool {
        let Some(identity) = self.connections.get(id).attached_identity() else { return false };
        let channel = self.replicas.shard(channel.shard).channel(channel);
        let member = channel.and_then(|channel| channel.members.get(&identity.user));
        member.is_some_and(|member| member.is_at_least(Some(rank)))
    }

    /// Unsubscribes a quitting user from `channels`, and records which channel members must receive the
    /// user's QUIT.
    ///
    /// The QUIT is sent later, when the user's nick is released.
    fn on_quitting_user_removed(&mut self, user: UserId, channels: &[ChannelId]) {
        let mut watchers = Vec::new();
        for channel in channels {
            self.connections.unsubscribe_user(user, *channel);
            watchers.extend(self.presence_recipients_in_channel(*channel, user));
        }
        self.connections.add_quit_watchers(user, watchers);
    }

    /// Sends AWAY to the other members if the user who just joined is away (IRCv3 `away-notify`).
    fn send_away_notify(
        &mut self,
        shard: ShardId,
        event: &Event,
        mut receivers: Vec<ConnectionId>,
        user: UserId,
    ) {
        let Some(user) = self.replicas.directory().user(user) else { return };
        let Some(away) = user.away.clone() else { return };
        let prefix = Arc::clone(&user.prefix);
        receivers.retain(|id| {
            self.connections.get(*id).attached_identity().map(|identity| identity.user) != event.actor
        });
        self.broadcast(shard, event, &receivers, None, &Body::Away { prefix: &prefix, message: Some(&away) });
    }

    /// Sends TOPIC to the members of each channel whose topic was changed by new room settings.
    pub(crate) fn announce_configured_topics(
        &mut self,
        shard: ShardId,
        proposal: &Proposal,
        event: &Event,
        topics: &[(ChannelId, String)],
    ) {
        if !matches!(proposal.command, Command::Common(CommonCommand::Settings(_))) || shard.is_directory() {
            return;
        }
        let server = self.config.server_name.clone();
        for (channel, topic) in topics {
            let Some(name) =
                self.replicas.shard(shard).channel(*channel).map(|channel| Arc::clone(&channel.name))
            else {
                continue;
            };
            self.send_to_channel(
                shard,
                event,
                *channel,
                None,
                &Body::Topic { prefix: &server, name: &name, topic },
            );
        }
    }
}
