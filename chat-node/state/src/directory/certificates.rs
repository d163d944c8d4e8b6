//! TLS client certificates that can sign in to accounts.

use std::collections::BTreeSet;

use chat_features::Feature;

use crate::{
    command::Fingerprint,
    directory::{Account, Directory, apply::Effect},
    entry::Origin,
    event::EventKind,
    names::folded,
    outcome::Refusal,
};

/// Maximum number of TLS client certificates per account.
const MAX_CERTIFICATES_PER_ACCOUNT: usize = 20;

impl Directory {
    /// Returns the account that this TLS client certificate signs in to.
    pub fn account_of_certificate(&self, certificate: &Fingerprint) -> Option<&Account> {
        self.accounts
            .accounts
            .get(self.accounts.certificates.account_of(certificate)?)
            .map(|account| &**account)
    }

    /// Returns the fingerprints of the TLS client certificates that can sign in to `account`.
    pub fn certificates_of(&self, account: &str) -> BTreeSet<Fingerprint> {
        self.accounts.certificates.credentials_of(&folded(account)).collect()
    }

    pub(super) fn set_certificate(
        &mut self,
        Origin { user, session, .. }: Origin,
        certificate: Fingerprint,
        signs_in: bool,
    ) -> Result<Effect, Refusal> {
        let account = self.editable_account(user)?;
        if signs_in {
            if self.certificates_of(&account).len() >= MAX_CERTIFICATES_PER_ACCOUNT {
                return Err(Refusal::ListFull);
            }
            let name = self.accounts.shared_name(&folded(&account));
            self.accounts.certificates.insert(certificate, name);
        } else if self.accounts.certificates.account_of(&certificate) == Some(&folded(&account)) {
            self.accounts.certificates.remove(certificate);
            // Revoke the device tokens, which may have been obtained with this certificate.
            self.accounts.sign_out_devices(&folded(&account));
            self.sign_out_other_sessions(&account, Some(session))?;
            if self.level().supports(Feature::AccessRevocation) {
                self.accounts.invalidate_pending_sign_ins(&account, self.state.common.next_position());
            }
        } else {
            return Err(Refusal::NoChange);
        }
        Ok((Some(user), EventKind::CertificateChanged { account, signs_in }))
    }
}
