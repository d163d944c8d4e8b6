//! PRIVMSG, NOTICE, TAGMSG.

use std::sync::Arc;

use chat_protocol::{Capability, Line, name, numeric};
use chat_state::{
    command::{
        Attribution, ChannelCommand, Command, DirectoryCommand, MemberPrefix, Message, MessageKind, Target,
    },
    ids::{PersonId, ShardId},
};
use smallvec::SmallVec;

use crate::{
    connection::pending::PendingKind,
    limits::MAX_TARGETS,
    lines::{ID_TAG, shown_rank},
    replicas::Replicas,
    request::Request,
    service::Service,
    types::Flow,
    worker::Worker,
};

/// One element for each target of a line. Nearly every line has one.
type PerTarget<T> = SmallVec<[T; 1]>;

/// The destination of a message, as far as this node knows it.
struct Recipient {
    shard: ShardId,
    target: Target,
    /// The target as the sender wrote it.
    written: String,
    to_nick: String,
    away: Option<String>,
}

impl Request<'_> {
    pub(crate) fn message(&mut self, line: &Line<'_>) -> Flow {
        let (verb, kind) = match &*line.verb_upper() {
            "PRIVMSG" => ("PRIVMSG", MessageKind::Privmsg),
            "NOTICE" => ("NOTICE", MessageKind::Notice),
            _ => ("TAGMSG", MessageKind::Tagmsg),
        };
        let Some(targets) = line.params.filled(0) else {
            self.no_recipient(verb);
            return Flow::Done;
        };
        let text = match (kind, line.params.at(1)) {
            (MessageKind::Tagmsg, _) => "",
            (_, Some(text)) if !text.is_empty() => text,
            _ => {
                if kind == MessageKind::Privmsg {
                    self.numeric(numeric::ERR_NOTEXTTOSEND, &[]);
                }
                return Flow::Done;
            }
        };
        let tags = if self.connection().has(Capability::MessageTags) {
            line.tags.client_only_raw()
        } else {
            String::new()
        };
        if kind == MessageKind::Tagmsg && (tags.is_empty() || !self.connection().has(Capability::MessageTags))
        {
            return Flow::Done;
        }
        let id_text = line.tags.get(ID_TAG).filter(|_| self.connection().has(Capability::MessageId));
        let message_id = match &id_text {
            None => None,
            // Digits only: `parse` would accept a sign as well.
            Some(text) => match text.parse::<u64>() {
                Ok(number) if number > 0 && text.bytes().all(|byte| byte.is_ascii_digit()) => Some(number),
                _ => {
                    self.fail(
                        verb,
                        "INVALID_ID",
                        &[text],
                        "The id must be a decimal number from 1 up that increases with each message",
                    );
                    return Flow::Done;
                }
            },
        };
        let written: PerTarget<&str> = targets.split(',').filter(|target| !target.is_empty()).collect();
        if written.is_empty() {
            self.no_recipient(verb);
            return Flow::Done;
        }
        if let [target] = written[..]
            && let Some(service) = Service::named(target)
        {
            match service {
                // RFC 2812 section 3.3.2: a NOTICE must never get an automatic reply.
                _ if kind != MessageKind::Privmsg => {}
                Service::NickServ => self.nick_serv(text),
                Service::ChanServ => return self.chan_serv(text),
            }
            return Flow::Done;
        }
        if let (Some(text), true) = (&id_text, written.len() > 1) {
            self.fail(verb, "INVALID_TARGET", &[text], "A message with an id can only have one target");
            return Flow::Done;
        }
        if written.len() > MAX_TARGETS {
            self.numeric(numeric::ERR_TOOMANYTARGETS, &[targets]);
            return Flow::Done;
        }
        if !self.may_write(verb) {
            return Flow::Done;
        }
        self.send_to(&written, verb, &Draft { kind, text, tags: &tags, id: message_id })
    }

    fn send_to(&mut self, written: &[&str], verb: &'static str, draft: &Draft<'_>) -> Flow {
        let has_mailboxes = self.worker.config.offline_messages && self.worker.knows_devices();
        let found: PerTarget<Result<Recipient, &str>> = written
            .iter()
            .map(|target| self.worker.replicas.recipient(target, has_mailboxes).ok_or(*target))
            .collect();
        let pending = !self.connection().pending.is_empty();
        if pending && found.iter().any(Result::is_err) {
            // An error must not overtake the replies to earlier messages.
            return Flow::Wait;
        }
        // Typing notifications and reactions are not stored, so they open no mailbox.
        let mut unknown = found.iter().filter_map(|recipient| recipient.as_ref().err());
        if has_mailboxes
            && draft.kind != MessageKind::Tagmsg
            && let Some(account) = unknown.find(|nick| self.worker.has_owner(nick))
        {
            self.open_mailbox(account);
            return Flow::Wait;
        }
        let shards: PerTarget<ShardId> = found.iter().flatten().map(|recipient| recipient.shard).collect();
        if shards.iter().any(|shard| self.worker.has_backlog(*shard)) {
            let Some(reason) = self.worker.overload().filter(|_| !pending) else {
                self.worker.throttled.push(self.id);
                return Flow::Wait;
            };
            self.fail(verb, "READ_ONLY", &[], reason);
            return Flow::Done;
        }
        let user = self.worker.replicas.directory().user(self.identity.user);
        if pending && user.is_some_and(|user| shards.iter().any(|shard| !user.reach.contains(shard))) {
            return Flow::Wait;
        }
        if !self.reaches(&shards) {
            return Flow::Wait;
        }
        let Some(prefix) =
            self.worker.replicas.directory().user(self.identity.user).map(|user| Arc::clone(&user.prefix))
        else {
            return Flow::Done;
        };
        for recipient in found {
            match recipient {
                Ok(recipient) => {
                    let Recipient { shard, target, written, to_nick, away } = recipient;
                    let attribution = self.attribution(shard, &target);
                    let message = Arc::new(draft.message(Arc::clone(&prefix), to_nick, attribution));
                    let away = away.filter(|_| draft.kind == MessageKind::Privmsg);
                    let kind = PendingKind::Message { verb, target: written, id: draft.id, away };
                    let command = Command::Channel(ChannelCommand::Message { target, message });
                    self.propose(shard, command, kind);
                }
                Err(target) => self.no_such_target(verb, target),
            }
        }
        Flow::Done
    }

    fn attribution(&self, shard: ShardId, target: &Target) -> Option<Attribution> {
        let (worker, sender) = (&*self.worker, self.identity.user);
        let is_bot =
            worker.replicas.directory().user(sender).filter(|_| worker.knows_people(shard))?.modes.bot;
        let author = worker.account_in(shard, sender);
        let Target::User { user } = *target else {
            return Some(Attribution { author, is_bot, ..Attribution::default() });
        };
        let recipient = worker.account_in(shard, user).map(|account| account.number);
        let people = (
            PersonId::of(sender, author.as_ref().map(|account| account.number)),
            PersonId::of(user, recipient),
        );
        let follows_ms = worker.replicas.follows_ms(people, shard, worker.now.unix_ms);
        Some(Attribution { author, is_bot, recipient, follows_ms })
    }

    fn open_mailbox(&mut self, account: &str) {
        // The label belongs to the line, which will run again.
        let command =
            DirectoryCommand::OpenMailbox { account: account.to_owned(), shards: self.worker.config.shards };
        self.unlabelled().propose_account(command, PendingKind::OpenMailbox);
    }

    fn no_recipient(&mut self, verb: &str) {
        if verb != "NOTICE" {
            let text = format!("No recipient given ({verb})");
            self.numeric_text(numeric::ERR_NORECIPIENT, &[], &text);
        }
    }

    fn no_such_target(&mut self, verb: &str, target: &str) {
        // RFC 2812 section 3.3.2: a NOTICE must never get an automatic reply.
        if verb == "NOTICE" {
            return;
        }
        if name::names_channel(target.trim_start_matches(['@', '+'])) {
            self.numeric(numeric::ERR_NOSUCHCHANNEL, &[target]);
        } else {
            self.numeric(numeric::ERR_NOSUCHNICK, &[target]);
        }
    }
}

impl Worker {
    /// Whether the nick is the name of one person's account.
    fn has_owner(&self, nick: &str) -> bool {
        self.replicas.directory().account(nick).is_some() && !self.is_guest_account(nick)
    }
}

impl Replicas {
    fn recipient(&self, written: &str, has_mailboxes: bool) -> Option<Recipient> {
        let (status, plain) = name::split_status_target(written, "~&@%+");
        let is_known = |rank: &MemberPrefix| rank.since() <= self.level();
        let of = |symbol| MemberPrefix::ALL.into_iter().find(|rank| shown_rank(*rank).prefix() == symbol);
        let at_least = status.and_then(of).filter(is_known);
        // Before every node knows the rank, its symbol is a part of the name.
        let plain = if status.is_some() && at_least.is_none() { written } else { plain };
        if name::names_channel(plain) {
            let channel = self.find_channel(plain)?.id;
            let target = Target::Channel { channel, at_least };
            return Some(Recipient {
                shard: channel.shard,
                target,
                written: written.to_owned(),
                to_nick: String::new(),
                away: None,
            });
        }
        let (user, known) =
            self.addressee(written).filter(|(_, user)| has_mailboxes || !user.is_mailbox())?;
        Some(Recipient {
            shard: self.home_shard(user),
            target: Target::User { user },
            written: written.to_owned(),
            to_nick: known.nick.to_string(),
            away: known.absence().map(str::to_owned),
        })
    }
}

/// The message as the client sent it, the same for every target.
struct Draft<'a> {
    kind: MessageKind,
    text: &'a str,
    tags: &'a str,
    id: Option<u64>,
}

impl Draft<'_> {
    /// Keeps the text as the client sent it; the state machine cuts it to fit.
    fn message(&self, prefix: Arc<str>, to_nick: String, attribution: Option<Attribution>) -> Message {
        Message {
            kind: self.kind,
            prefix,
            to_nick,
            text: self.text.to_owned(),
            tags: self.tags.to_owned(),
            id: self.id,
            attribution,
        }
    }
}
