//! Records what a client sent and received in one session, which may span several connections.

use std::collections::{BTreeMap, BTreeSet};

/// A chat event that a client received, normalized for comparison with the expected events.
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
    /// The ranges of missed events that the server reported, keyed by shard ID.
    ///
    /// Each range is stored as `(number of events received before it, position of the first event after it)`.
    pub(crate) gaps: BTreeMap<u16, Vec<(usize, u64)>>,
    /// Whether the client's list of joined channels may be out of date.
    ///
    /// After reporting missed events with `RESUME GAP`, the server resends the list. This flag is set if the
    /// client disconnects before the list arrives.
    pub(crate) membership_unknown: bool,
    /// IDs of the shards whose log lost events that this client had already received. An ID is removed once
    /// the server has notified the client of the loss.
    pub(crate) unreported_losses: BTreeSet<u16>,
    /// Whether to skip checking this session's events against the log.
    ///
    /// This is set if the log loses entries and the client has not enabled `message-tags`. Without message
    /// IDs, the lost events cannot be identified.
    pub(crate) is_unverifiable: bool,
    /// The messages that the server acknowledged, identified by their first word, which is unique across all
    /// clients.
    pub(crate) acknowledged_messages: Vec<String>,
    /// The messages that the client sent, identified by their unique first word. They are in send order,
    /// ignoring retries.
    pub(crate) sent_messages: Vec<String>,
    /// Whether the client's messages may have been stored out of order, for example because of retries. If
    /// set, their order is not checked.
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
    /// Bit flags for additional capabilities, such as `server-time`. The flags change the lines that the
    /// server sends, but not which chat events the client receives.
    pub(crate) extra_capability_bits: u8,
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
            (self.extra_capability_bits & 1 != 0, "server-time"),
            (self.extra_capability_bits & 2 != 0, "extended-join"),
            (self.extra_capability_bits & 4 != 0, "multi-prefix"),
            (self.extra_capability_bits & 8 != 0, "away-notify"),
            (self.extra_capability_bits & 16 != 0, "setname"),
            (self.tags && self.extra_capability_bits & 32 != 0, "draft/chathistory"),
        ] {
            if on {
                names.push(name);
            }
        }
        names.join(" ")
    }

    pub(crate) fn reads_history(self) -> bool {
        self.tags && self.extra_capability_bits & 32 != 0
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
