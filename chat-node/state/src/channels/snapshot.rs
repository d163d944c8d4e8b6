//! Snapshot and restore of a channel shard.
//!
//! Messages are stored separately from the state: in segments, or below feature level 5 in the format of
//! `legacy_snapshot.rs`.

use std::{
    collections::{HashSet, VecDeque},
    io,
    sync::Arc,
};

use chat_entry::planted_bug;
use chat_features::{Feature, FeatureLevel};
use serde::{Deserialize, Serialize};

use crate::{
    channels::{
        ChannelShard, Indexes, State, Tables,
        history::{ConversationKey, History, Record, Retention, Summaries, Tail},
        legacy_snapshot::{ConversationIndex, DecodedChunks},
        registry::Registry,
    },
    event::Event,
    ids::{Index, Lineage, Position, home_shard},
    names::folded,
    provenance::VersionVector,
    replay_buffer::ReplayBuffer,
    snapshot::{ContentType, Encoder, RestoreError, decode_extension, decode_state, encode_extension},
};

/// A point-in-time copy of a channel shard's state.
///
/// Taking a snapshot is cheap, because unchanged data is shared with the live state. Encode it on another
/// thread.
#[derive(Clone, Debug)]
pub struct Snapshot {
    state: State,
    tables: Tables,
    replay_buffer: ReplayBuffer,
    history: History,
    tail: Tail,
}

/// An event of the replay buffer, as it is encoded in a snapshot.
#[derive(Serialize, Deserialize)]
enum ReplayEvent<E> {
    Whole(E),
    /// A placeholder for a message that the snapshot already contains as part of the message history.
    ///
    /// Used only in the legacy history format (below feature level 5).
    InHistory,
}

impl Snapshot {
    pub fn position(&self) -> Position {
        self.state.common.position
    }

    pub fn index(&self) -> Index {
        self.state.common.index
    }

    pub fn lineage(&self) -> Lineage {
        self.state.common.lineage()
    }

    pub fn level(&self) -> FeatureLevel {
        self.state.common.level
    }

    /// See [`ChannelShard::expiry_time_ms`].
    pub fn expiry_time_ms(&self) -> u64 {
        self.state.common.expiry_time_ms()
    }

    /// Returns whether the shard has a conversation in its history, or a channel that a user has registered or archived.
    ///
    /// A channel that was kept when a `JOIN` created it does not count, because clients rejoin their channels by themselves.
    pub fn has_user_data(&self) -> bool {
        let has_history = match &self.history {
            History::Legacy(legacy) => legacy.records().next().is_some(),
            History::Summarized(summaries) => summaries.iter().next().is_some(),
        };
        let registry = &self.tables.registry;
        let has_explicit_registration = registry.registrations().iter().any(|(id, registration)| {
            let created_ms = self.state.channels.get(id).map(|channel| channel.created_ms);
            created_ms != Some(registration.registered_at_ms)
        });
        has_history || has_explicit_registration || !registry.archives().is_empty()
    }

    pub fn version_vector(&self) -> VersionVector {
        self.state.common.version_vector()
    }

    /// Encodes everything except the messages in history.
    pub fn encode_state(&self) -> Vec<u8> {
        self.encode_state_with_capacity(0)
    }

    /// Like [`Self::encode_state`], but allocates the buffer with room for at least `capacity` bytes.
    pub fn encode_state_with_capacity(&self, capacity: usize) -> Vec<u8> {
        self.encode(Encoder::in_memory(capacity.max(self.replay_buffer.estimated_bytes()))).into_bytes()
    }

    /// Writes the result of [`Self::encode_state`] to `out`, without holding it in memory.
    pub fn write_state(&self, out: &mut dyn io::Write) -> io::Result<()> {
        self.encode(Encoder::streaming(out)).finish()
    }

    /// Returns the length of the result of [`Self::encode_state`]. Takes as long as encoding, but no memory.
    pub fn state_len(&self) -> usize {
        self.encode(Encoder::streaming(&mut io::sink())).encoded_len()
    }

    fn encode<'a>(&self, mut bytes: Encoder<'a>) -> Encoder<'a> {
        let (mut in_history, mut index) = (HashSet::new(), Vec::new());
        if let History::Legacy(legacy) = &self.history {
            let own = legacy.records().filter(|record| record.source == self.state.common.shard);
            in_history = own.map(|record| record.at).collect();
            index = legacy.index();
        }
        let events: Vec<ReplayEvent<&Event>> = self
            .replay_buffer
            .after(Position(0))
            .map(|event| {
                // Skip the lookup if the set is empty: reading each event's position would load all events
                // from memory twice.
                if !in_history.is_empty() && in_history.contains(&event.position) {
                    ReplayEvent::InHistory
                } else {
                    ReplayEvent::Whole(&**event)
                }
            })
            .collect();
        let stored = (&self.state, self.replay_buffer.oldest(), events, index);
        bytes.start(ContentType::Channels, &stored);
        // This extension also holds the state of the other features of its level.
        if self.level().supports(Feature::AbsentMembers) {
            let added = (
                &self.tables.absences,
                self.tables.registry.registrations(),
                &self.tables.identities,
                &self.tables.departed_account_users,
                &self.tables.flood_limits,
            );
            encode_extension(&mut bytes, &added);
        }
        if self.level().supports(Feature::ClockJumpProtection) {
            encode_extension(&mut bytes, &self.state.common.unconfirmed_jump);
        }
        if self.level().supports(Feature::GracePeriod) {
            encode_extension(&mut bytes, &(self.state.common.grace, &self.tables.undeclared));
        }
        if self.level().supports(Feature::ReplayBudget) {
            encode_extension(&mut bytes, &self.state.common.replay_budget);
        }
        if self.level().supports(Feature::AccountOwnership) {
            encode_extension(
                &mut bytes,
                &(&self.tables.user_accounts, &self.tables.admission_states, &self.tables.account_channels),
            );
        }
        if let History::Summarized(summaries) = &self.history {
            summaries.encode(&mut bytes);
        }
        if self.level().supports(Feature::KeptChannels) {
            encode_extension(&mut bytes, self.tables.registry.kept());
        }
        if self.level().supports(Feature::Webhooks) {
            encode_extension(&mut bytes, &self.tables.hooks);
        }
        if self.level().supports(Feature::Provenance) {
            encode_extension(&mut bytes, &self.state.common.user_changes);
        }
        if self.level().supports(Feature::SeparatePresenceGaps) {
            encode_extension(&mut bytes, &self.tables.last_evicted_presence);
        }
        if self.level().supports(Feature::ArchivedChannels) {
            encode_extension(&mut bytes, self.tables.registry.archives());
        }
        if self.level().supports(Feature::AccountRanks) {
            encode_extension(
                &mut bytes,
                &(&self.tables.right_sources, self.tables.registry.unregistered_lists()),
            );
        }
        if self.level().supports(Feature::ChannelAdoption) {
            encode_extension(&mut bytes, &self.tables.temporary_by_choice);
        }
        if self.level().supports(Feature::RestorableChannels) {
            encode_extension(&mut bytes, &self.tables.dropped);
        }
        bytes
    }

    /// Returns the filter that tells which stored messages have neither expired nor been deleted.
    ///
    /// Returns `None` if the shard uses the legacy history format (below feature level 5), which has no
    /// segments.
    pub fn retention(&self) -> Option<Retention> {
        let History::Summarized(summaries) = &self.history else { return None };
        Some(Retention::new(summaries, &self.state.common))
    }

    /// Returns the position up to which messages have been persisted and dropped from memory.
    pub fn stored_through(&self) -> Position {
        self.tail.stored_through
    }

    /// Returns the recent messages that have not been persisted yet, grouped by lane. The lanes are
    /// ordered by key, and their messages by position.
    ///
    /// May include messages that have since expired or been deleted.
    pub fn tail(&self) -> impl Iterator<Item = (ConversationKey, &VecDeque<Record>)> {
        self.tail.conversations.iter().map(|(key, records)| (*key, &**records))
    }

    /// Encodes the messages after position `after` in the legacy history format (below feature level 5).
    ///
    /// Returns chunks of about `chunk_bytes`, each with the position of its last message. The result is empty
    /// if the shard no longer uses the legacy format.
    pub fn encode_legacy_history(&self, after: Position, chunk_bytes: usize) -> Vec<(Position, Vec<u8>)> {
        let History::Legacy(legacy) = &self.history else { return Vec::new() };
        legacy.encode_chunks(after, chunk_bytes)
    }

    /// Returns the position of the oldest message and the total size in bytes of the legacy history (below
    /// feature level 5).
    ///
    /// Returns `None` if the history is empty or no longer uses the legacy format.
    pub fn legacy_history_extent(&self) -> Option<(Position, u64)> {
        let History::Legacy(legacy) = &self.history else { return None };
        Some((legacy.oldest()?, legacy.records().map(Record::bytes).sum()))
    }
}

impl ChannelShard {
    pub fn snapshot(&self) -> Snapshot {
        Snapshot {
            state: self.state.clone(),
            tables: self.tables.clone(),
            replay_buffer: self.replay_buffer.clone(),
            history: match &self.history {
                History::Summarized(summaries) => History::Summarized(summaries.without_indexes()),
                legacy @ History::Legacy(_) => legacy.clone(),
            },
            tail: self.tail.clone(),
        }
    }

    /// Encodes the current state on the calling thread. To encode on another thread, use [`Self::snapshot`].
    pub fn encode_state(&self) -> Vec<u8> {
        self.snapshot().encode_state()
    }

    /// Restores a shard from an encoded snapshot.
    ///
    /// If the snapshot uses the legacy history format (below feature level 5), `chunks` must contain all of
    /// its messages, in any order. Otherwise `chunks` is ignored, because the messages are read from history
    /// segments.
    pub fn restore<'a>(state: &[u8], chunks: impl Iterator<Item = &'a [u8]>) -> Result<Self, RestoreError> {
        type Stored = (State, Position, Vec<ReplayEvent<Arc<Event>>>, Vec<ConversationIndex>);
        let ((mut state, oldest, events, index), mut added): (Stored, _) =
            decode_state(ContentType::Channels, state)?;
        let level = state.common.level;
        let mut tables = Tables::default();
        let registrations;
        (
            tables.absences,
            registrations,
            tables.identities,
            tables.departed_account_users,
            tables.flood_limits,
        ) = decode_extension(level.supports(Feature::AbsentMembers), &mut added)?;
        state.common.unconfirmed_jump =
            decode_extension(level.supports(Feature::ClockJumpProtection), &mut added)?;
        (state.common.grace, tables.undeclared) =
            decode_extension(level.supports(Feature::GracePeriod), &mut added)?;
        state.common.replay_budget = decode_extension(level.supports(Feature::ReplayBudget), &mut added)?;
        (tables.user_accounts, tables.admission_states, tables.account_channels) =
            decode_extension(level.supports(Feature::AccountOwnership), &mut added)?;
        planted_bug!(DeduplicationNotInSnapshot => state.forget_message_ids());
        let shard = state.common.shard;
        if !(1..=state.shards).contains(&shard.0) {
            return Err(RestoreError::Inconsistent(
                "its shard number is not one of the room's channel shards",
            ));
        }
        let has_segments = level.supports(Feature::HistorySegments);
        let chunks = DecodedChunks::decode(&state.common, chunks.take_while(|_| !has_segments))?;
        let (history, tail) = if has_segments {
            let summaries = Summaries::restore(&mut added, level, state.common.position)?;
            (History::Summarized(summaries), Tail::after(state.common.position))
        } else {
            (History::Legacy(chunks.history(index)?), Tail::default())
        };
        let kept_channels = decode_extension(level.supports(Feature::KeptChannels), &mut added)?;
        tables.hooks = decode_extension(level.supports(Feature::Webhooks), &mut added)?;
        let mut whole = Vec::with_capacity(events.len());
        for (offset, event) in (0_u64..).zip(events) {
            whole.push(match event {
                ReplayEvent::Whole(event) => event,
                ReplayEvent::InHistory => chunks.record(Position(oldest.0.wrapping_add(offset)))?.event,
            });
        }
        state.common.user_changes = decode_extension(level.supports(Feature::Provenance), &mut added)?;
        tables.last_evicted_presence =
            decode_extension(level.supports(Feature::SeparatePresenceGaps), &mut added)?;
        let archives = decode_extension(level.supports(Feature::ArchivedChannels), &mut added)?;
        let access_lists;
        (tables.right_sources, access_lists) =
            decode_extension(level.supports(Feature::AccountRanks), &mut added)?;
        tables.temporary_by_choice = decode_extension(level.supports(Feature::ChannelAdoption), &mut added)?;
        tables.dropped = decode_extension(level.supports(Feature::RestorableChannels), &mut added)?;
        tables.registry = Registry::restore(registrations, kept_channels, archives, access_lists)?;
        let replay_buffer = ReplayBuffer::restore(oldest, whole, state.common.position)?;
        let indexes = Indexes::build(&state, &history);
        if indexes.channels_by_name.len() != state.channels.len() {
            return Err(RestoreError::Inconsistent("two channels have the same name"));
        }
        Ok(Self { state, tables, replay_buffer, history, tail, indexes })
    }
}

impl Indexes {
    fn build(state: &State, history: &History) -> Self {
        let mut derived = Self {
            channels_by_name: state
                .channels
                .iter()
                .map(|(id, channel)| (folded(&channel.name), *id))
                .collect(),
            departed_users_by_position: state
                .forgotten
                .iter()
                .map(|(user, forgotten)| (forgotten.closing, *user))
                .collect(),
            ..Self::default()
        };
        derived.index_direct_conversations(history);
        let History::Legacy(legacy) = history else { return derived };
        for (_, conversation) in legacy.conversations.iter().filter(|(key, _)| key.participants().is_some()) {
            for record in conversation.records.iter().filter(|record| record.source == state.common.shard) {
                let dest = record.event.actor.map(|sender| home_shard(sender, state.shards));
                let last = derived.last_pending_copy.entry(dest.unwrap_or(record.source)).or_default();
                *last = record.at.max(*last);
            }
        }
        derived
    }
}
