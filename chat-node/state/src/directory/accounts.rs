//! Accounts, which reserve a nick for their owner, and the users who are signed in to them.

use std::{collections::BTreeSet, sync::Arc};

use chat_features::Feature;
use serde::{Deserialize, Serialize};

use crate::{
    command::{AccountId, Fingerprint, HostKey, IdentityHash, NameSource, OpenSession, PasswordKeys, Period},
    directory::{
        Directory, Proof, SignIn,
        absent_users::{AbsentUsers, MAX_ABSENCE_MS, NEVER_EXPIRES},
        account_links::{AccountIndex, AccountLinks},
        account_numbers::{AccountNumbers, ErasureTargets},
        admission::TokenCutoffs,
        apply::Effect,
        attestations::{Attestations, OwnerChange},
        devices::Devices,
        former_users::FormerUsers,
        managed_accounts::PendingAccountDeletions,
        push::PushState,
        read_markers::ReadMarkers,
        shared_password::SharedPasswordGuests,
        suspensions::Suspensions,
    },
    entry::Origin,
    event::EventKind,
    ids::{Incarnation, Position, SessionId, UserId},
    names::{folded, is_valid_nick},
    outcome::Refusal,
    shared_map::SharedMap,
};

/// Maximum number of accounts in a room.
pub(super) const MAX_ACCOUNTS: usize = 1_000_000;

/// All accounts of a room, with their credentials and signed-in users.
///
/// Included in snapshots once the feature level supports [`Feature::Accounts`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Accounts {
    /// The accounts, keyed by case-folded name. The other maps share these keys' allocations.
    pub(super) accounts: SharedMap<Arc<str>, Arc<Account>>,
    signed_in: SharedMap<UserId, UserSignIn>,
    pub(super) server_operators: BTreeSet<UserId>,
    pub(super) absent: AbsentUsers,
    pub(super) read_markers: ReadMarkers,
    pub(super) former_users: FormerUsers,
    /// Maps the fingerprint of each TLS client certificate to the case-folded name of its account.
    pub(super) certificates: AccountLinks<Fingerprint>,
    /// Maps each identity from the external identity provider to the case-folded name of its account.
    ///
    /// An identity keeps its account even if its user name at the provider changes.
    pub(super) identities: AccountLinks<IdentityHash>,
    /// Users of deleted accounts whose messages must still be erased from history.
    ///
    /// Only used for accounts that were deleted at a lower feature level, at which messages identify the user
    /// but not the account.
    users_to_erase: BTreeSet<UserId>,
    /// The sign-in tokens of each account's devices.
    ///
    /// Skipped by serde and encoded separately, because older snapshot formats lack this field.
    #[serde(skip)]
    pub(super) devices: Devices,
    #[serde(skip)]
    pub(super) attestations: Attestations,
    /// Accounts that are pending deletion.
    ///
    /// Skipped by serde and encoded separately, because older snapshot formats lack this field.
    #[serde(skip)]
    pub(super) pending_deletions: PendingAccountDeletions,
    /// Index from each former user that is saved in `pending_deletions` to its key there.
    #[serde(skip)]
    pub(super) displaced_users: SharedMap<(UserId, Arc<str>)>,
    #[serde(skip)]
    pub(super) numbers: AccountNumbers,
    #[serde(skip)]
    pub(super) push: PushState,
    #[serde(skip)]
    pub(super) suspensions: Suspensions,
    #[serde(skip)]
    pub(super) token_cutoffs: TokenCutoffs,
    #[serde(skip)]
    pub(super) shared_password_guests: SharedPasswordGuests,
    /// Index from case-folded account name to its signed-in users. Derived from `signed_in`.
    #[serde(skip)]
    users: AccountIndex<UserId>,
}

/// Records which account a user is signed in to, and since when.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct UserSignIn {
    /// Case-folded name of the account.
    account: Arc<str>,
    /// Position of the sign-in event in the directory shard.
    at: Position,
}

/// A user account. The nick that matches its name is reserved for users who are signed in to it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Account {
    /// The account name, spelled as it was registered.
    pub name: Arc<str>,
    /// The keys derived from the password. `None` if the account only signs in with certificates or through
    /// the identity provider.
    pub password: Option<PasswordKeys>,
    /// The position of the event that last set or removed the password, or removed a certificate. It serves as the
    /// version number of these credentials.
    pub password_set_at: Position,
    pub registered_at_ms: u64,
    pub kind: AccountKind,
    /// Whether the account stays in its channels after its last client disconnects, as with an IRC bouncer.
    pub is_always_on: bool,
}

/// How an account was created, which determines who vouches for its owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccountKind {
    /// Registered by a user on a first-come basis. The owner's identity is not verified.
    Registered,
    /// Created and managed by administrators. Users cannot change the account.
    Managed,
    /// Linked to a user of the external identity provider.
    Identified,
}

impl Account {
    pub fn is_managed(&self) -> bool {
        self.kind == AccountKind::Managed
    }

    /// Returns whether the configuration can grant privileges to this account. Self-registered accounts are
    /// excluded, because anyone could have registered the name.
    pub fn can_have_privileges(&self) -> bool {
        self.kind != AccountKind::Registered
    }

    pub fn id(&self) -> AccountId {
        AccountId { name: Arc::clone(&self.name), registered_at_ms: self.registered_at_ms }
    }
}

impl Accounts {
    pub(super) fn has_self_registered(&self) -> bool {
        self.accounts.values().any(|account| account.kind == AccountKind::Registered)
    }

    /// Returns the case-folded name of the account that `user` is signed in to.
    pub(super) fn account_name_of(&self, user: UserId) -> Option<&str> {
        self.signed_in.get(&user).map(|signed_in| &*signed_in.account)
    }

    /// Returns the users who are signed in to the account with the case-folded `name`.
    pub(super) fn users_of(&self, name: &str) -> impl Iterator<Item = UserId> {
        self.users.values_of(name)
    }

    /// Returns the case-folded `name` as a string that shares the allocation of the account's key, if there
    /// is such an account.
    pub(super) fn shared_name(&self, name: &str) -> Arc<str> {
        self.accounts.get_key_value(name).map_or_else(|| name.into(), |(key, _)| Arc::clone(key))
    }

    /// Rebuilds the indexes, and makes all copies of an account's name share one allocation. Called after
    /// restoring a snapshot.
    pub(super) fn rebuild_indexes(&mut self) {
        self.accounts.update_entries(|key, account| {
            if *key == account.name {
                *key = Arc::clone(&account.name);
            }
        });
        let accounts = &self.accounts;
        let share_name = |name: &mut Arc<str>| {
            if let Some((key, _)) = accounts.get_key_value(&**name) {
                *name = Arc::clone(key);
            }
        };
        self.signed_in.update_entries(|user, signed_in| {
            share_name(&mut signed_in.account);
            self.users.insert(Arc::clone(&signed_in.account), *user);
        });
        self.absent.rebuild_index();
        self.certificates.rebuild_index(share_name);
        self.identities.rebuild_index(share_name);
        self.read_markers.share_names(share_name);
        self.devices.share_names(share_name);
        self.attestations.share_names(share_name);
        self.numbers.share_names(share_name);
        self.numbers.rebuild_index();
        self.push.rebuild_index();
        self.suspensions.rebuild_index();
        self.rebuild_displaced_users();
    }

    fn insert_sign_in(&mut self, user: UserId, account: &str, at: Position) {
        self.remove_sign_in(user);
        let account = self.shared_name(account);
        self.users.insert(Arc::clone(&account), user);
        self.signed_in.insert(user, UserSignIn { account, at });
    }

    fn remove_sign_in(&mut self, user: UserId) {
        self.shared_password_guests.remove(user);
        if let Some(UserSignIn { account, .. }) = self.signed_in.remove(&user) {
            self.users.remove(account, user);
        }
    }

    /// Removes the sign-in, server operator status and other state of a user who is leaving the room.
    pub(super) fn remove_user(&mut self, user: UserId, now_ms: u64, max_age_ms: u64) {
        if let Some(UserSignIn { account, .. }) = self.signed_in.get(&user)
            && !self.numbers.add_closing_user(user, account)
        {
            self.former_users.insert(account, user, now_ms, max_age_ms);
        }
        self.remove_sign_in(user);
        self.server_operators.remove(&user);
        self.attestations.server_operators.remove(&user);
        self.absent.remove(user);
        self.read_markers.remove_user(user);
    }

    /// Signs in a mailbox, the placeholder user that receives direct messages while an account is offline.
    ///
    /// The mailbox expires at `expires_at_ms`. If that is `None`, the mailbox remains until the account's
    /// owner connects.
    pub(super) fn add_mailbox(
        &mut self,
        user: UserId,
        account: &str,
        at: Position,
        expires_at_ms: Option<u64>,
    ) {
        self.insert_sign_in(user, account, at);
        let since_ms = expires_at_ms.map_or(NEVER_EXPIRES, |at_ms| at_ms.saturating_sub(MAX_ABSENCE_MS));
        self.absent.insert(user, since_ms);
    }

    pub(super) fn renew_sign_in(&mut self, user: UserId, at: Position) {
        if let Some(signed_in) = self.signed_in.get_mut(&user) {
            signed_in.at = at;
        }
    }

    /// Invalidates the sign-ins to `account` whose password or certificate was verified before the position `at`, but which
    /// are not committed yet.
    pub(super) fn invalidate_pending_sign_ins(&mut self, account: &str, at: Position) {
        if let Some(account) = self.accounts.get_mut(folded(account).as_str()) {
            Arc::make_mut(account).password_set_at = at;
        }
    }

    /// Schedules a disconnected user for removal from the room. A background job performs the removal.
    pub(super) fn schedule_close(&mut self, user: UserId) {
        self.absent.insert(user, 0);
    }

    /// Schedules all disconnected users of the account `name` for removal from the room. A background job
    /// performs the removal.
    pub(super) fn schedule_close_of_absent_users(&mut self, name: &str) {
        for user in self.users.values_of(name) {
            if self.absent.contains(user) {
                self.absent.insert(user, 0);
            }
        }
    }

    /// Returns whether a user signed in to `account` may use `nick`, which is the case unless another account
    /// owns the nick. `account` is `None` for guests.
    pub(super) fn may_use_nick(&self, nick: &str, account: Option<&str>) -> bool {
        let nick = folded(nick);
        !self.accounts.contains_key(nick.as_str()) || account == Some(&nick)
    }

    /// Checks that the credentials in `signed_in` are still valid, and returns the case-folded account name.
    ///
    /// `current_account` is the account that the user is already signed in to, if any. On a first sign-in
    /// through the identity provider, the returned account may not exist yet.
    fn validate_sign_in(
        &self,
        signed_in: SignIn<'_>,
        current_account: Option<&str>,
    ) -> Result<String, Refusal> {
        let name = folded(signed_in.account);
        let account = self.accounts.get(name.as_str());
        match signed_in.proof {
            Proof::PasswordSetAt(position) => account
                .filter(|account| account.password_set_at == position)
                .map(|_| name)
                .ok_or(Refusal::SignInOutdated),
            Proof::Device(token) => {
                self.devices.signed_in_at_ms(&name, token).map(|_| name).ok_or(Refusal::SignInOutdated)
            }
            Proof::Provider { user: Some(person), .. }
                if person.name_source == NameSource::Link
                    && account.is_some_and(|account| account.kind == AccountKind::Identified) =>
            {
                Ok(name)
            }
            Proof::Provider { identity, .. } => {
                self.resolve_identity_account(identity, name, current_account)
            }
        }
    }

    /// Returns the case-folded name of the account that is linked to the external `identity`.
    ///
    /// If no account is linked yet, returns `name`. Fails if the user may neither create nor claim an account
    /// with that name.
    fn resolve_identity_account(
        &self,
        identity: &IdentityHash,
        name: String,
        current_account: Option<&str>,
    ) -> Result<String, Refusal> {
        match (self.identities.account_of(identity), self.accounts.get(name.as_str())) {
            (Some(account), _) => Ok(account.to_owned()),
            (None, None) if self.accounts.len() >= MAX_ACCOUNTS => Err(Refusal::ListFull),
            (None, None) => Ok(name),
            // The account was registered with a password, and the user has proved that they know it.
            (None, Some(account))
                if account.kind == AccountKind::Registered && current_account == Some(&name) =>
            {
                Ok(name)
            }
            (None, Some(_)) => Err(Refusal::AccountExists),
        }
    }

    pub(super) fn delete(&mut self, name: &str) -> Vec<UserId> {
        self.delete_with_erasure(name, None)
    }

    fn delete_with_erasure(&mut self, name: &str, erased: Option<ErasureTargets>) -> Vec<UserId> {
        match self.accounts.remove(name).and_then(|account| self.numbers.remove(&account)) {
            Some(number) => self.numbers.record_deletion(number, name, Period::ALWAYS, erased),
            None => self.users_to_erase.extend(erased.into_iter().flat_map(|erased| erased.users)),
        }
        self.read_markers.remove_account(name);
        self.former_users.remove_account(name);
        self.certificates.remove_account(name);
        self.identities.remove_account(name);
        self.attestations.remove_account(name);
        self.sign_out_devices(name);
        let users: Vec<UserId> = self.users_of(name).collect();
        self.schedule_close_of_absent_users(name);
        for user in &users {
            self.remove_sign_in(*user);
        }
        users
    }
}

impl Directory {
    /// Returns the users who were signed in to `account` and have since quit.
    ///
    /// Only covers users who quit at a lower feature level, at which messages identify the user but not the
    /// account.
    pub fn former_users<'a>(&'a self, account: &str) -> impl Iterator<Item = UserId> + use<'a> {
        self.accounts.former_users.users_of(&folded(account))
    }

    /// Returns the account that `user` was signed in to when the user quit.
    ///
    /// Only covers users who quit at a lower feature level, at which messages identify the user but not the
    /// account.
    pub fn account_of_former_user(&self, user: UserId) -> Option<&Account> {
        let name = self.accounts.former_users.account_of(user)?;
        self.accounts.accounts.get(name.as_str()).map(|account| &**account)
    }

    /// Returns the users who are signed in to `account`.
    pub fn users_of_account(&self, account: &str) -> Vec<UserId> {
        self.accounts.users_of(&folded(account)).collect()
    }

    pub fn account(&self, name: &str) -> Option<&Account> {
        self.accounts.accounts.get(folded(name).as_str()).map(|account| &**account)
    }

    pub fn accounts(&self) -> impl Iterator<Item = &Account> {
        self.accounts.accounts.values().map(|account| &**account)
    }

    /// Returns the accounts whose names start with `folded_prefix`, in the order of their case-folded names.
    pub fn accounts_with_prefix(&self, folded_prefix: &str) -> impl Iterator<Item = &Account> {
        self.accounts.accounts.values_with_prefix(folded_prefix).map(|account| &**account)
    }

    /// Returns the account that `user` is signed in to, or `None` for a guest.
    pub fn account_of(&self, user: UserId) -> Option<&Account> {
        self.accounts.accounts.get(self.accounts.account_name_of(user)?).map(|account| &**account)
    }

    /// Returns the position of the user's latest sign-in, or `None` for a guest.
    pub(crate) fn sign_in_position(&self, user: UserId) -> Option<Position> {
        self.accounts.signed_in.get(&user).map(|signed_in| signed_in.at)
    }

    /// Returns whether a session, or its user, signed in after the account's last password change.
    ///
    /// This detects clients that signed in with an old password and are still connected.
    pub fn has_current_sign_in(&self, user: UserId, session: SessionId) -> bool {
        let signed_in = self.accounts.signed_in.get(&user);
        let changed_at = self.account_of(user).map(|account| account.password_set_at);
        // A session's ID is the position at which it was opened.
        signed_in
            .zip(changed_at)
            .is_some_and(|(signed_in, changed_at)| signed_in.at.0.max(session.0) >= changed_at.0)
    }

    pub(super) fn register_account(
        &mut self,
        user: UserId,
        password: &PasswordKeys,
    ) -> Result<Effect, Refusal> {
        let name = self.user(user).ok_or(Refusal::UnknownUser)?.nick.clone();
        self.reject_account_switch(user, &folded(&name))?;
        self.create_account(&name, password)?;
        Ok(self.set_account(user, &folded(&name)))
    }

    pub(super) fn register_before_open(
        &mut self,
        request: u64,
        name: &str,
        password: &PasswordKeys,
    ) -> Result<Effect, Refusal> {
        if !is_valid_nick(name, usize::from(self.settings().limits.nick_length)) {
            return Err(Refusal::InvalidNick);
        }
        if self.account(name).is_none() && self.user_by_nick(&folded(name)).is_some() {
            return Err(Refusal::NickInUse);
        }
        self.create_account(name, password)?;
        Ok((None, EventKind::AccountRegistered { account: name.to_owned(), request }))
    }

    fn create_account(&mut self, name: &str, password: &PasswordKeys) -> Result<(), Refusal> {
        if self.account(name).is_some() {
            return Err(Refusal::AccountExists);
        }
        if self.accounts.accounts.len() >= MAX_ACCOUNTS {
            return Err(Refusal::ListFull);
        }
        self.recheck_admission(name, None)?;
        self.save_account(name, Some(password), AccountKind::Registered);
        Ok(())
    }

    fn reject_account_switch(&self, user: UserId, account: &str) -> Result<(), Refusal> {
        let is_other = self.accounts.account_name_of(user).is_some_and(|present| present != account);
        if is_other && self.level().supports(Feature::AccountOwnership) {
            Err(Refusal::OtherAccount)
        } else {
            Ok(())
        }
    }

    pub(super) fn sign_in(
        &mut self,
        Origin { user, session, .. }: Origin,
        signed_in: SignIn<'_>,
    ) -> Result<Effect, Refusal> {
        let account = self.validate_sign_in(signed_in, Some(user))?;
        self.reject_account_switch(user, &account)?;
        if self.link_identity(signed_in, &account) == OwnerChange::FirstLink {
            self.sign_out_other_sessions(&account, Some(session))?;
        }
        // Emit an event even if the user is already signed in, because the client is waiting for a reply.
        Ok(self.set_account(user, &account))
    }

    fn set_account(&mut self, user: UserId, account: &str) -> Effect {
        let name = self.account(account).map(|account| account.name.clone());
        let at = self.state.common.next_position();
        self.schedule_mailbox_close(account);
        self.accounts.insert_sign_in(user, account, at);
        let prefix = self.prefix(user).cloned().unwrap_or_default();
        (Some(user), EventKind::AccountChanged { user, prefix, account: name.map(|name| name.to_string()) })
    }

    /// Opens a session for a client that has signed in.
    ///
    /// If a user of the same account already has the requested nick, the session is added to that user.
    /// Otherwise, a new user is created.
    pub(super) fn open_with_sign_in(
        &mut self,
        node: Incarnation,
        open: &OpenSession,
        signed_in: SignIn<'_>,
        host_key: Option<&HostKey>,
    ) -> Result<Effect, Refusal> {
        let account = self.validate_sign_in(signed_in, None)?;
        if let Some(user) = self.message_recipient(&folded(&open.nick))
            && self.accounts.account_name_of(user) == Some(&account)
        {
            let opened = self.open_session(node, user, open, host_key)?;
            if self.link_identity(signed_in, &account) == OwnerChange::Replaced {
                self.accounts.renew_sign_in(user, self.state.common.next_position());
            }
            self.schedule_mailbox_close(&account);
            return Ok(opened);
        }
        let (user, kind) = self.open_user(node, open, Some(&account), host_key)?;
        if let EventKind::Opened { user, .. } = &kind {
            self.link_identity(signed_in, &account);
            self.schedule_mailbox_close(&account);
            let at = self.state.common.next_position();
            self.accounts.insert_sign_in(*user, &account, at);
        }
        Ok((user, kind))
    }

    /// Checks that the credentials in `signed_in` are still valid, and returns the case-folded account name.
    ///
    /// `user` is the client's user ID, or `None` if the client is still registering its connection.
    pub(super) fn validate_sign_in(
        &self,
        signed_in: SignIn<'_>,
        user: Option<UserId>,
    ) -> Result<String, Refusal> {
        let present = user.and_then(|user| self.accounts.account_name_of(user));
        let name = self.accounts.validate_sign_in(signed_in, present)?;
        self.recheck_admission(&name, signed_in.provider_token().as_ref())?;
        let limit = usize::from(self.settings().limits.nick_length);
        if self.accounts.accounts.contains_key(name.as_str()) || is_valid_nick(signed_in.account, limit) {
            Ok(name)
        } else {
            Err(Refusal::InvalidNick)
        }
    }

    /// Links the external identity in `signed_in` to `account`, creating the account if necessary. Returns
    /// how the account's owner changed.
    ///
    /// A newly linked account loses its password, because someone else may know that password. Does nothing
    /// unless the user signed in through the identity provider.
    fn link_identity(&mut self, signed_in: SignIn<'_>, account: &str) -> OwnerChange {
        let Proof::Provider { identity: &identity, user, profile } = signed_in.proof else {
            return OwnerChange::Unchanged;
        };
        let owner = match self.account(account).map(|account| account.kind) {
            _ if self.accounts.identities.account_of(&identity) == Some(account) => OwnerChange::Unchanged,
            Some(AccountKind::Identified) => OwnerChange::Replaced,
            _ => OwnerChange::FirstLink,
        };
        if owner == OwnerChange::Replaced {
            self.accounts.identities.remove_account(account);
            self.end_operator_grants(account, None);
        }
        if owner != OwnerChange::Unchanged {
            self.save_account(signed_in.account, None, AccountKind::Identified);
            self.accounts.certificates.remove_account(account);
            let name = self.accounts.shared_name(account);
            self.accounts.identities.insert(identity, name);
        }
        if let Some(person) = user {
            self.record_provider_sign_in(account, person, owner);
        }
        if let (Some(person), Some(profile)) = (user, profile) {
            self.record_provider_profile(account, profile, person.attestation.issued_at_s, owner);
        }
        owner
    }

    /// Returns the account that is linked to this identity of the identity provider, if any.
    pub fn account_of_identity(&self, identity: &IdentityHash) -> Option<&Account> {
        let name = self.accounts.identities.account_of(identity)?;
        self.accounts.accounts.get(name).map(|account| &**account)
    }

    pub(super) fn set_password(&mut self, by: Origin, password: &PasswordKeys) -> Result<Effect, Refusal> {
        let name = self.editable_account(by.user)?;
        self.change_password(&name, password, by)?;
        Ok((Some(by.user), EventKind::PasswordChanged { account: name }))
    }

    pub(super) fn delete_account(&mut self, user: UserId, with_messages: bool) -> Result<Effect, Refusal> {
        let account = self.editable_account(user)?;
        let current_users = self.users_of_account(&account);
        let erased = with_messages.then(|| ErasureTargets {
            nicks: current_users.iter().filter_map(|user| Some(self.user(*user)?.nick.clone())).collect(),
            users: self.former_users(&account).chain(current_users).collect(),
        });
        self.revoke_provider_tokens(&folded(&account));
        let users = self.accounts.delete_with_erasure(&folded(&account), erased);
        Ok((Some(user), EventKind::AccountDeleted { account, users }))
    }

    pub(super) fn set_always_on(&mut self, user: UserId, is_on: bool) -> Result<Effect, Refusal> {
        let name = folded(&self.account_of(user).ok_or(Refusal::NotSignedIn)?.name);
        let account =
            Arc::make_mut(self.accounts.accounts.get_mut(name.as_str()).ok_or(Refusal::NotSignedIn)?);
        account.is_always_on = is_on;
        let kind = EventKind::AlwaysOnChanged { account: account.name.to_string(), is_on };
        if !is_on {
            self.accounts.schedule_close_of_absent_users(&name);
        }
        Ok((Some(user), kind))
    }

    /// Returns the users of deleted accounts whose messages must still be erased from history.
    pub fn users_to_erase(&self) -> &BTreeSet<UserId> {
        &self.accounts.users_to_erase
    }

    pub(super) fn confirm_erasure(&mut self, users: &BTreeSet<UserId>) -> Result<Effect, Refusal> {
        let before = self.accounts.users_to_erase.len();
        self.accounts.users_to_erase.retain(|user| !users.contains(user));
        if self.accounts.users_to_erase.len() == before {
            Err(Refusal::NoChange)
        } else {
            Ok((None, EventKind::Erased))
        }
    }

    /// Returns the name of the account that `user` is signed in to. Fails if the user is a guest, or if only
    /// administrators may change the account.
    pub(super) fn editable_account(&self, user: UserId) -> Result<String, Refusal> {
        let account = self.account_of(user).ok_or(Refusal::NotSignedIn)?;
        if account.is_managed() { Err(Refusal::AccountManaged) } else { Ok(account.name.to_string()) }
    }

    pub(super) fn moderate_account(
        &mut self,
        origin: Origin,
        name: &str,
        password: Option<&PasswordKeys>,
    ) -> Result<Effect, Refusal> {
        let by = origin.user;
        self.require_server_operator(by)?;
        if password.is_none() && self.is_suspended(name) {
            return Err(Refusal::AccountSuspended);
        }
        if password.is_none()
            && let Some(deleted) = self.delete_locked_account(name)
        {
            return Ok((Some(by), deleted));
        }
        let account = self.account(name).ok_or(Refusal::NoSuchAccount)?;
        if account.is_managed() {
            return Err(Refusal::AccountManaged);
        }
        let account = account.name.to_string();
        let kind = if let Some(password) = password {
            self.change_password(&account, password, origin)?;
            EventKind::PasswordChanged { account }
        } else {
            self.revoke_provider_tokens(&folded(&account));
            let users = self.accounts.delete(&folded(&account));
            EventKind::AccountDeleted { account, users }
        };
        Ok((Some(by), kind))
    }

    fn change_password(&mut self, name: &str, password: &PasswordKeys, by: Origin) -> Result<(), Refusal> {
        let kind = self.account(name).map_or(AccountKind::Registered, |account| account.kind);
        self.save_account(name, Some(password), kind);
        // Anyone who knew the old password could have added a certificate.
        if self.level().supports(Feature::CredentialRevocation) {
            self.accounts.certificates.remove_account(&folded(name));
        }
        self.sign_out_other_sessions(name, Some(by.session))
    }

    pub(super) fn save_account(&mut self, name: &str, password: Option<&PasswordKeys>, kind: AccountKind) {
        let existing = self.account(name);
        let account = Account {
            name: existing.map_or_else(|| name.into(), |account| Arc::clone(&account.name)),
            password: password.cloned(),
            password_set_at: self.state.common.next_position(),
            registered_at_ms: existing
                .map_or(self.accounts.numbers.unique_registration_time_ms(self.time_ms()), |account| {
                    account.registered_at_ms
                }),
            kind,
            is_always_on: existing.is_some_and(|account| account.is_always_on),
        };
        let key = folded(name);
        let key: Arc<str> = if *account.name == *key { Arc::clone(&account.name) } else { key.into() };
        if existing.is_none() && self.level().supports(Feature::AccountOwnership) {
            self.accounts.numbers.assign(&key);
        }
        // Revoke the device tokens, which may have been obtained with the old password.
        self.accounts.sign_out_devices(&key);
        self.accounts.accounts.insert(key, Arc::new(account));
    }
}
