//! Builds the name of the room's stream and the subjects of its messages.

use std::fmt::Write;

use chat_entry::ids::{Lineage, ShardId};

#[derive(Clone, Debug)]
pub(crate) struct Names {
    pub(crate) stream: String,
    /// Prefix shared by all subjects of the room.
    prefix: String,
}

/// The parsed subject of a log message, which is either an entry or a snapshot activation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogSubject {
    Entry(ShardId, Lineage),
    /// A message that makes an uploaded snapshot the shard's active snapshot.
    Snapshot(ShardId),
}

impl Names {
    /// Creates the names for `room`. Rooms in the same NATS account never share a stream name or subject.
    pub(crate) fn new(room: &str) -> Self {
        let room = escape_name(room);
        Self { stream: format!("chatroom-{room}"), prefix: format!("chatroom.{room}") }
    }

    /// Returns the wildcard subject that matches all messages stored in the stream.
    pub(crate) fn all_stored_filter(&self) -> String {
        format!("{}.store.>", self.prefix)
    }

    /// Returns the subject of the room's metadata message, which contains the shard count.
    pub(crate) fn metadata_subject(&self) -> String {
        format!("{}.store.room", self.prefix)
    }

    pub(crate) fn leader_subject(&self) -> String {
        format!("{}.store.leader", self.prefix)
    }

    /// Returns the subject of the probe messages that test whether a full stream accepts writes again.
    pub(crate) fn probe_subject(&self) -> String {
        format!("{}.store.probe", self.prefix)
    }

    /// Returns the subject of the chat nodes' heartbeats, which are not stored in the stream.
    pub(crate) fn heartbeat_subject(&self) -> String {
        format!("{}.alive", self.prefix)
    }

    /// Returns the wildcard subject that matches the log entries and snapshot activations of all shards.
    pub(crate) fn log_filter(&self) -> String {
        format!("{}.store.log.>", self.prefix)
    }

    pub(crate) fn entry_subject(&self, shard: ShardId, lineage: Lineage) -> String {
        format!("{}.store.log.{shard}.{}", self.prefix, lineage.0)
    }

    /// Returns the wildcard subject that matches all log entries of a shard.
    pub(crate) fn entries_filter(&self, shard: ShardId) -> String {
        format!("{}.store.log.{shard}.*", self.prefix)
    }

    /// Returns the subject of the messages that activate a shard's snapshots.
    pub(crate) fn snapshot_subject(&self, shard: ShardId) -> String {
        format!("{}.store.log.{shard}", self.prefix)
    }

    /// Returns the wildcard subject that matches all parts of one stored snapshot or history chunk.
    pub(crate) fn object_filter(&self, shard: ShardId, object: &str) -> String {
        format!("{}.store.data.{shard}.{object}.*", self.prefix)
    }

    pub(crate) fn part_subject(&self, shard: ShardId, object: &str, part: usize) -> String {
        format!("{}.store.data.{shard}.{object}.{part}", self.prefix)
    }

    /// Returns the wildcard subject that matches the parts of all snapshots and history chunks of a shard.
    pub(crate) fn all_objects_filter(&self, shard: ShardId) -> String {
        format!("{}.store.data.{shard}.>", self.prefix)
    }

    /// Parses the subject of a log entry or snapshot activation. Returns `None` for any other subject.
    pub(crate) fn parse_log_subject(&self, subject: &str) -> Option<LogSubject> {
        let rest = subject.strip_prefix(&self.prefix)?.strip_prefix(".store.log.")?;
        match rest.split_once('.') {
            None => Some(LogSubject::Snapshot(ShardId(rest.parse().ok()?))),
            Some((shard, lineage)) => {
                Some(LogSubject::Entry(ShardId(shard.parse().ok()?), Lineage(lineage.parse().ok()?)))
            }
        }
    }
}

/// Escapes a name for use in a subject or stream name. Distinct names produce distinct results.
fn escape_name(name: &str) -> String {
    let mut token = String::with_capacity(name.len());
    for byte in name.bytes() {
        if byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_' {
            token.push(char::from(byte));
        } else {
            write!(token, "={byte:02X}").expect("writing to a string does not fail");
        }
    }
    token
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rooms_with_similar_names_share_nothing() {
        let names: std::collections::BTreeSet<_> = ["a.b", "a=2Eb", "a b", "a/b", "a-b", "a", ""]
            .map(|room| Names::new(room).all_stored_filter())
            .into();
        assert_eq!(names.len(), 7);
        assert!(names.iter().all(|name| name.split('.').count() == 4), "{names:?}");
    }

    #[test]
    fn subjects_of_the_log_are_parsed() {
        let names = Names::new("lounge");
        let (shard, lineage) = (ShardId(3), Lineage(17));
        assert_eq!(
            names.parse_log_subject(&names.entry_subject(shard, lineage)),
            Some(LogSubject::Entry(shard, lineage))
        );
        assert_eq!(
            names.parse_log_subject(&names.snapshot_subject(shard)),
            Some(LogSubject::Snapshot(shard))
        );
        assert_eq!(names.parse_log_subject(&names.metadata_subject()), None);
        assert_eq!(names.parse_log_subject(&Names::new("bar").snapshot_subject(shard)), None);
    }
}
