//! The content of a message, and the accounts that it belongs to.

use std::sync::Arc;

use chat_protocol::{Tags, multiline::is_multiline};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{
    command::NamedAccount,
    ids::{AccountNumber, FeatureLevel},
    shared_text::SharedText,
};

/// Maximum size of a reaction that is stored, as it is sent.
pub const MAX_REACTION_BYTES: usize = 128;

/// Content of a message. Nothing but `text` changes between the proposal and the event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    pub kind: MessageKind,
    /// `nick!user@host` of the sender at the time of sending, for history and for matching masks.
    pub prefix: Arc<str>,
    /// Nick of the recipient at the time of sending, for direct messages; otherwise empty.
    pub to_nick: String,
    /// Empty for TAGMSG; the reason of a REDACT. A proposal has the text as the client sent it; an event has it truncated
    /// so that the line fits for every receiver, unless it is [multiline](chat_protocol::multiline).
    pub text: String,
    /// Client-only tags as sent: escaped and joined by `;`, for example
    /// `+typing=active;+draft/reply=…`. A REDACT has the node's description of the deleted message here.
    pub tags: String,
    /// Value of the tag `chatroom.dev/id`.
    pub id: Option<u64>,
    /// None below feature level [`AccountNumber::SINCE`].
    pub attribution: Option<Attribution>,
}

/// Sender and recipient as they were at the time of sending. Without an account, they are guests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attribution {
    pub author: Option<NamedAccount>,
    pub is_bot: bool,
    pub recipient: Option<AccountNumber>,
    /// Time of a recent message of the same conversation in another shard, which this one follows; else 0.
    pub follows_ms: u64,
}

impl Message {
    /// The lowest feature level with multiline messages, stored reactions and redactions. They have an attribution.
    pub const RICH_SINCE: FeatureLevel = FeatureLevel(5);

    /// Whether this is a CTCP message: a request to the receivers' programs, or the reply of one.
    /// `/me` does not count, although it has the same syntax.
    pub fn is_ctcp(&self) -> bool {
        let is_another = |rest: &str| rest.split([' ', '\x01']).next() != Some("ACTION");
        // Any further line may be a message of its own for a client.
        let has_later = || {
            let inner = self.text.strip_prefix('\x01').unwrap_or(&self.text);
            inner.trim_end_matches(['\x01', '\r']).contains('\x01')
        };
        self.text.strip_prefix('\x01').is_some_and(is_another) || (self.is_multiline() && has_later())
    }

    pub fn is_multiline(&self) -> bool {
        self.attribution.is_some() && is_multiline(&self.text)
    }

    /// Whether the message still matters after it was delivered. Of TAGMSG, only reactions do.
    pub fn is_lasting(&self) -> bool {
        self.kind != MessageKind::Tagmsg
            || (self.attribution.is_some()
                && reaction_bytes(&self.tags).is_some_and(|bytes| bytes <= MAX_REACTION_BYTES))
    }

    /// The account in which the sender was signed in, if the message says.
    pub fn author(&self) -> Option<&NamedAccount> {
        self.attribution.as_ref()?.author.as_ref()
    }
}

/// The size of the reaction that these client tags add to a message or take back, if they do.
pub fn reaction_bytes(tags: &str) -> Option<usize> {
    let values = |keys: [&'static str; 2]| {
        let tags = Tags::from_raw(tags).iter().filter(move |tag| keys.contains(&tag.key));
        tags.map(|tag| tag.value.len()).filter(|bytes| *bytes > 0)
    };
    values(["+reply", "+draft/reply"]).next().and(values(["+draft/react", "+draft/unreact"]).max())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MessageKind {
    Privmsg,
    Notice,
    Tagmsg,
    /// Says that an earlier message was deleted. Only [`ChannelCommand::Redact`](super::ChannelCommand::Redact) has one.
    Redact,
}

impl MessageKind {
    /// Whether a person has written it, and reads it.
    pub fn is_text(self) -> bool {
        matches!(self, Self::Privmsg | Self::Notice)
    }
}

/// The end of an encoded message. The first version had only the optional id, whose bytes are those of the first two
/// variants.
#[derive(Serialize, Deserialize)]
enum Trailer<A> {
    Empty,
    Id(u64),
    Attributed(Option<u64>, A),
}

impl Serialize for Message {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let trailer = match &self.attribution {
            Some(attribution) => Trailer::Attributed(self.id, attribution),
            None => self.id.map_or(Trailer::Empty, Trailer::Id),
        };
        (self.kind, &self.prefix, &self.to_nick, &self.text, &self.tags, trailer).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Message {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (kind, SharedText(prefix), to_nick, text, tags, trailer) =
            Deserialize::deserialize(deserializer)?;
        let (id, attribution) = match trailer {
            Trailer::Empty => (None, None),
            Trailer::Id(id) => (Some(id), None),
            Trailer::Attributed(id, attribution) => (id, Some(attribution)),
        };
        Ok(Self { kind, prefix, to_nick, text, tags, id, attribution })
    }
}
