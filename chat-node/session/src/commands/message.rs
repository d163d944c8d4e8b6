//! PRIVMSG, NOTICE, TAGMSG.

use std::sync::Arc;

use chat_protocol::{Capability, Line, name, numeric};
use chat_state::{
    command::{ChannelCommand, Command, DirectoryCommand, MemberPrefix, Message, MessageKind, Target},
    ids::ShardId,
};

use crate::{
    connection::pending::PendingKind,
    limits::MAX_TARGETS,
    lines::{ID_TAG, shown_rank},
    replicas::Replicas,
    service::Service,
    types::{ConnectionId, Flow, Identity},
    worker::Worker,
};

/// The destination of a message, as far as this node knows it.
struct Recipient {
    shard: ShardId,
    target: Target,
    /// The target as the sender wrote it.
    written: String,
    to_nick: String,
    away: Option<String>,
}

impl Worker {
    pub(crate) fn message(&mut self, id: ConnectionId, identity: Identity, line: &Line<'_>) -> Flow {
        let (verb, kind) = match &*line.verb_upper() {
            "PRIVMSG" => ("PRIVMSG", MessageKind::Privmsg),
            "NOTICE" => ("NOTICE", MessageKind::Notice),
            _ => ("TAGMSG", MessageKind::Tagmsg),
        };
        let Some(targets) = line.params.filled(0) else {
            self.no_recipient(id, verb);
            return Flow::Done;
        };
        let text = match (kind, line.params.at(1)) {
            (MessageKind::Tagmsg, _) => "",
            (_, Some(text)) if !text.is_empty() => text,
            _ => {
                if kind == MessageKind::Privmsg {
                    self.numeric(id, numeric::ERR_NOTEXTTOSEND, &[]);
                }
                return Flow::Done;
            }
        };
        let tags = if self.connections.get(id).has(Capability::MessageTags) {
            line.tags.client_only_raw()
        } else {
            String::new()
        };
        if kind == MessageKind::Tagmsg
            && (tags.is_empty() || !self.connections.get(id).has(Capability::MessageTags))
        {
            return Flow::Done;
        }
        let id_text = line.tags.get(ID_TAG).filter(|_| self.connections.get(id).has(Capability::MessageId));
        let message_id = match &id_text {
            None => None,
            // Digits only: `parse` would accept a sign as well.
            Some(text) => match text.parse::<u64>() {
                Ok(number) if number > 0 && text.bytes().all(|byte| byte.is_ascii_digit()) => Some(number),
                _ => {
                    self.fail(
                        id,
                        verb,
                        "INVALID_ID",
                        &[text],
                        "The id must be a decimal number from 1 up that increases with each message",
                    );
                    return Flow::Done;
                }
            },
        };
        let written: Vec<&str> = targets.split(',').filter(|target| !target.is_empty()).collect();
        if written.is_empty() {
            self.no_recipient(id, verb);
            return Flow::Done;
        }
        if let [target] = written[..]
            && let Some(service) = Service::named(target)
        {
            match service {
                // RFC 2812 section 3.3.2: a NOTICE must never get an automatic reply.
                _ if kind != MessageKind::Privmsg => {}
                Service::NickServ => self.nick_serv(id, identity, text),
                Service::ChanServ => return self.chan_serv(id, identity, text),
            }
            return Flow::Done;
        }
        if let (Some(text), true) = (&id_text, written.len() > 1) {
            self.fail(id, verb, "INVALID_TARGET", &[text], "A message with an id can only have one target");
            return Flow::Done;
        }
        if written.len() > MAX_TARGETS {
            self.numeric(id, numeric::ERR_TOOMANYTARGETS, &[targets]);
            return Flow::Done;
        }
        if !self.may_write(id, verb) {
            return Flow::Done;
        }
        self.send_to(id, identity, &written, verb, &Draft { kind, text, tags: &tags, id: message_id })
    }

    fn send_to(
        &mut self,
        id: ConnectionId,
        identity: Identity,
        written: &[&str],
        verb: &'static str,
        draft: &Draft<'_>,
    ) -> Flow {
        let has_mailboxes = self.config.offline_messages && self.knows_devices();
        let found: Vec<Result<Recipient, &str>> = written
            .iter()
            .map(|target| self.replicas.recipient(target, has_mailboxes).ok_or(*target))
            .collect();
        let pending = !self.connections.get(id).pending.is_empty();
        if pending && found.iter().any(Result::is_err) {
            // An error must not overtake the replies to earlier messages.
            return Flow::Wait;
        }
        // What is typed, or a reaction, is not kept.
        let mut unknown = found.iter().filter_map(|recipient| recipient.as_ref().err());
        if has_mailboxes
            && draft.kind != MessageKind::Tagmsg
            && let Some(account) = unknown.find(|nick| self.has_owner(nick))
        {
            self.open_mailbox(id, account);
            return Flow::Wait;
        }
        let shards: Vec<ShardId> = found.iter().flatten().map(|recipient| recipient.shard).collect();
        let user = self.replicas.directory.user(identity.user);
        if pending && user.is_some_and(|user| shards.iter().any(|shard| !user.reach.contains(shard))) {
            return Flow::Wait;
        }
        if !self.reaches(id, identity, &shards) {
            return Flow::Wait;
        }
        let Some(prefix) = self.replicas.directory.user(identity.user).map(|user| Arc::clone(&user.prefix))
        else {
            return Flow::Done;
        };
        for recipient in found {
            match recipient {
                Ok(recipient) => {
                    let Recipient { shard, target, written, to_nick, away } = recipient;
                    let message = Arc::new(draft.message(Arc::clone(&prefix), to_nick));
                    let away = away.filter(|_| draft.kind == MessageKind::Privmsg);
                    let kind = PendingKind::Message { verb, target: written, id: draft.id, away };
                    let command = Command::Channel(ChannelCommand::Message { target, message });
                    self.propose(id, identity, shard, command, kind);
                }
                Err(target) => self.no_such_target(id, verb, target),
            }
        }
        Flow::Done
    }

    /// Whether the nick is the name of one person's account.
    fn has_owner(&self, nick: &str) -> bool {
        self.replicas.directory.account(nick).is_some() && !self.is_guest_account(nick)
    }

    fn open_mailbox(&mut self, id: ConnectionId, account: &str) {
        // The label belongs to the line, which will run again.
        let context = self.context.take();
        let command =
            DirectoryCommand::OpenMailbox { account: account.to_owned(), shards: self.config.shards };
        self.propose_account(id, command, PendingKind::OpenMailbox);
        self.context = context;
    }

    fn no_recipient(&mut self, id: ConnectionId, verb: &str) {
        if verb != "NOTICE" {
            let text = format!("No recipient given ({verb})");
            self.numeric_text(id, numeric::ERR_NORECIPIENT, &[], &text);
        }
    }

    fn no_such_target(&mut self, id: ConnectionId, verb: &str, target: &str) {
        // RFC 2812 section 3.3.2: a NOTICE must never get an automatic reply.
        if verb == "NOTICE" {
            return;
        }
        if name::names_channel(target.trim_start_matches(['@', '+'])) {
            self.numeric(id, numeric::ERR_NOSUCHCHANNEL, &[target]);
        } else {
            self.numeric(id, numeric::ERR_NOSUCHNICK, &[target]);
        }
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
            let channel = self.channel(plain)?;
            let target = Target::Channel { channel: channel.id, at_least };
            return Some(Recipient {
                shard: channel.id.shard,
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
    fn message(&self, prefix: Arc<str>, to_nick: String) -> Message {
        Message {
            kind: self.kind,
            prefix,
            to_nick,
            text: self.text.to_owned(),
            tags: self.tags.to_owned(),
            id: self.id,
        }
    }
}
