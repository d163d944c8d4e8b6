//! The history of a shard's conversations. The state says which messages exist, and holds none of them: the newest are
//! in the `tail.rs`, the others in segments on a disk or in a store.
//!
//! - The state: `summary.rs` of one conversation, `summaries.rs` with the limits, `erasure.rs`, and `shedding.rs` when
//!   the disk or store is full. `retention.rs` tells whether a stored message still exists.
//! - Reading: a `query.rs` over each `part.rs` of a conversation, or a `search.rs` in many.
//! - `early.rs`: the rules below feature level 5.

mod early;
mod erasure;
mod part;
mod query;
mod record;
mod retention;
mod search;
mod shedding;
mod summaries;
mod summary;
mod tail;

use std::{collections::BTreeSet, sync::Arc};

pub use chat_entry::conversation::{ConversationKey, Stamp};

pub(super) use self::{
    early::{Conversation, EarlyHistory, EarlyLimits},
    summaries::Summaries,
    tail::Tail,
};
pub use self::{
    part::{DirectPart, Direction, Events, Newest, Part, Scan, Segments, Window},
    query::{Anchor, Page, Query},
    record::Record,
    retention::Retention,
    search::{Matches, Scope, Search},
    shedding::SheddingStep,
};
use crate::{
    channels::{ChannelShard, Derived},
    ids::{ChannelId, FeatureLevel, PersonId, Position, UserId, home_shard},
};

/// The lowest feature level at which messages are in segments.
pub const SEGMENTS_SINCE: FeatureLevel = FeatureLevel(5);

/// A message with the longest text and tags counts a little less than this.
const LARGEST_MESSAGE_BYTES: u64 = 21 << 10;

#[derive(Clone, Debug)]
pub(super) enum History {
    Early(EarlyHistory),
    Summarized(Summaries),
}

impl History {
    pub(super) fn keys(&self) -> Vec<ConversationKey> {
        match self {
            Self::Early(early) => early.conversations.keys().copied().collect(),
            Self::Summarized(summaries) => summaries.conversations.keys().copied().collect(),
        }
    }

    fn has(&self, key: ConversationKey) -> bool {
        match self {
            Self::Early(early) => early.conversations.contains_key(&key),
            Self::Summarized(summaries) => summaries.conversations.contains_key(&key),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Early(early) => early.conversations.is_empty(),
            Self::Summarized(summaries) => summaries.conversations.is_empty(),
        }
    }

    /// The number of a conversation's last message; 0 if it has had none.
    pub(super) fn last_number(&self, key: ConversationKey) -> u64 {
        match self {
            Self::Early(early) => early.conversations.get(&key).map_or(0, |found| found.last_number),
            Self::Summarized(summaries) => {
                summaries.conversations.get(&key).map_or(0, |found| found.last_number)
            }
        }
    }

    /// The users who read a direct conversation here.
    pub(super) fn owners_mut(&mut self, key: ConversationKey) -> Option<&mut BTreeSet<UserId>> {
        Some(match self {
            Self::Early(early) => &mut Arc::make_mut(early.conversations.get_mut(&key)?).owners,
            Self::Summarized(summaries) => &mut Arc::make_mut(summaries.conversations.get_mut(&key)?).owners,
        })
    }
}

/// For readers.
impl ChannelShard {
    pub fn history(&self, channel: ChannelId) -> Part<'_> {
        self.part_of(ConversationKey::Channel(channel))
    }

    /// The direct messages between two people that this shard has, from feature level 5 on.
    pub fn history_between(&self, one: PersonId, other: PersonId) -> Part<'_> {
        self.part_of(ConversationKey::between(one, other))
    }

    /// The parts of a person's direct conversations that this shard has. A message is in the home shard of the user
    /// that received it, so any shard may have some.
    pub fn direct_conversations(&self, person: PersonId) -> impl Iterator<Item = DirectPart<'_>> {
        let keys = self.derived.directs.get(&person).into_iter().flatten();
        keys.flat_map(|key| [Some(*key), self.early_copies(*key)]).flatten().filter_map(move |key| {
            let (one, other) = key.people()?;
            let early_user = person.guest().filter(|_| !matches!(key, ConversationKey::Between(..)));
            Some(DirectPart {
                peer: if one == person { other } else { one },
                early_user,
                messages: self.part_of(key),
            })
        })
    }

    /// The key of the copies that an early conversation has among its own messages.
    fn early_copies(&self, key: ConversationKey) -> Option<ConversationKey> {
        let (History::Early(_), ConversationKey::Direct(one, other)) = (&self.history, key) else {
            return None;
        };
        let mut homes = [one, other].into_iter().map(|user| home_shard(user, self.state.shards));
        Some(ConversationKey::Copied(one, other, homes.find(|home| *home != self.shard())?))
    }

    /// Size of all conversations, as it counts against the limit.
    pub fn history_bytes(&self) -> u64 {
        match &self.history {
            History::Early(early) => early.bytes,
            History::Summarized(summaries) => summaries.bytes,
        }
    }

    /// Whether the limit on the size of the shard's history is about to remove messages, or has just done so.
    pub fn is_history_full(&self) -> bool {
        self.history_bytes() + LARGEST_MESSAGE_BYTES > self.history_limits().max_bytes
    }
}

/// The tail. Nothing here changes what entries do.
impl ChannelShard {
    /// Position up to which this replica relies on segments.
    pub fn stored_through(&self) -> Position {
        self.tail.after
    }

    /// Size of the messages that wait for a segment.
    pub fn tail_bytes(&self) -> u64 {
        self.tail.bytes
    }

    /// The same without those that were in memory when the feature level rose.
    pub fn new_tail_bytes(&self) -> u64 {
        self.tail.bytes - self.tail.inherited_bytes
    }

    /// Frees the messages up to a position. A durable snapshot must list the segments that have them.
    pub fn drop_stored_messages(&mut self, through: Position) {
        let through = through.min(self.position());
        if self.level() >= SEGMENTS_SINCE && through > self.tail.after {
            self.tail.drop_through(through);
        }
    }
}

/// For `apply`.
impl ChannelShard {
    /// Adds a message with the next number of its conversation, and enforces the limits. `owners` count if the
    /// conversation has none.
    pub(super) fn add_to_history(&mut self, key: ConversationKey, record: Record, owners: BTreeSet<UserId>) {
        self.derived.index_direct(key);
        let limits = self.early_limits();
        match &mut self.history {
            History::Early(early) => {
                early.add(key, (Record { number: 0, ..record.clone() }, record.number), owners, limits);
            }
            History::Summarized(summaries) => {
                summaries.add(key, &record, owners, limits.0);
                self.tail.push(key, record);
            }
        }
        self.unlist_ended_conversations();
    }

    fn early_limits(&self) -> EarlyLimits {
        EarlyLimits(self.history_limits(), self.settings().bounds.history_bytes)
    }

    /// Applies changed limits on number and size to every conversation.
    pub(super) fn enforce_history_limits(&mut self) {
        let limits = self.early_limits();
        match &mut self.history {
            History::Early(early) => early.enforce(limits),
            History::Summarized(summaries) => summaries.enforce(limits.0),
        }
        self.unlist_ended_conversations();
    }

    /// Removes messages that are older than the settings allow.
    pub(super) fn expire_history(&mut self) {
        let before_ms = self.age_ms().saturating_sub(self.history_limits().max_age_ms);
        match &mut self.history {
            History::Early(early) => early.expire(before_ms),
            History::Summarized(summaries) => summaries.expire(before_ms),
        }
        self.unlist_ended_conversations();
        self.expire_visits(before_ms);
    }

    /// Deletes the messages of a channel up to this number.
    pub(super) fn delete_history(&mut self, channel: ChannelId, through: u64) {
        let key = ConversationKey::Channel(channel);
        if let History::Summarized(summaries) = &mut self.history
            && summaries.conversations.contains_key(&key)
        {
            summaries
                .change(key, |found| found.remove_oldest((through + 1).saturating_sub(found.first_number())));
            summaries.deleted_at = self.state.common.next_position();
        }
    }

    /// The next event removes messages whose space may be needed at once.
    pub(super) fn note_freed_history(&mut self) {
        if let History::Summarized(summaries) = &mut self.history {
            summaries.freed_at = self.state.common.next_position();
            summaries.deleted_at = summaries.freed_at;
        }
        self.unlist_ended_conversations();
    }

    /// Removes a conversation with its messages.
    pub(super) fn end_history(&mut self, key: ConversationKey) {
        match &mut self.history {
            History::Early(early) => early.end(key),
            History::Summarized(summaries) => summaries.end(key),
        }
        self.unlist_ended_conversations();
    }

    fn unlist_ended_conversations(&mut self) {
        let (History::Early(EarlyHistory { ended, .. }) | History::Summarized(Summaries { ended, .. })) =
            &mut self.history;
        for key in std::mem::take(ended).into_iter().filter(|key| !self.history.has(*key)) {
            for person in key.people().into_iter().flat_map(<[_; 2]>::from) {
                let directs = &mut self.derived.directs;
                if directs.get_mut(&person).is_some_and(|keys| keys.remove(&key) && keys.is_empty()) {
                    directs.remove(&person);
                    person.guest().map(|guest| self.people.last_nicks.remove(&guest));
                }
            }
        }
    }

    /// Called once, when the level has risen: all messages become the tail.
    pub(super) fn summarize_history(&mut self) {
        let History::Early(early) = &self.history else { return };
        let mut summaries = Summaries::default();
        for (key, conversation) in &early.conversations {
            for key in [Some(*key), self.early_copies(*key)].into_iter().flatten() {
                let records = || {
                    conversation
                        .records
                        .iter()
                        .filter(|record| record.source == key.source(self.state.common.shard))
                };
                let tail = &mut self.tail;
                summaries.change(key, |summary| {
                    summary.owners.clone_from(&conversation.owners);
                    summary.last_number = conversation.last_number.saturating_sub(records().count() as u64);
                    for record in records() {
                        let record = Record { number: summary.last_number + 1, ..record.clone() };
                        summary.push(&record);
                        tail.push(key, record);
                    }
                });
            }
        }
        summaries.ended.clear();
        self.tail.inherited_bytes = self.tail.bytes;
        self.history = History::Summarized(summaries);
        self.derived.last_pending_copy.clear();
        self.derived.directs.clear();
        self.history.keys().into_iter().for_each(|key| self.derived.index_direct(key));
    }
}

impl Derived {
    pub(super) fn index_direct(&mut self, key: ConversationKey) {
        for person in key.people().into_iter().flat_map(<[_; 2]>::from) {
            self.directs.entry(person).or_default().insert(key);
        }
    }
}
