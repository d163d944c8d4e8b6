//! Registered channels, which persist without members and assign ranks to accounts.
//!
//! The registration of a *kept* channel lasts until the founder or a server operator drops it. With
//! `Feature::ChannelAdoption`, every registered channel is kept. Below that level, a node of an earlier release ends the
//! other registrations when their founder's account is deleted.

use chat_features::Feature;
use serde::{Deserialize, Serialize};

use crate::{
    channels::{AccessList, Authority, ChannelShard},
    command::{AccountId, ChannelFlag, MemberRank},
    directory::Directory,
    event::EventKind,
    ids::{ChannelId, Position, UserId},
    outcome::Refusal,
};

/// Maximum number of registered channels per shard, not counting archived channels.
pub const MAX_REGISTERED_CHANNELS: usize = 10_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    /// The founder's account, which may have been deleted. An adopted channel may
    /// [have none yet](Self::awaits_founder).
    pub founder: AccountId,
    pub registered_at_ms: u64,
    /// Log position of the directory shard, which stores accounts, at which the founder's account is known to
    /// have existed.
    ///
    /// A node that has not reached this position must not conclude that the account was deleted.
    pub(super) founder_seen: Position,
    pub(super) access: AccessList,
}

impl Registration {
    /// Returns the rank that the account is entitled to in this channel, if any.
    pub fn rank_of(&self, account: &AccountId) -> Option<MemberRank> {
        if self.founder == *account {
            return Some(MemberRank::Founder);
        }
        self.access.rank_of(account)
    }

    /// Returns whether the founder's account has been deleted, or the channel has never had a founder.
    pub fn is_orphaned(&self, directory: &Directory) -> bool {
        directory.position() >= self.founder_seen && !directory.is_account_retained(&self.founder)
    }
}

impl ChannelShard {
    pub fn registration(&self, channel: ChannelId) -> Option<&Registration> {
        self.tables.registry.registrations().get(&channel).map(|registration| &**registration)
    }

    pub fn registrations(&self) -> impl ExactSizeIterator<Item = (ChannelId, &Registration)> {
        self.tables.registry.registrations().iter().map(|(channel, registration)| (*channel, &**registration))
    }

    /// Returns whether the shard has [`MAX_REGISTERED_CHANNELS`] registered channels that are not archived.
    pub fn is_at_registration_limit(&self) -> bool {
        self.tables.registry.open_count() >= MAX_REGISTERED_CHANNELS
    }

    /// Returns whether the channel has a registration that outlives the founder's account.
    pub fn is_kept(&self, channel: ChannelId) -> bool {
        self.tables.registry.kept().contains(&channel)
    }

    /// Returns whether nothing but the name is lost if a registered channel is deleted: it has no members, messages,
    /// topic, restrictions or access list, and is in the channel list of at most one account.
    pub fn is_unused_registration(&self, id: ChannelId) -> bool {
        let Some((channel, registration)) = self.channel(id).zip(self.registration(id)) else { return false };
        let has_settings =
            channel.restricts_joins() || channel.has(ChannelFlag::Secret) || !registration.access.is_empty();
        let is_managed = channel.declared_topic.is_some() || self.tables.undeclared.contains_key(&id);
        let is_shared =
            self.accounts_of_channel(id).nth(1).is_some() || self.is_retained_for_absent_member(id);
        !(has_settings || is_managed || is_shared || self.is_archived(id) || self.has_members_or_content(id))
    }

    pub(super) fn register(
        &mut self,
        user: UserId,
        channel: ChannelId,
        founder: &AccountId,
        founder_seen: Position,
        authority: Authority,
    ) -> Result<EventKind, Refusal> {
        let found = self.require_channel(channel)?;
        found.require_operator(user, authority)?;
        if found.declared_topic.is_some() || self.registration(channel).is_some() {
            return Err(Refusal::NoChange);
        }
        if self.is_at_registration_limit() {
            return Err(Refusal::ListFull);
        }
        self.insert_registration(channel, founder, founder_seen);
        Ok(EventKind::RegistrationChanged { channel })
    }

    pub(super) fn insert_registration(
        &mut self,
        channel: ChannelId,
        founder: &AccountId,
        founder_seen: Position,
    ) {
        let registration = Registration {
            founder: founder.clone(),
            registered_at_ms: self.time_ms(),
            founder_seen,
            access: AccessList::default(),
        };
        self.tables.registry.register(channel, registration);
        if self.level().supports(Feature::ChannelAdoption) {
            self.tables.registry.keep(channel);
        }
        self.tables.dropped.remove(&channel);
        self.tables.temporary_by_choice.remove(&channel);
    }

    /// Marks a channel as kept, and registers it first if necessary.
    pub(super) fn keep(
        &mut self,
        user: UserId,
        channel: ChannelId,
        founder: &AccountId,
        founder_seen: Position,
        authority: Authority,
    ) -> Result<EventKind, Refusal> {
        if let Some(registration) = self.registration(channel) {
            registration.check_founder(founder, authority)?;
        } else {
            self.register(user, channel, founder, founder_seen, authority)?;
        }
        self.tables.registry.keep(channel);
        Ok(EventKind::RegistrationChanged { channel })
    }

    /// Makes `to` the founder of a registered channel.
    ///
    /// The channel becomes kept. Otherwise, an `UnregisterOrphaned` command for the previous founder that is
    /// still in flight would end the new founder's registration.
    pub(super) fn transfer(
        &mut self,
        channel: ChannelId,
        by: &AccountId,
        to: &AccountId,
        authority: Authority,
    ) -> Result<EventKind, Refusal> {
        let registration = self.tables.registry.registration_mut(channel).ok_or(Refusal::NoChange)?;
        registration.check_founder(by, authority)?;
        registration.founder = to.clone();
        registration.access.set(to, None);
        self.tables.registry.keep(channel);
        Ok(EventKind::RegistrationChanged { channel })
    }

    pub(super) fn unregister(
        &mut self,
        (user, by): (UserId, &AccountId),
        channel: ChannelId,
        authority: Authority,
    ) -> Result<EventKind, Refusal> {
        self.registration(channel).ok_or(Refusal::NoChange)?.check_founder(by, authority)?;
        // A founder who makes the channel temporary stays in charge of it, and can register it again. A server operator
        // acts in the founder's name, so `by` does not show whether the user is the founder.
        let is_founder = authority == Authority::Member
            || self.tables.right_sources.get(channel, user).account_rank == Some(MemberRank::Founder);
        if self.channel(channel).is_some_and(|found| found.declared_topic.is_none()) {
            if self.level().supports(Feature::RestorableChannels) {
                self.record_drop(channel, if is_founder { Authority::Member } else { authority })?;
            }
            if is_founder {
                self.tables.right_sources.make_founder_independent(channel);
            }
        }
        self.remove_registration(channel)
    }

    /// Deletes a registered channel if it [is unused](Self::is_unused_registration).
    pub(super) fn remove_unused_registration(&mut self, channel: ChannelId) -> Result<EventKind, Refusal> {
        if !self.is_unused_registration(channel) {
            return Err(Refusal::NoChange);
        }
        // Otherwise, the account's clients would create the channel again.
        for account in self.accounts_of_channel(channel).collect::<Vec<_>>() {
            self.remove_account_channel(account, channel);
        }
        self.remove_registration(channel)
    }

    /// Ends the registration of a channel whose founder's account has been deleted, unless the channel is kept.
    pub(super) fn unregister_orphaned(&mut self, channel: ChannelId) -> Result<EventKind, Refusal> {
        if self.is_kept(channel) { Err(Refusal::NoChange) } else { self.remove_registration(channel) }
    }

    fn remove_registration(&mut self, channel: ChannelId) -> Result<EventKind, Refusal> {
        self.registration(channel).ok_or(Refusal::NoChange)?;
        if self.is_archived(channel) {
            // A channel that was once declared would otherwise stay, and be open again until its grace period ends.
            self.tables.undeclared.remove(&channel);
        }
        self.tables.registry.remove(channel);
        self.remove_channel_if_unused(channel);
        Ok(EventKind::RegistrationChanged { channel })
    }
}

impl Registration {
    fn check_founder(&self, by: &AccountId, authority: Authority) -> Result<(), Refusal> {
        let is_allowed = self.founder == *by || authority == Authority::ServerOperator;
        if is_allowed { Ok(()) } else { Err(Refusal::NotOperator) }
    }
}
