//! The part of the admission check that depends only on the state: suspensions, account bans and revoked tokens. The
//! session layer adds the rules of the access policy.

use chat_features::Feature;
use serde::{Deserialize, Serialize};

use crate::{
    command::{Attestation, IdentityHash},
    directory::{Directory, Proof, SignIn, accounts::MAX_ACCOUNTS},
    outcome::Refusal,
    shared_map::SharedMap,
};

/// A verified token of the identity provider.
#[derive(Clone, Debug)]
pub struct ProviderToken<'a> {
    /// All identifiers that the provider has for the token's user.
    pub identities: Vec<IdentityHash>,
    /// The token's claims. `None` if the feature level does not record claims.
    pub attestation: Option<&'a Attestation>,
}

impl<'a> SignIn<'a> {
    /// Returns the provider's token if the client presented one.
    pub fn provider_token(self) -> Option<ProviderToken<'a>> {
        let Proof::Provider { identity, user, .. } = self.proof else { return None };
        let aliases = user.into_iter().flat_map(|user| &user.aliases);
        Some(ProviderToken {
            identities: aliases.chain([identity]).copied().collect(),
            attestation: user.map(|user| &user.attestation),
        })
    }
}

/// The earliest issue times (`iat`, in Unix seconds) at which the identity provider's tokens are accepted.
///
/// The room cannot revoke a token at the provider. It therefore rejects the tokens that existed when access was revoked.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct TokenCutoffs {
    all_users_s: u64,
    /// An entry outlives its account, because the lifetime of the provider's tokens is unknown.
    by_identity_s: SharedMap<IdentityHash, u64>,
}

impl TokenCutoffs {
    fn is_revoked(&self, token: &ProviderToken<'_>) -> bool {
        let own_cutoffs = token.identities.iter().filter_map(|identity| self.by_identity_s.get(identity));
        let cutoff_s = own_cutoffs.copied().fold(self.all_users_s, u64::max);
        token.attestation.is_some_and(|attestation| attestation.issued_at_s < cutoff_s)
    }

    fn raise(&mut self, identity: IdentityHash, cutoff_s: u64) {
        let stored_s = self.by_identity_s.get_or_default(&identity);
        *stored_s = cutoff_s.max(*stored_s);
        if self.by_identity_s.len() > MAX_ACCOUNTS {
            let oldest_s = self.by_identity_s.values().copied().min();
            self.by_identity_s.retain(|_, cutoff_s| Some(*cutoff_s) != oldest_s);
        }
    }
}

impl Directory {
    /// Checks that nothing in the state bars `account`, which does not have to exist yet. `token` is the provider's token
    /// if the client presented one.
    pub fn check_admission(
        &self,
        account: &str,
        token: Option<&ProviderToken<'_>>,
        now_ms: u64,
    ) -> Result<(), Refusal> {
        let mut identities = token.into_iter().flat_map(|token| &token.identities);
        if self.is_suspended(account) || identities.any(|identity| self.is_identity_suspended(identity)) {
            return Err(Refusal::AccountSuspended);
        }
        if token.is_some_and(|token| self.accounts.token_cutoffs.is_revoked(token)) {
            return Err(Refusal::TokenRevoked);
        }
        match self.find_account_ban(account, now_ms) {
            Some(ban) => Err(Refusal::BannedFromServer { reason: ban.reason.clone() }),
            None => Ok(()),
        }
    }

    /// Repeats the proposing node's [`Self::check_admission`], because access may have been revoked in the meantime.
    pub(super) fn recheck_admission(
        &self,
        account: &str,
        token: Option<&ProviderToken<'_>>,
    ) -> Result<(), Refusal> {
        if self.level().supports(Feature::AccessRevocation) {
            self.check_admission(account, token, self.time_ms())?;
        }
        Ok(())
    }

    /// Revokes the tokens that the identity provider has issued to the owner of an account so far. `account` is the
    /// case-folded name.
    pub(super) fn revoke_provider_tokens(&mut self, account: &str) {
        if !self.level().supports(Feature::AccessRevocation) {
            return;
        }
        // The latest token may be from this second, or even later by the log's clock.
        let after_latest_s =
            self.attested(account).map_or(0, |attested| attested.attestation.issued_at_s.saturating_add(1));
        let cutoff_s = after_latest_s.max(self.expiry_time_ms() / 1000);
        for identity in self.accounts.identities.credentials_of(account) {
            self.accounts.token_cutoffs.raise(identity, cutoff_s);
        }
    }

    /// Revokes the tokens that the identity provider has issued to any user, up to and including the current second.
    pub(super) fn revoke_all_provider_tokens(&mut self) {
        if self.level().supports(Feature::AccessRevocation) {
            self.accounts.token_cutoffs.all_users_s = self.expiry_time_ms() / 1000 + 1;
        }
    }
}
