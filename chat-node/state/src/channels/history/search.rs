//! The messages in which a person searches. The crate of segments has the index, and compares the texts.

use std::ops::Range;

use chat_protocol::search::SearchRequest;

use super::{
    ConversationKey, Direction, Events, Part, Record, Scan, Segments, Window, part::DetachedPart,
    query::oldest_of_newest,
};
use crate::ids::ShardId;

/// It reads the conversations as they were when it was made, on any thread.
#[derive(Clone, Debug)]
pub struct Search {
    pub request: SearchRequest,
    conversations: Vec<Vec<DetachedPart>>,
    max_messages: u64,
}

/// The result of a [`Search`].
#[derive(Clone, Debug, Default)]
pub struct Matches {
    /// Oldest first, each with the [id](Part::id) of its part.
    pub records: Vec<((ShardId, ConversationKey), Record)>,
    /// The time from which the search would go on in its direction; none if it has seen everything.
    pub next_ms: Option<u64>,
}

/// The texts of one part within the times of a search.
pub struct Scope<'a> {
    part: &'a DetachedPart,
    window: Window,
    /// None if no segment has any of them.
    pub scan: Option<Scan>,
}

impl Search {
    /// Each conversation has its parts, and `max_messages` as in a [`Query`](super::Query).
    pub fn new<'a>(
        request: SearchRequest,
        conversations: impl IntoIterator<Item = Vec<Part<'a>>>,
        max_messages: u32,
    ) -> Self {
        let detached = |parts: Vec<Part<'_>>| parts.iter().filter_map(Part::detach).collect();
        let conversations = conversations.into_iter().map(detached).collect();
        Self { request, conversations, max_messages: max_messages.into() }
    }

    pub fn direction(&self) -> Direction {
        if self.request.after.is_some() { Direction::Forward } else { Direction::Backward }
    }

    pub fn times_ms(&self) -> Range<u64> {
        let SearchRequest { after, before, .. } = self.request;
        after.map_or(0, |after| after.0)..before.map_or(u64::MAX, |before| before.0.saturating_add(1))
    }

    pub fn scopes<S: Segments>(&self, segments: &S) -> Result<Vec<Scope<'_>>, S::Error> {
        let (Range { start, end }, mut scopes) = (self.times_ms(), Vec::new());
        for parts in &self.conversations {
            let start = start.max(oldest_of_newest(parts, self.max_messages, segments)?);
            let window = Window { times_ms: start..end, events: Events::NONE, ..Window::ALL };
            let scope =
                |part| Scope { part, window: window.clone(), scan: part.scan(&window, self.direction()) };
            scopes.extend(parts.iter().map(scope));
        }
        Ok(scopes)
    }
}

impl Scope<'_> {
    pub fn id(&self) -> (ShardId, ConversationKey) {
        (self.part.shard, self.part.key)
    }

    /// Those in memory, oldest first.
    pub fn tail(&self) -> impl DoubleEndedIterator<Item = &Record> {
        self.part.tail.iter().filter(|record| self.part.shows(record, &self.window))
    }

    /// Whether a record that a segment has under the part's key is one of them.
    pub fn has_stored(&self, record: &Record) -> bool {
        self.scan.as_ref().is_some_and(|scan| scan.reaches(record)) && self.part.shows(record, &self.window)
    }
}
