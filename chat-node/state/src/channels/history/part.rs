//! The messages of a conversation that one shard has numbered, for a reader.

use std::{
    collections::VecDeque,
    ops::{ControlFlow, Range, RangeInclusive},
    sync::Arc,
};

use chat_protocol::name::nick_of;

use super::{
    ConversationKey, History, Record, Stamp,
    retention::{Removed, Start},
};
use crate::{
    channels::ChannelShard,
    command::MessageKind,
    event::EventKind,
    ids::{PersonId, Position, ShardId, UserId},
};

#[derive(Clone, Copy, Debug)]
pub struct Part<'a> {
    shard: &'a ChannelShard,
    key: ConversationKey,
    /// The reader gets no earlier messages.
    since: Position,
}

/// The newest message of a part.
#[derive(Clone, Copy, Debug)]
pub struct Newest<'a> {
    pub time_ms: u64,
    author: Option<PersonId>,
    prefix: &'a str,
    to_nick: &'a str,
}

impl<'a> Newest<'a> {
    /// The nick that one of the two people of a direct message had.
    pub fn nick_of(&self, person: PersonId) -> &'a str {
        if self.author == Some(person) { nick_of(self.prefix) } else { self.to_nick }
    }
}

impl ChannelShard {
    pub(crate) fn part_of(&self, key: ConversationKey) -> Part<'_> {
        Part { shard: self, key, since: Position(0) }
    }
}

impl<'a> Part<'a> {
    #[must_use]
    pub fn since(self, since: Position) -> Self {
        Self { since, ..self }
    }

    /// The shard that has numbered its messages.
    pub fn source(&self) -> ShardId {
        self.key.source(self.shard.shard())
    }

    /// None if there is no message. In a channel also if the last two authors were erased, and only a query can tell.
    pub fn newest(&self) -> Option<Newest<'a>> {
        let (stamp, prefix, to_nick) = match &self.shard.history {
            History::Early(_) => {
                let record = self.early_records()?.iter().rfind(|record| record.source == self.source())?;
                let EventKind::Message { message, .. } = &record.event.kind else { return None };
                (record.stamp(), &message.prefix, &message.to_nick)
            }
            History::Summarized(summaries) => {
                let last = summaries.conversations.get(&self.key)?.newest.first();
                let last = last.filter(|last| !summaries.removed.has(&last.stamp))?;
                (last.stamp, &last.prefix, &last.to_nick)
            }
        };
        let Stamp { at, time_ms, author, .. } = stamp;
        (at >= self.since).then_some(Newest { time_ms, author, prefix, to_nick })
    }

    /// Whether one of the two people of a direct conversation has a message here, from feature level 5 on.
    pub fn has_author(&self, person: PersonId) -> bool {
        let History::Summarized(summaries) = &self.shard.history else { return false };
        let mut newest = summaries.conversations.get(&self.key).into_iter().flat_map(|found| &found.newest);
        newest.any(|last| last.stamp.author == Some(person))
    }

    /// Whether a message that the part once had is still there.
    pub fn keeps(&self, stamp: &Stamp) -> bool {
        self.detach().is_some_and(|part| stamp.number < part.numbers.end && part.keeps(stamp))
    }

    /// Tells the part from all others.
    pub fn id(&self) -> (ShardId, ConversationKey) {
        (self.shard.shard(), self.key)
    }

    /// Size of the messages, with those that are erased or have just expired.
    pub fn bytes(&self) -> u64 {
        match &self.shard.history {
            History::Early(_) => self.early_records().map_or(0, |all| all.iter().map(Record::bytes).sum()),
            History::Summarized(summaries) => {
                summaries.conversations.get(&self.key).map_or(0, |summary| summary.bytes())
            }
        }
    }

    fn early_records(&self) -> Option<&'a Arc<VecDeque<Record>>> {
        let History::Early(early) = &self.shard.history else { return None };
        let key = match self.key {
            ConversationKey::Copied(one, other, _) => ConversationKey::Direct(one, other),
            key => key,
        };
        Some(&early.conversations.get(&key)?.records)
    }

    /// None if there are no messages.
    pub(super) fn detach(&self) -> Option<DetachedPart> {
        let (shard, key) = (self.shard.shard(), self.key);
        let History::Summarized(summaries) = &self.shard.history else {
            let tail = Arc::clone(self.early_records()?);
            let (start, removed) = (Start { at: self.since, ..Start::default() }, Removed::default());
            let numbers = 0..tail.len() as u64;
            return Some(DetachedPart { shard, key, start, numbers, removed, stored: Vec::new(), tail });
        };
        let (summary, tail) = (summaries.conversations.get(&key)?, &self.shard.tail);
        let start = Start::of(summary).map(|start| Start { at: start.at.max(self.since), ..start })?;
        let first = start.at;
        let spans =
            summary.runs.iter().map(|run| (run.first.max(first)..=run.last.min(tail.after), run.newest_ms));
        Some(DetachedPart {
            shard,
            key,
            numbers: start.number..summary.last_number + 1,
            start,
            removed: summaries.removed.clone(),
            stored: spans.filter(|(span, _)| !span.is_empty()).collect(),
            tail: tail.conversations.get(&key).cloned().unwrap_or_default(),
        })
    }
}

/// Direct messages of one shard between a person and another.
#[derive(Clone, Copy, Debug)]
pub struct DirectPart<'a> {
    pub peer: PersonId,
    /// For messages from before feature level 5, the person's user. Its home shard has those to it, and copies of
    /// those from it.
    pub early_user: Option<UserId>,
    pub messages: Part<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Forward,
    Backward,
}

/// The records that a reader wants besides texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Events {
    pub reactions: bool,
    pub redactions: bool,
}

impl Events {
    pub const ALL: Self = Self { reactions: true, redactions: true };
    pub const NONE: Self = Self { reactions: false, redactions: false };

    fn include(self, kind: MessageKind) -> bool {
        match kind {
            MessageKind::Privmsg | MessageKind::Notice => true,
            MessageKind::Tagmsg => self.reactions,
            MessageKind::Redact => self.redactions,
        }
    }
}

/// The messages that lie in all ranges.
#[derive(Clone, Debug)]
pub struct Window {
    pub times_ms: Range<u64>,
    /// In the shard that has numbered them.
    pub positions: Range<Position>,
    /// Time, then position in the shard that keeps them.
    pub(super) places: Range<(u64, Position)>,
    pub(super) events: Events,
}

impl Window {
    pub(super) const ALL: Self = Self {
        times_ms: 0..u64::MAX,
        positions: Position(0)..Position(u64::MAX),
        places: (0, Position(0))..(u64::MAX, Position(0)),
        events: Events::ALL,
    };

    pub(super) fn between(from: (u64, Position), to: (u64, Position)) -> Self {
        let end_ms = to.0.saturating_add(u64::from(to.1 > Position(0)));
        Self { times_ms: from.0..end_ms, places: from..to, ..Self::ALL }
    }

    fn contains(&self, record: &Record) -> bool {
        self.times_ms.contains(&record.event.time_ms)
            && self.positions.contains(&record.event.position)
            && self.places.contains(&(record.event.time_ms, record.at))
            && record.message().is_none_or(|(_, message)| self.events.include(message.kind))
    }
}

/// A search in the segments of a shard. The fields say which blocks need not be read.
#[derive(Clone, Debug)]
pub struct Scan {
    pub shard: ShardId,
    pub key: ConversationKey,
    pub direction: Direction,
    pub window: Window,
    pub first_number: u64,
    /// The conversation has messages only at these positions. In order, and not empty.
    pub spans: Vec<RangeInclusive<Position>>,
}

impl Scan {
    /// Whether a record of a segment counts. A later one is read from the tail.
    pub(super) fn reaches(&self, record: &Record) -> bool {
        self.spans.last().is_some_and(|span| record.at <= *span.end())
    }

    /// The lowest position of the shard at which it can find a message.
    pub fn first_position(&self) -> Option<Position> {
        // The window of a copy has the positions of another shard.
        let in_window =
            if self.key.source(self.shard) == self.shard { self.window.positions.start.0 } else { 0 };
        Some(Position(self.spans.first()?.start().0.max(in_window).max(1)))
    }
}

/// The messages that have left memory.
pub trait Segments {
    type Error;

    /// Visits at least the messages that the scan describes, in its direction, and none of another conversation.
    fn scan(&self, scan: &Scan, visit: &mut dyn FnMut(&Record) -> ControlFlow<()>)
    -> Result<(), Self::Error>;
}

/// A part at one moment, which another thread can read.
#[derive(Clone, Debug)]
pub(super) struct DetachedPart {
    pub(super) shard: ShardId,
    pub(super) key: ConversationKey,
    start: Start,
    numbers: Range<u64>,
    removed: Removed,
    /// Where segments have its messages, with the newest time there.
    stored: Vec<(RangeInclusive<Position>, u64)>,
    pub(super) tail: Arc<VecDeque<Record>>,
}

impl DetachedPart {
    pub(super) fn source(&self) -> ShardId {
        self.key.source(self.shard)
    }

    /// At least the number of its messages.
    pub(super) fn count(&self) -> u64 {
        self.numbers.end - self.numbers.start
    }

    /// Number of its messages in a window that reaches its end. Erased ones may count.
    pub(super) fn count_in<S: Segments>(&self, window: &Window, segments: &S) -> Result<u64, S::Error> {
        if self.stored.is_empty() {
            return Ok(self.tail.iter().filter(|record| self.shows(record, window)).count() as u64);
        }
        let first = self.take(window, Direction::Forward, 1, segments)?;
        Ok(first.first().map_or(0, |first| self.numbers.end.saturating_sub(first.number)))
    }

    /// The first `limit` messages of the window in this direction, in the order in which they were found.
    pub(super) fn take<S: Segments>(
        &self,
        window: &Window,
        direction: Direction,
        limit: usize,
        segments: &S,
    ) -> Result<Vec<Record>, S::Error> {
        let mut found = Vec::new();
        let in_tail = || self.tail.iter().filter(|record| self.shows(record, window)).cloned();
        if direction == Direction::Backward {
            found.extend(in_tail().rev().take(limit));
        }
        if found.len() < limit
            && let Some(scan) = self.scan(window, direction)
        {
            segments.scan(&scan, &mut |record| {
                found.extend((scan.reaches(record) && self.shows(record, window)).then(|| record.clone()));
                if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
        }
        if direction == Direction::Forward {
            found.extend(in_tail().take(limit - found.len()));
        }
        Ok(found)
    }

    pub(super) fn shows(&self, record: &Record, window: &Window) -> bool {
        window.contains(record) && record.source == self.source() && self.keeps(&record.stamp())
    }

    fn keeps(&self, stamp: &Stamp) -> bool {
        self.start.admits(stamp) && !self.removed.has(stamp)
    }

    /// None if no segment can have a message of the window.
    pub(super) fn scan(&self, window: &Window, direction: Direction) -> Option<Scan> {
        let oldest_ms = window.times_ms.start.max(self.removed.expired_before_ms);
        let window = Window { times_ms: oldest_ms..window.times_ms.end, ..window.clone() };
        let begins_in_tail = self.tail.front().is_some_and(|first| {
            first.number <= self.start.number && first.at >= self.start.at
                || first.event.position <= window.positions.start
        });
        let is_in_window = |span: &RangeInclusive<Position>| {
            self.source() != self.shard
                || *span.end() >= window.positions.start && *span.start() < window.positions.end
        };
        let spans =
            self.stored.iter().filter(|(span, newest_ms)| *newest_ms >= oldest_ms && is_in_window(span));
        let spans: Vec<_> = spans.map(|(span, _)| span.clone()).collect();
        let is_needed = !(begins_in_tail
            || spans.is_empty()
            || window.times_ms.is_empty()
            || window.positions.is_empty());
        let (shard, key, first_number) = (self.shard, self.key, self.start.number);
        is_needed.then_some(Scan { shard, key, direction, window, first_number, spans })
    }
}
