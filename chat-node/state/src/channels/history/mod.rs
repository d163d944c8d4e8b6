//! The message history of a shard's conversations.
//!
//! The replicated state records which messages exist, but does not contain them. The latest messages are in
//! memory (`tail.rs`). Older messages are in segments on disk or in a store.
//!
//! - State: the metadata of one lane of a conversation (`conversation_summary.rs`), and of all lanes
//!   (`summaries.rs`). Direct conversations are stored compactly in `packed_summaries.rs`, which uses
//!   `packed_summary.rs` and `packed_map.rs`.
//! - Removing messages: `limits.rs` with `writer_shares.rs`, `capacity_shares.rs` and `size_index.rs`, `erasure.rs`, and early
//!   deletion when storage is full (`shedding.rs`). `retention.rs` decides whether a stored message is still
//!   part of history, and `removals.rs` records which segments may contain removed text.
//! - Reading: `query.rs` reads a page from the parts of one conversation (`conversation_part.rs`), and `search.rs` covers
//!   many conversations. `page_quota.rs` decides when a page is full.
//! - `legacy.rs`: the rules below feature level 5.

mod capacity_shares;
mod conversation_part;
mod conversation_summary;
mod erasure;
mod legacy;
mod limits;
mod packed_map;
mod packed_summaries;
mod packed_summary;
mod page_quota;
mod query;
mod record;
mod removals;
mod retention;
mod search;
mod shedding;
mod size_index;
mod summaries;
mod tail;
mod writer_shares;

use std::{collections::BTreeSet, sync::Arc};

pub use chat_entry::conversation::{ConversationKey, Lane, MessageStamp};
use chat_features::Feature;

use self::capacity_shares::CapacityShares;
pub use self::{
    capacity_shares::{CapacityWriter, write_delay_ms},
    conversation_part::{
        ConversationPart, DirectConversationPart, Direction, LatestMessage, MessageWindow, RecordFilter,
        SegmentScan, Segments,
    },
    limits::TrimmedMessages,
    page_quota::MAX_PAGE_EVENTS_PER_KIND,
    query::{Anchor, PageRange, Query},
    record::Record,
    retention::{LaneRetention, Retention},
    search::{Matches, Search, SearchScope},
    shedding::SheddingStep,
};
pub(super) use self::{
    legacy::{Conversation, LegacyHistory, LegacyLimits},
    limits::NewMessage,
    summaries::Summaries,
    tail::Tail,
};
use crate::{
    channels::{ChannelShard, Indexes},
    event::EventKind,
    history_share::{HistoryShare, ShardCapacity},
    ids::{ChannelId, PersonId, Position, UserId, home_shard},
    outcome::Refusal,
};

/// Upper bound on the bytes that one message counts against the history limit, with text and tags of maximum
/// length.
const MAX_MESSAGE_BYTES: u64 = 21 << 10;

/// How long a shard reports that `maxMessages` has removed a message.
const COUNT_LIMIT_REPORT_MS: u64 = 86_400_000;

#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "a shard has only one")]
pub(super) enum History {
    Legacy(LegacyHistory),
    Summarized(Summaries),
}

impl History {
    /// Returns the keys of the conversations and lanes that are not packed.
    pub(super) fn unpacked_keys(&self) -> Vec<ConversationKey> {
        match self {
            Self::Legacy(legacy) => legacy.conversations.keys().copied().collect(),
            Self::Summarized(summaries) => summaries.conversations.keys().copied().collect(),
        }
    }

    fn contains_unpacked(&self, key: ConversationKey) -> bool {
        match self {
            Self::Legacy(legacy) => legacy.conversations.contains_key(&key),
            Self::Summarized(summaries) => summaries.conversations.contains_key(&key),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Legacy(legacy) => legacy.conversations.is_empty(),
            Self::Summarized(summaries) => summaries.conversations.is_empty() && summaries.packed.is_empty(),
        }
    }

    /// Returns the sequence number of a lane's latest message. If the lane has had no messages, returns the
    /// number before its first.
    pub(super) fn last_number(&self, key: ConversationKey) -> u64 {
        match self {
            Self::Legacy(legacy) => legacy.conversations.get(&key).map_or(0, |found| found.last_number),
            Self::Summarized(summaries) => {
                summaries.get(key).map_or(key.lane().first_number() - 1, |found| found.last_number)
            }
        }
    }

    pub(super) fn summaries(&self) -> Option<&Summaries> {
        if let Self::Summarized(summaries) = self { Some(summaries) } else { None }
    }

    /// Returns the guests for whom this shard retains the direct conversation that the lane `key` belongs to.
    /// Returns `None` if no lane of that conversation has a summary.
    pub(super) fn conversation_owners(&self, key: ConversationKey) -> Option<BTreeSet<UserId>> {
        let summaries = self.summaries()?;
        let summary = summaries.lane_keys(key.in_lane(Lane::Main)).find_map(|lane| summaries.get(lane))?;
        Some(summary.owners.clone())
    }

    /// Removes `user` from the guests for whom this shard retains the lane `key` of a direct conversation.
    /// Returns whether the lane exists and has no owners left.
    pub(super) fn remove_owner(&mut self, key: ConversationKey, user: UserId) -> bool {
        let mut is_orphaned = false;
        let mut remove_from = |owners: &mut BTreeSet<UserId>| {
            owners.remove(&user);
            is_orphaned = owners.is_empty();
        };
        match self {
            Self::Legacy(legacy) => {
                if let Some(conversation) = legacy.conversations.get_mut(&key) {
                    remove_from(&mut Arc::make_mut(conversation).owners);
                }
            }
            Self::Summarized(summaries) => {
                if summaries.get(key).is_some() {
                    summaries.update(key, |summary| remove_from(&mut summary.owners));
                }
            }
        }
        is_orphaned
    }
}

/// Read access to the history.
impl ChannelShard {
    pub fn history(&self, channel: ChannelId) -> ConversationPart<'_> {
        self.conversation_part(ConversationKey::Channel(channel))
    }

    /// Returns the direct messages between `one` and `other` that this shard stores.
    ///
    /// Excludes messages from before the log was upgraded to feature level 5.
    pub fn history_between(&self, one: PersonId, other: PersonId) -> ConversationPart<'_> {
        self.conversation_part(ConversationKey::between(one, other))
    }

    /// Returns the direct conversations of `person`, limited to the messages that this shard stores.
    ///
    /// Each direct message is stored in the shard assigned to its recipient, so a conversation may span
    /// several shards.
    pub fn direct_conversations(&self, person: PersonId) -> impl Iterator<Item = DirectConversationPart<'_>> {
        let keys: BTreeSet<_> = self.direct_lanes_of(person).map(|key| key.in_lane(Lane::Main)).collect();
        keys.into_iter().flat_map(|key| [Some(key), self.legacy_copies_key(key)]).flatten().filter_map(
            move |key| {
                let (one, other) = key.participants()?;
                let legacy_user = person.guest().filter(|_| !matches!(key, ConversationKey::Between(..)));
                Some(DirectConversationPart {
                    peer: if one == person { other } else { one },
                    legacy_user,
                    messages: self.conversation_part(key),
                })
            },
        )
    }

    /// Returns the keys of all lanes of the direct conversations of `person`.
    pub(super) fn direct_lanes_of(&self, person: PersonId) -> impl Iterator<Item = ConversationKey> {
        let packed = self.history.summaries().into_iter().flat_map(move |all| all.packed.keys_of(person));
        self.indexes.direct_conversations.get(&person).into_iter().flatten().copied().chain(packed)
    }

    pub(super) fn has_direct_conversations(&self, person: PersonId) -> bool {
        self.direct_lanes_of(person).next().is_some()
    }

    /// Returns the key under which this shard stores copies of the direct messages in conversation `key`.
    ///
    /// Only the legacy history format has such copies, whose originals are in the other user's shard. Returns
    /// `None` if the conversation cannot have any.
    fn legacy_copies_key(&self, key: ConversationKey) -> Option<ConversationKey> {
        let (History::Legacy(_), ConversationKey::Direct(one, other)) = (&self.history, key) else {
            return None;
        };
        let mut homes = [one, other].into_iter().map(|user| home_shard(user, self.state.shards));
        Some(ConversationKey::Copied(one, other, homes.find(|home| *home != self.shard())?))
    }

    /// Returns the total size of all conversations in bytes, as counted against the history limit.
    pub fn history_bytes(&self) -> u64 {
        match &self.history {
            History::Legacy(legacy) => legacy.bytes,
            History::Summarized(summaries) => summaries.bytes,
        }
    }

    /// Returns the number of stored messages, without reactions. Erased and redacted messages count until the limits
    /// remove them. Visits every conversation.
    pub fn message_count(&self) -> u64 {
        match &self.history {
            History::Legacy(legacy) => {
                legacy.records().filter(|record| record.source == self.shard()).count() as u64
            }
            History::Summarized(summaries) => {
                let lanes = summaries.iter().filter(|(key, _)| key.lane() != Lane::Reactions);
                lanes.map(|(_, summary)| summary.count()).sum()
            }
        }
    }

    /// Returns the share of history that one account or address may fill within an hour. Returns `None`
    /// without [`Feature::HistoryShares`].
    pub fn history_share(&self) -> Option<HistoryShare> {
        self.history.summaries().filter(|all| all.has_lanes).map(|all| all.shares.share)
    }

    /// Returns the shard's part of the storage's capacity. Returns `None` without [`Feature::CapacityShares`].
    pub fn capacity(&self) -> Option<ShardCapacity> {
        Some(self.history.summaries()?.capacity_shares.as_ref()?.capacity)
    }

    /// Returns whether the current `maxMessages` has removed a message within the last day. A limit of 0 does not count,
    /// because it turns the history off.
    pub fn has_reached_count_limit(&self) -> bool {
        let reached = self.history.summaries().and_then(|all| all.count_limit_reached);
        reached.is_some_and(|reached| {
            (1..=reached.max_messages).contains(&self.history_limits().max_messages)
                && self.time_ms().saturating_sub(reached.time_ms) < COUNT_LIMIT_REPORT_MS
        })
    }

    /// Returns how many messages the limits have removed since this replica was created or restored.
    pub fn trimmed_messages(&self) -> TrimmedMessages {
        self.history.summaries().map(|all| all.trimmed).unwrap_or_default()
    }

    /// Returns whether the shard's history is within one maximum-size message of its size limit.
    pub fn is_history_full(&self) -> bool {
        self.history_bytes() + MAX_MESSAGE_BYTES > self.history_limits().max_bytes
    }
}

/// Access to the latest messages, which are still in memory (the "tail" of the history).
///
/// These methods do not affect the result of applying log entries.
impl ChannelShard {
    /// Returns the position up to which messages are read from segment files. Later messages are still in
    /// memory.
    pub fn stored_through(&self) -> Position {
        self.tail.stored_through
    }

    /// Returns the size in bytes of the messages that are not yet stored in a segment.
    pub fn tail_bytes(&self) -> u64 {
        self.tail.bytes
    }

    /// Returns the size in bytes of the messages that are only in memory and not yet in a segment file.
    /// Excludes messages that were migrated from the legacy history format.
    pub fn tail_bytes_since_upgrade(&self) -> u64 {
        self.tail.bytes - self.tail.pre_upgrade_bytes
    }

    /// Frees the in-memory copies of the messages up to position `through`.
    ///
    /// The messages must already be stored in segments that are part of a durable snapshot.
    pub fn drop_stored_messages(&mut self, through: Position) {
        let through = through.min(self.position());
        if self.level().supports(Feature::HistorySegments) && through > self.tail.stored_through {
            self.tail.drop_through(through);
        }
    }
}

/// Changes to the history that are made while applying entries.
impl ChannelShard {
    /// Chooses the lane for a new message, and returns the message's sequence number in that lane.
    pub(super) fn assign_message_number(&mut self, new: NewMessage<'_>) -> u64 {
        let (limits, now_ms) = (self.history_limits(), self.expiry_time_ms());
        let key = match &mut self.history {
            History::Legacy(_) => new.conversation,
            History::Summarized(summaries) => summaries.assign_lane(new, limits, now_ms),
        };
        self.history.last_number(key) + 1
    }

    pub(super) fn set_history_share(&mut self, share: HistoryShare) -> Result<EventKind, Refusal> {
        match &mut self.history {
            History::Summarized(summaries) if summaries.shares.share != share => {
                summaries.shares.set_share(share);
            }
            _ => return Err(Refusal::NoChange),
        }
        Ok(EventKind::Noted)
    }

    pub(super) fn set_capacity(&mut self, capacity: ShardCapacity) -> Result<EventKind, Refusal> {
        match &mut self.history {
            History::Summarized(Summaries { capacity_shares: Some(shares), .. })
                if shares.capacity != capacity =>
            {
                shares.capacity = capacity;
                Ok(EventKind::Noted)
            }
            _ => Err(Refusal::NoChange),
        }
    }

    /// Appends a message to the lane `key` and enforces the history limits.
    ///
    /// `record` must have the lane's next sequence number. `owners` are the users for whom a direct
    /// conversation is retained. The argument is ignored if the conversation already has owners.
    pub(super) fn add_to_history(&mut self, key: ConversationKey, record: Record, owners: BTreeSet<UserId>) {
        if !self.history.summaries().is_some_and(|all| all.is_packed(key)) {
            self.indexes.add_direct_conversation(key);
        }
        let limits = self.legacy_limits();
        match &mut self.history {
            History::Legacy(legacy) => {
                legacy.add(key, (Record { number: 0, ..record.clone() }, record.number), owners, limits);
            }
            History::Summarized(summaries) => {
                summaries.add(key, &record, owners, limits.history);
                self.tail.push(key, record);
            }
        }
        self.unindex_removed_conversations();
    }

    fn legacy_limits(&self) -> LegacyLimits {
        LegacyLimits {
            history: self.history_limits(),
            max_conversation_bytes: self.settings().bounds.history_bytes,
        }
    }

    /// Enforces the current message count and size limits on every conversation.
    pub(super) fn enforce_history_limits(&mut self) {
        let limits = self.legacy_limits();
        match &mut self.history {
            History::Legacy(legacy) => legacy.enforce_limits(limits),
            History::Summarized(summaries) => {
                let common = &self.state.common;
                summaries.enforce_limits(limits.history, common.next_position(), common.time_ms);
            }
        }
        self.unindex_removed_conversations();
    }

    /// Removes messages that are older than the settings allow.
    pub(super) fn expire_history(&mut self) {
        let before_ms = self.expiry_time_ms().saturating_sub(self.history_limits().max_age_ms);
        match &mut self.history {
            History::Legacy(legacy) => legacy.expire(before_ms),
            History::Summarized(summaries) => {
                summaries.expire(before_ms);
                if summaries.has_lanes {
                    summaries.shares.remove_empty_buckets(self.state.common.expiry_time_ms());
                }
                if let Some(shares) = &mut summaries.capacity_shares {
                    shares.decay(self.state.common.expiry_time_ms());
                }
            }
        }
        self.unindex_removed_conversations();
        self.expire_former_guests(before_ms);
    }

    /// Deletes a channel's messages before position `before`. `last_number` is the sequence number of the last
    /// such message in the main lane.
    pub(super) fn delete_history(&mut self, channel: ChannelId, before: Position, last_number: u64) {
        let History::Summarized(summaries) = &mut self.history else { return };
        for key in summaries.lane_keys(ConversationKey::Channel(channel)) {
            if !summaries.conversations.contains_key(&key) {
                continue;
            }
            summaries.update(key, |summary| match key.lane() {
                Lane::Main => summary.remove_oldest((last_number + 1).saturating_sub(summary.first_number())),
                Lane::Reactions | Lane::Burst | Lane::Flood => summary.remove_before(before),
            });
            summaries.deleted_at = self.state.common.next_position();
        }
    }

    /// Records that the event being applied deletes messages to free storage space. Compaction then reclaims
    /// that space first.
    pub(super) fn mark_history_space_freed(&mut self) {
        if let History::Summarized(summaries) = &mut self.history {
            summaries.freed_at = self.state.common.next_position();
            summaries.deleted_at = summaries.freed_at;
        }
        self.unindex_removed_conversations();
    }

    /// Removes a conversation with the messages in all its lanes.
    pub(super) fn remove_conversation(&mut self, key: ConversationKey) {
        match &mut self.history {
            History::Legacy(legacy) => legacy.remove(key),
            History::Summarized(summaries) => {
                for key in summaries.lane_keys(key.in_lane(Lane::Main)) {
                    summaries.remove(key, self.state.common.next_position());
                }
            }
        }
        self.unindex_removed_conversations();
    }

    fn unindex_removed_conversations(&mut self) {
        let (History::Legacy(LegacyHistory { removed_keys, .. })
        | History::Summarized(Summaries { removed_keys, .. })) = &mut self.history;
        for key in std::mem::take(removed_keys) {
            if self.history.contains_unpacked(key) {
                continue;
            }
            let is_packed = self.history.summaries().is_some_and(|all| all.is_packed(key));
            for person in key.participants().into_iter().flat_map(<[_; 2]>::from) {
                let was_listed = self.indexes.remove_direct_conversation(person, key) || is_packed;
                if let Some(guest) =
                    person.guest().filter(|_| was_listed && !self.has_direct_conversations(person))
                {
                    self.tables.user_accounts.last_nicks.remove(&guest);
                }
            }
        }
    }

    /// Converts the legacy in-memory history to the segment-based format, which keeps only a summary of each
    /// conversation.
    ///
    /// Called when the log reaches feature level 5. The messages stay in memory until they are written to a
    /// segment.
    pub(super) fn migrate_legacy_history(&mut self) {
        let History::Legacy(legacy) = &self.history else { return };
        let mut summaries = Summaries::default();
        for (key, conversation) in &legacy.conversations {
            for key in [Some(*key), self.legacy_copies_key(*key)].into_iter().flatten() {
                let records = || {
                    conversation
                        .records
                        .iter()
                        .filter(|record| record.source == key.source_shard(self.state.common.shard))
                };
                let tail = &mut self.tail;
                summaries.update(key, |summary| {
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
        summaries.removed_keys.clear();
        self.tail.pre_upgrade_bytes = self.tail.bytes;
        self.history = History::Summarized(summaries);
        self.indexes.last_pending_copy.clear();
        self.indexes.index_direct_conversations(&self.history);
    }

    /// Packs the direct conversations and enables lanes. Called when the log begins to support
    /// [`Feature::HistoryLanes`].
    pub(super) fn enable_history_lanes(&mut self) {
        if let History::Summarized(summaries) = &mut self.history {
            summaries.enable_lanes(self.state.common.next_position());
        }
        self.indexes.index_direct_conversations(&self.history);
    }

    /// Starts the state that snapshots contain once the log supports [`Feature::CapacityShares`].
    pub(super) fn enable_capacity_shares(&mut self) {
        if let History::Summarized(summaries) = &mut self.history {
            summaries.capacity_shares = Some(CapacityShares::default());
            // Replicas that were restored from an earlier snapshot do not have this value.
            summaries.count_limit_reached = None;
        }
    }
}

impl Indexes {
    /// Rebuilds the index of the direct conversations that are not packed.
    pub(super) fn index_direct_conversations(&mut self, history: &History) {
        self.direct_conversations.clear();
        history.unpacked_keys().into_iter().for_each(|key| self.add_direct_conversation(key));
    }

    fn add_direct_conversation(&mut self, key: ConversationKey) {
        for person in key.participants().into_iter().flat_map(<[_; 2]>::from) {
            self.direct_conversations.entry(person).or_default().insert(key);
        }
    }

    /// Returns whether the index listed `key` for `person`.
    fn remove_direct_conversation(&mut self, person: PersonId, key: ConversationKey) -> bool {
        let Some(keys) = self.direct_conversations.get_mut(&person) else { return false };
        let was_listed = keys.remove(&key);
        if keys.is_empty() {
            self.direct_conversations.remove(&person);
        }
        was_listed
    }
}
