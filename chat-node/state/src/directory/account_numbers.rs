//! The numbers by which channel shards know accounts, and the deleted accounts of which they have yet to learn.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{
    command::{EndedAccount, NamedAccount, Period},
    directory::{Account, Directory, apply::Effect},
    event::EventKind,
    ids::{AccountNumber, PersonId, UserId},
    names::folded,
    outcome::Refusal,
};

/// A deleted account that was registered longer ago than this cannot be mistaken for a new one.
const SAME_MOMENT_MS: u64 = 1_000;

/// Part of the state from feature level [`AccountNumber::SINCE`] on, and empty before.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct AccountNumbers {
    last: AccountNumber,
    /// By folded name.
    numbers: BTreeMap<String, AccountNumber>,
    names: BTreeMap<AccountNumber, String>,
    /// The accounts of closing users.
    closing: BTreeMap<UserId, AccountNumber>,
    closing_by_account: BTreeSet<(AccountNumber, UserId)>,
    ended: BTreeMap<AccountNumber, EndedAccount>,
    /// The latest registration of an account that has given up its name.
    latest_freed_ms: u64,
}

/// The users of an account whose messages are to be erased, and the nicks of those who are here.
pub(super) struct Erased {
    pub(super) users: BTreeSet<UserId>,
    pub(super) nicks: Vec<String>,
}

impl AccountNumbers {
    pub(super) fn assign(&mut self, name: &str) {
        self.last.0 += 1;
        self.restore(name, self.last);
    }

    pub(super) fn restore(&mut self, name: &str, number: AccountNumber) {
        self.numbers.insert(name.to_owned(), number);
        self.names.insert(number, name.to_owned());
    }

    /// Frees the name of an account. Returns its number, if accounts have numbers.
    pub(super) fn take(&mut self, account: &Account) -> Option<AccountNumber> {
        let number = self.numbers.remove(&folded(&account.name))?;
        self.names.remove(&number);
        self.latest_freed_ms = self.latest_freed_ms.max(account.registered_at_ms);
        Some(number)
    }

    /// The account is gone for good. `erased` are its users, if its messages go too.
    pub(super) fn end(
        &mut self,
        number: AccountNumber,
        name: &str,
        had_name: Period,
        erased: Option<Erased>,
    ) {
        let closing: Vec<UserId> = self.closing_users(number).collect();
        closing.iter().for_each(|user| self.user_closed(*user));
        let (users, nicks) = erased.map(|erased| (erased.users, erased.nicks)).unzip();
        let erased = users.map(|users| users.into_iter().chain(closing).collect());
        self.ended.insert(
            number,
            EndedAccount { name: name.to_owned(), had_name, nicks: nicks.unwrap_or_default(), erased },
        );
    }

    /// Returns false if accounts have no numbers yet.
    pub(super) fn user_closes(&mut self, user: UserId, name: &str) -> bool {
        let Some(number) = self.numbers.get(name) else { return false };
        self.closing.insert(user, *number);
        self.closing_by_account.insert((*number, user));
        true
    }

    pub(super) fn user_closed(&mut self, user: UserId) {
        if let Some(number) = self.closing.remove(&user) {
            self.closing_by_account.remove(&(number, user));
        }
    }

    fn closing_users(&self, account: AccountNumber) -> impl Iterator<Item = UserId> + '_ {
        self.closing_by_account
            .range((account, UserId(0))..=(account, UserId(u64::MAX)))
            .map(|(_, user)| *user)
    }

    /// The time of a new registration. Registered channels tell the owners of a name apart by it.
    pub(super) fn registration_ms(&self, now_ms: u64) -> u64 {
        let is_taken = self.last.0 > 0
            && (now_ms..now_ms.saturating_add(SAME_MOMENT_MS)).contains(&self.latest_freed_ms);
        if is_taken { self.latest_freed_ms + 1 } else { now_ms }
    }
}

impl Directory {
    /// Called once, when the level has risen to [`AccountNumber::SINCE`].
    pub(super) fn number_accounts(&mut self) {
        for name in self.accounts.accounts.keys() {
            self.accounts.numbers.assign(name);
        }
    }

    /// None below feature level [`AccountNumber::SINCE`].
    pub fn account_number(&self, name: &str) -> Option<AccountNumber> {
        self.accounts.numbers.numbers.get(&folded(name)).copied()
    }

    /// The account in which a user is signed in; none below feature level [`AccountNumber::SINCE`].
    pub fn named_account_of(&self, user: UserId) -> Option<NamedAccount> {
        let name = self.accounts.of(user)?;
        let number = *self.accounts.numbers.numbers.get(name)?;
        Some(NamedAccount { number, name: self.accounts.accounts.get(name)?.name.clone() })
    }

    pub fn account_by_number(&self, number: AccountNumber) -> Option<&Account> {
        self.accounts.accounts.get(self.accounts.numbers.names.get(&number)?).map(|account| &**account)
    }

    /// The account in which a closing user was signed in.
    pub fn account_of_closing(&self, user: UserId) -> Option<AccountNumber> {
        self.accounts.numbers.closing.get(&user).copied()
    }

    pub fn closing_users_of(&self, account: AccountNumber) -> impl Iterator<Item = UserId> + '_ {
        self.accounts.numbers.closing_users(account)
    }

    /// The period in which exceptions with the name of this account were made for another one, if channels may still
    /// have such exceptions.
    pub fn inherited_period(&self, account: &NamedAccount) -> Option<Period> {
        let name = folded(&account.name);
        let ended = self.accounts.numbers.ended.values().filter(|ended| ended.name == name);
        ended
            .map(|ended| ended.had_name)
            .chain(self.set_aside_period(&name).map(|(_, period)| period))
            .reduce(Period::with)
    }

    /// The number of the account that has given up this folded name for the grace period, and when it had the name.
    pub(super) fn set_aside_period(&self, name: &str) -> Option<(AccountNumber, Period)> {
        let aside = self.accounts.set_aside.get(name)?;
        let number = aside.number()?;
        let is_interloper = self.account_number(name).is_some_and(|owner| owner < number);
        let from_ms = if is_interloper { aside.account.registered_at_ms } else { 0 };
        Some((number, Period { from_ms, until_ms: aside.deadline.since_ms }))
    }

    /// The deleted accounts of which some channel shard may not know yet.
    pub fn ended_accounts(&self) -> impl Iterator<Item = (AccountNumber, &EndedAccount)> {
        self.accounts.numbers.ended.iter().map(|(number, ended)| (*number, ended))
    }

    pub(super) fn forget_account(&mut self, number: AccountNumber) -> Result<Effect, Refusal> {
        self.accounts.numbers.ended.remove(&number).ok_or(Refusal::NoChange)?;
        self.preferences.remove(&PersonId::Account(number));
        Ok((None, EventKind::Noted))
    }
}
