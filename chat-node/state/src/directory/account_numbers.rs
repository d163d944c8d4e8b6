//! Account numbers, by which channel shards identify accounts. Also tracks deleted accounts until all channel
//! shards have processed the deletion.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use chat_features::Feature;
use serde::{Deserialize, Serialize};

use crate::{
    command::{DeletedAccount, NamedAccount, Period},
    directory::{Account, Directory, account_links::AccountIndex, apply::Effect},
    event::EventKind,
    ids::{AccountNumber, PersonId, UserId},
    names::folded,
    outcome::Refusal,
    shared_map::SharedMap,
};

/// Maximum time in milliseconds by which a new account's registration time is advanced, to keep it distinct
/// from that of a deleted account. See [`AccountNumbers::unique_registration_time_ms`].
const REGISTRATION_COLLISION_WINDOW_MS: u64 = 1_000;

/// Maps account names to account numbers: numeric IDs that, unlike names, are never reused.
///
/// Empty until the feature level supports `Feature::AccountOwnership`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct AccountNumbers {
    last: AccountNumber,
    /// The number of each account, keyed by case-folded account name.
    numbers: SharedMap<Arc<str>, AccountNumber>,
    names: SharedMap<AccountNumber, Arc<str>>,
    /// The account of each user who has quit but whose nick has not been released yet.
    closing: BTreeMap<UserId, AccountNumber>,
    closing_by_account: BTreeSet<(AccountNumber, UserId)>,
    ended: BTreeMap<AccountNumber, DeletedAccount>,
    /// The latest registration time of any account that was deleted or lost its name, in Unix milliseconds.
    latest_removed_registration_ms: u64,
    /// Index from an account name to its keys in `ended`. Rebuilt when a snapshot is loaded.
    #[serde(skip)]
    ended_by_name: AccountIndex<AccountNumber>,
}

/// Identifies the messages to erase along with an account: all of the account's user IDs, and the nicks of
/// its current users.
pub(super) struct ErasureTargets {
    pub(super) users: BTreeSet<UserId>,
    pub(super) nicks: Vec<String>,
}

impl AccountNumbers {
    pub(super) fn assign(&mut self, name: &Arc<str>) {
        self.last.0 += 1;
        self.restore(name, self.last);
    }

    pub(super) fn restore(&mut self, name: &Arc<str>, number: AccountNumber) {
        self.numbers.insert(Arc::clone(name), number);
        self.names.insert(number, Arc::clone(name));
    }

    pub(super) fn share_names(&mut self, share_name: impl Fn(&mut Arc<str>)) {
        self.numbers.update_entries(|name, _| share_name(name));
        self.names.update_entries(|_, name| share_name(name));
    }

    pub(super) fn rebuild_index(&mut self) {
        for (number, ended) in &self.ended {
            self.ended_by_name.insert(ended.name.as_str().into(), *number);
        }
    }

    /// Removes the mapping between an account's name and its number, and returns the number. Returns `None`
    /// if account numbers are not enabled yet.
    pub(super) fn remove(&mut self, account: &Account) -> Option<AccountNumber> {
        let number = self.numbers.remove(folded(&account.name).as_str())?;
        self.names.remove(&number);
        self.latest_removed_registration_ms =
            self.latest_removed_registration_ms.max(account.registered_at_ms);
        Some(number)
    }

    /// Records the permanent deletion of an account, for the channel shards to process.
    ///
    /// `had_name` is the period during which the account owned `name`. `erased` is set if its messages must
    /// also be erased.
    pub(super) fn record_deletion(
        &mut self,
        number: AccountNumber,
        name: &str,
        name_period: Period,
        erased: Option<ErasureTargets>,
    ) {
        let closing: Vec<UserId> = self.closing_users(number).collect();
        for user in &closing {
            self.remove_closing_user(*user);
        }
        let (users, nicks) = erased.map(|erased| (erased.users, erased.nicks)).unzip();
        let users_to_erase = users.map(|users| users.into_iter().chain(closing).collect());
        self.ended_by_name.insert(name.into(), number);
        self.ended.insert(
            number,
            DeletedAccount {
                name: name.to_owned(),
                name_period,
                nicks: nicks.unwrap_or_default(),
                users_to_erase,
            },
        );
    }

    /// Records the account `name` of a user who has quit but whose nick has not been released yet.
    ///
    /// Returns `false` if account numbers are not enabled yet.
    pub(super) fn add_closing_user(&mut self, user: UserId, name: &str) -> bool {
        let Some(number) = self.numbers.get(name) else { return false };
        self.closing.insert(user, *number);
        self.closing_by_account.insert((*number, user));
        true
    }

    pub(super) fn remove_closing_user(&mut self, user: UserId) {
        if let Some(number) = self.closing.remove(&user) {
            self.closing_by_account.remove(&(number, user));
        }
    }

    fn closing_users(&self, account: AccountNumber) -> impl Iterator<Item = UserId> + '_ {
        self.closing_by_account
            .range((account, UserId(0))..=(account, UserId(u64::MAX)))
            .map(|(_, user)| *user)
    }

    /// Returns the registration time for a new account: `now_ms`, or slightly later if a recently deleted
    /// account could have the same time.
    ///
    /// The times must differ, because registered channels use them to tell apart accounts that had the same
    /// name.
    pub(super) fn unique_registration_time_ms(&self, now_ms: u64) -> u64 {
        let may_collide = self.last.0 > 0
            && (now_ms..now_ms.saturating_add(REGISTRATION_COLLISION_WINDOW_MS))
                .contains(&self.latest_removed_registration_ms);
        if may_collide { self.latest_removed_registration_ms + 1 } else { now_ms }
    }
}

impl Directory {
    /// Assigns a numeric ID to every existing account. This migration runs once, when the feature level
    /// begins to support `Feature::AccountOwnership`.
    pub(super) fn assign_account_numbers(&mut self) {
        for name in self.accounts.accounts.keys() {
            self.accounts.numbers.assign(name);
        }
    }

    /// Returns the numeric ID of the account `name`, or `None` if there is no such account.
    ///
    /// Accounts have no numbers until the feature level supports `Feature::AccountOwnership`.
    pub fn account_number(&self, name: &str) -> Option<AccountNumber> {
        self.accounts.numbers.numbers.get(folded(name).as_str()).copied()
    }

    /// Returns the number and name of the account that `user` is signed in to.
    ///
    /// Returns `None` for guests, and until the feature level supports `Feature::AccountOwnership`.
    pub fn named_account_of(&self, user: UserId) -> Option<NamedAccount> {
        let name = self.accounts.account_name_of(user)?;
        let number = *self.accounts.numbers.numbers.get(name)?;
        Some(NamedAccount { number, name: self.accounts.accounts.get(name)?.name.clone() })
    }

    /// Returns the number of the account that `user` is signed in to.
    pub(super) fn account_number_of(&self, user: UserId) -> Option<AccountNumber> {
        self.accounts.numbers.numbers.get(self.accounts.account_name_of(user)?).copied()
    }

    /// Returns the users who are signed in to the same account as `user`, including `user`.
    ///
    /// Returns no users for guests, and until the feature level supports `Feature::AccountOwnership`.
    pub fn users_of_same_account(&self, user: UserId) -> impl Iterator<Item = UserId> {
        let has_numbers = self.level().supports(Feature::AccountOwnership);
        let name = self.accounts.account_name_of(user).filter(|_| has_numbers);
        name.into_iter().flat_map(|name| self.accounts.users_of(name))
    }

    pub fn account_by_number(&self, number: AccountNumber) -> Option<&Account> {
        self.accounts.accounts.get(self.accounts.numbers.names.get(&number)?).map(|account| &**account)
    }

    /// Returns the users who are signed in to the account `number`. It does not allocate, because every worker
    /// calls it for each direct message.
    pub fn users_by_account_number(&self, number: AccountNumber) -> impl Iterator<Item = UserId> {
        self.accounts.numbers.names.get(&number).into_iter().flat_map(|name| self.accounts.users_of(name))
    }

    /// Returns the account of a user who has quit but whose nick has not been released yet.
    pub fn account_of_closing_user(&self, user: UserId) -> Option<AccountNumber> {
        self.accounts.numbers.closing.get(&user).copied()
    }

    pub fn closing_users_of(&self, account: AccountNumber) -> impl Iterator<Item = UserId> + '_ {
        self.accounts.numbers.closing_users(account)
    }

    /// Returns the period during which this account's name belonged to other accounts.
    ///
    /// Ban exceptions and invite exceptions from that period were meant for a previous owner, so this account
    /// must not inherit them. Returns `None` if no channel can still have such exceptions.
    pub fn previous_owners_period(&self, account: &NamedAccount) -> Option<Period> {
        let name = folded(&account.name);
        let numbers = &self.accounts.numbers;
        let ended = numbers.ended_by_name.values_of(&name).filter_map(|number| numbers.ended.get(&number));
        ended
            .map(|ended| ended.name_period)
            .chain(self.displaced_account_period(&name).map(|(_, period)| period))
            .reduce(Period::union)
    }

    /// Looks up a former owner of the case-folded `name` whose account is pending deletion.
    ///
    /// Returns that account's number and the period during which it had the name.
    pub(super) fn displaced_account_period(&self, name: &str) -> Option<(AccountNumber, Period)> {
        let aside = self.accounts.pending_deletions.get(name)?;
        let number = aside.displaced_account_number()?;
        let current_owner_is_older = self.account_number(name).is_some_and(|owner| owner < number);
        let from_ms = if current_owner_is_older { aside.account.registered_at_ms } else { 0 };
        Some((number, Period { from_ms, until_ms: aside.deadline.since_ms }))
    }

    /// Returns the deleted accounts whose deletion may not have reached all channel shards yet.
    pub fn deleted_accounts(&self) -> impl Iterator<Item = (AccountNumber, &DeletedAccount)> {
        self.accounts.numbers.ended.iter().map(|(number, ended)| (*number, ended))
    }

    pub(super) fn forget_account(&mut self, number: AccountNumber) -> Result<Effect, Refusal> {
        let ended = self.accounts.numbers.ended.remove(&number).ok_or(Refusal::NoChange)?;
        self.accounts.numbers.ended_by_name.remove(ended.name.into(), number);
        self.preferences.remove(&PersonId::Account(number));
        self.profiles.remove(number);
        Ok((None, EventKind::Noted))
    }
}
