//! Error replies for commands that the state machine rejected or the log did not commit.

use chat_protocol::numeric;
use chat_state::{
    command::{ChannelCommand, Command, DirectoryCommand, FloodLimit},
    entry::Origin,
    ids::ShardId,
    outcome::Refusal,
};

use crate::{
    close::CloseReason,
    connection::pending_commands::{PendingKind, ReplyTarget, Requester, TokenConfirmation},
    lines::msgid,
    request::Request,
    types::Identity,
    worker::Worker,
};

/// Error text for an attempt to use a nick that is registered to another account.
pub(crate) const NICK_OWNED_MESSAGE: &str =
    "This nick belongs to an account: sign in to it, or choose another one";

impl<Who> Request<'_, Who> {
    fn reply_rule_refusal(&mut self, kind: &PendingKind, refusal: &Refusal) {
        let subject = kind.subject().to_owned();
        match refusal {
            Refusal::NoSuchMessage
            | Refusal::NoSuchChannel
            | Refusal::NotOnChannel
            | Refusal::NotOperator
                if let PendingKind::Redact { target, msgid } = kind =>
            {
                self.reject_redaction([target, msgid], refusal);
            }
            Refusal::ListFull if let PendingKind::Preference { verb, .. } = kind => {
                self.send_list_full_error(verb, &subject);
            }
            Refusal::ListFull if matches!(kind, PendingKind::Join { .. }) => {
                self.reject_kept_channel(&subject, "The room has reached its limit of registered channels.");
            }
            Refusal::NickInUse => self.send_numeric(numeric::ERR_NICKNAMEINUSE, &[&subject]),
            Refusal::NickOwned => {
                self.send_numeric_with_text(numeric::ERR_NICKNAMEINUSE, &[&subject], NICK_OWNED_MESSAGE);
            }
            Refusal::InvalidNick => self.send_numeric(numeric::ERR_ERRONEUSNICKNAME, &[&subject]),
            Refusal::NoSuchChannel if matches!(kind, PendingKind::Message { .. }) => {
                self.send_cannot_send_error(kind);
            }
            Refusal::NoSuchChannel => self.send_numeric(numeric::ERR_NOSUCHCHANNEL, &[&subject]),
            Refusal::NoSuchNick => match kind {
                PendingKind::Message { verb: "NOTICE", .. } => {}
                _ => self.send_numeric(numeric::ERR_NOSUCHNICK, &[kind.target_nick().unwrap_or(&subject)]),
            },
            Refusal::CannotSend => self.send_cannot_send_error(kind),
            Refusal::NoCtcp | Refusal::TooFast(_) | Refusal::NeedsAccount
                if kind.command_name() == "NOTICE" => {}
            Refusal::TooFast(limit) => {
                let FloodLimit { messages, seconds } = limit;
                let text = format!("You may write {messages} messages in {seconds} seconds here (+f)");
                self.send_numeric_with_text(numeric::ERR_CANNOTSENDTOCHAN, &[&subject], &text);
            }
            Refusal::NeedsAccount if matches!(kind, PendingKind::Message { .. }) => {
                let text = "Only people with an account may write here (+M): sign in, or register your nick";
                self.send_numeric_with_text(numeric::ERR_NEEDREGGEDNICK, &[&subject], text);
            }
            Refusal::NeedsAccount => self.send_numeric(numeric::ERR_NEEDREGGEDNICK, &[&subject]),
            Refusal::NoCtcp => {
                let text = "This channel does not allow CTCP requests (+C)";
                self.send_numeric_with_text(numeric::ERR_CANNOTSENDTOCHAN, &[&subject], text);
            }
            Refusal::TooManyChannels => self.send_numeric(numeric::ERR_TOOMANYCHANNELS, &[&subject]),
            Refusal::UserNotInChannel => {
                self.send_numeric(
                    numeric::ERR_USERNOTINCHANNEL,
                    &[kind.target_nick().unwrap_or("*"), &subject],
                );
            }
            Refusal::NotOnChannel => self.send_numeric(numeric::ERR_NOTONCHANNEL, &[&subject]),
            Refusal::UserOnChannel => {
                self.send_numeric(numeric::ERR_USERONCHANNEL, &[kind.target_nick().unwrap_or("*"), &subject]);
            }
            Refusal::ChannelFull => self.send_numeric(numeric::ERR_CHANNELISFULL, &[&subject]),
            Refusal::InviteOnly => self.send_numeric(numeric::ERR_INVITEONLYCHAN, &[&subject]),
            Refusal::Banned => self.send_numeric(numeric::ERR_BANNEDFROMCHAN, &[&subject]),
            Refusal::BadKey => self.send_numeric(numeric::ERR_BADCHANNELKEY, &[&subject]),
            Refusal::ListFull => self.send_numeric(numeric::ERR_BANLISTFULL, &[&subject, "*"]),
            Refusal::HigherRank => {
                let text = "They have a higher rank than you";
                self.send_numeric_with_text(numeric::ERR_CHANOPRIVSNEEDED, &[&subject], text);
            }
            Refusal::NotOperator => self.send_numeric(numeric::ERR_CHANOPRIVSNEEDED, &[&subject]),
            Refusal::BadChannelName => self.send_numeric(numeric::ERR_BADCHANMASK, &[&subject]),
            Refusal::NoChange if let PendingKind::MarkRead { target } = kind => {
                if let Some(Identity { user, .. }) = self.connection().identity() {
                    self.send_read_marker(user, target);
                }
            }
            Refusal::NoChange | Refusal::AlreadyJoined => {}
            Refusal::Malformed => {
                tracing::error!(?kind, "the state machine rejected a malformed proposal from this chat node");
                self.send_numeric(numeric::ERR_UNKNOWNERROR, &[kind.command_name()]);
            }
            // These concern sessions that do not exist yet, or are handled by the caller.
            Refusal::InvalidToken
            | Refusal::NoSuchMessage
            | Refusal::Duplicate { .. }
            | Refusal::DuplicateWindow
            | Refusal::HookRateExceeded { .. }
            | Refusal::AccountFileQuota
            | Refusal::RoomFileQuota
            | Refusal::IdReused
            | Refusal::StaleSession
            | Refusal::UnknownUser
            | Refusal::Gap { .. }
            | Refusal::UnknownNode
            | Refusal::AccountExists
            | Refusal::SignInOutdated
            | Refusal::NotSignedIn
            | Refusal::OtherAccount
            | Refusal::NoSuchAccount
            | Refusal::AccountManaged
            | Refusal::NotServerOperator
            | Refusal::BannedFromServer { .. } => {}
        }
    }

    /// Rejects a JOIN that would create a kept channel, because the channel cannot be registered.
    pub(crate) fn reject_kept_channel(&mut self, name: &str, reason: &str) {
        self.fail("JOIN", "CANNOT_KEEP", &[name], &format!("{name} was not created. {reason}"));
    }

    fn send_cannot_send_error(&mut self, kind: &PendingKind) {
        if kind.command_name() != "NOTICE" {
            let target = kind.subject().to_owned();
            self.send_numeric(numeric::ERR_CANNOTSENDTOCHAN, &[&target]);
        }
    }

    fn reply_message_id_refusal(&mut self, shard: ShardId, kind: &PendingKind, refusal: &Refusal) {
        let PendingKind::Message { verb, id: Some(number), .. } = kind else { return };
        let number = number.to_string();
        match refusal {
            Refusal::Duplicate { position } => {
                let at =
                    msgid(shard, self.worker.replicas.lineage_at(shard, *position), *position).to_string();
                let text = "This message was already stored";
                self.send_standard_reply("NOTE", verb, "DUPLICATE", &[&number, &at], text);
            }
            Refusal::DuplicateWindow => {
                let text = "This id is too old to tell whether the message was stored; use higher ids";
                self.fail(verb, "DUPLICATE_WINDOW", &[&number], text);
            }
            _ => {
                let text = "This id was already used for another message; use the next number";
                self.fail(verb, "ID_REUSED", &[&number], text);
            }
        }
    }

    /// Sends `FAIL UNKNOWN_RESULT`, which tells the client that its command may or may not have taken effect.
    fn send_unknown_result(&mut self, kind: &PendingKind) {
        let number = match kind {
            PendingKind::Message { id: Some(number), .. } => number.to_string(),
            _ => "*".to_owned(),
        };
        let text = "It is unknown whether this took effect; it is safe to send it again with the same id";
        self.fail(kind.command_name(), "UNKNOWN_RESULT", &[&number], text);
    }
}

impl Worker {
    /// Sends the error reply for a client command that the state machine rejected.
    pub(crate) fn reply_refusal(&mut self, requester: &Requester, shard: ShardId, refusal: &Refusal) {
        let Some(pending) = &requester.pending else { return };
        let (id, kind) = (requester.id, &pending.kind);
        let mut request = self.reply_to(requester.reply_target());
        match refusal {
            Refusal::Duplicate { .. } | Refusal::DuplicateWindow | Refusal::IdReused => {
                request.reply_message_id_refusal(shard, kind, refusal);
            }
            Refusal::StaleSession | Refusal::UnknownUser => self.close(id, CloseReason::SessionGone),
            _ if matches!(kind, PendingKind::RememberDevice(_) | PendingKind::OpenMailbox) => {}
            Refusal::Gap { .. } | Refusal::UnknownNode if *kind == PendingKind::ConfirmToken => {
                request.connection_mut().token_confirmation = Some(TokenConfirmation::Rejected);
            }
            Refusal::Gap { .. } | Refusal::UnknownNode => request.send_unknown_result(kind),
            _ if let PendingKind::WebPush { subcommand, endpoint } = kind => {
                request.reject_web_push(subcommand, endpoint, refusal);
            }
            // The token was already invalid, so the sign-out counts as successful.
            Refusal::NoChange if *kind == PendingKind::SignOut => request.reply_device_change(kind),
            refusal if request.reply_account_refusal(kind, refusal) => {}
            _ => request.reply_rule_refusal(kind, refusal),
        }
    }

    /// Notifies the waiting client that its proposal was not confirmed as committed.
    ///
    /// `reject_reason` is the log's reason for rejecting the proposal, or `None` if the outcome is unknown.
    pub(crate) fn fail_request(
        &mut self,
        origin: Option<Origin>,
        command: &Command,
        reject_reason: Option<&str>,
    ) {
        let waiting = match (origin, command) {
            // The log retries this proposal, and the client's later commands wait for the outcome.
            (_, Command::Directory(DirectoryCommand::ConfirmToken { .. })) if reject_reason.is_none() => {
                return;
            }
            (Some(origin), _) => return self.fail_session_request(origin, reject_reason),
            (None, Command::Directory(DirectoryCommand::Attach(attach))) => {
                self.take_waiting_connection(attach.request)
            }
            (None, Command::Directory(DirectoryCommand::RegisterBeforeOpen { request, .. })) => {
                return self.finish_early_registration(*request, Err(None));
            }
            (None, Command::Directory(DirectoryCommand::File(command))) => {
                return self.fail_file_command(command, reject_reason);
            }
            (None, Command::Directory(command)) => {
                command.session_to_open().and_then(|open| self.take_waiting_connection(open.request))
            }
            (None, Command::Channel(ChannelCommand::PostHookMessage(message))) => {
                return self.fail_hook_request(message, reject_reason);
            }
            // Background jobs are retried by their owner.
            _ => None,
        };
        let Some(id) = waiting else { return };
        let reason = reject_reason.unwrap_or("the log did not answer in time");
        if matches!(command, Command::Directory(DirectoryCommand::Attach(_))) {
            self.defer_resume(id, reason);
        } else {
            self.for_connection(id).fail("*", "READ_ONLY", &[], reason);
            self.close(id, CloseReason::LogUnavailable);
        }
    }

    fn fail_session_request(&mut self, origin: Origin, reject_reason: Option<&str>) {
        let Some(id) = self.connections.of_session(origin.session) else { return };
        let connection = self.connections.get_mut(id);
        let at = connection.pending.iter().position(|pending| pending.request == origin.request);
        let Some(pending) = at.and_then(|at| connection.pending.remove(at)) else { return };
        let asker = ReplyTarget { id, label: pending.label };
        match &pending.kind {
            PendingKind::Quit => self.close(id, CloseReason::Quit),
            PendingKind::ConfirmToken => {
                self.connections.get_mut(id).token_confirmation = Some(TokenConfirmation::Rejected);
            }
            // No error is needed: the client signs in with its password again next time.
            PendingKind::RememberDevice(_) => {}
            kind => match reject_reason {
                Some(reason) => {
                    let context = match kind {
                        PendingKind::Message { id: Some(number), .. } => vec![number.to_string()],
                        _ => Vec::new(),
                    };
                    let context: Vec<&str> = context.iter().map(String::as_str).collect();
                    self.reply_to(asker).fail(kind.command_name(), "READ_ONLY", &context, reason);
                }
                None => self.reply_to(asker).send_unknown_result(kind),
            },
        }
        self.complete_request(Requester { id, pending: Some(pending) });
    }
}

impl PendingKind {
    /// Returns the name of the IRC command that this pending request belongs to.
    fn command_name(&self) -> &'static str {
        match self {
            Self::Message { verb, .. } | Self::Preference { verb, .. } | Self::ServerBan { verb, .. } => verb,
            Self::Redact { .. } => "REDACT",
            Self::Join { .. } => "JOIN",
            Self::Part { .. } => "PART",
            Self::Topic { .. } => "TOPIC",
            Self::Kick { .. } => "KICK",
            Self::Mode { .. } | Self::UserModes => "MODE",
            Self::Invite { .. } => "INVITE",
            Self::Nick { .. } => "NICK",
            Self::Away => "AWAY",
            Self::RealName => "SETNAME",
            Self::Reach | Self::OpenMailbox => "*",
            Self::RememberDevice(_) => "SIGNIN",
            Self::SignOut => "SIGNOUT",
            Self::ConfirmToken => "RESUME",
            Self::Quit => "QUIT",
            Self::SignIn(_) => "AUTHENTICATE",
            Self::Register(_) => "REGISTER",
            Self::SetPassword { .. } | Self::AccountSetting | Self::DeleteAccount { .. } => "NICKSERV",
            Self::MarkRead { .. } => "MARKREAD",
            Self::Registration { .. } => "CHANSERV",
            Self::ServerOperator => "OPER",
            Self::Announce => "WALLOPS",
            Self::Kill { .. } => "KILL",
            Self::WebPush { .. } => "WEBPUSH",
        }
    }

    /// Returns the channel, nick or mask that the command targets, or `*` if it has no target.
    fn subject(&self) -> &str {
        match self {
            Self::Message { target, .. }
            | Self::MarkRead { target }
            | Self::Redact { target, .. }
            | Self::Preference { subject: target, .. } => target,
            Self::Join { name, .. }
            | Self::Part { name }
            | Self::Topic { name }
            | Self::Kick { name, .. }
            | Self::Mode { name }
            | Self::Registration { name, .. }
            | Self::Invite { name, .. } => name,
            Self::Nick { nick } | Self::Kill { nick } | Self::ServerBan { mask: nick, .. } => nick,
            Self::SignIn(_)
            | Self::Register(_)
            | Self::SetPassword { .. }
            | Self::AccountSetting
            | Self::DeleteAccount { .. }
            | Self::ServerOperator
            | Self::Announce
            | Self::Away
            | Self::RealName
            | Self::UserModes
            | Self::Reach
            | Self::RememberDevice(_)
            | Self::SignOut
            | Self::OpenMailbox
            | Self::ConfirmToken
            | Self::WebPush { .. }
            | Self::Quit => "*",
        }
    }

    /// Returns the target nick of a KICK or INVITE, or `None` for other commands.
    fn target_nick(&self) -> Option<&str> {
        match self {
            Self::Kick { nick, .. } | Self::Invite { nick, .. } => Some(nick),
            _ => None,
        }
    }
}
