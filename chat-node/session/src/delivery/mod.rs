//! Delivery of committed entries: applies them and sends lines to every affected connection of this
//! worker.

pub(crate) mod audience;
mod channels;
pub(crate) mod fan_out;

use std::sync::Arc;

use chat_protocol::{LineWriter, Source, casemap, numeric};
use chat_state::{
    command::{Command, DirectoryCommand, ModeChange},
    directory::is_mailbox,
    entry::{Entry, Proposal},
    event::{Event, EventKind},
    ids::{FeatureLevel, SessionId, ShardId},
    outcome::{Outcome, Refusal},
};

use crate::{
    close::CloseReason,
    connection::{
        Connection,
        pending::{Asker, Pending, PendingKind, Requester},
    },
    lines::{Body, nick_of},
    replicas::Replicas,
    service::Service,
    types::ConnectionId,
    worker::{StopReason, Worker},
};

/// Replies about accounts whose users stay without a client.
const ALWAYS_ON: &str = "From now on, you stay in your channels when you disconnect, for up to 30 days.";
const NOT_ALWAYS_ON: &str = "From now on, you leave your channels when you disconnect.";

impl Worker {
    /// Applies an entry that is due, proposal by proposal, and handles the outcome of each.
    pub(crate) fn deliver(&mut self, shard: ShardId, entry: &Arc<Entry>) {
        self.replicas.begin(shard, entry);
        for proposal in &entry.proposals {
            self.resumes.before_apply(&proposal.command, self.replicas.directory());
            let outcome = self.replicas.apply(shard, proposal);
            self.handle_outcome(shard, proposal, outcome);
        }
        self.replicas.end(shard);
        self.max_users = self.max_users.max(self.replicas.directory().user_count());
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
            answered += self.answer(Asker { id, label }).of(identity).join_next(rest);
        }
        let Some(connection) = self.connections.find(id) else { return };
        if connection.is_closed() {
            // Nothing may follow the ERROR line.
            return;
        }
        if let Some(label) = label {
            (0..answered).for_each(|_| self.complete_label(id, label));
        }
        let connection = self.connections.get(id);
        if !connection.input.is_empty() || connection.left_because.is_some() {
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
        let own = requester.map(Requester::asker);
        self.recent.note(event, self.replicas.directory());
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
                            self.to(requester.id).remember_sign_in(signed_in);
                        }
                        _ => self.to(requester.id).remember_device(account),
                    }
                }
            }
            EventKind::AccountRegistered { account, request } if ours => {
                self.early_account_done(*request, Ok(account));
            }
            EventKind::DevicesChanged => {
                if let Some(requester @ Requester { pending: Some(pending), .. }) = requester {
                    self.answer(requester.asker()).devices_changed(&pending.kind);
                }
            }
            EventKind::SignedOut { sessions } => self.signed_out(sessions),
            EventKind::AccountDeleted { account, users } => {
                for user in users {
                    let receivers = self.told_of_details(*user);
                    let prefix = self.replicas.directory().prefix(*user).cloned().unwrap_or_default();
                    let body = Body::Account { prefix: &prefix, account: None };
                    self.broadcast(shard, event, &receivers, None, &body);
                }
                if let Some(requester @ Requester { id, pending: Some(pending) }) = requester {
                    if let PendingKind::DeleteAccount { of: Some(_) } = pending.kind {
                        let operator = self.client_name(*id);
                        tracing::info!(operator, account, "a server operator deleted an account");
                    } else {
                        let prefix = self.own_prefix(*id);
                        self.answer(requester.asker()).numeric(numeric::RPL_LOGGEDOUT, &[&prefix]);
                    }
                    self.answer(requester.asker())
                        .notice_from_service(&format!("The account {account} is deleted."));
                }
            }
            EventKind::AlwaysOnChanged { is_on, .. } => {
                if let Some(own) = own {
                    self.answer(own).notice_from_service(if *is_on { ALWAYS_ON } else { NOT_ALWAYS_ON });
                }
            }
            EventKind::CertificateChanged { account, signs_in } => {
                if let Some(own) = own {
                    let when = if *signs_in { "from now on" } else { "no longer" };
                    let text = format!("This certificate signs you in as {account} {when}.");
                    self.answer(own).notice_from_service(&text);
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
                if let Some(requester @ Requester { pending: Some(pending), .. }) = requester
                    && let PendingKind::Registration { done, .. } = &pending.kind
                {
                    self.answer(requester.asker()).notice_from(Service::ChanServ, done);
                }
            }
            EventKind::PasswordChanged { account } => {
                self.sign_ins.forget_failures(account);
                if let Some(requester @ Requester { id, pending: Some(pending) }) = requester {
                    if let PendingKind::SetPassword { of: Some(account) } = &pending.kind {
                        let operator = self.client_name(*id);
                        tracing::info!(operator, account, "a server operator changed a password");
                        self.answer(requester.asker())
                            .notice_from_service(&format!("The password of {account} is changed."));
                    } else {
                        self.answer(requester.asker()).notice_from_service("Your password is changed.");
                        self.answer(requester.asker()).remember_device(account);
                    }
                }
            }
            EventKind::ServerOperatorChanged { is_operator, .. } => {
                if let Some(own) = own {
                    if *is_operator {
                        self.answer(own).numeric(numeric::RPL_YOUREOPER, &[]);
                    }
                    self.send_user_modes(own, if *is_operator { "+o" } else { "-o" });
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
                self.broadcast(shard, event, &receivers, own.map(|own| own.id), &body);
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
        self.notify_of_presence(&event.kind);
    }

    fn away_changed(&mut self, own: Option<Asker>, away: bool) {
        let Some(own) = own else { return };
        if away {
            self.answer(own).numeric(numeric::RPL_NOWAWAY, &[]);
        } else {
            self.answer(own).numeric(numeric::RPL_UNAWAY, &[]);
        }
    }

    fn user_modes_changed(&mut self, own: Option<Asker>, proposal: &Proposal) {
        let (Some(own), Command::Directory(DirectoryCommand::UserModes { set, clear })) =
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
        self.send_user_modes(own, &text);
    }

    /// Tells a client that its own modes have changed.
    fn send_user_modes(&mut self, own: Asker, changes: &str) {
        let nick = self.client_name(own.id);
        self.answer(own).reply(|_, out| {
            LineWriter::begin(out).command(Source::Server(&nick), "MODE").param(&nick).trailing(changes);
        });
    }

    fn own_prefix(&self, id: ConnectionId) -> String {
        let identity = self.connections.get(id).identity();
        identity.and_then(|identity| self.replicas.prefix_of(identity)).unwrap_or_default().to_string()
    }

    /// The directory ended a session: closes its connection on this worker.
    fn session_ended(&mut self, session: SessionId, reason: &str) {
        let Some(id) = self.connections.of_session(session) else { return };
        self.unbind(id);
        self.finish(id, CloseReason::Ended(reason.to_owned()));
    }
}

impl Replicas {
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
