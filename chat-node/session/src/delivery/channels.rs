//! Events of channel shards: members, modes and messages.

use std::{borrow::Cow, sync::Arc};

use chat_protocol::{Capability, numeric};
use chat_state::{
    command::{Command, CommonCommand, MemberPrefix, MessageKind, Target},
    directory::User,
    entry::Proposal,
    event::{Event, EventKind},
    ids::{ChannelId, PersonId, ShardId, UserId},
};
use smallvec::SmallVec;

use crate::{
    connection::pending::{Asker, PendingKind, Requester},
    lines::{Body, status},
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
        let own = requester.map(Requester::asker);
        // A closing user keeps its last prefix.
        let live = event.actor.and_then(|actor| self.replicas.directory().prefix(actor)).cloned();
        let prefix_or = |stored: &Arc<str>| live.clone().unwrap_or_else(|| Arc::clone(stored));
        match &event.kind {
            EventKind::Joined { channel, name, prefix, real_name, .. } => {
                let Some(actor) = event.actor else { return };
                let newcomers = self.connections.of_user(actor).to_vec();
                self.connections.subscribe_user(actor, *channel);
                let prefix = prefix_or(prefix);
                let seen = self.replicas.directory_cursor(event, self.replicas.directory().position());
                let body = Body::Join { prefix: &prefix, name, real_name, seen };
                let told = self.told_in_channel(*channel, actor);
                self.send_to_all(shard, event, &told, own, &body);
                self.send_away_notify(shard, event, told, actor);
                let known = ChannelRef { id: *channel, name: Arc::clone(name) };
                for id in newcomers {
                    self.answer(Asker::among(id, own)).send_topic_and_names(&known);
                }
                if own.is_some() {
                    self.claim_rank(actor, &known);
                }
            }
            EventKind::Parted { channel, name, prefix, reason } => {
                let prefix = prefix_or(prefix);
                let body = Body::Part { prefix: &prefix, name, reason: reason.as_deref() };
                let Some(actor) = event.actor else { return };
                let told = self.told_in_channel(*channel, actor);
                self.send_to_all(shard, event, &told, own, &body);
                self.connections.unsubscribe_user(actor, *channel);
            }
            EventKind::Kicked { channel, name, prefix, target, target_nick, reason } => {
                let (prefix, nick) = (prefix_or(prefix), self.replicas.nick_or(*target, target_nick));
                let body = Body::Kick { prefix: &prefix, name, nick: &nick, reason };
                self.send_to_channel(shard, event, *channel, own, &body);
                self.connections.unsubscribe_user(*target, *channel);
            }
            EventKind::TopicChanged { channel, name, prefix, topic } => {
                let prefix = prefix_or(prefix);
                self.send_to_channel(
                    shard,
                    event,
                    *channel,
                    own,
                    &Body::Topic { prefix: &prefix, name, topic },
                );
            }
            EventKind::ModeChanged { channel, name, prefix, changes } => {
                let (prefix, changes) = (prefix_or(prefix), self.replicas.with_current_nicks(changes));
                let body = Body::Mode { prefix: &prefix, name, changes: &changes };
                self.send_to_channel(shard, event, *channel, own, &body);
            }
            EventKind::Invited { channel, name, prefix, target, target_nick } => {
                let (prefix, nick) = (prefix_or(prefix), self.replicas.nick_or(*target, target_nick));
                let mut recipients = self.connections.of_user(*target).to_vec();
                let members = self.connections.of_channel(*channel).iter();
                recipients
                    .extend(members.filter(|id| self.connections.get(**id).has(Capability::InviteNotify)));
                let body = Body::Invite { prefix: &prefix, nick: &nick, name };
                self.broadcast(shard, event, &recipients, own.map(|own| own.id), &body);
                if let Some(own) = own {
                    self.answer(own).numeric_words(numeric::RPL_INVITING, &[&nick, name]);
                    let user = self.replicas.directory().user(*target);
                    if let Some(away) = user.and_then(User::absence).map(str::to_owned) {
                        self.answer(own).numeric_text(numeric::RPL_AWAY, &[&nick], &away);
                    }
                    if let Some(identity) = self.connections.get(own.id).identity() {
                        self.to(own.id).of(identity).leave_invitation(*target, name);
                    }
                }
            }
            EventKind::Forgotten { user, channels } => self.on_user_forgotten(*user, channels),
            _ => {}
        }
    }

    pub(super) fn deliver_message(
        &mut self,
        shard: ShardId,
        event: &Arc<Event>,
        requester: Option<&Requester>,
    ) {
        let EventKind::Message { target, name, message, session, .. } = &event.kind else { return };
        let sender = self.connections.of_session(*session);
        let mut receivers = self.receivers_of(target, event.actor, sender);
        if message.kind == MessageKind::Redact {
            receivers.extend(self.other_readers(event));
        }
        // In a room of many nodes, most of them have no reader.
        if receivers.is_empty() && sender.is_none() {
            return;
        }
        let live = event.actor.and_then(|actor| self.replicas.directory().prefix(actor)).cloned();
        let prefix = live.as_ref().unwrap_or(&message.prefix);
        let shown = match target {
            Target::Channel { at_least: None, .. } => Cow::Borrowed(&**name),
            Target::Channel { at_least, .. } => [status(*at_least), name].concat().into(),
            Target::User { user } => self.replicas.nick_or(*user, &message.to_nick).into(),
        };
        let body = Body::Message {
            prefix,
            kind: message.kind,
            target: &shown,
            text: &message.text,
            tags: &message.tags,
        };
        let to_self = matches!(target, Target::User { user } if Some(*user) == event.actor);
        let skip = if to_self { None } else { sender };
        let sent = self.broadcast(shard, event, &receivers, skip, &body);
        self.counters.deliveries += sent;
        // This also applies if the session has moved to another connection since: what that
        // connection had missed was sent to it before this line.
        if let Some(id) = sender.filter(|id| self.connections.get(*id).gets_echo(message.kind)) {
            let id_tag = message.id.filter(|_| self.connections.get(id).has(Capability::MessageId));
            self.send_to_requester(
                shard,
                event,
                Asker::among(id, requester.map(Requester::asker)),
                &body,
                id_tag,
            );
        }
        let Some(requester @ Requester { pending: Some(pending), .. }) = requester else { return };
        self.counters.acknowledged += 1;
        let PendingKind::Message { away, .. } = &pending.kind else { return };
        if let (Some(away), MessageKind::Privmsg) = (away, message.kind) {
            self.answer(requester.asker()).numeric_text(numeric::RPL_AWAY, &[&shown], away);
        }
    }

    fn receivers_of(
        &self,
        target: &Target,
        actor: Option<UserId>,
        sender: Option<ConnectionId>,
    ) -> SmallVec<[ConnectionId; 8]> {
        match *target {
            Target::Channel { channel, at_least } => {
                let mut members = SmallVec::from_slice(self.connections.of_channel(channel));
                if let Some(rank) = at_least {
                    members.retain(|id| self.has_rank(*id, channel, rank));
                }
                members
            }
            Target::User { user } => {
                let mut receivers = SmallVec::from_slice(self.connections.of_user(user));
                if let Some(actor) = actor.filter(|actor| *actor != user) {
                    // The sender's other sessions see the message too.
                    let own = self.connections.of_user(actor).iter().copied();
                    receivers.extend(own.filter(|id| Some(*id) != sender));
                }
                receivers
            }
        }
    }

    /// The connections of all users of the two accounts of a direct message. They may have read it in history.
    fn other_readers(&self, event: &Event) -> Vec<ConnectionId> {
        let EventKind::Message { target: Target::User { .. }, message, .. } = &event.kind else {
            return Vec::new();
        };
        let recipient = message.attribution.as_ref().and_then(|found| found.recipient).map(PersonId::Account);
        let users = event
            .author()
            .into_iter()
            .chain(recipient)
            .flat_map(|person| self.replicas.users_of_person(person));
        users.flat_map(|user| self.connections.of_user(user)).copied().collect()
    }

    fn has_rank(&self, id: ConnectionId, channel: ChannelId, rank: MemberPrefix) -> bool {
        let Some(identity) = self.connections.get(id).attached() else { return false };
        let channel = self.replicas.shard(channel.shard).channel(channel);
        let member = channel.and_then(|channel| channel.members.get(&identity.user));
        member.is_some_and(|member| member.is_at_least(Some(rank)))
    }

    /// Removes the user from these channels. Their members see its QUIT once the directory releases
    /// the nick.
    fn on_user_forgotten(&mut self, user: UserId, channels: &[ChannelId]) {
        let mut watchers = Vec::new();
        for channel in channels {
            self.connections.unsubscribe_user(user, *channel);
            watchers.extend(self.told_in_channel(*channel, user));
        }
        self.connections.watch_quit(user, watchers);
    }

    /// away-notify: tells the other members that the user who joined is away.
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
        receivers
            .retain(|id| self.connections.get(*id).attached().map(|identity| identity.user) != event.actor);
        self.broadcast(shard, event, &receivers, None, &Body::Away { prefix: &prefix, message: Some(&away) });
    }

    /// Announces the topics that the settings changed.
    pub(crate) fn declared_topics(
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
