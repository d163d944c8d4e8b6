//! Event lines: the body is the same for every recipient, the tags depend on the variant.

pub(crate) mod encode;
pub(crate) mod label;

use chat_protocol::{
    Capability, LineWriter, MsgId, Source, StreamId, UnixMillis,
    mode::{FLOOD_LETTER, Flag, Rank},
    wire_sizes::BODY_BYTES,
};
use chat_state::{
    command::{ChannelFlag, ListKind, MemberPrefix, MessageKind, ModeChange},
    event::{Event, EventKind},
    ids::{Lineage, Position, ShardId},
};

use crate::lines::{encode::Variant, label::LabelTag};

/// Tag with a second msgid that the client has seen once it has received this line.
const SEEN_TAG: &str = "chatroom.dev/seen";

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
            _ => None,
        }
    }

    /// The line with its tags, ended by CR LF.
    pub(crate) fn line(
        &self,
        meta: Meta<'_>,
        variant: Variant,
        recipient_tags: RecipientTags<'_>,
    ) -> Vec<u8> {
        // Enough for most lines. An empty buffer would grow five times.
        let mut line = Vec::with_capacity(BODY_BYTES);
        self.write(meta, variant, recipient_tags, &mut line);
        line
    }

    /// Appends the line with its tags, ended by CR LF.
    pub(crate) fn write(
        &self,
        meta: Meta<'_>,
        variant: Variant,
        recipient_tags: RecipientTags<'_>,
        out: &mut Vec<u8>,
    ) {
        let mut line = LineWriter::begin(out);
        if let Some(tag) = recipient_tags.tag {
            line = line.tag(tag.key, &tag.value);
        }
        if variant.time() {
            line = line.tag("time", &UnixMillis(meta.time_ms).to_string());
        }
        if variant.account() {
            line = line.tag_if_some("account", meta.account);
        }
        if variant.tags() {
            line = line.tag("msgid", &meta.msgid.to_string());
            if meta.is_bot {
                line = line.tag("bot", "");
            }
            if let Self::Join { seen: Some(seen), .. } = self {
                line = line.tag(SEEN_TAG, &seen.to_string());
            }
            if let Some(id) = recipient_tags.id {
                line = line.tag(crate::lines::ID_TAG, &id.to_string());
            }
        }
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
            Self::Message { prefix, kind, target, text, tags } => {
                if variant.tags() {
                    line = line.client_tags(tags);
                }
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

/// The line of an event as it was at the time, for resumes and history.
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
    }
}
