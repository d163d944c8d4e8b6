//! Registered channels, which persist without members and assign ranks to accounts.
//!
//! An ordinary registration ends when the founder's account is deleted. The registration of a *kept* channel
//! lasts until the founder or a server operator drops it.

use serde::{Deserialize, Serialize};

use crate::{
    channels::{AccessList, Authority, ChannelShard},
    command::{AccountId, MemberRank},
    directory::Directory,
    event::EventKind,
    ids::{ChannelId, Position, UserId},
    outcome::Refusal,
};

/// Maximum number of registered channels per shard, not counting archived channels.
pub const MAX_REGISTERED_CHANNELS: usize = 10_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    pub founder: AccountId,
    pub registered_at_ms: u64,
    /// Log position of the directory shard, which stores accounts, at which the founder's account is known to
    /// have existed.
    ///
    /// A node that has not reached this position must not conclude that the account was deleted.
    founder_seen: Position,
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

    /// Returns the registered channels that are not kept, and whose founder's account has been deleted.
    pub fn abandoned_channels<'a>(
        &'a self,
        directory: &'a Directory,
    ) -> impl Iterator<Item = ChannelId> + 'a {
        let is_abandoned = move |found: &Registration| {
            directory.position() >= found.founder_seen && !directory.is_account_retained(&found.founder)
        };
        self.registrations()
            .filter(move |(channel, found)| !self.is_kept(*channel) && is_abandoned(found))
            .map(|(channel, _)| channel)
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
        if is_founder && self.channel(channel).is_some_and(|found| found.declared_topic.is_none()) {
            self.tables.right_sources.make_founder_independent(channel);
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
