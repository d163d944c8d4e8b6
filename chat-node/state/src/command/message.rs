//! The content of a message, and the accounts that it belongs to.

use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{command::NamedAccount, ids::AccountNumber, shared_text::SharedText};

/// Content of a message. Nothing but `text` changes between the proposal and the event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    pub kind: MessageKind,
    /// `nick!user@host` of the sender at the time of sending, for history and for matching masks.
    pub prefix: Arc<str>,
    /// Nick of the recipient at the time of sending, for direct messages; otherwise empty.
    pub to_nick: String,
    /// Empty for TAGMSG. A proposal has the text as the client sent it; an event has it truncated
    /// so that the line fits for every receiver.
    pub text: String,
    /// Client-only tags as sent: escaped and joined by `;`, for example
    /// `+typing=active;+draft/reply=…`.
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
    /// Whether this is a CTCP message: a request to the receivers' programs, or the reply of one.
    /// `/me` does not count, although it has the same syntax.
    pub fn is_ctcp(&self) -> bool {
        let is_another = |rest: &str| rest.split([' ', '\x01']).next() != Some("ACTION");
        self.text.strip_prefix('\x01').is_some_and(is_another)
    }

    /// The account in which the sender was signed in, if the message says.
    pub fn author(&self) -> Option<&NamedAccount> {
        self.attribution.as_ref()?.author.as_ref()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MessageKind {
    Privmsg,
    Notice,
    Tagmsg,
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
