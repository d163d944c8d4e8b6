//! History below feature level 5, where every message is part of the replicated state.
//!
//! These rules must not change: entries at those levels must have the same effect as in released versions.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use super::{ConversationKey, Record};
use crate::{
    deletions::HistoryLimits,
    ids::{Position, UserId},
};

#[derive(Clone, Debug, Default)]
pub(crate) struct LegacyHistory {
    pub(crate) conversations: BTreeMap<ConversationKey, Arc<Conversation>>,
    /// Index of the conversations, ordered by the timestamp of their oldest message.
    by_age: BTreeSet<(u64, ConversationKey)>,
    by_size: BTreeSet<(u64, ConversationKey)>,
    pub(super) bytes: u64,
    /// Keys of removed conversations that the shard still has to delete from its own indexes.
    pub(super) removed_keys: Vec<ConversationKey>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Conversation {
    pub(crate) last_number: u64,
    /// For a direct conversation, the users who can still read it from this shard. Empty for a channel.
    pub(crate) owners: BTreeSet<UserId>,
    /// The messages in chronological order. A direct conversation may include copies from another shard.
    pub(crate) records: Arc<VecDeque<Record>>,
    bytes: u64,
}

/// Limits of the legacy message history (below feature level 5), which also caps the size of each
/// conversation.
#[derive(Clone, Copy)]
pub(crate) struct LegacyLimits {
    pub(crate) history: HistoryLimits,
    pub(crate) max_conversation_bytes: u64,
}

impl Conversation {
    pub(crate) fn from_records(
        last_number: u64,
        owners: BTreeSet<UserId>,
        records: VecDeque<Record>,
    ) -> Self {
        Self { last_number, owners, bytes: records.iter().map(Record::bytes).sum(), records: records.into() }
    }

    /// Inserts a message in timestamp order.
    ///
    /// Messages from the same shard always keep their insertion order, even if their timestamps go backwards.
    fn insert(&mut self, record: Record) {
        // A shard's timestamps can go backwards after a clock error, but its positions cannot.
        let is_newer =
            |other: &&Record| other.event.time_ms > record.event.time_ms && other.source != record.source;
        let at = self.records.len() - self.records.iter().rev().take_while(is_newer).count();
        self.bytes += record.bytes();
        Arc::make_mut(&mut self.records).insert(at, record);
    }

    fn exceeds(&self, limits: LegacyLimits) -> bool {
        self.records.len() > limits.history.max_messages as usize
            || self.bytes > limits.max_conversation_bytes
    }

    fn trim(&mut self, limits: LegacyLimits) {
        while self.exceeds(limits) {
            self.evict_oldest();
        }
    }

    fn evict_oldest(&mut self) {
        if let Some(record) = Arc::make_mut(&mut self.records).pop_front() {
            self.bytes -= record.bytes();
        }
    }

    fn oldest_ms(&self) -> Option<u64> {
        self.records.front().map(|record| record.event.time_ms)
    }

    fn has_messages_of(&self, users: &BTreeSet<UserId>) -> bool {
        self.records.iter().any(|record| is_by(record, users))
    }
}

impl LegacyHistory {
    pub(crate) fn restore_conversation(&mut self, key: ConversationKey, conversation: Conversation) {
        self.update(key, |empty| *empty = conversation);
    }

    /// Adds a message to a conversation and enforces the history limits.
    ///
    /// `owners` are the users who can read a direct conversation. The argument is ignored if the conversation
    /// already has owners.
    pub(crate) fn add(
        &mut self,
        key: ConversationKey,
        (record, number): (Record, u64),
        owners: BTreeSet<UserId>,
        limits: LegacyLimits,
    ) {
        self.update(key, |conversation| {
            if conversation.owners.is_empty() {
                conversation.owners = owners;
            }
            conversation.last_number = number;
            conversation.insert(record);
            conversation.trim(limits);
        });
        self.enforce_size(limits.history.max_bytes);
    }

    pub(super) fn enforce_limits(&mut self, limits: LegacyLimits) {
        let over = self.conversations.iter().filter(|(_, conversation)| conversation.exceeds(limits));
        for key in over.map(|(key, _)| *key).collect::<Vec<_>>() {
            self.update(key, |conversation| conversation.trim(limits));
            self.enforce_size(limits.history.max_bytes);
        }
        self.enforce_size(limits.history.max_bytes);
    }

    fn enforce_size(&mut self, max_bytes: u64) {
        while self.bytes > max_bytes
            && let Some((_, largest)) = self.by_size.last().copied()
        {
            self.update(largest, Conversation::evict_oldest);
            self.remove_if_empty(largest);
        }
    }

    pub(super) fn expire(&mut self, before_ms: u64) {
        while let Some((_, key)) = self.by_age.first().copied().filter(|(oldest, _)| *oldest < before_ms) {
            self.update(key, |conversation| {
                while conversation.oldest_ms().is_some_and(|oldest| oldest < before_ms) {
                    conversation.evict_oldest();
                }
            });
            self.remove_if_empty(key);
        }
    }

    pub(super) fn has_messages_of(&self, users: &BTreeSet<UserId>) -> bool {
        self.conversations.values().any(|conversation| conversation.has_messages_of(users))
    }

    pub(super) fn erase(&mut self, users: &BTreeSet<UserId>) {
        let found = self.conversations.iter().filter(|(_, found)| found.has_messages_of(users));
        for key in found.map(|(key, _)| *key).collect::<Vec<_>>() {
            self.update(key, |conversation| {
                Arc::make_mut(&mut conversation.records).retain(|record| !is_by(record, users));
                conversation.bytes = conversation.records.iter().map(Record::bytes).sum();
            });
            self.remove_if_empty(key);
        }
    }

    pub(super) fn remove(&mut self, key: ConversationKey) {
        if self.conversations.contains_key(&key) {
            self.update(key, |conversation| *conversation = Conversation::default());
            self.conversations.remove(&key);
            self.removed_keys.push(key);
        }
    }

    /// Removes a direct conversation if it has no messages left.
    ///
    /// If the same users talk again, their messages are numbered from 1.
    fn remove_if_empty(&mut self, key: ConversationKey) {
        if key.participants().is_some()
            && self.conversations.get(&key).is_some_and(|found| found.records.is_empty())
        {
            self.remove(key);
        }
    }

    /// Applies `change` to a conversation and updates the indexes. Creates the conversation if it does not
    /// exist.
    fn update(&mut self, key: ConversationKey, change: impl FnOnce(&mut Conversation)) {
        let conversation = Arc::make_mut(self.conversations.entry(key).or_default());
        if let Some(oldest_ms) = conversation.oldest_ms() {
            self.by_age.remove(&(oldest_ms, key));
            self.by_size.remove(&(conversation.bytes, key));
            self.bytes -= conversation.bytes;
        }
        change(conversation);
        if let Some(oldest_ms) = conversation.oldest_ms() {
            self.by_age.insert((oldest_ms, key));
            self.by_size.insert((conversation.bytes, key));
            self.bytes += conversation.bytes;
        }
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = &Record> {
        self.conversations.values().flat_map(|conversation| conversation.records.iter())
    }

    pub(crate) fn oldest(&self) -> Option<Position> {
        self.records().map(|record| record.at).min()
    }
}

fn is_by(record: &Record, users: &BTreeSet<UserId>) -> bool {
    record.event.actor.is_some_and(|sender| users.contains(&sender))
}
