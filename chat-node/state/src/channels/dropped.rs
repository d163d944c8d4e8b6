//! Dropped channels, which can be restored until their grace period has passed.
//!
//! Dropping a channel ends its registration. The channel ends when it has no members, which is at once if it is
//! archived. A channel with messages then moves from the shard's channels to the table in this module, so no command can
//! reach it and its name is free. Its history stays under its ID, which no other channel gets.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    channels::{Archive, Authority, Channel, ChannelShard, MAX_ARCHIVED_CHANNELS, Registration},
    command::AccountId,
    deletions::{Deadline, Deletion},
    event::EventKind,
    ids::{ChannelId, channel_shard},
    names::{folded, is_valid_channel},
    outcome::Refusal,
    shared_map::SharedMap,
};

/// Maximum number of dropped channels per shard that can be restored. At this limit, no further channel can be dropped.
pub const MAX_DROPPED_CHANNELS: usize = 10_000;

/// The name that is shown as the archiver of a restored channel that was open when it was dropped.
const ARCHIVER_NAME: &str = "ChanServ";

pub(super) type DroppedChannels = SharedMap<ChannelId, Arc<DroppedChannel>>;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct DroppedChannel {
    registration: Registration,
    /// Whether a server operator dropped the channel in place of its founder, who then cannot restore it.
    is_by_server_operator: bool,
    /// The channel's archive, if the channel was archived or has ended.
    archive: Option<Archive>,
    /// `None` while the channel still exists as a temporary channel.
    deleted: Option<DeletedChannel>,
}

/// A dropped channel that has ended, and whose history is awaiting deletion.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeletedChannel {
    pub channel: Arc<Channel>,
    pub deadline: Deadline,
}

impl DroppedChannel {
    fn may_be_restored_by(&self, account: Option<&AccountId>, authority: Authority) -> bool {
        authority == Authority::ServerOperator
            || (!self.is_by_server_operator && account == Some(&self.registration.founder))
    }
}

impl ChannelShard {
    pub fn dropped_channel_count(&self) -> usize {
        self.tables.dropped.len()
    }

    pub fn deleted_channels(&self) -> impl Iterator<Item = &DeletedChannel> {
        self.tables.dropped.values().filter_map(|dropped| dropped.deleted.as_ref())
    }

    pub fn deleted_channel(&self, channel: ChannelId) -> Option<&DeletedChannel> {
        self.tables.dropped.get(&channel)?.deleted.as_ref()
    }

    /// Returns the newest dropped channel called `name` that the requester may restore, with its registration.
    pub fn find_restorable(
        &self,
        name: &str,
        account: Option<&AccountId>,
        authority: Authority,
    ) -> Option<(&Channel, &Registration)> {
        let permitted =
            self.tables.dropped.iter().filter(|(_, dropped)| dropped.may_be_restored_by(account, authority));
        permitted
            .filter_map(|(id, dropped)| {
                let deleted = dropped.deleted.as_ref().map(|deleted| &*deleted.channel);
                Some((deleted.or_else(|| self.channel(*id))?, &dropped.registration))
            })
            .filter(|(channel, _)| channel.name.eq_ignore_ascii_case(name))
            .max_by_key(|(channel, _)| channel.id)
    }

    /// Returns whether `name` is valid, belongs to this shard, and is not the name of a channel.
    pub fn is_name_available(&self, name: &str) -> bool {
        let folded = folded(name);
        is_valid_channel(name, usize::from(self.settings().limits.channel_length))
            && channel_shard(&folded, self.state.shards) == self.shard()
            && self.channel_by_name(&folded).is_none()
    }

    /// Saves the registration of a channel that is being dropped with `authority`.
    pub(super) fn record_drop(&mut self, channel: ChannelId, authority: Authority) -> Result<(), Refusal> {
        if self.dropped_channel_count() >= MAX_DROPPED_CHANNELS {
            return Err(Refusal::ListFull);
        }
        let dropped = DroppedChannel {
            registration: self.registration(channel).ok_or(Refusal::NoChange)?.clone(),
            is_by_server_operator: authority == Authority::ServerOperator,
            archive: self.archive(channel).cloned(),
            deleted: None,
        };
        self.tables.dropped.insert(channel, Arc::new(dropped));
        // The registration has suspended the deletion of a channel that was once declared. It must not resume now.
        self.tables.undeclared.remove(&channel);
        Ok(())
    }

    /// Returns the archive with which a channel that is ending can be restored, or `None` if the channel was not dropped.
    pub(super) fn archive_of_dropped(&mut self, channel: ChannelId) -> Option<Archive> {
        let archive = self.tables.dropped.get(&channel)?.archive.clone();
        Some(archive.unwrap_or_else(|| self.archive_channel_lists(channel, ARCHIVER_NAME)))
    }

    /// Starts the grace period of a dropped channel that has ended. A channel without messages is deleted at once.
    pub(super) fn schedule_deletion(&mut self, channel: Arc<Channel>, archive: Archive) {
        let id = channel.id;
        let deadline = self.state.common.new_deadline().filter(|_| self.history(id).bytes() > 0);
        if let Some(deadline) = deadline
            && let Some(dropped) = self.tables.dropped.get_mut(&id)
        {
            let dropped = Arc::make_mut(dropped);
            dropped.archive = Some(archive);
            dropped.deleted = Some(DeletedChannel { channel, deadline });
        } else {
            self.remove_channel_data(id);
        }
    }

    pub(super) fn restore_dropped(
        &mut self,
        id: ChannelId,
        by: &AccountId,
        name: &str,
        authority: Authority,
    ) -> Result<EventKind, Refusal> {
        let dropped = self.tables.dropped.get(&id).ok_or(Refusal::NoSuchChannel)?;
        if !dropped.may_be_restored_by(Some(by), authority) {
            return Err(Refusal::NotOperator);
        }
        let DroppedChannel { registration, archive, deleted, .. } = DroppedChannel::clone(dropped);
        let is_full = match archive {
            Some(_) => self.archived_channel_count() >= MAX_ARCHIVED_CHANNELS,
            None => self.is_at_registration_limit(),
        };
        if is_full {
            return Err(Refusal::ListFull);
        }
        if let Some(DeletedChannel { mut channel, .. }) = deleted {
            if !self.is_name_available(name) {
                return Err(Refusal::BadChannelName);
            }
            Arc::make_mut(&mut channel).name = name.into();
            self.state.channels.insert(id, channel);
            self.indexes.channels_by_name.insert(folded(name), id);
        }
        self.tables.dropped.remove(&id);
        self.tables.registry.register(id, registration);
        match archive {
            Some(archive) => self.tables.registry.archive(id, archive),
            None => self.tables.registry.keep(id),
        }
        Ok(EventKind::RegistrationChanged { channel: id })
    }

    /// Deletes the history of a dropped channel that has ended.
    pub(super) fn purge_deleted_channel(
        &mut self,
        channel: ChannelId,
        deletion: &Deletion,
    ) -> Result<EventKind, Refusal> {
        let deadline = self.deleted_channel(channel).map(|deleted| deleted.deadline);
        self.state.common.check_deletion(deletion, deadline)?;
        self.remove_channel_data(channel);
        // An administrator may have confirmed the deletion because the storage is full.
        if deletion.is_confirmed {
            self.mark_history_space_freed();
        }
        Ok(EventKind::DeletionsChanged)
    }

    pub(super) fn extend_deadlines_of_deleted_channels(&mut self, period_ms: u64) {
        self.update_deleted_channels(|deleted| deleted.deadline.extend(period_ms));
    }

    pub(super) fn update_deleted_channels(&mut self, update: impl Fn(&mut DeletedChannel)) {
        for id in self.deleted_channels().map(|deleted| deleted.channel.id).collect::<Vec<_>>() {
            let dropped = self.tables.dropped.get_mut(&id).map(Arc::make_mut);
            if let Some(deleted) = dropped.and_then(|dropped| dropped.deleted.as_mut()) {
                update(deleted);
            }
        }
    }
}
