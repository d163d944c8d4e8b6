//! Names of the room's stream and of the subjects of its messages.

use std::fmt::Write;

use chat_entry::ids::{Lineage, ShardId};

#[derive(Clone, Debug)]
pub(crate) struct Names {
    pub(crate) stream: String,
    /// First tokens of all subjects of the room.
    prefix: String,
}

/// The kind of a message in the log's part of the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogSubject {
    Entry(ShardId, Lineage),
    /// The activation of a snapshot.
    Snapshot(ShardId),
}

impl Names {
    /// `room` separates the rooms in one account.
    pub(crate) fn new(room: &str) -> Self {
        let room = token(room);
        Self { stream: format!("chatroom-{room}"), prefix: format!("chatroom.{room}") }
    }

    /// All messages of the stream.
    pub(crate) fn stored(&self) -> String {
        format!("{}.store.>", self.prefix)
    }

    /// The number of shards and the lineage.
    pub(crate) fn room(&self) -> String {
        format!("{}.store.room", self.prefix)
    }

    pub(crate) fn leader(&self) -> String {
        format!("{}.store.leader", self.prefix)
    }

    /// Messages that find out whether a full stream has space again.
    pub(crate) fn probe(&self) -> String {
        format!("{}.store.probe", self.prefix)
    }

    /// Heartbeats, which are not stored.
    pub(crate) fn heartbeats(&self) -> String {
        format!("{}.alive", self.prefix)
    }

    /// Entries and activated snapshots of all shards.
    pub(crate) fn log(&self) -> String {
        format!("{}.store.log.>", self.prefix)
    }

    pub(crate) fn entry(&self, shard: ShardId, lineage: Lineage) -> String {
        format!("{}.store.log.{shard}.{}", self.prefix, lineage.0)
    }

    /// The entries of a shard in all lineages.
    pub(crate) fn entries(&self, shard: ShardId) -> String {
        format!("{}.store.log.{shard}.*", self.prefix)
    }

    /// The activated snapshots of a shard.
    pub(crate) fn snapshot(&self, shard: ShardId) -> String {
        format!("{}.store.log.{shard}", self.prefix)
    }

    /// The parts of a snapshot or chunk.
    pub(crate) fn object(&self, shard: ShardId, object: &str) -> String {
        format!("{}.store.data.{shard}.{object}.*", self.prefix)
    }

    pub(crate) fn part(&self, shard: ShardId, object: &str, part: usize) -> String {
        format!("{}.store.data.{shard}.{object}.{part}", self.prefix)
    }

    /// The parts of all snapshots and chunks of a shard.
    pub(crate) fn objects(&self, shard: ShardId) -> String {
        format!("{}.store.data.{shard}.>", self.prefix)
    }

    /// Parses a subject that [`Self::log`] matches.
    pub(crate) fn parse_log(&self, subject: &str) -> Option<LogSubject> {
        let rest = subject.strip_prefix(&self.prefix)?.strip_prefix(".store.log.")?;
        match rest.split_once('.') {
            None => Some(LogSubject::Snapshot(ShardId(rest.parse().ok()?))),
            Some((shard, lineage)) => {
                Some(LogSubject::Entry(ShardId(shard.parse().ok()?), Lineage(lineage.parse().ok()?)))
            }
        }
    }
}

/// Encodes a name so that it can be a part of a subject and of a stream's name. Different names stay
/// different.
fn token(name: &str) -> String {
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
        let names: std::collections::BTreeSet<_> =
            ["a.b", "a=2Eb", "a b", "a/b", "a-b", "a", ""].map(|room| Names::new(room).stored()).into();
        assert_eq!(names.len(), 7);
        assert!(names.iter().all(|name| name.split('.').count() == 4), "{names:?}");
    }

    #[test]
    fn subjects_of_the_log_are_parsed() {
        let names = Names::new("lounge");
        let (shard, lineage) = (ShardId(3), Lineage(17));
        assert_eq!(names.parse_log(&names.entry(shard, lineage)), Some(LogSubject::Entry(shard, lineage)));
        assert_eq!(names.parse_log(&names.snapshot(shard)), Some(LogSubject::Snapshot(shard)));
        assert_eq!(names.parse_log(&names.room()), None);
        assert_eq!(names.parse_log(&Names::new("bar").snapshot(shard)), None);
    }
}
