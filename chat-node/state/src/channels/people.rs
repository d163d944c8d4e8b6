//! Tracks the accounts of a shard's users, and handles account deletion.
//!
//! Messages and permissions refer to a [`PersonId`]. A guest who signs in keeps the data that was stored
//! under the guest's user ID, so the shard records which account that former guest belongs to. Other users
//! leave no such record.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use chat_protocol::name::nick_of;
use serde::{Deserialize, Serialize};

use crate::{
    channels::{ChannelShard, MAX_LEAD_MS, standings::Passes},
    command::EndedAccount,
    event::EventKind,
    ids::{AccountNumber, ChannelId, PersonId, UserId},
    outcome::Refusal,
};

/// How long a shard remembers a deleted account. This is longer than any proposal that refers to the account
/// can be in flight.
const END_IS_REMEMBERED_MS: u64 = 86_400_000;

/// A shard's mapping from users to accounts, and its list of recently deleted accounts. Stored from feature
/// level [`AccountNumber::SINCE`] on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct People {
    /// The account of each user, for the users whose account a command has reported to this shard.
    pub(super) accounts: BTreeMap<UserId, AccountNumber>,
    /// The `+i` and `+k` exemptions that members had when they joined. Members who satisfied both modes have
    /// no entry.
    pub(super) let_in: BTreeMap<(UserId, ChannelId), Passes>,
    /// Current users who may have sent messages without being signed in to an account.
    pub(super) wrote_as_guest: BTreeSet<UserId>,
    /// Departed users who sent or received messages as guests and then signed in. Each value is the account
    /// and an upper bound on the timestamps of those messages.
    visits: BTreeMap<UserId, (AccountNumber, u64)>,
    visits_by_account: BTreeSet<(AccountNumber, UserId)>,
    /// The last nick of each guest who has left the room. An entry is retained while the guest has direct
    /// conversations.
    pub(super) last_nicks: BTreeMap<UserId, Arc<str>>,
    /// Recently deleted accounts.
    ended: BTreeMap<AccountNumber, End>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct End {
    at_ms: u64,
    is_erased: bool,
}

impl ChannelShard {
    /// Migrates the state when the log reaches the feature level that introduces account numbers. Earlier
    /// messages and invitations refer only to user IDs.
    pub(super) fn begin_knowing_accounts(&mut self) {
        self.people.wrote_as_guest = self.state.participants.keys().copied().collect();
        self.move_invitations_to_doors();
    }

    /// Returns the user's account, if a command has reported it to this shard.
    pub fn known_account_of(&self, user: UserId) -> Option<AccountNumber> {
        self.people.accounts.get(&user).copied()
    }

    /// Returns the account that a former guest signed in to before leaving the room.
    pub fn account_of_visit(&self, user: UserId) -> Option<AccountNumber> {
        self.people.visits.get(&user).map(|(account, _)| *account)
    }

    /// Returns the departed users who sent or received messages in this shard as guests and then signed in to
    /// `account`.
    pub fn visits_of(&self, account: AccountNumber) -> impl Iterator<Item = UserId> + '_ {
        let all = (account, UserId(0))..=(account, UserId(u64::MAX));
        self.people.visits_by_account.range(all).map(|(_, user)| *user)
    }

    pub fn last_nick_of(&self, guest: UserId) -> Option<&str> {
        self.people.last_nicks.get(&guest).map(|nick| &**nick)
    }

    pub fn knows_end_of(&self, account: AccountNumber) -> bool {
        self.people.ended.contains_key(&account)
    }

    pub(super) fn is_erased(&self, account: AccountNumber) -> bool {
        self.people.ended.get(&account).is_some_and(|end| end.is_erased)
    }

    /// Records that `user` is signed in to `account`. Adds the user's current channels to the account's
    /// channel list.
    pub(super) fn introduce(&mut self, user: UserId, account: AccountNumber) -> Result<EventKind, Refusal> {
        let is_new = self.known_account_of(user) != Some(account);
        if !is_new || self.knows_end_of(account) || !self.state.participants.contains_key(&user) {
            return Err(Refusal::NoChange);
        }
        self.people.accounts.insert(user, account);
        for channel in self.channels_of(user).collect::<Vec<_>>() {
            self.take_over_membership(account, user, channel);
        }
        Ok(EventKind::Noted)
    }

    /// Transfers a departing user's channels and messages to the user's account. Must be called before the
    /// user is removed from the shard.
    pub(super) fn hand_over(&mut self, user: UserId, account: AccountNumber) {
        if self.state.forgotten.contains_key(&user) || self.knows_end_of(account) {
            return;
        }
        self.keep_conversations(user);
        let _ = self.introduce(user, account);
        // Another user of the same account may have parted, which removed the channel from the account's
        // list.
        for channel in self.channels_of(user).collect::<Vec<_>>() {
            if !self.has_standing(account, channel) {
                self.take_over_membership(account, user, channel);
            }
        }
        if self.people.wrote_as_guest.contains(&user)
            || self.derived.directs.contains_key(&PersonId::Guest(user))
        {
            self.people.visits.insert(user, (account, self.time_ms().saturating_add(MAX_LEAD_MS)));
            self.people.visits_by_account.insert((account, user));
        }
    }

    /// Removes the account mapping of a user who has left the room. Saves the user's last nick if direct
    /// conversations still refer to the user as a guest.
    pub(super) fn forget_person(&mut self, user: UserId, prefix: &str) {
        self.people.accounts.remove(&user);
        self.people.wrote_as_guest.remove(&user);
        if self.level() >= AccountNumber::SINCE && self.derived.directs.contains_key(&PersonId::Guest(user)) {
            self.people.last_nicks.insert(user, nick_of(prefix).into());
        }
    }

    /// Removes the records of former guests whose messages have all expired.
    ///
    /// Records are removed in order of user ID, so an unexpired record delays the removal of later records.
    pub(super) fn expire_visits(&mut self, oldest_allowed_ms: u64) {
        while let Some(visit) =
            self.people.visits.first_entry().filter(|visit| visit.get().1 < oldest_allowed_ms)
        {
            let (user, (account, _)) = visit.remove_entry();
            self.people.visits_by_account.remove(&(account, user));
        }
    }

    pub(super) fn end_account(
        &mut self,
        account: AccountNumber,
        ended: &EndedAccount,
    ) -> Result<EventKind, Refusal> {
        if self.knows_end_of(account) {
            return Err(Refusal::NoChange);
        }
        let at_ms = self.age_ms();
        self.people.ended.retain(|_, end| at_ms.saturating_sub(end.at_ms) < END_IS_REMEMBERED_MS);
        self.people.ended.insert(account, End { at_ms, is_erased: ended.erased.is_some() });
        self.people.accounts.retain(|_, of| *of != account);
        self.end_rights(account, ended);
        let Some(users) = &ended.erased else { return Ok(EventKind::Noted) };
        let users = users.iter().copied().chain(self.visits_of(account)).collect();
        Ok(self.erase_account(account, &users, &ended.nicks))
    }
}
