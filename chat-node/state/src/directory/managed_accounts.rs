//! Accounts that administrators manage through the configuration.
//!
//! Two configuration changes make an account pending deletion for a grace period:
//! - Removing a managed account locks it.
//! - Adding a managed account displaces an existing unmanaged account of the same name.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use crate::{
    command::{AccountId, Credentials, IdentityHash},
    deletions::{Deadline, Deletion},
    directory::{
        Account, AccountKind, AttestedAccount, Directory, apply::Effect, devices::DevicesOfAccount,
        former_users::Visits, read_markers::Markers,
    },
    event::EventKind,
    ids::{AccountNumber, UserId},
    names::{folded, is_nick},
    outcome::Refusal,
};

/// The accounts that are pending deletion, keyed by case-folded name. Stored from feature level
/// [`deletions::SINCE`](crate::deletions::SINCE) on.
pub(super) type SetAsideAccounts = BTreeMap<String, Arc<SetAside>>;

/// An account that will be deleted at its deadline, unless the configuration change that removed it is
/// reverted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SetAside {
    pub deadline: Deadline,
    /// The account as it was before it was locked or displaced.
    pub account: Arc<Account>,
    sign_ins: SignIns,
    /// The saved data of an account that lost its name to another account. `None` if the account is only
    /// locked and keeps its name.
    belongings: Option<Belongings>,
}

/// All sign-in methods of an account that is pending deletion.
///
/// They are moved here from the live state, so sign-in code needs no check for locked accounts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct SignIns {
    credentials: Credentials,
    devices: DevicesOfAccount,
    identities: BTreeSet<IdentityHash>,
    attested: Option<Arc<AttestedAccount>>,
}

/// The data of a displaced account. It is stored separately so that the next owner of the name does not
/// inherit it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Belongings {
    number: Option<AccountNumber>,
    former_users: Visits,
    read_markers: Markers,
}

impl SetAside {
    /// Returns the account's number if it has lost its name to another account, and `None` if it is only
    /// locked.
    pub(super) fn number(&self) -> Option<AccountNumber> {
        self.belongings.as_ref()?.number
    }
}

impl Directory {
    /// Returns the accounts that are pending deletion, with their case-folded names.
    pub fn set_aside_accounts(&self) -> impl ExactSizeIterator<Item = (&str, &SetAside)> {
        self.accounts.set_aside.iter().map(|(name, aside)| (name.as_str(), &**aside))
    }

    fn set_aside_account(&self, name: &str) -> Option<&SetAside> {
        self.accounts.set_aside.get(&folded(name)).map(|aside| &**aside)
    }

    /// Returns whether the account exists, or is pending deletion and can still be restored.
    pub fn keeps_account(&self, id: &AccountId) -> bool {
        let set_aside = self.set_aside_account(&id.name).map(|aside| &*aside.account);
        self.account(&id.name).into_iter().chain(set_aside).any(|account| account.id() == *id)
    }

    /// Returns whether `user`, who has quit, belonged to an account that still exists or can still be
    /// restored.
    pub fn keeps_account_of_former(&self, user: UserId) -> bool {
        let mut belongings = self.accounts.set_aside.values().filter_map(|aside| aside.belongings.as_ref());
        self.account_of_former(user).is_some()
            || belongings.any(|found| found.former_users.iter().any(|(former, _)| *former == user))
    }

    /// Returns whether the account `name` is managed by administrators, or was managed and is pending
    /// deletion.
    pub fn is_or_was_managed(&self, name: &str) -> bool {
        self.account(name).is_some_and(Account::is_managed) || self.is_withdrawn(name)
    }

    /// Returns whether the managed account `name` was removed from the configuration and is pending deletion.
    pub fn is_withdrawn(&self, name: &str) -> bool {
        self.set_aside_account(name).is_some_and(|aside| aside.account.is_managed())
    }

    /// Returns whether `name` is a managed account that has no credentials, so that no one can sign in to it.
    pub fn is_locked(&self, name: &str) -> bool {
        self.is_managed_with(name, &Credentials::default())
    }

    /// Returns whether `name` is a managed account with exactly these credentials.
    pub fn is_managed_with(&self, name: &str, credentials: &Credentials) -> bool {
        self.account(name).is_some_and(|account| {
            account.is_managed()
                && account.password == credentials.password
                && self.certificates_of(name).eq(&credentials.certificates)
        })
    }

    pub(super) fn manage_account(
        &mut self,
        name: &str,
        credentials: Option<&Credentials>,
    ) -> Result<Effect, Refusal> {
        let deadline = self.state.common.new_deadline();
        // An existing account can still be locked and unlocked if its name exceeds a lowered nick length
        // limit.
        let is_known = deadline.is_some() && self.is_or_was_managed(name);
        if !is_known && !is_nick(name, usize::from(self.settings().limits.nick_length)) {
            return Err(Refusal::InvalidNick);
        }
        let kind = match credentials {
            Some(credentials) => self.admit(name, credentials, deadline)?,
            None => self.withdraw(name, deadline)?,
        };
        Ok((None, kind))
    }

    /// Creates, updates or unlocks the managed account `name`. Displaces an unmanaged account of the same
    /// name.
    ///
    /// `deadline` is when a displaced account is deleted. With `None`, it is deleted immediately.
    fn admit(
        &mut self,
        name: &str,
        credentials: &Credentials,
        deadline: Option<Deadline>,
    ) -> Result<EventKind, Refusal> {
        if self.is_managed_with(name, credentials) {
            return Err(Refusal::NoChange);
        }
        let key = folded(name);
        let mut kind = EventKind::PasswordChanged { account: name.to_owned() };
        let returning = self.is_withdrawn(name).then(|| self.accounts.set_aside.remove(&key)).flatten();
        // The previous owner must not stay signed in to an account that may have privileges.
        if self.account(name).is_some_and(|account| !account.is_managed()) {
            kind = EventKind::AccountDeleted { account: name.to_owned(), users: self.users_of_account(name) };
            let Some(deadline) = deadline else {
                // The node will propose the managed account again.
                self.accounts.delete(&key);
                return Ok(kind);
            };
            self.set_whole_account_aside(&key, deadline);
        }
        if let Some(returning) = returning {
            self.bring_back(&key, Arc::unwrap_or_clone(returning));
        }
        // If the credentials are the same as before the lock, the account's devices stay signed in.
        if !self.is_managed_with(name, credentials) {
            let password = self.account(name).and_then(|account| account.password.as_ref());
            let is_password_revoked =
                password.is_some_and(|password| Some(password) != credentials.password.as_ref());
            let is_credential_revoked = is_password_revoked
                || self.certificates_of(name).any(|found| !credentials.certificates.contains(found));
            if is_credential_revoked {
                self.sign_out_others(&key, None)?;
            }
            self.save_account(name, credentials.password.as_ref(), AccountKind::Managed);
            self.accounts.identities.forget_account(&key);
            self.accounts.certificates.retain(|_, of| *of != key);
            let certificates = credentials.certificates.iter();
            self.accounts.certificates.extend(certificates.map(|found| (*found, key.clone())));
        }
        Ok(kind)
    }

    /// Locks the managed account `name` and schedules its deletion for `deadline`. With `None`, deletes the
    /// account immediately.
    fn withdraw(&mut self, name: &str, deadline: Option<Deadline>) -> Result<EventKind, Refusal> {
        let key = folded(name);
        if self.is_withdrawn(name) || !self.account(name).is_some_and(Account::is_managed) {
            return Err(Refusal::NoChange);
        }
        let Some(deadline) = deadline else {
            return Ok(EventKind::AccountDeleted {
                account: name.to_owned(),
                users: self.accounts.delete(&key),
            });
        };
        for user in self.users_of_account(name) {
            self.accounts.server_operators.remove(&user);
            self.accounts.attestations.server_operators.remove(&user);
        }
        let sessions = self.end_sessions_of(&key, None)?;
        if let Some(replaced) = self.accounts.set_aside.remove(&key) {
            // Adding the managed account may have been a mistake, so the account that it displaced gets its
            // name back.
            self.set_whole_account_aside(&key, deadline);
            self.bring_back(&key, Arc::unwrap_or_clone(replaced));
        } else {
            let aside = self.take_sign_ins(&key, deadline);
            self.save_account(name, None, AccountKind::Managed);
            self.accounts.set_aside.insert(key, Arc::new(aside));
        }
        Ok(EventKind::AccountLocked { account: name.to_owned(), sessions })
    }

    /// Removes all sign-in methods from the account `key`, and returns them in a pending deletion. Panics if
    /// the account does not exist.
    fn take_sign_ins(&mut self, key: &str, deadline: Deadline) -> SetAside {
        let account = Arc::clone(&self.accounts.accounts[key]);
        let certificates = self.certificates_of(key).copied().collect();
        self.accounts.certificates.retain(|_, of| of != key);
        let sign_ins = SignIns {
            credentials: Credentials { password: account.password.clone(), certificates },
            devices: self.accounts.devices.forget_account(key),
            identities: self.accounts.identities.forget_account(key),
            attested: self.accounts.attestations.forget_account(key),
        };
        SetAside { deadline, account, sign_ins, belongings: None }
    }

    /// Frees the name of the account `key`, and saves the account's data until `deadline`.
    ///
    /// The account's users are signed out. Their conversations stay with the account.
    fn set_whole_account_aside(&mut self, key: &str, deadline: Deadline) {
        let aside = self.take_sign_ins(key, deadline);
        let mut former_users = self.accounts.former_users.forget_account(key);
        former_users.extend(self.users_of_account(key).into_iter().map(|user| (user, self.age_ms())));
        let number = self.accounts.numbers.take(&aside.account);
        let belongings =
            Belongings { number, former_users, read_markers: self.accounts.read_markers.forget_account(key) };
        self.accounts.delete(key);
        self.accounts
            .set_aside
            .insert(key.to_owned(), Arc::new(SetAside { belongings: Some(belongings), ..aside }));
    }

    fn bring_back(&mut self, key: &str, SetAside { account, sign_ins, belongings, .. }: SetAside) {
        // Sign-ins that were verified before the lock remain invalid.
        let password_set_at = self.state.common.next_position();
        let accounts = &mut self.accounts;
        accounts.accounts.insert(key.to_owned(), Arc::new(Account { password_set_at, ..(*account).clone() }));
        accounts.devices.restore(key, sign_ins.devices);
        accounts.attestations.restore(key, sign_ins.attested);
        // A certificate or an identity may have been assigned to another account in the meantime.
        for certificate in sign_ins.credentials.certificates {
            accounts.certificates.entry(certificate).or_insert_with(|| key.to_owned());
        }
        for identity in sign_ins.identities {
            if accounts.identities.account_of(&identity).is_none() {
                accounts.identities.insert(identity, key.to_owned());
            }
        }
        if let Some(Belongings { number, former_users, read_markers }) = belongings {
            if let Some(number) = number {
                accounts.numbers.restore(key, number);
            }
            accounts.former_users.restore(key, former_users);
            accounts.read_markers.restore(key, read_markers);
        }
    }

    pub(super) fn delete_set_aside(&mut self, key: &str, deletion: &Deletion) -> Result<EventKind, Refusal> {
        let aside = self.accounts.set_aside.get(key);
        self.state.common.check_deletion(deletion, aside.map(|aside| aside.deadline))?;
        if let Some(deleted) = self.delete_locked(key) {
            return Ok(deleted);
        }
        if let Some((number, had_name)) = self.set_aside_period(key) {
            self.accounts.numbers.end(number, key, had_name, None);
        }
        self.accounts.set_aside.remove(key);
        Ok(EventKind::DeletionsChanged)
    }

    /// Deletes the account `name` if it is locked and pending deletion. Returns the resulting event, or
    /// `None` if nothing was deleted.
    pub(super) fn delete_locked(&mut self, name: &str) -> Option<EventKind> {
        let aside = self.set_aside_account(name).filter(|aside| aside.belongings.is_none())?;
        let (account, key) = (aside.account.name.to_string(), folded(name));
        self.accounts.set_aside.remove(&key);
        Some(EventKind::AccountDeleted { account, users: self.accounts.delete(&key) })
    }

    pub(super) fn extend_deadlines(&mut self, period_ms: u64) {
        for aside in self.accounts.set_aside.values_mut() {
            Arc::make_mut(aside).deadline.extend(period_ms);
        }
    }
}
