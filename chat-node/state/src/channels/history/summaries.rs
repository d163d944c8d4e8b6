//! History metadata from feature level 5 on: a summary of each conversation, and enforcement of the history
//! limits.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use super::{
    ConversationKey, MessageStamp, Record,
    conversation_summary::Summary,
    retention::{Redactions, Tombstones},
};
use crate::{
    deletions::HistoryLimits,
    ids::{PersonId, Position, UserId},
    snapshot::RestoreError,
};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Summaries {
    pub(crate) conversations: BTreeMap<ConversationKey, Arc<Summary>>,
    pub(super) tombstones: Tombstones,
    /// Position of the latest event that deleted messages explicitly, including to free storage space.
    pub(crate) deleted_at: Position,
    /// The position of the latest event that deleted messages to free storage space.
    pub(crate) freed_at: Position,
    pub(super) redactions: Redactions,
    /// Index of the conversations, ordered by how soon their oldest messages expire.
    #[serde(skip)]
    by_age: BTreeSet<(u64, ConversationKey)>,
    #[serde(skip)]
    pub(super) by_size: BTreeSet<(u64, ConversationKey)>,
    #[serde(skip)]
    pub(super) bytes: u64,
    /// Keys of removed conversations that the shard still has to delete from its own indexes.
    #[serde(skip)]
    pub(super) removed_keys: Vec<ConversationKey>,
}

impl Summaries {
    /// Returns a copy for use in a snapshot. It omits the lookup indexes, which are rebuilt on restore.
    pub(crate) fn without_indexes(&self) -> Self {
        let Self { deleted_at, freed_at, .. } = *self;
        let (conversations, tombstones) = (self.conversations.clone(), self.tombstones.clone());
        Self {
            conversations,
            tombstones,
            deleted_at,
            freed_at,
            redactions: self.redactions.clone(),
            ..Self::default()
        }
    }

    /// Validates summaries that were decoded from a snapshot taken at `position`, and rebuilds their indexes.
    pub(crate) fn rebuild_indexes(mut self, position: Position) -> Result<Self, RestoreError> {
        for (key, summary) in std::mem::take(&mut self.conversations) {
            if !summary.is_valid(position) || self.bytes >= 1 << 62 {
                return Err(RestoreError::Inconsistent(
                    "a conversation summary has invalid positions, counts or sizes",
                ));
            }
            self.update(key, |empty| *empty = Arc::unwrap_or_clone(summary));
        }
        self.removed_keys.clear();
        Ok(self)
    }

    /// Adds a message to a conversation and enforces the history limits.
    ///
    /// `owners` are the guests who can read a direct conversation. The argument is ignored if the
    /// conversation already has owners.
    pub(super) fn add(
        &mut self,
        key: ConversationKey,
        record: &Record,
        owners: BTreeSet<UserId>,
        limits: HistoryLimits,
    ) {
        self.update(key, |summary| {
            if summary.owners.is_empty() {
                summary.owners = owners;
            }
            summary.push(record);
            summary.remove_oldest(summary.count().saturating_sub(limits.max_messages.into()));
        });
        self.enforce_size(limits.max_bytes);
    }

    pub(super) fn enforce_limits(&mut self, limits: HistoryLimits) {
        let excess = |summary: &Summary| summary.count().saturating_sub(limits.max_messages.into());
        self.remove_oldest_from_each(excess);
        self.enforce_size(limits.max_bytes);
    }

    /// Removes messages until the shard's history fits in `max_bytes`.
    ///
    /// The oldest messages of the largest conversation are removed first, so that flooding one channel does
    /// not evict the history of another.
    fn enforce_size(&mut self, max_bytes: u64) {
        /// Fraction of the excess bytes that one iteration removes at most: 64 means 1/64. Removing messages
        /// in batches keeps the loop short when the limit was lowered a lot.
        const STEP_SIZE_DIVISOR: u64 = 64;
        while self.bytes > max_bytes
            && let Some((bytes, largest)) = self.by_size.last().copied()
        {
            let step = (self.bytes - max_bytes).min(bytes) / STEP_SIZE_DIVISOR;
            self.update(largest, |summary| {
                summary.remove_oldest(summary.count_oldest_within_bytes(step).max(1));
            });
        }
    }

    pub(super) fn expire(&mut self, before_ms: u64) {
        #[cfg(feature = "mutations")]
        if crate::known_bugs::is_active(crate::known_bugs::InjectedBug::ExpiredMessagesReappear) {
            self.tombstones.expired_before_ms = 0;
        }
        self.tombstones.expired_before_ms = self.tombstones.expired_before_ms.max(before_ms);
        while let Some((_, key)) = self.by_age.first().copied().filter(|(newest, _)| *newest < before_ms) {
            self.update(key, |summary| summary.remove_oldest(summary.count_older_than(before_ms)));
        }
    }

    /// Removes the oldest messages from every conversation. `count` returns how many to remove from a given
    /// conversation.
    ///
    /// Returns whether any messages were removed.
    pub(super) fn remove_oldest_from_each(&mut self, count: impl Fn(&Summary) -> u64) -> bool {
        let counts = self.conversations.iter().map(|(key, summary)| (*key, count(summary)));
        let counts: Vec<_> = counts.filter(|(_, count)| *count > 0).collect();
        for (key, count) in &counts {
            self.update(*key, |summary| summary.remove_oldest(*count));
        }
        !counts.is_empty()
    }

    /// Returns whether the history may contain messages written by `person`. False positives are possible.
    ///
    /// Returns `false` if that author's messages were already erased.
    pub(super) fn may_have_messages_of(&self, person: PersonId) -> bool {
        !self.tombstones.erased.contains_key(&person)
            && self.conversations.values().any(|summary| summary.may_have_messages_of(person))
    }

    /// Marks all messages that `authors` wrote before position `at` as erased.
    pub(super) fn erase(&mut self, authors: &BTreeSet<PersonId>, at: Position) {
        let is_erased = |author: Option<PersonId>| author.is_some_and(|author| authors.contains(&author));
        let has_written = |person: &&PersonId| {
            self.conversations.values().any(|summary| summary.may_have_messages_of(**person))
        };
        let with_messages: Vec<PersonId> = authors.iter().filter(has_written).copied().collect();
        // Record the deletion even if no summary has a match, because segments may still contain the text.
        self.deleted_at = at;
        if with_messages.is_empty() {
            return;
        }
        let firsts = self.conversations.values().filter_map(|summary| summary.runs.front());
        let oldest = firsts.map(|run| run.first).min().unwrap_or(at);
        let marks = Arc::make_mut(&mut self.tombstones.erased);
        marks.retain(|_, erased_at| *erased_at > oldest);
        #[cfg(feature = "mutations")]
        if crate::known_bugs::is_active(crate::known_bugs::InjectedBug::TombstonesDiscarded) {
            marks.clear();
        }
        marks.extend(with_messages.into_iter().map(|person| (person, at)));
        let ends_with_any =
            |summary: &Summary| summary.newest.iter().any(|last| is_erased(last.stamp.author));
        let found = self.conversations.iter().filter(|(_, summary)| ends_with_any(summary));
        for key in found.map(|(key, _)| *key).collect::<Vec<_>>() {
            self.update(key, |summary| summary.newest.retain(|last| !is_erased(last.stamp.author)));
        }
    }

    /// Marks the message `original` as redacted by the event at position `at`.
    pub(crate) fn redact(&mut self, key: ConversationKey, original: &MessageStamp, at: Position) {
        self.update(key, |summary| summary.redact(original.number));
        self.redactions.record(original.at, at);
    }

    pub(super) fn remove(&mut self, key: ConversationKey) {
        if self.conversations.contains_key(&key) {
            self.update(key, |summary| *summary = Summary::default());
            self.removed_keys.extend(self.conversations.remove(&key).map(|_| key));
        }
    }

    /// Applies `change` to a conversation's summary, creating the summary if necessary, and updates the
    /// indexes.
    ///
    /// A direct conversation is removed once it has no messages left. If the same users talk again, their
    /// messages are numbered from 1.
    pub(super) fn update(&mut self, key: ConversationKey, change: impl FnOnce(&mut Summary)) {
        let summary = Arc::make_mut(self.conversations.entry(key).or_default());
        let measure = |summary: &Summary| (summary.runs.front().map(|run| run.newest_ms), summary.bytes());
        let (expiry_before, bytes_before) = measure(summary);
        change(summary);
        // A direct conversation has at most two authors, and `newest` tracks both. If `newest` is empty, no
        // messages remain.
        let has_ended = key.participants().is_some() && summary.newest.is_empty();
        let (expiry, bytes) = if has_ended { (None, 0) } else { measure(summary) };
        if has_ended {
            self.conversations.remove(&key);
            self.removed_keys.push(key);
        }
        if expiry != expiry_before {
            expiry_before.map(|before| self.by_age.remove(&(before, key)));
            self.by_age.extend(expiry.map(|expiry| (expiry, key)));
        }
        if (expiry.is_some(), bytes) != (expiry_before.is_some(), bytes_before) {
            self.by_size.remove(&(bytes_before, key));
            self.by_size.extend(expiry.map(|_| (bytes, key)));
        }
        self.bytes = self.bytes - bytes_before + bytes;
    }
}
