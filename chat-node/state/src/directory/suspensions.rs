//! Suspensions: locks that a server operator puts on accounts of any kind.
//!
//! Unlike the lock of a removed managed account, a suspension leads to no deletion, and the configuration cannot end it.
//! It therefore belongs to the account's name and identities, and remains if the account is replaced or deleted.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    command::IdentityHash,
    directory::{Directory, account_links::AccountLinks, apply::Effect},
    event::EventKind,
    ids::UserId,
    names::folded,
    outcome::Refusal,
    shared_map::SharedMap,
};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Suspensions {
    /// The case-folded names of the suspended accounts.
    names: SharedMap<Arc<str>>,
    /// The identities that the accounts had at the provider when they were suspended.
    identities: AccountLinks<IdentityHash>,
}

impl Suspensions {
    pub(super) fn rebuild_index(&mut self) {
        self.identities.rebuild_index(|_| {});
    }
}

impl Directory {
    pub fn is_suspended(&self, account: &str) -> bool {
        let names = &self.accounts.suspensions.names;
        !names.is_empty() && names.contains_key(folded(account).as_str())
    }

    /// Returns the case-folded names of the suspended accounts, in ascending order.
    pub fn suspended_accounts(&self) -> impl Iterator<Item = &str> {
        self.accounts.suspensions.names.keys().map(|name| &**name)
    }

    pub(super) fn is_identity_suspended(&self, identity: &IdentityHash) -> bool {
        self.accounts.suspensions.identities.account_of(identity).is_some()
    }

    /// Suspends an account, and ends its sessions, users, tokens and push subscriptions.
    pub(super) fn suspend(&mut self, by: UserId, name: &str) -> Result<Effect, Refusal> {
        self.require_server_operator(by)?;
        let account = self.account(name).ok_or(Refusal::NoSuchAccount)?.name.to_string();
        let key = self.accounts.shared_name(&folded(name));
        self.accounts.suspensions.names.insert(Arc::clone(&key), ());
        for identity in self.accounts.identities.credentials_of(&key) {
            self.accounts.suspensions.identities.insert(identity, Arc::clone(&key));
        }
        self.revoke_provider_tokens(&key);
        self.accounts.sign_out_devices(&key);
        self.sign_out_devices_of_pending_deletion(&key);
        let sessions = self.close_sessions_of(&key, None)?;
        // An always-on user would otherwise stay in its channels.
        self.accounts.schedule_close_of_absent_users(&key);
        Ok((Some(by), EventKind::AccountLocked { account, sessions }))
    }

    pub(super) fn unsuspend(&mut self, by: UserId, name: &str) -> Result<Effect, Refusal> {
        self.require_server_operator(by)?;
        let key = folded(name);
        self.accounts.suspensions.names.remove(key.as_str()).ok_or(Refusal::NoChange)?;
        self.accounts.suspensions.identities.remove_account(&key);
        Ok((Some(by), EventKind::Noted))
    }
}
