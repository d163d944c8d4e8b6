//! The tables of registered, kept and archived channels, and of access lists.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    channels::{AccessList, Archive, Registration},
    command::{AccountId, MemberRank},
    ids::{AccountNumber, ChannelId, PersonId, UserId},
    shared_map::SharedMap,
    snapshot::RestoreError,
};

type Registrations = BTreeMap<ChannelId, Arc<Registration>>;
type AccessLists = BTreeMap<ChannelId, Arc<AccessList>>;
type Archives = SharedMap<ChannelId, Arc<Archive>>;

/// The registered channels of a shard. Ensures that every archived channel is kept, and that every kept channel is
/// registered. The callers check permissions.
#[derive(Clone, Debug, Default)]
pub(super) struct Registry {
    registrations: Registrations,
    /// The channels whose registration outlives the founder's account.
    kept: BTreeSet<ChannelId>,
    archives: Archives,
    /// The non-empty access lists of channels without a registration. These channels are or were declared.
    unregistered_lists: AccessLists,
    /// The archives that list each guest as a former member. Derived from `archives`, and not stored.
    archives_by_guest: SharedMap<(UserId, ChannelId)>,
}

impl Registry {
    /// Rebuilds the registry from the tables of a snapshot.
    pub(super) fn restore(
        registrations: Registrations,
        kept: BTreeSet<ChannelId>,
        archives: Archives,
        unregistered_lists: AccessLists,
    ) -> Result<Self, RestoreError> {
        let is_consistent = kept.iter().all(|channel| registrations.contains_key(channel))
            && archives.keys().all(|channel| kept.contains(channel));
        if !is_consistent {
            return Err(RestoreError::Inconsistent("a kept or archived channel is not registered"));
        }
        let guests =
            archives.iter().flat_map(|(channel, archive)| archive.guests().map(|guest| (guest, *channel)));
        let archives_by_guest = guests.map(|key| (key, ())).collect();
        Ok(Self { registrations, kept, archives, unregistered_lists, archives_by_guest })
    }

    pub(super) fn registrations(&self) -> &Registrations {
        &self.registrations
    }

    pub(super) fn kept(&self) -> &BTreeSet<ChannelId> {
        &self.kept
    }

    pub(super) fn archives(&self) -> &Archives {
        &self.archives
    }

    pub(super) fn unregistered_lists(&self) -> &AccessLists {
        &self.unregistered_lists
    }

    pub(super) fn access_list(&self, channel: ChannelId) -> Option<&AccessList> {
        match self.registrations.get(&channel) {
            Some(registration) => Some(&registration.access),
            None => self.unregistered_lists.get(&channel).map(|list| &**list),
        }
    }

    /// Sets the account's entry in the access list, or removes the entry if `rank` is `None`.
    pub(super) fn set_access(&mut self, channel: ChannelId, account: &AccountId, rank: Option<MemberRank>) {
        if let Some(registration) = self.registration_mut(channel) {
            return registration.access.set(account, rank);
        }
        let list = Arc::make_mut(self.unregistered_lists.entry(channel).or_default());
        list.set(account, rank);
        if list.is_empty() {
            self.unregistered_lists.remove(&channel);
        }
    }

    /// Returns the number of registered channels that are not archived.
    pub(super) fn open_count(&self) -> usize {
        self.registrations.len() - self.archives.len()
    }

    /// Registers a channel. The registration takes over the channel's existing access list.
    pub(super) fn register(&mut self, channel: ChannelId, mut registration: Registration) {
        if let Some(list) = self.unregistered_lists.remove(&channel) {
            registration.access = Arc::unwrap_or_clone(list);
            registration.access.set(&registration.founder, None);
        }
        self.registrations.insert(channel, Arc::new(registration));
    }

    pub(super) fn registration_mut(&mut self, channel: ChannelId) -> Option<&mut Registration> {
        self.registrations.get_mut(&channel).map(Arc::make_mut)
    }

    /// Marks a channel as kept. Panics if the channel is not registered.
    pub(super) fn keep(&mut self, channel: ChannelId) {
        assert!(self.registrations.contains_key(&channel), "only a registered channel can be kept");
        self.kept.insert(channel);
    }

    /// Marks a channel as kept and archived. Panics if the channel is not registered.
    pub(super) fn archive(&mut self, channel: ChannelId, archive: Archive) {
        self.keep(channel);
        self.archives_by_guest.extend(archive.guests().map(|guest| ((guest, channel), ())));
        self.archives.insert(channel, Arc::new(archive));
    }

    /// Removes and returns the archive of a channel, which stays kept.
    pub(super) fn reopen(&mut self, channel: ChannelId) -> Option<Arc<Archive>> {
        let archive = self.archives.remove(&channel)?;
        for guest in archive.guests() {
            self.archives_by_guest.remove(&(guest, channel));
        }
        Some(archive)
    }

    /// Removes a channel from all tables.
    pub(super) fn remove(&mut self, channel: ChannelId) {
        self.reopen(channel);
        self.kept.remove(&channel);
        self.registrations.remove(&channel);
        self.unregistered_lists.remove(&channel);
    }

    /// Removes a guest from the former members of all archives. If the guest has signed in, the account `heir` takes
    /// over the guest's entries.
    pub(super) fn remove_former_guest(&mut self, guest: UserId, heir: Option<AccountNumber>) {
        let keys = self.archives_by_guest.keys_from(move |(other, _)| *other < guest);
        for key @ (_, channel) in keys.take_while(|(other, _)| *other == guest).copied().collect::<Vec<_>>() {
            self.archives_by_guest.remove(&key);
            let archive = self.archives.get_mut(&channel).expect("the index lists only archives");
            Arc::make_mut(archive).remove_former_member(PersonId::Guest(guest), heir);
        }
    }

    /// Removes a deleted account from the former members of `channel`.
    pub(super) fn remove_former_account(&mut self, channel: ChannelId, account: AccountNumber) {
        let person = PersonId::Account(account);
        // Checking first avoids copying an archive that a snapshot shares.
        if self.archives.get(&channel).is_some_and(|archive| archive.has_former_member(person))
            && let Some(archive) = self.archives.get_mut(&channel)
        {
            Arc::make_mut(archive).remove_former_member(person, None);
        }
    }
}
