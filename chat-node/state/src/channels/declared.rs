//! Declared channels, which are defined in the room's settings and exist even without members.
//!
//! A channel that is removed from the settings keeps its members and modes for the grace period. A user who
//! joins during that time gets no rank and cannot read the earlier history.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{
    channels::{
        Channel, ChannelShard,
        history::{ConversationKey, ConversationPart},
    },
    deletions::{Deadline, Deletion},
    event::EventKind,
    ids::{ChannelId, Position, UserId, channel_shard},
    names::{folded, is_valid_channel, truncate},
    outcome::Refusal,
};

pub(super) type UndeclaredChannels = BTreeMap<ChannelId, UndeclaredChannel>;

/// A channel that was removed from the room's settings and is awaiting deletion.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct UndeclaredChannel {
    deadline: Deadline,
    /// The log position of the settings change that removed the channel.
    removed_at: Position,
    /// The sequence number of the channel's latest message when the channel was removed from the settings.
    last_number: u64,
    /// The channel's last topic in the settings. If the channel is added back with the same topic, the topic
    /// is not applied again, so one that an operator has set is preserved.
    topic: String,
}

impl ChannelShard {
    /// Applies the channel list in the room's settings: creates or updates the listed channels, and schedules
    /// the deletion of channels that were removed from the list. A listed channel that is archived is reopened.
    pub(super) fn sync_declared_channels(&mut self) -> EventKind {
        let settings = Arc::clone(&self.state.common.settings);
        let limits = settings.limits;
        let mut wanted: BTreeMap<String, (&str, &str)> = BTreeMap::new();
        for channel in &settings.channels {
            let name = folded(&channel.name);
            let ours = channel_shard(&name, self.state.shards) == self.shard();
            if ours && is_valid_channel(&channel.name, usize::from(limits.channel_length)) {
                wanted.entry(name).or_insert((&channel.name, &channel.topic));
            }
        }
        self.undeclare_all_but(&wanted);
        let mut topics = Vec::new();
        let mut created = 0;
        for (folded, (name, topic)) in wanted {
            let id = self.indexes.channels_by_name.get(&folded).copied().unwrap_or_else(|| {
                created += 1;
                self.create_channel(name, folded, created)
            });
            self.restore_from_archive(id);
            self.tables.dropped.remove(&id);
            self.tables.temporary_by_choice.remove(&id);
            if let Some(undeclared) = self.tables.undeclared.remove(&id) {
                self.channel_mut(id).declared_topic = Some(undeclared.topic);
            }
            let topic = truncate(topic, limits.topic_length);
            let at_ms = self.state.common.time_ms;
            if self.channel_mut(id).declare_topic(topic, at_ms) {
                topics.push((id, topic.to_owned()));
            }
        }
        EventKind::Settings { revision: settings.revision, topics }
    }

    fn undeclare_all_but(&mut self, wanted: &BTreeMap<String, (&str, &str)>) {
        let gone: Vec<ChannelId> = self
            .channels()
            .filter(|channel| {
                channel.declared_topic.is_some() && !wanted.contains_key(&folded(&channel.name))
            })
            .map(|channel| channel.id)
            .collect();
        for channel in gone {
            let deadline = self.state.common.new_deadline().filter(|_| self.has_members_or_content(channel));
            let topic = self.channel_mut(channel).declared_topic.take().unwrap_or_default();
            let removed_at = self.state.common.next_position();
            let last_number = self.history.last_number(ConversationKey::Channel(channel));
            if let Some(deadline) = deadline {
                self.tables
                    .undeclared
                    .insert(channel, UndeclaredChannel { deadline, removed_at, last_number, topic });
            }
            self.remove_channel_if_unused(channel);
        }
    }

    /// Returns whether a channel has members, history, a topic set by a user, or entries in its ban,
    /// exception or invite lists.
    pub(super) fn has_members_or_content(&self, id: ChannelId) -> bool {
        let is_used = |channel: &Channel| {
            !channel.members.is_empty()
                || channel.topic.as_ref().is_some_and(|topic| !topic.by.is_empty())
                || [&channel.bans, &channel.exceptions, &channel.invitations]
                    .iter()
                    .any(|list| !list.is_empty())
        };
        self.channel(id).is_some_and(is_used) || self.history(id).bytes() > 0
    }

    /// Returns the channels that were removed from the room's settings, each with its deletion deadline.
    ///
    /// The result includes channels that are registered with ChanServ, although their data is not deleted.
    pub fn undeclared_channels(&self) -> impl Iterator<Item = (&Channel, Deadline)> {
        self.tables.undeclared.iter().filter_map(|(id, found)| Some((self.channel(*id)?, found.deadline)))
    }

    /// Returns the position before which the channel's messages are scheduled for deletion, or `None` if no
    /// deletion is pending.
    fn pending_deletion_before(&self, channel: ChannelId) -> Option<Position> {
        self.tables
            .undeclared
            .get(&channel)
            .filter(|_| self.registration(channel).is_none())
            .map(|found| found.removed_at)
    }

    /// Returns whether a channel has no members and is awaiting deletion after its removal from the room's
    /// settings.
    pub fn is_empty_and_awaiting_deletion(&self, channel: &Channel) -> bool {
        channel.members.is_empty() && self.pending_deletion_before(channel.id).is_some()
    }

    /// Returns the part of the channel's history that `user` may read, or `None` if the user is not a member.
    pub fn history_for(&self, channel: ChannelId, user: UserId) -> Option<ConversationPart<'_>> {
        let joined = self.channel(channel)?.member(user)?.joined;
        let since = self.pending_deletion_before(channel).filter(|at| joined > *at);
        Some(self.history(channel).since(since.unwrap_or_default()))
    }

    /// Returns the part of the channel's history that a user could read after joining it now.
    pub fn history_for_new_member(&self, channel: ChannelId) -> ConversationPart<'_> {
        self.history(channel).since(self.pending_deletion_before(channel).unwrap_or_default())
    }

    /// Deletes the history of a channel that was removed from the room's settings. Messages sent after the
    /// removal are kept, and the channel becomes an ordinary channel. It is adopted if it has such messages and
    /// accounts belong to it.
    pub(super) fn delete_undeclared(
        &mut self,
        channel: ChannelId,
        deletion: &Deletion,
    ) -> Result<EventKind, Refusal> {
        let deadline = self.tables.undeclared.get(&channel).map(|found| found.deadline);
        self.state.common.check_deletion(deletion, deadline)?;
        let is_pending = self.pending_deletion_before(channel).is_some();
        if let Some(undeclared) = self.tables.undeclared.remove(&channel).filter(|_| is_pending) {
            self.delete_history(channel, undeclared.removed_at, undeclared.last_number);
            if self.history(channel).bytes() > 0 {
                self.adopt_if_listed(channel);
            }
        }
        self.remove_channel_if_unused(channel);
        Ok(EventKind::DeletionsChanged)
    }

    pub(super) fn extend_deadlines(&mut self, period_ms: u64) {
        for undeclared in self.tables.undeclared.values_mut() {
            undeclared.deadline.extend(period_ms);
        }
    }
}

impl Channel {
    /// Applies the topic that the room's settings declare for this channel. Returns whether the topic was
    /// set.
    ///
    /// The topic is set only when the declared text is new or has changed, so operators can override it in
    /// the meantime. An initially empty text is ignored.
    fn declare_topic(&mut self, topic: &str, at_ms: u64) -> bool {
        let first = self.declared_topic.is_none();
        if self.declared_topic.as_deref() == Some(topic) {
            return false;
        }
        self.declared_topic = Some(topic.to_owned());
        if first && topic.is_empty() {
            return false;
        }
        self.set_topic(topic, &Arc::from(""), at_ms);
        true
    }
}
