//! Read access to one part of a conversation: the messages that originated in a single shard.

use std::{
    collections::VecDeque,
    ops::{ControlFlow, Range, RangeInclusive},
    sync::Arc,
};

use chat_protocol::name::nick_of;

use super::{
    ConversationKey, History, MessageStamp, Record,
    retention::{RetainedRange, Tombstones},
};
use crate::{
    channels::ChannelShard,
    command::MessageKind,
    event::EventKind,
    ids::{PersonId, Position, ShardId, UserId},
};

/// A read-only view of the messages of a conversation that originated in a single shard.
#[derive(Clone, Copy, Debug)]
pub struct ConversationPart<'a> {
    shard: &'a ChannelShard,
    key: ConversationKey,
    /// The position of the earliest message that the reader may see.
    since: Position,
}

/// Metadata of the latest message in one shard's part of a conversation.
#[derive(Clone, Copy, Debug)]
pub struct LatestMessage<'a> {
    pub time_ms: u64,
    author: Option<PersonId>,
    prefix: &'a str,
    to_nick: &'a str,
}

impl<'a> LatestMessage<'a> {
    /// Returns the nick that `person` had when this direct message was sent. `person` must be the sender or
    /// the recipient.
    pub fn nick_of(&self, person: PersonId) -> &'a str {
        if self.author == Some(person) { nick_of(self.prefix) } else { self.to_nick }
    }
}

impl ChannelShard {
    pub(crate) fn conversation_part(&self, key: ConversationKey) -> ConversationPart<'_> {
        ConversationPart { shard: self, key, since: Position(0) }
    }
}

impl<'a> ConversationPart<'a> {
    #[must_use]
    pub fn since(self, since: Position) -> Self {
        Self { since, ..self }
    }

    /// Returns the shard in which these messages originated.
    pub fn source(&self) -> ShardId {
        self.key.source_shard(self.shard.shard())
    }

    /// Returns the metadata of the latest message, or `None` if there are no messages.
    ///
    /// For a channel, also returns `None` if the messages of the last two authors were erased. Only a query
    /// can find the latest message in that case.
    pub fn latest_message(&self) -> Option<LatestMessage<'a>> {
        let (stamp, prefix, to_nick) = match &self.shard.history {
            History::Legacy(_) => {
                let record = self.legacy_records()?.iter().rfind(|record| record.source == self.source())?;
                let EventKind::Message { message, .. } = &record.event.kind else { return None };
                (record.stamp(), &message.prefix, &message.to_nick)
            }
            History::Summarized(summaries) => {
                let last = summaries.conversations.get(&self.key)?.newest.first();
                let last = last.filter(|last| !summaries.tombstones.covers(&last.stamp))?;
                (last.stamp, &last.prefix, &last.to_nick)
            }
        };
        let MessageStamp { at, time_ms, author, .. } = stamp;
        (at >= self.since).then_some(LatestMessage { time_ms, author, prefix, to_nick })
    }

    /// Returns whether `person` wrote a message in this part of a direct conversation. Always `false` below
    /// feature level 5.
    pub fn has_author(&self, person: PersonId) -> bool {
        let History::Summarized(summaries) = &self.shard.history else { return false };
        let mut newest = summaries.conversations.get(&self.key).into_iter().flat_map(|found| &found.newest);
        newest.any(|last| last.stamp.author == Some(person))
    }

    /// Returns whether a message that was added to this conversation part is still in history.
    pub fn retains(&self, stamp: &MessageStamp) -> bool {
        self.detach().is_some_and(|part| stamp.number < part.numbers.end && part.retains(stamp))
    }

    /// Returns the unique ID of this conversation part: the shard that stores it and the conversation key.
    pub fn id(&self) -> (ShardId, ConversationKey) {
        (self.shard.shard(), self.key)
    }

    /// Returns the size of the messages in bytes, including erased and recently expired messages.
    pub fn bytes(&self) -> u64 {
        match &self.shard.history {
            History::Legacy(_) => self.legacy_records().map_or(0, |all| all.iter().map(Record::bytes).sum()),
            History::Summarized(summaries) => {
                summaries.conversations.get(&self.key).map_or(0, |summary| summary.bytes())
            }
        }
    }

    fn legacy_records(&self) -> Option<&'a Arc<VecDeque<Record>>> {
        let History::Legacy(legacy) = &self.shard.history else { return None };
        let key = match self.key {
            ConversationKey::Copied(one, other, _) => ConversationKey::Direct(one, other),
            key => key,
        };
        Some(&legacy.conversations.get(&key)?.records)
    }

    /// Returns an owned snapshot of this view that another thread can read, or `None` if there are no
    /// messages.
    pub(super) fn detach(&self) -> Option<DetachedPart> {
        let (shard, key) = (self.shard.shard(), self.key);
        let History::Summarized(summaries) = &self.shard.history else {
            let tail = Arc::clone(self.legacy_records()?);
            let (start, removed) =
                (RetainedRange { at: self.since, ..RetainedRange::default() }, Tombstones::default());
            let numbers = 0..tail.len() as u64;
            return Some(DetachedPart {
                shard,
                key,
                retained: start,
                numbers,
                tombstones: removed,
                stored_spans: Vec::new(),
                tail,
            });
        };
        let (summary, tail) = (summaries.conversations.get(&key)?, &self.shard.tail);
        let start = RetainedRange::from_summary(summary)
            .map(|start| RetainedRange { at: start.at.max(self.since), ..start })?;
        let first = start.at;
        let spans =
            summary.runs.iter().map(|run| (run.first.max(first)..=run.last.min(tail.after), run.newest_ms));
        Some(DetachedPart {
            shard,
            key,
            numbers: start.number..summary.last_number + 1,
            retained: start,
            tombstones: summaries.tombstones.clone(),
            stored_spans: spans.filter(|(span, _)| !span.is_empty()).collect(),
            tail: tail.conversations.get(&key).cloned().unwrap_or_default(),
        })
    }
}

/// The direct messages that one shard holds between a user and `peer`.
#[derive(Clone, Copy, Debug)]
pub struct DirectPart<'a> {
    pub peer: PersonId,
    /// The reader's user ID, if the messages predate feature level 5. That user's home shard holds the
    /// received messages and copies of the sent messages.
    pub legacy_user: Option<UserId>,
    pub messages: ConversationPart<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Forward,
    Backward,
}

/// Selects which kinds of records a reader receives in addition to text messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordFilter {
    pub reactions: bool,
    pub redactions: bool,
}

impl RecordFilter {
    pub const ALL: Self = Self { reactions: true, redactions: true };
    pub const NONE: Self = Self { reactions: false, redactions: false };

    fn includes(self, kind: MessageKind) -> bool {
        match kind {
            MessageKind::Privmsg | MessageKind::Notice => true,
            MessageKind::Tagmsg => self.reactions,
            MessageKind::Redact => self.redactions,
        }
    }
}

/// A filter that selects messages by time, position and kind. A message must satisfy every field.
#[derive(Clone, Debug)]
pub struct MessageWindow {
    pub times_ms: Range<u64>,
    /// The range of log positions, in the shard where the messages originated.
    pub positions: Range<Position>,
    /// The range of `(timestamp, position)` pairs, with positions in the shard that stores the messages.
    pub(super) sort_keys: Range<(u64, Position)>,
    pub(super) events: RecordFilter,
}

impl MessageWindow {
    pub(super) const ALL: Self = Self {
        times_ms: 0..u64::MAX,
        positions: Position(0)..Position(u64::MAX),
        sort_keys: (0, Position(0))..(u64::MAX, Position(0)),
        events: RecordFilter::ALL,
    };

    pub(super) fn between(from: (u64, Position), to: (u64, Position)) -> Self {
        let end_ms = to.0.saturating_add(u64::from(to.1 > Position(0)));
        Self { times_ms: from.0..end_ms, sort_keys: from..to, ..Self::ALL }
    }

    fn contains(&self, record: &Record) -> bool {
        self.times_ms.contains(&record.event.time_ms)
            && self.positions.contains(&record.event.position)
            && self.sort_keys.contains(&(record.event.time_ms, record.at))
            && record.message().is_none_or(|(_, message)| self.events.includes(message.kind))
    }
}

/// A request to read one conversation's messages from a shard's segments. The reader uses the fields to skip
/// irrelevant blocks.
#[derive(Clone, Debug)]
pub struct Scan {
    pub shard: ShardId,
    pub key: ConversationKey,
    pub direction: Direction,
    pub window: MessageWindow,
    pub first_number: u64,
    /// The position ranges that can contain the conversation's messages, in ascending order. Never empty.
    pub spans: Vec<RangeInclusive<Position>>,
}

impl Scan {
    /// Returns whether a record from a segment lies at or before the end of this scan. Later records are read
    /// from memory instead.
    pub(super) fn covers(&self, record: &Record) -> bool {
        self.spans.last().is_some_and(|span| record.at <= *span.end())
    }

    /// Returns the lowest position in the shard at which this scan can find a message.
    pub fn first_position(&self) -> Option<Position> {
        // For copied messages, the window's positions refer to another shard and do not apply here.
        let in_window =
            if self.key.source_shard(self.shard) == self.shard { self.window.positions.start.0 } else { 0 };
        Some(Position(self.spans.first()?.start().0.max(in_window).max(1)))
    }
}

/// Read access to the messages that are stored in segments, on disk or in a store.
pub trait Segments {
    type Error;

    /// Calls `visit` for every message that matches `scan`, in the scan's direction. May also visit other
    /// messages of the same conversation, but never of another conversation.
    fn scan(&self, scan: &Scan, visit: &mut dyn FnMut(&Record) -> ControlFlow<()>)
    -> Result<(), Self::Error>;
}

/// An owned snapshot of a [`ConversationPart`] that can be read on another thread.
#[derive(Clone, Debug)]
pub(super) struct DetachedPart {
    pub(super) shard: ShardId,
    pub(super) key: ConversationKey,
    retained: RetainedRange,
    numbers: Range<u64>,
    tombstones: Tombstones,
    /// The position ranges of the messages that are stored in segments, each with its latest timestamp in
    /// milliseconds.
    stored_spans: Vec<(RangeInclusive<Position>, u64)>,
    pub(super) tail: Arc<VecDeque<Record>>,
}

impl DetachedPart {
    pub(super) fn source(&self) -> ShardId {
        self.key.source_shard(self.shard)
    }

    /// Returns an upper bound on the number of messages.
    pub(super) fn max_message_count(&self) -> u64 {
        self.numbers.end - self.numbers.start
    }

    /// Returns the number of messages in `window`, which must extend to the end of the conversation. The
    /// count may include erased messages.
    pub(super) fn count_in<S: Segments>(
        &self,
        window: &MessageWindow,
        segments: &S,
    ) -> Result<u64, S::Error> {
        if self.stored_spans.is_empty() {
            return Ok(self.tail.iter().filter(|record| self.is_visible(record, window)).count() as u64);
        }
        let first = self.read_messages(window, Direction::Forward, 1, segments)?;
        Ok(first.first().map_or(0, |first| self.numbers.end.saturating_sub(first.number)))
    }

    /// Reads up to `limit` messages in `window`, and returns them in the order given by `direction`.
    pub(super) fn read_messages<S: Segments>(
        &self,
        window: &MessageWindow,
        direction: Direction,
        limit: usize,
        segments: &S,
    ) -> Result<Vec<Record>, S::Error> {
        let mut found = Vec::new();
        let in_tail = || self.tail.iter().filter(|record| self.is_visible(record, window)).cloned();
        if direction == Direction::Backward {
            found.extend(in_tail().rev().take(limit));
        }
        if found.len() < limit
            && let Some(scan) = self.plan_scan(window, direction)
        {
            segments.scan(&scan, &mut |record| {
                if scan.covers(record) && self.is_visible(record, window) {
                    found.push(record.clone());
                }
                if found.len() < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
        }
        if direction == Direction::Forward {
            found.extend(in_tail().take(limit - found.len()));
        }
        Ok(found)
    }

    pub(super) fn is_visible(&self, record: &Record, window: &MessageWindow) -> bool {
        window.contains(record) && record.source == self.source() && self.retains(&record.stamp())
    }

    fn retains(&self, stamp: &MessageStamp) -> bool {
        self.retained.contains(stamp) && !self.tombstones.covers(stamp)
    }

    /// Builds the segment scan for `window`. Returns `None` if no segment can contain a matching message.
    pub(super) fn plan_scan(&self, window: &MessageWindow, direction: Direction) -> Option<Scan> {
        let oldest_ms = window.times_ms.start.max(self.tombstones.expired_before_ms);
        let window = MessageWindow { times_ms: oldest_ms..window.times_ms.end, ..window.clone() };
        let begins_in_tail = self.tail.front().is_some_and(|first| {
            let is_conversation_start = first.number <= self.retained.number && first.at >= self.retained.at;
            let precedes_window = first.event.position <= window.positions.start;
            is_conversation_start || precedes_window
        });
        let is_in_window = |span: &RangeInclusive<Position>| {
            self.source() != self.shard
                || *span.end() >= window.positions.start && *span.start() < window.positions.end
        };
        let spans = self
            .stored_spans
            .iter()
            .filter(|(span, newest_ms)| *newest_ms >= oldest_ms && is_in_window(span));
        let spans: Vec<_> = spans.map(|(span, _)| span.clone()).collect();
        let is_window_empty = window.times_ms.is_empty() || window.positions.is_empty();
        let is_needed = !begins_in_tail && !spans.is_empty() && !is_window_empty;
        let (shard, key, first_number) = (self.shard, self.key, self.retained.number);
        is_needed.then_some(Scan { shard, key, direction, window, first_number, spans })
    }
}
