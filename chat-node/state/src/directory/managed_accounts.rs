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
        Account, AccountKind, Accounts, AttestedAccount, Directory, apply::Effect, devices::DevicesOfAccount,
        former_users::FormerUserList, read_markers::Markers,
    },
    event::EventKind,
    ids::{AccountNumber, UserId},
    names::{folded, is_valid_nick},
    outcome::Refusal,
};

/// The accounts that are pending deletion, keyed by case-folded name.
///
/// Stored only once the feature level supports `Feature::GracePeriod`.
pub(super) type PendingAccountDeletions = BTreeMap<String, Arc<PendingAccountDeletion>>;

/// An account that will be deleted at its deadline, unless the configuration change that removed it is
/// reverted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PendingAccountDeletion {
    pub deadline: Deadline,
    /// The account as it was before it was locked or lost its name to another account.
    pub account: Arc<Account>,
    sign_in_methods: SignInMethods,
    /// The account's data, if another account has taken over its name. `None` if the account is only locked
    /// and keeps its name.
    saved_data: Option<SavedAccountData>,
}

/// All sign-in methods of an account that is pending deletion.
///
/// Moving them out of the live state locks the account, without an extra check in the sign-in code.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct SignInMethods {
    credentials: Credentials,
    devices: DevicesOfAccount,
    identities: BTreeSet<IdentityHash>,
    attested: Option<Arc<AttestedAccount>>,
}

/// The data of an account whose name was taken over by another account. It is stored separately so that the
/// new owner of the name does not inherit it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct SavedAccountData {
    number: Option<AccountNumber>,
    former_users: FormerUserList,
    read_markers: Markers,
}

impl PendingAccountDeletion {
    /// Returns the account's number if another account has taken over its name. Returns `None` if the account
    /// is only locked.
    pub(super) fn displaced_account_number(&self) -> Option<AccountNumber> {
        self.saved_data.as_ref()?.number
    }

    /// Returns the keys that [`Accounts::displaced_users`] has for this deletion, whose own key is `key`.
    fn displaced_user_keys(&self, key: &str) -> impl Iterator<Item = (UserId, Arc<str>)> {
        let former_users = self.saved_data.iter().flat_map(|saved| &saved.former_users);
        former_users.map(move |(user, _)| (*user, key.into()))
    }
}

impl Accounts {
    fn insert_pending_deletion(&mut self, key: &str, deletion: PendingAccountDeletion) {
        self.remove_pending_deletion(key);
        for user_key in deletion.displaced_user_keys(key) {
            self.displaced_users.insert(user_key, ());
        }
        self.pending_deletions.insert(key.to_owned(), Arc::new(deletion));
    }

    fn remove_pending_deletion(&mut self, key: &str) -> Option<Arc<PendingAccountDeletion>> {
        let deletion = self.pending_deletions.remove(key)?;
        for user_key in deletion.displaced_user_keys(key) {
            self.displaced_users.remove(&user_key);
        }
        Some(deletion)
    }

    pub(super) fn rebuild_displaced_users(&mut self) {
        let keys =
            self.pending_deletions.iter().flat_map(|(key, deletion)| deletion.displaced_user_keys(key));
        self.displaced_users = keys.map(|key| (key, ())).collect();
    }
}

impl Directory {
    /// Returns the accounts that are pending deletion, with their case-folded names.
    pub fn pending_account_deletions(
        &self,
    ) -> impl ExactSizeIterator<Item = (&str, &PendingAccountDeletion)> {
        self.accounts.pending_deletions.iter().map(|(name, aside)| (name.as_str(), &**aside))
    }

    fn pending_account_deletion(&self, name: &str) -> Option<&PendingAccountDeletion> {
        self.accounts.pending_deletions.get(&folded(name)).map(|aside| &**aside)
    }

    /// Returns whether the account exists, or is pending deletion and can still be restored.
    pub fn is_account_retained(&self, id: &AccountId) -> bool {
        let set_aside = self.pending_account_deletion(&id.name).map(|aside| &*aside.account);
        self.account(&id.name).into_iter().chain(set_aside).any(|account| account.id() == *id)
    }

    /// Returns whether `user`, who has quit, was signed in to an account that still exists or whose deletion
    /// can still be undone.
    pub fn is_former_user_retained(&self, user: UserId) -> bool {
        let displaced = self.accounts.displaced_users.keys_from(|(other, _)| *other < user).next();
        self.account_of_former_user(user).is_some() || displaced.is_some_and(|(other, _)| *other == user)
    }

    /// Returns whether the account `name` is managed by administrators, or was managed and is pending
    /// deletion.
    pub fn is_or_was_managed(&self, name: &str) -> bool {
        self.account(name).is_some_and(Account::is_managed) || self.is_managed_account_removed(name)
    }

    /// Returns whether the managed account `name` was removed from the configuration and is pending deletion.
    pub fn is_managed_account_removed(&self, name: &str) -> bool {
        self.pending_account_deletion(name).is_some_and(|aside| aside.account.is_managed())
    }

    /// Returns whether no one can sign in to the account `name`, because it is suspended, or is a managed account
    /// without credentials.
    pub fn is_locked(&self, name: &str) -> bool {
        self.is_suspended(name) || self.is_managed_with_credentials(name, &Credentials::default())
    }

    /// Returns whether the account `name` is managed through the configuration and has exactly these
    /// credentials.
    pub fn is_managed_with_credentials(&self, name: &str, credentials: &Credentials) -> bool {
        self.account(name).is_some_and(|account| {
            account.is_managed()
                && account.password == credentials.password
                && self.certificates_of(name) == credentials.certificates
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
        if !is_known && !is_valid_nick(name, usize::from(self.settings().limits.nick_length)) {
            return Err(Refusal::InvalidNick);
        }
        let kind = match credentials {
            Some(credentials) => self.upsert_managed_account(name, credentials, deadline)?,
            None => self.remove_managed_account(name, deadline)?,
        };
        Ok((None, kind))
    }

    /// Creates, updates or unlocks the managed account `name`.
    ///
    /// If an unmanaged account has the same name, it loses the name and is deleted at `deadline`, or
    /// immediately if `deadline` is `None`.
    fn upsert_managed_account(
        &mut self,
        name: &str,
        credentials: &Credentials,
        deadline: Option<Deadline>,
    ) -> Result<EventKind, Refusal> {
        if self.is_managed_with_credentials(name, credentials) {
            return Err(Refusal::NoChange);
        }
        let key = folded(name);
        let mut kind = EventKind::PasswordChanged { account: name.to_owned() };
        let returning = self
            .is_managed_account_removed(name)
            .then(|| self.accounts.remove_pending_deletion(&key))
            .flatten();
        // The previous owner must not stay signed in to an account that may have privileges.
        if self.account(name).is_some_and(|account| !account.is_managed()) {
            kind = EventKind::AccountDeleted { account: name.to_owned(), users: self.users_of_account(name) };
            let Some(deadline) = deadline else {
                // The node will propose the managed account again.
                self.accounts.delete(&key);
                return Ok(kind);
            };
            self.displace_account(&key, deadline);
        }
        if let Some(returning) = returning {
            self.restore_account(&key, Arc::unwrap_or_clone(returning));
        }
        // If the credentials are the same as before the lock, the account's devices stay signed in.
        if !self.is_managed_with_credentials(name, credentials) {
            let password = self.account(name).and_then(|account| account.password.as_ref());
            let is_password_revoked =
                password.is_some_and(|password| Some(password) != credentials.password.as_ref());
            let is_credential_revoked =
                is_password_revoked || !self.certificates_of(name).is_subset(&credentials.certificates);
            if is_credential_revoked {
                self.sign_out_other_sessions(&key, None)?;
            }
            self.save_account(name, credentials.password.as_ref(), AccountKind::Managed);
            self.accounts.identities.remove_account(&key);
            self.accounts.certificates.remove_account(&key);
            let name = self.accounts.shared_name(&key);
            for certificate in &credentials.certificates {
                self.accounts.certificates.insert(*certificate, Arc::clone(&name));
            }
        }
        Ok(kind)
    }

    /// Locks the managed account `name` and schedules its deletion for `deadline`. If `deadline` is `None`,
    /// deletes the account immediately.
    fn remove_managed_account(
        &mut self,
        name: &str,
        deadline: Option<Deadline>,
    ) -> Result<EventKind, Refusal> {
        let key = folded(name);
        if self.is_managed_account_removed(name) || !self.account(name).is_some_and(Account::is_managed) {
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
        let sessions = self.close_sessions_of(&key, None)?;
        if let Some(replaced) = self.accounts.remove_pending_deletion(&key) {
            // Adding the managed account may have been a mistake, so the account that it displaced gets its
            // name back.
            self.displace_account(&key, deadline);
            self.restore_account(&key, Arc::unwrap_or_clone(replaced));
        } else {
            let aside = self.take_sign_in_methods(&key, deadline);
            self.save_account(name, None, AccountKind::Managed);
            self.accounts.insert_pending_deletion(&key, aside);
        }
        Ok(EventKind::AccountLocked { account: name.to_owned(), sessions })
    }

    /// Removes all sign-in methods from an account, and returns a pending deletion that holds them. `key` is
    /// the case-folded account name.
    ///
    /// Panics if the account does not exist.
    fn take_sign_in_methods(&mut self, key: &str, deadline: Deadline) -> PendingAccountDeletion {
        let account = Arc::clone(self.accounts.accounts.get(key).expect("the account exists"));
        let certificates = self.accounts.certificates.remove_account(key);
        let sign_in_methods = SignInMethods {
            credentials: Credentials { password: account.password.clone(), certificates },
            devices: self.accounts.sign_out_devices(key),
            identities: self.accounts.identities.remove_account(key),
            attested: self.accounts.attestations.remove_account(key),
        };
        PendingAccountDeletion { deadline, account, sign_in_methods, saved_data: None }
    }

    /// Releases an account's name so that another account can take it. `key` is the case-folded name.
    ///
    /// The account's data is saved until `deadline`, and its users are signed out. Their conversations stay
    /// with the account.
    fn displace_account(&mut self, key: &str, deadline: Deadline) {
        let aside = self.take_sign_in_methods(key, deadline);
        let mut former_users = self.accounts.former_users.remove_account(key);
        former_users.extend(self.users_of_account(key).into_iter().map(|user| (user, self.expiry_time_ms())));
        let number = self.accounts.numbers.remove(&aside.account);
        let belongings = SavedAccountData {
            number,
            former_users,
            read_markers: self.accounts.read_markers.remove_account(key),
        };
        self.accounts.delete(key);
        self.accounts
            .insert_pending_deletion(key, PendingAccountDeletion { saved_data: Some(belongings), ..aside });
    }

    fn restore_account(
        &mut self,
        key: &str,
        PendingAccountDeletion { account, sign_in_methods, saved_data, .. }: PendingAccountDeletion,
    ) {
        // Sign-ins that were verified before the lock remain invalid.
        let password_set_at = self.state.common.next_position();
        let accounts = &mut self.accounts;
        let name = accounts.shared_name(key);
        accounts
            .accounts
            .insert(Arc::clone(&name), Arc::new(Account { password_set_at, ..(*account).clone() }));
        accounts.devices.restore(key, sign_in_methods.devices);
        accounts.attestations.restore(key, sign_in_methods.attested);
        // A certificate or an identity may have been assigned to another account in the meantime.
        for certificate in sign_in_methods.credentials.certificates {
            accounts.certificates.insert_if_unlinked(certificate, &name);
        }
        for identity in sign_in_methods.identities {
            accounts.identities.insert_if_unlinked(identity, &name);
        }
        if let Some(SavedAccountData { number, former_users, read_markers }) = saved_data {
            if let Some(number) = number {
                accounts.numbers.restore(&name, number);
            }
            accounts.former_users.restore(key, former_users);
            accounts.read_markers.restore(key, read_markers);
        }
    }

    pub(super) fn complete_account_deletion(
        &mut self,
        key: &str,
        deletion: &Deletion,
    ) -> Result<EventKind, Refusal> {
        let aside = self.accounts.pending_deletions.get(key);
        self.state.common.check_deletion(deletion, aside.map(|aside| aside.deadline))?;
        if let Some(deleted) = self.delete_locked_account(key) {
            return Ok(deleted);
        }
        if let Some((number, had_name)) = self.displaced_account_period(key) {
            self.accounts.numbers.record_deletion(number, key, had_name, None);
        }
        self.accounts.remove_pending_deletion(key);
        Ok(EventKind::DeletionsChanged)
    }

    /// Deletes the account `name` if it was locked and is awaiting deletion. Returns the `AccountDeleted`
    /// event, or `None` if nothing was deleted.
    pub(super) fn delete_locked_account(&mut self, name: &str) -> Option<EventKind> {
        let aside = self.pending_account_deletion(name).filter(|aside| aside.saved_data.is_none())?;
        let (account, key) = (aside.account.name.to_string(), folded(name));
        self.accounts.remove_pending_deletion(&key);
        Some(EventKind::AccountDeleted { account, users: self.accounts.delete(&key) })
    }

    /// Revokes the device tokens that would become valid again if a pending deletion were cancelled.
    pub(super) fn sign_out_devices_of_pending_deletions(&mut self) {
        for aside in self.accounts.pending_deletions.values_mut() {
            Arc::make_mut(aside).sign_in_methods.devices = DevicesOfAccount::default();
        }
    }

    /// Like [`Self::sign_out_devices_of_pending_deletions`], for the account with the case-folded name `key`.
    pub(super) fn sign_out_devices_of_pending_deletion(&mut self, key: &str) {
        if let Some(aside) = self.accounts.pending_deletions.get_mut(key) {
            Arc::make_mut(aside).sign_in_methods.devices = DevicesOfAccount::default();
        }
    }

    pub(super) fn extend_deadlines(&mut self, period_ms: u64) {
        for aside in self.accounts.pending_deletions.values_mut() {
            Arc::make_mut(aside).deadline.extend(period_ms);
        }
    }
}
