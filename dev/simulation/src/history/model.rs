//! A reference model that stores each channel's message history as a plain list. It deliberately reimplements
//! the retention rules, so that it can check the real implementation.

use std::{collections::BTreeMap, sync::Arc};

use chat_state::{
    channels::ChannelShard,
    command::{ChannelCommand, Command, Target},
    event::{Event, EventKind},
    ids::{ChannelId, Index, PersonId, Position, ShardId},
};

/// The expected message history of every channel.
#[derive(Default)]
pub(crate) struct HistoryModel {
    /// Whether the model deletes messages according to the retention limits.
    ///
    /// If `false`, the model expects that no message ever expires, even after clock jumps or configuration
    /// changes.
    pub(crate) applies_limits: bool,
    channels: BTreeMap<ChannelId, Vec<StoredMessage>>,
    expired_before_ms: BTreeMap<ShardId, u64>,
    /// For each shard and author, the position of the latest event that erased the author's messages.
    erased_at: BTreeMap<(ShardId, PersonId), Position>,
}

pub(crate) struct StoredMessage {
    pub(crate) event: Arc<Event>,
    /// Index of the log entry that deleted the message, or `None` if the message still exists.
    pub(crate) deleted_at: Option<Index>,
    /// Whether the message has expired or was erased, so that its text must be removed from storage.
    pub(crate) must_be_purged: bool,
}

impl HistoryModel {
    pub(crate) fn new(applies_limits: bool) -> Self {
        Self { applies_limits, ..Self::default() }
    }

    /// Returns all messages that were ever stored in the channel, including deleted messages.
    pub(crate) fn channel_messages(&self, channel: ChannelId) -> &[StoredMessage] {
        self.channels.get(&channel).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn all_messages(&self) -> impl Iterator<Item = &StoredMessage> {
        self.channels.values().flatten()
    }

    pub(crate) fn is_deleted(&self, shard: ShardId, position: Position) -> bool {
        let mut all =
            self.channels.iter().filter(|(channel, _)| channel.shard == shard).flat_map(|(_, all)| all);
        all.any(|stored| stored.event.position == position && stored.deleted_at.is_some())
    }

    /// Returns whether `event` is a channel message or direct message whose author's messages were later
    /// erased.
    pub(crate) fn is_erased(&self, shard: ShardId, event: &Event) -> bool {
        event
            .author()
            .and_then(|author| self.erased_at.get(&(shard, author)))
            .is_some_and(|at| event.position < *at)
    }

    /// Deletes the messages that exceed the shard's retention limits. Called when the shard starts to apply a
    /// log entry.
    pub(crate) fn expire_messages(&mut self, shard: &ChannelShard) {
        if self.applies_limits {
            let before_ms = self.expired_before_ms.entry(shard.shard()).or_default();
            *before_ms =
                shard.expiry_time_ms().saturating_sub(shard.history_limits().max_age_ms).max(*before_ms);
            self.mark_deleted_messages(shard);
        }
    }

    pub(crate) fn record(&mut self, shard: &ChannelShard, command: &Command, event: &Arc<Event>) {
        match (&event.kind, command) {
            (EventKind::Message { target: Target::Channel { channel, .. }, number: 1.., .. }, _) => {
                let stored =
                    StoredMessage { event: Arc::clone(event), deleted_at: None, must_be_purged: false };
                self.channels.entry(*channel).or_default().push(stored);
            }
            (_, Command::Channel(ChannelCommand::Erase { users })) => {
                self.erased_at.extend(
                    users.iter().map(|user| ((shard.shard(), PersonId::Guest(*user)), event.position)),
                );
            }
            // Lower limits may have taken effect.
            (EventKind::DeletionsChanged, _) => self.expire_messages(shard),
            _ => {}
        }
        if self.applies_limits {
            self.mark_deleted_messages(shard);
        }
    }

    /// Marks the messages of channels that no longer exist as deleted. Must be called after `shard` has
    /// applied a log entry.
    pub(crate) fn on_entry_applied(&mut self, shard: &ChannelShard) {
        let has_ended =
            |channel: &ChannelId| channel.shard == shard.shard() && shard.channel(*channel).is_none();
        for stored in
            self.channels.iter_mut().filter(|(channel, _)| has_ended(channel)).flat_map(|(_, all)| all)
        {
            stored.deleted_at.get_or_insert(shard.index());
        }
    }

    fn mark_deleted_messages(&mut self, shard: &ChannelShard) {
        let (id, mut channels) = (shard.shard(), std::mem::take(&mut self.channels));
        let before_ms = self.expired_before_ms.get(&id).copied().unwrap_or(0);
        for (_, all) in channels.iter_mut().filter(|(channel, _)| channel.shard == id) {
            let surplus = all.len().saturating_sub(shard.history_limits().max_messages as usize);
            for (nth, stored) in all.iter_mut().enumerate().filter(|(_, stored)| !stored.must_be_purged) {
                stored.must_be_purged = stored.event.time_ms < before_ms || self.is_erased(id, &stored.event);
                if stored.must_be_purged || nth < surplus {
                    stored.deleted_at.get_or_insert(shard.index());
                }
            }
        }
        self.channels = channels;
    }
}
