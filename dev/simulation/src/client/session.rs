//! Record of what a client sent and saw in one session, over all its connections.

use std::collections::{BTreeMap, BTreeSet};

/// An event as a client sees it. Events are recorded and compared in this form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SeenEvent {
    /// Position in the shard; a client without message-tags does not see it.
    pub(crate) position: Option<u64>,
    /// Command, user name of the actor, target, text.
    pub(crate) what: String,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct ClientSession {
    pub(crate) username: String,
    /// The server has welcomed the client.
    pub(crate) registered: bool,
    /// The session is over: the client will see nothing more.
    pub(crate) over: bool,
    pub(crate) kind: Capabilities,
    /// By channel shard, in the order in which the events came.
    pub(crate) seen: BTreeMap<u16, Vec<SeenEvent>>,
    /// Reported gaps of each shard: the number of events that the client had seen by then, and the
    /// position before which events are missing.
    pub(crate) gaps: BTreeMap<u16, Vec<(usize, u64)>>,
    /// The connection ended after a gap was reported and before the client received its channels
    /// again, so it does not know them.
    pub(crate) membership_unknown: bool,
    /// Shards in which the client saw entries that were lost, and was not told so yet.
    pub(crate) unreported_losses: BTreeSet<u16>,
    /// The client saw lost entries without their positions, so its events cannot be compared.
    pub(crate) unverifiable: bool,
    /// First words of its acknowledged messages. No other client ever sends them.
    pub(crate) acknowledged: Vec<String>,
    /// First words of its messages, in the order in which they were first sent.
    pub(crate) sent: Vec<String>,
    /// A message was refused and sent again later, so the client itself changed the order of its
    /// messages.
    pub(crate) reordered: bool,
}

/// Capabilities that decide what a client sees.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Capabilities {
    pub(crate) resume: bool,
    /// `chatroom.dev/id`
    pub(crate) ids: bool,
    pub(crate) echo: bool,
    pub(crate) labels: bool,
    pub(crate) tags: bool,
    /// Bits for standard capabilities that change lines but not which events a client sees.
    pub(crate) extras: u8,
}

impl Capabilities {
    pub(crate) fn request_list(self) -> String {
        let mut names = Vec::new();
        if self.tags {
            names.extend(["message-tags", "batch"]);
        }
        for (on, name) in [
            (self.resume, "chatroom.dev/resume"),
            (self.ids, "chatroom.dev/id"),
            (self.ids, "standard-replies"),
            (self.echo, "echo-message"),
            (self.labels, "labeled-response"),
            (self.extras & 1 != 0, "server-time"),
            (self.extras & 2 != 0, "extended-join"),
            (self.extras & 4 != 0, "multi-prefix"),
            (self.extras & 8 != 0, "away-notify"),
            (self.extras & 16 != 0, "setname"),
            (self.tags && self.extras & 32 != 0, "draft/chathistory"),
        ] {
            if on {
                names.push(name);
            }
        }
        names.join(" ")
    }

    pub(crate) fn reads_history(self) -> bool {
        self.tags && self.extras & 32 != 0
    }
}

/// The text in which an event is recorded.
pub(crate) fn describe_event(command: &str, username: &str, place: &str, text: &str) -> String {
    format!("{command} {username} {} {text}", place.to_ascii_lowercase())
}

/// The word that identifies a text. The server may cut off what follows.
pub(crate) fn first_word(text: &str) -> &str {
    text.split(' ').next().unwrap_or_default()
}
