//! Records what a client sent and received in one session, which may span several connections.

use std::collections::{BTreeMap, BTreeSet};

/// An event that a client received, in the form in which it is compared with the expected events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SeenEvent {
    /// The event's position in its shard, or `None` if the client has not enabled `message-tags`.
    pub(crate) position: Option<u64>,
    /// The IRC command, the sender's username, the target and the text, separated by spaces.
    pub(crate) description: String,
}

/// The record of what a client sent and received in one session.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientSession {
    pub(crate) username: String,
    /// Whether the server has completed the registration with `RPL_WELCOME`.
    pub(crate) is_registered: bool,
    /// Whether the session has ended, so that it will receive no more events.
    pub(crate) has_ended: bool,
    pub(crate) capabilities: Capabilities,
    /// The events received from each channel shard, in order of arrival.
    pub(crate) seen_events: BTreeMap<u16, Vec<SeenEvent>>,
    /// The gaps (ranges of missed events) that the server reported for each shard.
    ///
    /// Each pair holds the number of events received before the gap, and the position of the first event
    /// after it.
    pub(crate) gaps: BTreeMap<u16, Vec<(usize, u64)>>,
    /// Whether the client may not know which channels it is in.
    ///
    /// This happens if it disconnects after a `RESUME GAP`, before the server has resent its channels.
    pub(crate) membership_unknown: bool,
    /// Shards that lost events which the client had already seen. A shard is removed when the server reports
    /// the loss to the client.
    pub(crate) unreported_losses: BTreeSet<u16>,
    /// Whether the session's events cannot be compared with the log. This is set if the log lost entries and
    /// the client, without `message-tags`, cannot tell which events they were.
    pub(crate) is_unverifiable: bool,
    /// The first word of each message that the server acknowledged. The first word is unique across all
    /// clients.
    pub(crate) acknowledged_messages: Vec<String>,
    /// The first word of each message that the client sent, in the order of the first attempts.
    pub(crate) sent_messages: Vec<String>,
    /// Whether the client's retries may have changed the order in which its messages were stored.
    pub(crate) may_be_reordered: bool,
}

/// The IRCv3 capabilities that a client requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Capabilities {
    pub(crate) resume: bool,
    /// Whether the client requests `chatroom.dev/id`, which lets the server deduplicate retried messages.
    pub(crate) message_ids: bool,
    pub(crate) echo: bool,
    pub(crate) labels: bool,
    pub(crate) tags: bool,
    /// Bit set of further standard capabilities, such as `server-time`. They affect the lines that a client
    /// receives, but not which events it sees.
    pub(crate) extra_bits: u8,
}

impl Capabilities {
    pub(crate) fn request_list(self) -> String {
        let mut names = Vec::new();
        if self.tags {
            names.extend(["message-tags", "batch"]);
        }
        for (on, name) in [
            (self.resume, "chatroom.dev/resume"),
            (self.message_ids, "chatroom.dev/id"),
            (self.message_ids, "standard-replies"),
            (self.echo, "echo-message"),
            (self.labels, "labeled-response"),
            (self.extra_bits & 1 != 0, "server-time"),
            (self.extra_bits & 2 != 0, "extended-join"),
            (self.extra_bits & 4 != 0, "multi-prefix"),
            (self.extra_bits & 8 != 0, "away-notify"),
            (self.extra_bits & 16 != 0, "setname"),
            (self.tags && self.extra_bits & 32 != 0, "draft/chathistory"),
        ] {
            if on {
                names.push(name);
            }
        }
        names.join(" ")
    }

    pub(crate) fn reads_history(self) -> bool {
        self.tags && self.extra_bits & 32 != 0
    }
}

/// Formats an event as a string, so that received and expected events can be compared.
pub(crate) fn describe_event(command: &str, username: &str, target: &str, text: &str) -> String {
    format!("{command} {username} {} {text}", target.to_ascii_lowercase())
}

/// Returns the first word of `text`. It identifies a message even if the server has truncated the rest.
pub(crate) fn first_word(text: &str) -> &str {
    text.split(' ').next().unwrap_or_default()
}
