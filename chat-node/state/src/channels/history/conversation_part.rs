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

/// A read-only view of the messages that one shard holds for a conversation. All messages in the view were
/// originally sent to the same shard.
///
/// A direct conversation can consist of several such parts.
#[derive(Clone, Copy, Debug)]
pub struct ConversationPart<'a> {
    shard: &'a ChannelShard,
    key: ConversationKey,
    /// The event position of the earliest message that is visible through this view.
    since: Position,
}

/// Metadata of the latest message in a [`ConversationPart`].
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
    /// Only the latest messages of the two most recent authors are tracked. If both authors' messages in a
    /// channel were erased, this method also returns `None`, and the caller must query the history instead.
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

    /// Returns whether `person` wrote any of these direct messages.
    ///
    /// Always returns `false` while the shard uses the legacy history format (below feature level 5).
    pub fn has_author(&self, person: PersonId) -> bool {
        let History::Summarized(summaries) = &self.shard.history else { return false };
        let mut newest = summaries.conversations.get(&self.key).into_iter().flat_map(|found| &found.newest);
        newest.any(|last| last.stamp.author == Some(person))
    }

    /// Returns whether the message identified by `stamp` is still in the history. The message must belong to
    /// this conversation part.
    pub fn retains(&self, stamp: &MessageStamp) -> bool {
        self.detach().is_some_and(|part| stamp.number < part.numbers.end && part.retains(stamp))
    }

    /// Returns a unique ID for these messages: the shard that stores them and the conversation key.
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

    /// Returns an owned copy of this view that can be sent to another thread, or `None` if there are no
    /// messages.
    pub(super) fn detach(&self) -> Option<DetachedConversationPart> {
        let (shard, key) = (self.shard.shard(), self.key);
        let History::Summarized(summaries) = &self.shard.history else {
            let tail = Arc::clone(self.legacy_records()?);
            let (start, tombstones) = (
                RetainedRange { min_position: self.since, ..RetainedRange::default() },
                Tombstones::default(),
            );
            let numbers = 0..tail.len() as u64;
            return Some(DetachedConversationPart {
                shard,
                key,
                retained: start,
                numbers,
                tombstones,
                stored_spans: Vec::new(),
                tail,
            });
        };
        let (summary, tail) = (summaries.conversations.get(&key)?, &self.shard.tail);
        let start = RetainedRange::from_summary(summary)
            .map(|start| RetainedRange { min_position: start.min_position.max(self.since), ..start })?;
        let first = start.min_position;
        let spans = summary
            .runs
            .iter()
            .map(|run| (run.first.max(first)..=run.last.min(tail.stored_through), run.newest_ms));
        Some(DetachedConversationPart {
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

/// The direct messages between a user and `peer` that are stored in one shard.
#[derive(Clone, Copy, Debug)]
pub struct DirectConversationPart<'a> {
    pub peer: PersonId,
    /// The ID of the user who is reading, if the messages were stored in the legacy format (below feature
    /// level 5).
    ///
    /// In that format, each user is assigned a shard that holds the received messages and copies of the sent
    /// messages.
    pub legacy_user: Option<UserId>,
    pub messages: ConversationPart<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Forward,
    Backward,
}

/// Selects whether a history query returns reactions and redactions. Text messages are always returned.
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

/// A filter that selects messages by timestamp, event position and kind. A message must match every field.
#[derive(Clone, Debug)]
pub struct MessageWindow {
    pub times_ms: Range<u64>,
    /// The range of event positions to select. Positions refer to the shard to which the messages were
    /// originally sent.
    pub positions: Range<Position>,
    /// The range of `(timestamp, event position)` pairs to select. Positions refer to the shard that stores
    /// the messages.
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

/// A request to read one conversation's messages from a shard's stored history segments. The fields let the
/// reader skip blocks without matching messages.
#[derive(Clone, Debug)]
pub struct SegmentScan {
    pub shard: ShardId,
    pub key: ConversationKey,
    pub direction: Direction,
    pub window: MessageWindow,
    pub first_number: u64,
    /// The position ranges that can contain the conversation's messages, in ascending order. Never empty.
    pub spans: Vec<RangeInclusive<Position>>,
}

impl SegmentScan {
    /// Returns whether `record` lies at or before the last position of this scan. Later records must be read
    /// from memory instead of from a segment.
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

/// Read access to history segments, which hold a shard's older messages on disk or in an external store.
pub trait Segments {
    type Error;

    /// Calls `visit` for every message that matches `scan`, in the scan's direction. May also visit other
    /// messages of the same conversation, but never of another conversation.
    fn scan(
        &self,
        scan: &SegmentScan,
        visit: &mut dyn FnMut(&Record) -> ControlFlow<()>,
    ) -> Result<(), Self::Error>;
}

/// An owned copy of a [`ConversationPart`] that can be sent to another thread.
#[derive(Clone, Debug)]
pub(super) struct DetachedConversationPart {
    pub(super) shard: ShardId,
    pub(super) key: ConversationKey,
    retained: RetainedRange,
    numbers: Range<u64>,
    tombstones: Tombstones,
    /// The ranges of event positions whose messages are stored in segments rather than in memory. Each range
    /// is paired with the timestamp of its latest message, in Unix milliseconds.
    stored_spans: Vec<(RangeInclusive<Position>, u64)>,
    pub(super) tail: Arc<VecDeque<Record>>,
}

impl DetachedConversationPart {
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

    /// Plans a scan of the stored history segments for messages in `window`. Returns `None` if no segment
    /// needs to be read.
    pub(super) fn plan_scan(&self, window: &MessageWindow, direction: Direction) -> Option<SegmentScan> {
        let oldest_ms = window.times_ms.start.max(self.tombstones.expired_before_ms);
        let window = MessageWindow { times_ms: oldest_ms..window.times_ms.end, ..window.clone() };
        let begins_in_tail = self.tail.front().is_some_and(|first| {
            let is_conversation_start =
                first.number <= self.retained.number && first.at >= self.retained.min_position;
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
        is_needed.then_some(SegmentScan { shard, key, direction, window, first_number, spans })
    }
}
