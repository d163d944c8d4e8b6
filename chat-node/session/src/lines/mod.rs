//! Event lines: the body is the same for every recipient, the tags depend on the variant.
//!
//! `multiline.rs` and `redaction.rs` write the messages that clients without their capability get in another form.

pub(crate) mod encode;
pub(crate) mod label;
mod multiline;
pub(crate) mod redaction;

use chat_protocol::{
    Capability, LineWriter, MsgId, Source, StreamId, UnixMillis,
    mode::{FLOOD_LETTER, Flag, Rank},
    multiline::is_multiline,
};
use chat_state::{
    command::{ChannelFlag, ListKind, MemberPrefix, MessageKind, ModeChange},
    event::{Event, EventKind},
    ids::{Lineage, Position, ShardId},
};

use crate::lines::{encode::Variant, label::LabelTag, redaction::Redaction};

/// Tag with a second msgid that the client has seen once it has received this line.
const SEEN_TAG: &str = "chatroom.dev/seen";

/// Tag of a search result with the nick under which its direct conversation is listed.
const CONVERSATION_TAG: &str = "chatroom.dev/conversation";

/// Data for the tags of an event's line.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Meta<'a> {
    pub(crate) time_ms: u64,
    pub(crate) msgid: MsgId,
    /// The account in which the sender is signed in.
    pub(crate) account: Option<&'a str>,
    pub(crate) is_bot: bool,
}

/// Tags for a single recipient.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RecipientTags<'a> {
    pub(crate) tag: Option<&'a LabelTag>,
    /// `chatroom.dev/id`, for the sender.
    pub(crate) id: Option<u64>,
    pub(crate) conversation: Option<&'a str>,
}

/// Everything that decides the tags of a line.
#[derive(Clone, Copy)]
struct Head<'a> {
    meta: Meta<'a>,
    variant: Variant,
    recipient: RecipientTags<'a>,
}

impl Head<'_> {
    /// Begins a line with the tags that each line of an event has.
    fn begin_further<'o>(&self, tag: Option<&LabelTag>, out: &'o mut Vec<u8>) -> LineWriter<'o> {
        let mut line = LineWriter::begin(out);
        if let Some(tag) = tag {
            line = line.tag(tag.key, &tag.value);
        }
        if self.variant.time() {
            line = line.tag("time", &UnixMillis(self.meta.time_ms).to_string());
        }
        if self.variant.account() { line.tag_if_some("account", self.meta.account) } else { line }
    }

    /// Begins the first line of an event.
    fn begin<'o>(&self, client_tags: &str, out: &'o mut Vec<u8>) -> LineWriter<'o> {
        let mut line = self.begin_further(self.recipient.tag, out);
        if !self.variant.tags() {
            return line;
        }
        line = line.tag("msgid", &self.meta.msgid.to_string());
        if self.meta.is_bot {
            line = line.tag("bot", "");
        }
        if let Some(id) = self.recipient.id {
            line = line.tag(ID_TAG, &id.to_string());
        }
        line.tag_if_some(CONVERSATION_TAG, self.recipient.conversation).client_tags(client_tags)
    }
}

/// The line of an event without its tags.
#[derive(Clone, Debug)]
pub(crate) enum Body<'a> {
    /// WALLOPS
    Announcement {
        prefix: &'a str,
        text: &'a str,
    },
    /// `seen`: a directory position that the line also covers, sent as [`SEEN_TAG`].
    Join {
        prefix: &'a str,
        name: &'a str,
        real_name: &'a str,
        seen: Option<MsgId>,
    },
    Part {
        prefix: &'a str,
        name: &'a str,
        reason: Option<&'a str>,
    },
    Kick {
        prefix: &'a str,
        name: &'a str,
        nick: &'a str,
        reason: &'a str,
    },
    Topic {
        prefix: &'a str,
        name: &'a str,
        topic: &'a str,
    },
    Mode {
        prefix: &'a str,
        name: &'a str,
        changes: &'a [ModeChange],
    },
    Invite {
        prefix: &'a str,
        nick: &'a str,
        name: &'a str,
    },
    Message {
        prefix: &'a str,
        kind: MessageKind,
        target: &'a str,
        text: &'a str,
        tags: &'a str,
    },
    Nick {
        prefix: &'a str,
        nick: &'a str,
    },
    Away {
        prefix: &'a str,
        message: Option<&'a str>,
    },
    SetName {
        prefix: &'a str,
        real_name: &'a str,
    },
    Quit {
        prefix: &'a str,
        reason: &'a str,
    },
    Account {
        prefix: &'a str,
        account: Option<&'a str>,
    },
}

pub(crate) fn msgid(shard: ShardId, lineage: Lineage, position: Position) -> MsgId {
    let stream = StreamId { shard: u32::from(shard.0), lineage: lineage.0 };
    MsgId { stream, position: position.0 }
}

impl Body<'_> {
    /// The capability that a client must have to be sent this line.
    pub(crate) fn required_capability(&self) -> Option<Capability> {
        match self {
            Self::Away { .. } => Some(Capability::AwayNotify),
            Self::SetName { .. } => Some(Capability::SetName),
            Self::Account { .. } => Some(Capability::AccountNotify),
            Self::Message { kind: MessageKind::Tagmsg, .. } => Some(Capability::MessageTags),
            // Nobody is told in words that a reaction is gone.
            Self::Message { kind: MessageKind::Redact, tags, .. } if Redaction::of(tags).is_reaction => {
                Some(Capability::Redaction)
            }
            _ => None,
        }
    }

    /// Appends the line with its tags, ended by CR LF; for some messages, several.
    pub(crate) fn write(
        &self,
        meta: Meta<'_>,
        variant: Variant,
        recipient: RecipientTags<'_>,
        out: &mut Vec<u8>,
    ) {
        let head = Head { meta, variant, recipient };
        let line = match *self {
            Self::Message { prefix, kind: MessageKind::Redact, target, text, tags } => {
                return Redaction::of(tags).write(head, (prefix, target), text, out);
            }
            Self::Message { prefix, kind, target, text, tags } if is_multiline(text) => {
                return multiline::write(head, (prefix, verb(kind), target), text, tags, out);
            }
            Self::Message { tags, .. } => head.begin(tags, out),
            Self::Join { seen: Some(seen), .. } if variant.tags() => {
                head.begin("", out).tag(SEEN_TAG, &seen.to_string())
            }
            _ => head.begin("", out),
        };
        match self {
            Self::Join { prefix, name, real_name, .. } => {
                let line = line.command(Source::User(prefix), "JOIN").param(name);
                if variant.extended_join() {
                    line.param(meta.account.unwrap_or("*")).trailing(real_name);
                } else {
                    line.finish();
                }
            }
            Self::Part { prefix, name, reason } => {
                end(line.command(Source::User(prefix), "PART").param(name), *reason);
            }
            Self::Kick { prefix, name, nick, reason } => {
                line.command(Source::User(prefix), "KICK").param(name).param(nick).trailing(reason);
            }
            Self::Topic { prefix, name, topic } => {
                line.command(Source::User(prefix), "TOPIC").param(name).trailing(topic);
            }
            Self::Mode { prefix, name, changes } => {
                let (letters, params) = mode_text(changes);
                let params = params.iter().map(String::as_str);
                line.command(Source::User(prefix), "MODE")
                    .param(name)
                    .param(&letters)
                    .params(params)
                    .finish();
            }
            Self::Invite { prefix, nick, name } => {
                line.command(Source::User(prefix), "INVITE").param(nick).param(name).finish();
            }
            Self::Message { prefix, kind, target, text, .. } => {
                let line = line.command(Source::User(prefix), verb(*kind)).param(target);
                if *kind == MessageKind::Tagmsg { line.finish() } else { line.trailing(text) }
            }
            Self::Nick { prefix, nick } => line.command(Source::User(prefix), "NICK").param(nick).finish(),
            Self::Away { prefix, message } => end(line.command(Source::User(prefix), "AWAY"), *message),
            Self::SetName { prefix, real_name } => {
                line.command(Source::User(prefix), "SETNAME").trailing(real_name);
            }
            Self::Announcement { prefix, text } => {
                line.command(Source::User(prefix), "WALLOPS").trailing(text);
            }
            Self::Quit { prefix, reason } => line.command(Source::User(prefix), "QUIT").trailing(reason),
            Self::Account { prefix, account } => {
                line.command(Source::User(prefix), "ACCOUNT").param(account.unwrap_or("*")).finish();
            }
        }
    }
}

fn end(line: chat_protocol::write::BodyWriter<'_>, text: Option<&str>) {
    match text {
        Some(text) => line.trailing(text),
        None => line.finish(),
    }
}

impl<'a> Body<'a> {
    /// Replaces the source, for an actor whose prefix has changed since.
    pub(crate) fn with_source(mut self, source: &'a str) -> Self {
        let (Self::Join { prefix, .. }
        | Self::Part { prefix, .. }
        | Self::Kick { prefix, .. }
        | Self::Topic { prefix, .. }
        | Self::Mode { prefix, .. }
        | Self::Invite { prefix, .. }
        | Self::Message { prefix, .. }
        | Self::Nick { prefix, .. }
        | Self::Away { prefix, .. }
        | Self::SetName { prefix, .. }
        | Self::Quit { prefix, .. }
        | Self::Announcement { prefix, .. }
        | Self::Account { prefix, .. }) = &mut self;
        *prefix = source;
        self
    }

    /// Adds the directory position that a JOIN also covers.
    pub(crate) fn with_seen(mut self, also: Option<MsgId>) -> Self {
        if let Self::Join { seen, .. } = &mut self {
            *seen = also;
        }
        self
    }

    /// Replaces the target's nick, for a user who has changed it since.
    pub(crate) fn with_target_nick(mut self, other: &'a str) -> Self {
        if let Self::Kick { nick, .. } | Self::Invite { nick, .. } | Self::Message { target: nick, .. } =
            &mut self
        {
            *nick = other;
        }
        self
    }
}

/// The line of an event as it was at the time, for resumes.
pub(crate) fn historical_body<'a>(event: &'a Event, target_nick: &'a str) -> Option<Body<'a>> {
    Some(match &event.kind {
        EventKind::Joined { name, prefix, real_name, .. } => {
            Body::Join { prefix, name, real_name, seen: None }
        }
        EventKind::Parted { name, prefix, reason, .. } => {
            Body::Part { prefix, name, reason: reason.as_deref() }
        }
        EventKind::Kicked { name, prefix, target_nick, reason, .. } => {
            Body::Kick { prefix, name, nick: target_nick, reason }
        }
        EventKind::TopicChanged { name, prefix, topic, .. } => Body::Topic { prefix, name, topic },
        EventKind::ModeChanged { name, prefix, changes, .. } => Body::Mode { prefix, name, changes },
        EventKind::Invited { name, prefix, target_nick, .. } => {
            Body::Invite { prefix, nick: target_nick, name }
        }
        EventKind::Message { message, .. } => Body::Message {
            prefix: &message.prefix,
            kind: message.kind,
            target: target_nick,
            text: &message.text,
            tags: &message.tags,
        },
        EventKind::NickChanged { prefix, nick, .. } => Body::Nick { prefix, nick },
        EventKind::AwayChanged { prefix, message, .. } => Body::Away { prefix, message: message.as_deref() },
        EventKind::RealNameChanged { prefix, real_name, .. } => Body::SetName { prefix, real_name },
        EventKind::NickReleased { prefix, reason, .. } => Body::Quit { prefix, reason },
        EventKind::AccountChanged { prefix, account, .. } => {
            Body::Account { prefix, account: account.as_deref() }
        }
        _ => return None,
    })
}

/// The symbol before a channel's name in a message to its members of that rank and above.
pub(crate) fn status(at_least: Option<MemberPrefix>) -> &'static str {
    match at_least {
        None => "",
        Some(MemberPrefix::Voice) => "+",
        Some(MemberPrefix::HalfOperator) => "%",
        Some(MemberPrefix::Operator) => "@",
        Some(MemberPrefix::Admin) => "&",
        Some(MemberPrefix::Founder) => "~",
    }
}

pub(crate) fn verb(kind: MessageKind) -> &'static str {
    match kind {
        MessageKind::Privmsg => "PRIVMSG",
        MessageKind::Notice => "NOTICE",
        MessageKind::Tagmsg => "TAGMSG",
        MessageKind::Redact => "REDACT",
    }
}

/// The mode letters, such as `+o-v`, and their parameters.
pub(crate) fn mode_text(changes: &[ModeChange]) -> (String, Vec<String>) {
    let (mut letters, mut params) = (String::new(), Vec::new());
    let mut sign = None;
    for change in changes {
        let (set, letter, param) = match change {
            ModeChange::Flag { flag, set } => (*set, flag_letter(*flag), None),
            ModeChange::Key { key } => (key.is_some(), 'k', Some(key.clone().unwrap_or_else(|| "*".into()))),
            ModeChange::Limit { limit } => (limit.is_some(), 'l', limit.map(|limit| limit.to_string())),
            ModeChange::Flood { limit } => {
                (limit.is_some(), FLOOD_LETTER, limit.map(|limit| limit.to_string()))
            }
            ModeChange::List { list, mask, set } => (*set, list_letter(*list), Some(mask.clone())),
            ModeChange::Member { prefix, nick, set, .. } => {
                (*set, shown_rank(*prefix).letter(), Some(nick.clone()))
            }
        };
        if sign != Some(set) {
            letters.push(if set { '+' } else { '-' });
            sign = Some(set);
        }
        letters.push(letter);
        params.extend(param);
    }
    (letters, params)
}

pub(crate) fn flag_letter(flag: ChannelFlag) -> char {
    match flag {
        ChannelFlag::InviteOnly => 'i',
        ChannelFlag::Moderated => 'm',
        ChannelFlag::NoExternal => 'n',
        ChannelFlag::Secret => 's',
        ChannelFlag::OpTopic => 't',
        ChannelFlag::NoCtcp => 'C',
        ChannelFlag::AccountsOnly => 'R',
        ChannelFlag::OnlyAccountsSpeak => 'M',
    }
}

fn list_letter(list: ListKind) -> char {
    match list {
        ListKind::Ban => 'b',
        ListKind::Exception => 'e',
        ListKind::Invitation => 'I',
    }
}

/// The rank as the protocol has it.
pub(crate) fn shown_rank(rank: MemberPrefix) -> Rank {
    match rank {
        MemberPrefix::Founder => Rank::Founder,
        MemberPrefix::Admin => Rank::Admin,
        MemberPrefix::Operator => Rank::Op,
        MemberPrefix::HalfOperator => Rank::HalfOp,
        MemberPrefix::Voice => Rank::Voice,
    }
}

/// Client tag with the id that makes a message exactly-once.
pub(crate) const ID_TAG: &str = Capability::MessageId.name();

pub(crate) fn channel_flag(flag: Flag) -> ChannelFlag {
    match flag {
        Flag::InviteOnly => ChannelFlag::InviteOnly,
        Flag::Moderated => ChannelFlag::Moderated,
        Flag::NoExternal => ChannelFlag::NoExternal,
        Flag::Secret => ChannelFlag::Secret,
        Flag::TopicLocked => ChannelFlag::OpTopic,
        Flag::NoCtcp => ChannelFlag::NoCtcp,
        Flag::AccountsOnly => ChannelFlag::AccountsOnly,
        Flag::OnlyAccountsSpeak => ChannelFlag::OnlyAccountsSpeak,
    }
}
