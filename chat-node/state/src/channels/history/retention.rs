//! Decides whether a stored message is still part of history. Readers show nothing else, and compaction removes nothing
//! else. A message that is gone never comes back.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use super::{ConversationKey, Stamp, summaries::Summaries, summary::Summary};
use crate::ids::{PersonId, Position};

/// The messages that are gone in all conversations of a shard.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Removed {
    /// It never falls, also not when `maxAge` is raised.
    pub(super) expired_before_ms: u64,
    /// Authors, and the position before which their messages are erased. A mark stays while history has older messages.
    pub(super) erased: Arc<BTreeMap<PersonId, Position>>,
}

impl Removed {
    pub(super) fn has(&self, stamp: &Stamp) -> bool {
        let erased_at = stamp.author.and_then(|author| self.erased.get(&author));
        stamp.time_ms < self.expired_before_ms || erased_at.is_some_and(|erased_at| stamp.at < *erased_at)
    }
}

/// The beginning of a conversation, and its holes.
#[derive(Clone, Debug, Default)]
pub(super) struct Start {
    /// Tells it from an earlier conversation of the same people, which had the same numbers.
    pub(super) at: Position,
    pub(super) number: u64,
    pub(super) redacted: Option<Arc<VecDeque<u64>>>,
}

impl Start {
    /// None if there are no messages.
    pub(super) fn of(summary: &Summary) -> Option<Self> {
        let (at, number) = (summary.runs.front()?.first, summary.first_number());
        Some(Self { at, number, redacted: summary.redacted.clone() })
    }

    fn precedes(&self, stamp: &Stamp) -> bool {
        stamp.at >= self.at && stamp.number >= self.number
    }

    pub(super) fn admits(&self, stamp: &Stamp) -> bool {
        self.precedes(stamp)
            && self.redacted.as_ref().is_none_or(|numbers| numbers.binary_search(&stamp.number).is_err())
    }
}

/// Where messages were redacted, so that only those segments are rewritten. It outlasts the messages: their text may be
/// in a segment after their conversation has lost them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Redactions(Arc<BTreeMap<u64, Position>>);

impl Redactions {
    /// So many positions share an entry, which has the position of their latest redaction.
    const SPAN: u64 = 16_384;

    pub(super) fn note(&mut self, original: Position, at: Position) {
        Arc::make_mut(&mut self.0).insert(original.0 / Self::SPAN, at);
    }

    fn latest(&self, first: Position, last: Position) -> Option<Position> {
        let spans =
            self.0.range(first.0 / Self::SPAN..).take_while(|(span, _)| **span <= last.0 / Self::SPAN);
        spans.map(|(_, at)| *at).max()
    }
}

/// The messages that a shard has at one position. It says nothing about later ones.
#[derive(Clone, Debug)]
pub struct Retention {
    pub position: Position,
    /// The shard's time.
    pub time_ms: u64,
    /// The limit on the size of its history.
    pub max_bytes: u64,
    /// Position of the last event by which somebody deleted messages.
    deleted_at: Position,
    /// The same for messages that were deleted for their space.
    pub freed_at: Position,
    redactions: Redactions,
    removed: Removed,
    starts: BTreeMap<ConversationKey, Start>,
}

impl Retention {
    pub(crate) fn new(summaries: &Summaries, position: Position, time_ms: u64, max_bytes: u64) -> Self {
        let Summaries { deleted_at, freed_at, .. } = *summaries;
        let starts = summaries.conversations.iter();
        let starts = starts.filter_map(|(key, summary)| Some((*key, Start::of(summary)?))).collect();
        Self {
            position,
            time_ms,
            max_bytes,
            deleted_at,
            freed_at,
            redactions: summaries.redactions.clone(),
            removed: summaries.removed.clone(),
            starts,
        }
    }

    pub fn keeps(&self, key: ConversationKey, stamp: &Stamp) -> bool {
        self.starts.get(&key).is_some_and(|start| start.admits(stamp)) && !self.removed.has(stamp)
    }

    /// Whether this message is gone, and all of its conversation before it.
    pub fn has_lost_through(&self, key: ConversationKey, stamp: &Stamp) -> bool {
        stamp.time_ms < self.removed.expired_before_ms
            || self.starts.get(&key).is_none_or(|start| !start.precedes(stamp))
    }

    /// Position of the last event by which somebody may have deleted a message between these positions.
    pub fn deleted_at(&self, first: Position, last: Position) -> Position {
        self.redactions.latest(first, last).unwrap_or_default().max(self.deleted_at)
    }

    pub fn expired_before_ms(&self) -> u64 {
        self.removed.expired_before_ms
    }
}
