//! Copying of direct messages between shards, which happens only below feature level 5.
//!
//! A direct message is stored in the recipient's home shard. If the sender has a different home shard, a copy
//! there completes the sender's history. Messages that were not copied are read from the recipient's shard.

use std::sync::Arc;

use chat_features::Feature;
use serde::{Deserialize, Serialize};

use crate::{
    channels::{
        ChannelShard,
        action::OriginalMessage,
        history::{ConversationKey, History, Record},
    },
    command::Target,
    event::{Event, EventKind},
    ids::{Lineage, Position, SessionId, ShardId, UserId, home_shard},
    outcome::Refusal,
};

/// Tracks the progress of copying direct messages from another shard, by identifying the latest copied
/// message. Cursors sort in message order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CopyCursor {
    pub lineage: Lineage,
    pub position: Position,
}

impl ChannelShard {
    /// Returns the cursor of the latest direct message that was copied from shard `source` to this shard.
    pub fn copy_cursor(&self, source: ShardId) -> CopyCursor {
        self.state.copy_cursors.get(&source).copied().unwrap_or_default()
    }

    /// Returns the shards to which this shard's direct messages are copied, including shards with no copies
    /// pending.
    pub fn copy_targets(&self) -> impl Iterator<Item = ShardId> + '_ {
        self.indexes.last_pending_copy.keys().copied()
    }

    /// Returns this shard's direct messages that must be copied to shard `dest`, oldest message first.
    ///
    /// Only messages after the cursor `after` are included. Get the cursor by calling [`Self::copy_cursor`]
    /// on `dest`. Messages that were removed from history are skipped.
    pub fn pending_copies(
        &self,
        dest: ShardId,
        after: CopyCursor,
    ) -> impl Iterator<Item = OriginalMessage<'_>> {
        let after = self.resolve_copy_cursor(after);
        // This is called often, and usually there is nothing to copy.
        let any = self.indexes.last_pending_copy.get(&dest).is_some_and(|last| *last > after);
        any.then(|| self.find_pending_copies(dest, after))
            .into_iter()
            .flatten()
            .filter_map(|event| self.original_message(event))
    }

    fn find_pending_copies(&self, dest: ShardId, after: Position) -> Vec<&Arc<Event>> {
        let mut due: Vec<&Arc<Event>> = match self.replay_buffer.since(after) {
            Ok(events) => events.filter(|event| self.needs_copy_to(dest, event)).collect(),
            Err(_) => self.find_pending_copies_in_history(dest, after),
        };
        due.sort_by_key(|event| event.position);
        due
    }

    /// Records that the direct message at position `at` must be copied to the shard that stores `sender`'s
    /// direct messages. Does nothing if that is this shard.
    pub(super) fn record_pending_copy(&mut self, sender: UserId, at: Position) {
        let dest = home_shard(sender, self.state.shards);
        if dest != self.shard() {
            self.indexes.last_pending_copy.insert(dest, at);
        }
    }

    /// Converts a copy cursor to a position in this shard's current log.
    ///
    /// If the log has since lost the entry at the cursor, for example in a restore from backup, returns the
    /// position at which the lost entries began.
    pub fn resolve_copy_cursor(&self, cursor: CopyCursor) -> Position {
        let ended = self
            .state
            .common
            .lineages
            .iter()
            .find(|(_, lineage)| **lineage > cursor.lineage)
            .map_or(cursor.position, |(position, _)| *position);
        cursor.position.min(ended)
    }

    fn needs_copy_to(&self, dest: ShardId, event: &Event) -> bool {
        let EventKind::Message { target: Target::User { user }, number, .. } = &event.kind else {
            return false;
        };
        *number > 0
            && event.actor.is_some_and(|sender| self.is_copied_to(dest, sender))
            && event
                .actor
                .is_some_and(|sender| self.history.last_number(ConversationKey::direct(sender, *user)) > 0)
    }

    fn is_copied_to(&self, dest: ShardId, sender: UserId) -> bool {
        dest != self.shard() && home_shard(sender, self.state.shards) == dest
    }

    /// Returns the direct messages after position `after` that must be copied to shard `dest`.
    ///
    /// Searches the stored history. Used when `after` is too old for the in-memory buffer of recent events.
    fn find_pending_copies_in_history(&self, dest: ShardId, after: Position) -> Vec<&Arc<Event>> {
        let History::Legacy(legacy) = &self.history else { return Vec::new() };
        legacy
            .conversations
            .iter()
            .filter(|(key, _)| matches!(key, ConversationKey::Direct(..)))
            .flat_map(|(_, conversation)| conversation.records.iter())
            .filter(|record| record.source == self.shard() && record.at > after)
            .map(|record| &record.event)
            .filter(|event| event.actor.is_some_and(|sender| self.is_copied_to(dest, sender)))
            .collect()
    }

    fn original_message<'a>(&self, event: &'a Event) -> Option<OriginalMessage<'a>> {
        let EventKind::Message { target: Target::User { user }, message, .. } = &event.kind else {
            return None;
        };
        Some(OriginalMessage {
            source: self.shard(),
            cursor: CopyCursor { lineage: self.lineage_at(event.position), position: event.position },
            sender: event.actor?,
            recipient: *user,
            time_ms: event.time_ms,
            message,
        })
    }

    /// Stores a copy of a direct message from another shard. Each message is copied once and in position
    /// order, regardless of which node proposes the copy.
    pub(super) fn apply_copy(&mut self, original: &OriginalMessage<'_>) -> Result<EventKind, Refusal> {
        let OriginalMessage { source, cursor, sender, recipient, .. } = *original;
        if source == self.shard() || home_shard(sender, self.state.shards) != self.shard() {
            return Err(Refusal::Malformed);
        }
        if cursor <= self.copy_cursor(source) || self.level().supports(Feature::AccountOwnership) {
            return Err(Refusal::NoChange);
        }
        self.state.copy_cursors.insert(source, cursor);
        // If the sender has left the room, the copy is not stored, but the cursor still advances.
        if self.stores_direct_messages_of(sender) {
            self.store_copy(original, recipient);
        }
        Ok(EventKind::Copied { source, position: cursor.position })
    }

    fn store_copy(&mut self, original: &OriginalMessage<'_>, recipient: UserId) {
        let at = self.state.common.next_position();
        let key = ConversationKey::direct(original.sender, recipient);
        let home = self.local_conversation_owners(original.sender, recipient);
        let number = self.history.last_number(key) + 1;
        let kind = EventKind::Message {
            target: Target::User { user: recipient },
            name: "".into(),
            message: Arc::clone(original.message),
            number,
            session: SessionId(0),
        };
        let event = Arc::new(Event {
            position: original.cursor.position,
            time_ms: original.time_ms,
            directory_position: Position(0),
            actor: Some(original.sender),
            kind,
        });
        self.add_to_history(key, Record { source: original.source, at, number, event }, home);
    }
}
