//! The latest claims (attestations) of the identity provider about each account's owner. Nodes check the claims
//! against the rules in their configuration.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{
    command::{Attestation, AttestedUser, IdentityHash, NameSource},
    directory::{Directory, apply::Effect},
    event::EventKind,
    ids::{Position, SessionId, UserId},
    names::folded,
    outcome::Refusal,
    shared_map::SharedMap,
};

/// The latest claims that the identity provider made (attested) about each account's owner.
///
/// Stored once the feature level supports `Feature::SignInRules`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Attestations {
    /// The claims for each account, keyed by case-folded name. An account has no entry if its owner has not
    /// signed in since the room began to record claims.
    accounts: SharedMap<Arc<str>, Arc<AttestedAccount>>,
    /// The account that grants each server operator's status. `server_operators.rs` maintains this table, which is here
    /// because of its place in the snapshot format.
    pub(super) server_operators: BTreeMap<UserId, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AttestedAccount {
    pub attestation: Attestation,
    /// When the owner last presented a token with these claims, in Unix milliseconds.
    ///
    /// The time excludes any recent forward jump of the clock, which may still turn out to be an error.
    pub presented_at_ms: u64,
    /// Whether the account's name was derived from an email address.
    pub is_named_by_address: bool,
    /// The position of the event in which an administrator last linked the account to a different identity,
    /// or 0 if that never happened.
    linked_at: Position,
}

impl Attestations {
    /// Removes and returns the identity provider's claims for `account`.
    pub(super) fn remove_account(&mut self, account: &str) -> Option<Arc<AttestedAccount>> {
        self.accounts.remove(account)
    }

    pub(super) fn restore(&mut self, account: &str, attested: Option<Arc<AttestedAccount>>) {
        if let Some(attested) = attested {
            self.accounts.insert(account.into(), attested);
        }
    }

    pub(super) fn share_names(&mut self, share_name: impl Fn(&mut Arc<str>)) {
        self.accounts.update_entries(|account, _| share_name(account));
    }
}

/// How a sign-in through the identity provider changes the owner of an account.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OwnerChange {
    Unchanged,
    /// The account is linked to an identity for the first time. It is either new or was registered with a
    /// password.
    FirstLink,
    /// The account was previously linked to a different identity.
    Replaced,
}

impl Directory {
    pub fn attested(&self, account: &str) -> Option<&AttestedAccount> {
        self.accounts.attestations.accounts.get(folded(account).as_str()).map(|attested| &**attested)
    }

    /// Converts the Unix time `now_ms` to the clock by which claims expire, which ignores unconfirmed forward jumps.
    pub fn aging_time_ms(&self, now_ms: u64) -> u64 {
        self.state.common.unconfirmed_jump.corrected_time_ms(now_ms)
    }

    /// Returns whether `session` belongs to a previous owner of `account`.
    ///
    /// This is the case if the session was opened before an administrator linked the account to a different
    /// identity.
    pub fn is_session_of_former_owner(&self, account: &str, session: SessionId) -> bool {
        self.attested(account).is_some_and(|attested| session.0 < attested.linked_at.0)
    }

    /// Records a sign-in through the identity provider: stores the user's claims, and links the user's
    /// alternative identities to the account.
    ///
    /// `account` is the case-folded account name.
    pub(super) fn record_provider_sign_in(
        &mut self,
        account: &str,
        person: &AttestedUser,
        owner: OwnerChange,
    ) {
        let name = self.accounts.shared_name(account);
        for alias in &person.aliases {
            self.accounts.identities.insert_if_unlinked(*alias, &name);
        }
        if owner != OwnerChange::Unchanged {
            self.accounts.attestations.remove_account(account);
        }
        let position = self.state.common.next_position();
        let attested = self.record_attestation(account, &person.attestation);
        if owner == OwnerChange::FirstLink || person.name_source == NameSource::Link {
            attested.is_named_by_address = person.name_source == NameSource::EmailAddress;
        }
        if owner == OwnerChange::Replaced {
            attested.linked_at = position;
        }
    }

    fn record_attestation(&mut self, account: &str, attestation: &Attestation) -> &mut AttestedAccount {
        let now_ms = self.expiry_time_ms();
        let account = self.accounts.shared_name(account);
        let attested = Arc::make_mut(self.accounts.attestations.accounts.get_or_default(&account));
        if attestation.issued_at_s >= attested.attestation.issued_at_s {
            attested.attestation.clone_from(attestation);
        }
        if attestation.facts.is_superset(&attested.attestation.facts) {
            attested.presented_at_ms = now_ms;
        }
        attested
    }

    pub(super) fn attest(
        &mut self,
        identity: &IdentityHash,
        attestation: &Attestation,
    ) -> Result<Effect, Refusal> {
        let account = self.accounts.identities.account_of(identity).ok_or(Refusal::NoChange)?.to_owned();
        self.record_attestation(&account, attestation);
        Ok((None, EventKind::Attested))
    }
}
