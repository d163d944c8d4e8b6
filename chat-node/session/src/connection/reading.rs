//! A reply that waits for history from a disk or store.

use chat_state::ids::UserId;

/// Its connection runs no further line meanwhile, and later output waits behind it.
#[derive(Debug)]
pub(crate) struct Reading {
    pub(crate) number: u64,
    /// Its place in the connection's output: the number of unsent bytes before it.
    pub(crate) at: usize,
    pub(crate) label: Option<String>,
    pub(crate) reply: HistoryReply,
}

/// The use of the answers to some queries.
#[derive(Debug)]
pub(crate) enum HistoryReply {
    /// One query. `context` names the request in a refusal.
    Page { name: String, keep: Keep, context: [String; 2] },
    /// A query for the last message of each channel in `asked`.
    Targets { known: Vec<(u64, String)>, asked: Vec<String>, from_ms: u64, to_ms: u64, limit: usize },
    /// A query for each conversation, of which the messages that `recipient` has missed are sent.
    Playback { names: Vec<String>, recipient: UserId },
    /// One query, for the message that a REDACT names. Nothing is sent: the line runs again.
    Original,
}

/// The part of a page that the client needs most if not everything fits.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Keep {
    Oldest,
    Newest,
    Middle,
}
