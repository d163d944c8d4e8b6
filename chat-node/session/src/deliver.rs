//! Delivery of committed entries: applies them and sends lines to every affected connection of this
//! worker.

use std::sync::Arc;

use chat_protocol::{Capability, LineWriter, Source, casemap, numeric};
use chat_state::{
    command::{Command, CommonCommand, DirectoryCommand, MemberPrefix, MessageKind, ModeChange, Target},
    directory::{User, is_mailbox},
    entry::{Entry, Proposal},
    event::{Event, EventKind},
    ids::{ChannelId, FeatureLevel, SessionId, ShardId, UserId},
    outcome::{Outcome, Refusal},
};

use crate::{
    accounts::Service,
    commands::ChannelRef,
    connection::{Connection, ConnectionId, Pending, PendingKind},
    lines::{Body, status},
    replicas::Replicas,
    resume::{BeforeAttach, nick_of},
    worker::{StopReason, Worker},
};

/// Replies about accounts whose users stay without a client.
const ALWAYS_ON: &str = "From now on, you stay in your channels when you disconnect, for up to 30 days.";
const NOT_ALWAYS_ON: &str = "From now on, you leave your channels when you disconnect.";

/// The connection that requested a proposal, if this worker serves it, and the pending command.
pub(crate) struct Requester {
    pub(crate) id: ConnectionId,
    pub(crate) pending: Option<Pending>,
}

impl Worker {
    /// Applies an entry that is due, proposal by proposal, and handles the outcome of each.
    pub(crate) fn deliver(&mut self, shard: ShardId, entry: &Arc<Entry>) {
        match shard {
            ShardId::DIRECTORY => self.replicas.directory.begin(entry),
            ShardId(n) => self.replicas.channels[usize::from(n) - 1].begin(entry),
        }
        for proposal in &entry.proposals {
            self.before_attach = self.replicas.before_attach(&proposal.command);
            let outcome = match shard {
                ShardId::DIRECTORY => self.replicas.directory.apply_one(proposal),
                ShardId(n) => self.replicas.channels[usize::from(n) - 1].apply_one(proposal),
            };
            self.handle_outcome(shard, proposal, outcome);
        }
        match shard {
            ShardId::DIRECTORY => {
                self.replicas.directory.end();
                self.max_users = self.max_users.max(self.replicas.directory.user_count());
            }
            ShardId(n) => self.replicas.channels[usize::from(n) - 1].end(),
        }
    }

    fn mark_declared_dead(&mut self) {
        #[cfg(feature = "mutations")]
        if chat_state::known_bugs::is_active(chat_state::known_bugs::Mutation::DroppedNodeContinues) {
            return;
        }
        self.stop_reason = Some(StopReason::DeclaredDead);
    }

    fn handle_outcome(&mut self, shard: ShardId, proposal: &Proposal, outcome: Outcome) {
        // The request may still be pending: a NICK that waits for the release of its nick is.
        if matches!(outcome, Outcome::Repeated) {
            return;
        }
        let mut requester = self.requester(shard, proposal);
        let ours = self.incarnation == Some(proposal.producer.incarnation);
        if ours && matches!(outcome, Outcome::Refused(Refusal::UnknownNode)) {
            self.mark_declared_dead();
        }
        let waits = self.park_nick_request(proposal, &outcome, &mut requester, ours);
        match outcome {
            Outcome::Repeated => {}
            Outcome::Refused(_) if waits => return,
            Outcome::Applied(event) => {
                self.handle_event(shard, proposal, &event, requester.as_ref(), ours);
            }
            Outcome::Refused(refusal) => match (&requester, &proposal.command) {
                (Some(requester), _) => self.reply_refusal(requester, shard, &refusal),
                (None, Command::Directory(DirectoryCommand::Attach(attach)))
                    if ours && self.is_own_request(attach.request) =>
                {
                    self.attach_refused(attach.request);
                }
                (None, Command::Directory(DirectoryCommand::RegisterBeforeOpen { request, .. })) if ours => {
                    self.early_account_done(*request, Err(Some(&refusal)));
                }
                (None, Command::Directory(command)) if ours => {
                    if let Some(open) = command.opens().filter(|open| self.is_own_request(open.request)) {
                        self.open_refused(open.request, &refusal);
                    }
                }
                _ => {}
            },
        }
        if let Some(requester) = requester {
            self.complete_request(requester);
        }
    }

    fn requester(&mut self, shard: ShardId, proposal: &Proposal) -> Option<Requester> {
        let origin = proposal.origin?;
        let id = self.connections.of_session(origin.session)?;
        let connection = self.connections.get_mut(id);
        if connection.attached()?.generation != origin.generation {
            return None;
        }
        let asked = |pending: &Pending| pending.shard == shard && pending.request == origin.request;
        let at = connection.pending.iter().position(asked)?;
        Some(Requester { id, pending: connection.pending.remove(at) })
    }

    /// One of the replies to a labelled command was sent.
    pub(crate) fn complete_label(&mut self, id: ConnectionId, label: u32) {
        let Some(connection) = self.connections.find_mut(id) else { return };
        let mut lines = Vec::new();
        connection.labels.complete_request(label, &self.config.server_name, &mut lines);
        if !lines.is_empty() {
            self.send(id, &lines);
        }
    }

    /// A pending command was answered: lines queued behind it may run.
    pub(crate) fn complete_request(&mut self, requester: Requester) {
        let Requester { id, pending } = requester;
        let label = pending.as_ref().and_then(|pending| pending.label);
        let mut answered = 1;
        if let Some(PendingKind::Join { rest, .. }) = pending.map(|pending| pending.kind)
            && let Some(identity) = self.connections.find(id).and_then(Connection::identity)
        {
            self.context = label;
            answered += self.join_next(id, identity, rest);
            self.context = None;
        }
        let Some(connection) = self.connections.find(id) else { return };
        if connection.is_closed() {
            // Nothing may follow the ERROR line.
            return;
        }
        if let Some(label) = label {
            (0..answered).for_each(|_| self.complete_label(id, label));
        }
        if !self.connections.get(id).input.is_empty() {
            self.runnable.push(id);
        }
    }

    /// Tells clients that monitor a nick when the event changes who has it.
    fn notify_of_presence(&mut self, kind: &EventKind) {
        match kind {
            EventKind::Opened { nick, .. } => self.notify_monitors(nick),
            // A mailbox has become an ordinary user.
            EventKind::SessionOpened { user, absent_since_ms: Some(0), .. } => {
                self.notify_monitors(&self.replicas.nick_or(*user, ""));
            }
            EventKind::Closing { prefix, .. } if !is_mailbox(prefix) => self.notify_monitors(nick_of(prefix)),
            EventKind::NickChanged { prefix, nick, .. } => {
                self.notify_monitors(nick_of(prefix));
                if !casemap::same(nick_of(prefix), nick) {
                    self.notify_monitors(nick);
                }
            }
            _ => {}
        }
    }

    fn handle_event(
        &mut self,
        shard: ShardId,
        proposal: &Proposal,
        event: &Arc<Event>,
        requester: Option<&Requester>,
        ours: bool,
    ) {
        let own = requester.map(|requester| requester.id);
        self.context = requester.and_then(|requester| requester.pending.as_ref()?.label);
        self.recent.note(event, &self.replicas.directory);
        match &event.kind {
            EventKind::NodeRegistered { incarnation, .. } => {
                if let Command::Directory(DirectoryCommand::RegisterNode { member, nonce, .. }) =
                    &proposal.command
                {
                    self.registered(*member, *nonce, *incarnation);
                }
            }
            EventKind::NodeDropped { incarnation, .. } if Some(*incarnation) == self.incarnation => {
                self.mark_declared_dead();
            }
            EventKind::LevelRaised { level } if *level > FeatureLevel::SUPPORTED => {
                self.stop_reason = Some(StopReason::UnsupportedLevel(*level));
            }
            EventKind::Opened { user, session, request, .. } if ours && self.is_own_request(*request) => {
                self.opened(*request, *user, *session);
            }
            EventKind::SessionOpened { user, session, request, absent_since_ms }
                if ours && self.is_own_request(*request) =>
            {
                self.joined_user(*request, *user, *session, *absent_since_ms);
            }
            EventKind::AccountChanged { user, prefix, account } => {
                let receivers = self.told_of_details(*user);
                let body = Body::Account { prefix, account: account.as_deref() };
                self.broadcast(shard, event, &receivers, None, &body);
                if let (Some(requester), Some(account)) = (requester, account) {
                    self.account_changed(requester, account);
                    match &proposal.command {
                        Command::Directory(DirectoryCommand::SignIn(signed_in)) => {
                            self.remember_sign_in(requester.id, signed_in);
                        }
                        _ => self.remember_device(requester.id, account),
                    }
                }
            }
            EventKind::AccountRegistered { account, request } if ours => {
                self.early_account_done(*request, Ok(account));
            }
            EventKind::DevicesChanged => {
                if let Some(Requester { id, pending: Some(pending) }) = requester {
                    self.devices_changed(*id, &pending.kind);
                }
            }
            EventKind::SignedOut { sessions } => self.signed_out(sessions),
            EventKind::AccountDeleted { account, users } => {
                for user in users {
                    let receivers = self.told_of_details(*user);
                    let prefix = self.replicas.directory.prefix(*user).cloned().unwrap_or_default();
                    let body = Body::Account { prefix: &prefix, account: None };
                    self.broadcast(shard, event, &receivers, None, &body);
                }
                if let Some(Requester { id, pending: Some(pending) }) = requester {
                    if let PendingKind::DeleteAccount { of: Some(_) } = pending.kind {
                        let operator = self.client_name(*id);
                        tracing::info!(operator, account, "a server operator deleted an account");
                    } else {
                        self.numeric(*id, numeric::RPL_LOGGEDOUT, &[&self.own_prefix(*id)]);
                    }
                    self.notice_from_service(*id, &format!("The account {account} is deleted."));
                }
            }
            EventKind::AlwaysOnChanged { is_on, .. } => {
                if let Some(id) = own {
                    self.notice_from_service(id, if *is_on { ALWAYS_ON } else { NOT_ALWAYS_ON });
                }
            }
            EventKind::CertificateChanged { account, signs_in } => {
                if let Some(id) = own {
                    let when = if *signs_in { "from now on" } else { "no longer" };
                    let text = format!("This certificate signs you in as {account} {when}.");
                    self.notice_from_service(id, &text);
                }
            }
            EventKind::Announced { prefix, text } => {
                let everybody: Vec<ConnectionId> = self.connections.every(0, 1).map(|(id, _)| id).collect();
                self.broadcast(shard, event, &everybody, None, &Body::Announcement { prefix, text });
            }
            // Clients have shown what was there.
            EventKind::Erased => {}
            EventKind::ReadMarked { user, target } => self.read_marked(*user, target, own),
            EventKind::RegistrationChanged { .. } => {
                if let Some(Requester { id, pending: Some(pending) }) = requester
                    && let PendingKind::Registration { done, .. } = &pending.kind
                {
                    self.notice_from(Service::ChanServ, *id, done);
                }
            }
            EventKind::PasswordChanged { account } => {
                self.sign_in_limits.forget(account);
                if let Some(Requester { id, pending: Some(pending) }) = requester {
                    if let PendingKind::SetPassword { of: Some(account) } = &pending.kind {
                        let operator = self.client_name(*id);
                        tracing::info!(operator, account, "a server operator changed a password");
                        self.notice_from_service(*id, &format!("The password of {account} is changed."));
                    } else {
                        self.notice_from_service(*id, "Your password is changed.");
                        self.remember_device(*id, account);
                    }
                }
            }
            EventKind::ServerOperatorChanged { is_operator, .. } => {
                if let Some(id) = own {
                    if *is_operator {
                        self.numeric(id, numeric::RPL_YOUREOPER, &[]);
                    }
                    self.send_user_modes(id, if *is_operator { "+o" } else { "-o" });
                }
            }
            EventKind::Attached { user, session, generation, request } => {
                self.replaced(*session, *generation);
                if ours && self.is_own_request(*request) {
                    self.attached(*request, *user, *session, *generation);
                }
            }
            EventKind::Closing { user, sessions, reason, .. } => {
                self.invisible.remove(user);
                for session in sessions {
                    self.session_ended(*session, reason);
                }
            }
            EventKind::SessionClosed { session, .. } => self.session_ended(*session, "Quit"),
            EventKind::NickReleased { user, prefix, reason, .. } => {
                let watchers = self.connections.take_quit_watchers(*user);
                let body = Body::Quit { prefix, reason };
                self.broadcast(shard, event, &watchers, None, &body);
                if is_mailbox(prefix) {
                    self.empty_mailbox(*user);
                }
                self.retry_nick_requests(*user);
            }
            EventKind::NickChanged { user, prefix, nick } => {
                let receivers = self.told_in_all_channels(*user);
                self.send_to_all(shard, event, &receivers, own, &Body::Nick { prefix, nick });
            }
            EventKind::AwayChanged { user, prefix, message } => {
                let body = Body::Away { prefix, message: message.as_deref() };
                self.away_changed(own, message.is_some());
                // The requester gets the numeric instead.
                let receivers = self.told_of_details(*user);
                self.broadcast(shard, event, &receivers, own, &body);
            }
            EventKind::RealNameChanged { user, prefix, real_name } => {
                let receivers = self.told_of_details(*user);
                self.send_to_all(shard, event, &receivers, own, &Body::SetName { prefix, real_name });
            }
            EventKind::UserModesChanged { user, modes } => {
                if modes.invisible {
                    self.invisible.insert(*user);
                } else {
                    self.invisible.remove(user);
                }
                self.user_modes_changed(own, proposal);
            }
            EventKind::Settings { topics, .. } => self.declared_topics(shard, proposal, event, topics),
            EventKind::Joined { .. }
            | EventKind::Parted { .. }
            | EventKind::Kicked { .. }
            | EventKind::TopicChanged { .. }
            | EventKind::ModeChanged { .. }
            | EventKind::Invited { .. }
            | EventKind::Message { .. }
            | EventKind::Forgotten { .. } => self.handle_channel_event(shard, event, requester),
            EventKind::LevelRaised { .. }
            | EventKind::LineageBegun { .. }
            | EventKind::NodeDropped { .. }
            | EventKind::Opened { .. }
            | EventKind::SessionOpened { .. }
            | EventKind::Reached { .. }
            | EventKind::Detached { .. }
            | EventKind::TokenConfirmed { .. }
            | EventKind::ToleranceChanged { .. }
            | EventKind::ServerBanChanged { .. }
            | EventKind::MailboxOpened { .. }
            | EventKind::AccountRegistered { .. }
            | EventKind::Copied { .. } => {}
        }
        self.context = None;
        self.notify_of_presence(&event.kind);
    }

    fn handle_channel_event(&mut self, shard: ShardId, event: &Arc<Event>, requester: Option<&Requester>) {
        let own = requester.map(|requester| requester.id);
        // A closing user keeps its last prefix.
        let live = event.actor.and_then(|actor| self.replicas.directory.prefix(actor)).cloned();
        let prefix_or = |stored: &Arc<str>| live.clone().unwrap_or_else(|| Arc::clone(stored));
        match &event.kind {
            EventKind::Joined { channel, name, prefix, real_name, .. } => {
                let Some(actor) = event.actor else { return };
                let newcomers = self.connections.of_user(actor).to_vec();
                self.connections.subscribe_user(actor, *channel);
                let prefix = prefix_or(prefix);
                let seen = self.replicas.directory_cursor(event, self.replicas.directory.position());
                let body = Body::Join { prefix: &prefix, name, real_name, seen };
                let told = self.told_in_channel(*channel, actor);
                self.send_to_all(shard, event, &told, own, &body);
                self.send_away_notify(shard, event, told, actor);
                let known = ChannelRef { id: *channel, name: Arc::clone(name) };
                for id in newcomers {
                    let context = if Some(id) == own { self.context } else { self.context.take() };
                    self.send_topic_and_names(id, &known);
                    self.context = context;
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
                self.broadcast(shard, event, &recipients, own, &body);
                if let Some(id) = own {
                    self.numeric_words(id, numeric::RPL_INVITING, &[&nick, name]);
                    let user = self.replicas.directory.user(*target);
                    if let Some(away) = user.and_then(User::absence).map(str::to_owned) {
                        self.numeric_text(id, numeric::RPL_AWAY, &[&nick], &away);
                    }
                }
            }
            EventKind::Message { .. } => {
                let prefix = live.unwrap_or_else(|| Arc::from(""));
                self.deliver_message(shard, event, requester, &prefix);
            }
            EventKind::Forgotten { user, channels } => self.on_user_forgotten(*user, channels),
            _ => {}
        }
    }

    fn deliver_message(
        &mut self,
        shard: ShardId,
        event: &Arc<Event>,
        requester: Option<&Requester>,
        live: &Arc<str>,
    ) {
        let EventKind::Message { target, name, message, session, .. } = &event.kind else { return };
        let prefix = if live.is_empty() { &message.prefix } else { live };
        let sender = self.connections.of_session(*session);
        let (receivers, shown): (Vec<ConnectionId>, String) = match target {
            Target::Channel { channel, at_least } => {
                let members = self.connections.of_channel(*channel).to_vec();
                let members = match at_least {
                    None => members,
                    Some(rank) => {
                        members.into_iter().filter(|id| self.has_rank(*id, *channel, *rank)).collect()
                    }
                };
                (members, format!("{}{name}", status(*at_least)))
            }
            Target::User { user } => {
                let mut receivers = self.connections.of_user(*user).to_vec();
                if let Some(actor) = event.actor.filter(|actor| actor != user) {
                    // The sender's other sessions see the message too.
                    let own = self.connections.of_user(actor).iter();
                    receivers.extend(own.filter(|id| Some(**id) != sender));
                }
                (receivers, self.replicas.nick_or(*user, &message.to_nick))
            }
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
        if let Some(id) = sender.filter(|id| self.connections.get(*id).has(Capability::EchoMessage)) {
            let id_tag = message.id.filter(|_| self.connections.get(id).has(Capability::MessageId));
            self.send_to_requester(shard, event, id, &body, id_tag);
        }
        let Some(Requester { id, pending: Some(pending) }) = requester else { return };
        self.counters.acknowledged += 1;
        let PendingKind::Message { away, .. } = &pending.kind else { return };
        if let (Some(away), MessageKind::Privmsg) = (away, message.kind) {
            self.numeric_text(*id, numeric::RPL_AWAY, &[&shown], away);
        }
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
        let Some(user) = self.replicas.directory.user(user) else { return };
        let Some(away) = user.away.clone() else { return };
        let prefix = Arc::clone(&user.prefix);
        receivers
            .retain(|id| self.connections.get(*id).attached().map(|identity| identity.user) != event.actor);
        self.broadcast(shard, event, &receivers, None, &Body::Away { prefix: &prefix, message: Some(&away) });
    }

    fn away_changed(&mut self, own: Option<ConnectionId>, away: bool) {
        let Some(id) = own else { return };
        if away {
            self.numeric(id, numeric::RPL_NOWAWAY, &[]);
        } else {
            self.numeric(id, numeric::RPL_UNAWAY, &[]);
        }
    }

    fn user_modes_changed(&mut self, own: Option<ConnectionId>, proposal: &Proposal) {
        let (Some(id), Command::Directory(DirectoryCommand::UserModes { set, clear })) =
            (own, &proposal.command)
        else {
            return;
        };
        let mut text = String::new();
        for (sign, modes) in [('+', set), ('-', clear)] {
            let letters: String = [(modes.bot, 'B'), (modes.invisible, 'i')]
                .into_iter()
                .filter_map(|(on, letter)| on.then_some(letter))
                .collect();
            if !letters.is_empty() {
                text.push(sign);
                text.push_str(&letters);
            }
        }
        self.send_user_modes(id, &text);
    }

    /// Tells a client that its own modes have changed.
    fn send_user_modes(&mut self, id: ConnectionId, changes: &str) {
        let nick = self.client_name(id);
        self.reply(id, |_, out| {
            LineWriter::begin(out).command(Source::Server(&nick), "MODE").param(&nick).trailing(changes);
        });
    }

    fn own_prefix(&self, id: ConnectionId) -> String {
        let identity = self.connections.get(id).identity();
        identity.and_then(|identity| self.replicas.prefix_of(identity)).unwrap_or_default().to_string()
    }

    /// Announces the topics that the settings changed.
    fn declared_topics(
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

    /// The directory ended a session: closes its connection on this worker.
    fn session_ended(&mut self, session: SessionId, reason: &str) {
        let Some(id) = self.connections.of_session(session) else { return };
        self.unbind(id);
        self.finish(id, 1000, reason);
    }
}

impl Replicas {
    /// The state of the session that the command attaches, if it attaches one.
    fn before_attach(&self, command: &Command) -> BeforeAttach {
        let Command::Directory(DirectoryCommand::Attach(attach)) = command else {
            return BeforeAttach::default();
        };
        let session = self.directory.session_by_token(&attach.shown);
        session.and_then(|session| self.directory.session(session)).map_or_else(Default::default, |session| {
            BeforeAttach {
                is_unconfirmed: session.previous_token.is_some(),
                is_detached: session.is_detached(),
            }
        })
    }

    /// Replaces nicks that have changed since the mode change was requested.
    fn with_current_nicks(&self, changes: &[ModeChange]) -> Vec<ModeChange> {
        let mut changes = changes.to_vec();
        for change in &mut changes {
            if let ModeChange::Member { user, nick, .. } = change {
                *nick = self.nick_or(*user, nick);
            }
        }
        changes
    }
}
