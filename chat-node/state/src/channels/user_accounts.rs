//! Tracks the accounts of a shard's users, and handles account deletion.
//!
//! Messages and permissions refer to a [`PersonId`]. A guest who signs in keeps the data that was stored
//! under the guest's user ID, so the shard records which account that former guest belongs to. Other users
//! leave no such record.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use chat_features::Feature;
use chat_protocol::name::nick_of;
use serde::{Deserialize, Serialize};

use crate::{
    channels::{ChannelShard, MAX_TIMESTAMP_LEAD_MS, account_channels::JoinExemptions},
    command::DeletedAccount,
    event::EventKind,
    ids::{AccountNumber, ChannelId, PersonId, UserId},
    outcome::Refusal,
    shared_map::SharedMap,
};

/// How long a shard remembers that an account was deleted. This outlasts any in-flight command that still
/// refers to the account.
const DELETED_ACCOUNT_RETENTION_MS: u64 = 86_400_000;

/// A shard's mapping from users to accounts, and its list of recently deleted accounts.
///
/// Stored only once the feature level supports [`Feature::AccountOwnership`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct UserAccounts {
    /// The account that each user is signed in to, as far as this shard has been told.
    pub(super) accounts: SharedMap<UserId, AccountNumber>,
    /// For each member who joined a channel without an invitation (`+i`) or without the key (`+k`), which of
    /// those two checks the member satisfied.
    ///
    /// Members who satisfied both checks have no entry.
    pub(super) exemptions_at_join: SharedMap<(UserId, ChannelId), JoinExemptions>,
    /// Current users who may have sent messages without being signed in to an account.
    pub(super) wrote_as_guest: SharedMap<UserId>,
    /// Users who chatted as guests, then signed in, and have since quit.
    ///
    /// Each value holds the account that the user signed in to, and an upper bound on the timestamps of the
    /// user's guest messages.
    former_guests: BTreeMap<UserId, (AccountNumber, u64)>,
    former_guests_by_account: BTreeSet<(AccountNumber, UserId)>,
    /// The last nick of each guest who has left the room. An entry is retained while the guest has direct
    /// conversations.
    pub(super) last_nicks: SharedMap<UserId, Arc<str>>,
    /// Recently deleted accounts.
    deleted_accounts: BTreeMap<AccountNumber, AccountDeletion>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct AccountDeletion {
    at_ms: u64,
    is_erased: bool,
}

impl ChannelShard {
    /// Migrates the state to the feature level that introduces account numbers. Older messages and
    /// invitations refer only to user IDs.
    pub(super) fn migrate_to_account_numbers(&mut self) {
        self.tables.user_accounts.wrote_as_guest =
            self.state.participants.keys().map(|user| (*user, ())).collect();
        self.migrate_legacy_invitations();
    }

    /// Returns the account that `user` is signed in to, or `None` if this shard has not been told of one.
    pub fn known_account_of(&self, user: UserId) -> Option<AccountNumber> {
        self.tables.user_accounts.accounts.get(&user).copied()
    }

    /// Returns the account of a user who chatted as a guest, then signed in, and has since quit.
    pub fn account_of_former_guest(&self, user: UserId) -> Option<AccountNumber> {
        self.tables.user_accounts.former_guests.get(&user).map(|(account, _)| *account)
    }

    /// Returns the users who chatted in this shard as guests, then signed in to `account`, and have since
    /// quit.
    pub fn former_guests_of(&self, account: AccountNumber) -> impl Iterator<Item = UserId> + '_ {
        let all = (account, UserId(0))..=(account, UserId(u64::MAX));
        self.tables.user_accounts.former_guests_by_account.range(all).map(|(_, user)| *user)
    }

    /// Returns whether this shard may have messages that `user` sent or received as a guest.
    pub fn has_guest_messages(&self, user: UserId) -> bool {
        self.tables.user_accounts.wrote_as_guest.contains_key(&user)
            || self.has_direct_conversations(PersonId::Guest(user))
    }

    pub fn last_nick_of(&self, guest: UserId) -> Option<&str> {
        self.tables.user_accounts.last_nicks.get(&guest).map(|nick| &**nick)
    }

    pub fn is_account_deleted(&self, account: AccountNumber) -> bool {
        self.tables.user_accounts.deleted_accounts.contains_key(&account)
    }

    pub(super) fn is_account_erased(&self, account: AccountNumber) -> bool {
        self.tables.user_accounts.deleted_accounts.get(&account).is_some_and(|end| end.is_erased)
    }

    /// Forgets the account that a joining guest was once signed in to, if the guest is in no channel of this shard.
    ///
    /// An account that loses its name to a managed account is deleted only after the grace period. Until then, only
    /// `sync_member` unlinks its users, and it runs only for channel members. If the link remained, `sync_member` would
    /// find it after the join, check the join restrictions again and kick the guest, whose invitation is used up by then.
    pub(super) fn forget_stale_account_of_guest(&mut self, user: UserId) {
        let has_stale_link = self.known_account_of(user).is_some();
        if has_stale_link
            && self.level().supports(Feature::AccountRanks)
            && self.channels_of(user).next().is_none()
        {
            self.tables.user_accounts.accounts.remove(&user);
        }
    }

    /// Records that `user` is signed in to `account`. Adds the user's current channels to the account's
    /// channel list.
    pub(super) fn link_user_to_account(
        &mut self,
        user: UserId,
        account: AccountNumber,
    ) -> Result<EventKind, Refusal> {
        let is_new = self.known_account_of(user) != Some(account);
        if !is_new || self.is_account_deleted(account) || !self.state.participants.contains_key(&user) {
            return Err(Refusal::NoChange);
        }
        if self.tables.user_accounts.accounts.insert(user, account).is_some() {
            // The previous account was deleted, and this shard has not been notified yet.
            self.require_readmission(user);
        }
        self.tables.registry.remove_former_guest(user, Some(account));
        for channel in self.channels_of(user).collect::<Vec<_>>() {
            self.copy_membership_to_account(account, user, channel);
        }
        Ok(EventKind::Noted)
    }

    /// Transfers the channels and messages of a user who is quitting to the user's account. Must be called
    /// before the user is removed from the shard.
    pub(super) fn transfer_to_account(&mut self, user: UserId, account: AccountNumber) {
        if self.state.forgotten.contains_key(&user) || self.is_account_deleted(account) {
            return;
        }
        self.retain_direct_conversations(user);
        let _ = self.link_user_to_account(user, account);
        // Another user of the same account may have parted, which removed the channel from the account's
        // list.
        for channel in self.channels_of(user).collect::<Vec<_>>() {
            if !self.has_account_channel(account, channel) {
                self.copy_membership_to_account(account, user, channel);
            }
        }
        if self.has_guest_messages(user) {
            self.tables
                .user_accounts
                .former_guests
                .insert(user, (account, self.time_ms().saturating_add(MAX_TIMESTAMP_LEAD_MS)));
            self.tables.user_accounts.former_guests_by_account.insert((account, user));
        }
    }

    /// Removes the account mapping of a user who has quit.
    ///
    /// If the user has direct conversations as a guest, saves the nick from `prefix` (`nick!user@host`) for
    /// those conversations.
    pub(super) fn unlink_departed_user(&mut self, user: UserId, prefix: &str) {
        self.tables.user_accounts.accounts.remove(&user);
        self.tables.user_accounts.wrote_as_guest.remove(&user);
        if self.level().supports(Feature::AccountOwnership)
            && self.has_direct_conversations(PersonId::Guest(user))
        {
            self.tables.user_accounts.last_nicks.insert(user, nick_of(prefix).into());
        }
    }

    /// Removes the `former_guests` entries of users whose messages are all older than `oldest_allowed_ms`.
    ///
    /// Entries are checked in order of user ID, and removal stops at the first entry that has not expired.
    pub(super) fn expire_former_guests(&mut self, oldest_allowed_ms: u64) {
        while let Some(visit) = self
            .tables
            .user_accounts
            .former_guests
            .first_entry()
            .filter(|visit| visit.get().1 < oldest_allowed_ms)
        {
            let (user, (account, _)) = visit.remove_entry();
            self.tables.user_accounts.former_guests_by_account.remove(&(account, user));
        }
    }

    pub(super) fn delete_account(
        &mut self,
        account: AccountNumber,
        ended: &DeletedAccount,
    ) -> Result<EventKind, Refusal> {
        if self.is_account_deleted(account) {
            return Err(Refusal::NoChange);
        }
        let at_ms = self.expiry_time_ms();
        self.tables
            .user_accounts
            .deleted_accounts
            .retain(|_, end| at_ms.saturating_sub(end.at_ms) < DELETED_ACCOUNT_RETENTION_MS);
        self.tables
            .user_accounts
            .deleted_accounts
            .insert(account, AccountDeletion { at_ms, is_erased: ended.users_to_erase.is_some() });
        let signed_in = self.tables.user_accounts.accounts.iter().filter(|(_, of)| **of == account);
        for user in signed_in.map(|(user, _)| *user).collect::<Vec<_>>() {
            self.tables.user_accounts.accounts.remove(&user);
            self.require_readmission(user);
        }
        self.revoke_account_access(account, ended);
        let Some(users) = &ended.users_to_erase else { return Ok(EventKind::Noted) };
        let users = users.iter().copied().chain(self.former_guests_of(account)).collect();
        Ok(self.erase_account(account, &users, &ended.nicks))
    }
}
