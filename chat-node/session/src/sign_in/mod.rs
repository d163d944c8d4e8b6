//! Signing in and out with passwords, certificates and tokens.
//!
//! Hashing a password and verifying an identity provider's token are jobs for the I/O layer. While such a *credential
//! check* runs, the connection's input is paused.

pub(crate) mod devices;
pub(crate) mod http;
mod identity_tokens;
mod limits;
pub(crate) mod outcome;
pub(crate) mod password_hashing;
pub(crate) mod passwords;
pub(crate) mod pending_accounts;
pub(crate) mod plaintext;
mod provider_names;
pub(crate) mod sasl;
pub(crate) mod token_job;

use std::mem;

use crate::{
    clients::{Clients, context::CommandContext},
    connection::sign_in::{CheckPurpose, CredentialCheck},
    room::RoomView,
    sign_in::{
        limits::SignInLimits,
        password_hashing::{PasswordJob, derive_salt},
        pending_accounts::DelayedSignIn,
        token_job::TokenJob,
    },
    types::{ConnectionId, Random},
};

/// Per-worker state for sign-in attempts.
pub(crate) struct SignIns {
    limits: SignInLimits,
    /// Random secret from which fake salts are derived for accounts that do not exist.
    salt_secret: [u8; 32],
    /// ID of the most recently started password or token check.
    last_check_id: u64,
    password_jobs: Vec<PasswordJob>,
    token_jobs: Vec<TokenJob>,
    /// The sign-ins that wait for their account. There is at most one for each connection.
    delayed: Vec<DelayedSignIn>,
}

impl SignIns {
    pub(crate) fn new(random: &mut dyn Random) -> Self {
        let mut salt_secret = [0; 32];
        random.fill(&mut salt_secret);
        Self {
            limits: SignInLimits::default(),
            salt_secret,
            last_check_id: 0,
            password_jobs: Vec::new(),
            token_jobs: Vec::new(),
            delayed: Vec::new(),
        }
    }

    pub(crate) fn take_password_jobs(&mut self) -> Vec<PasswordJob> {
        mem::take(&mut self.password_jobs)
    }

    pub(crate) fn take_token_jobs(&mut self) -> Vec<TokenJob> {
        mem::take(&mut self.token_jobs)
    }

    /// Clears the failed sign-in attempts recorded for `account`. Called when its password changes.
    pub(crate) fn clear_failures(&mut self, account: &str) {
        self.limits.clear_account_failures(account);
    }

    /// Returns a fake salt for an account that does not exist. The salt is stable for each name, so it does
    /// not reveal that the account is missing.
    fn fake_salt(&self, account: &str) -> [u8; 16] {
        derive_salt(&[&self.salt_secret[..], account.to_ascii_lowercase().as_bytes()].concat())
    }

    /// Starts an asynchronous credential check, and returns its ID. The connection's input is paused until
    /// [`take_credential_check`] is called with that ID.
    pub(crate) fn start_credential_check<Who>(
        &mut self,
        cx: &mut CommandContext<'_, Who>,
        account: &str,
        purpose: CheckPurpose,
    ) -> u64 {
        self.last_check_id += 1;
        let (number, label, account) = (self.last_check_id, cx.label, account.to_owned());
        cx.connection_mut().sign_in.credential_check =
            Some(Box::new(CredentialCheck { number, purpose, account, label, pending_count: 0 }));
        number
    }
}

/// Removes and returns the connection's pending credential check. Returns `None` if `check_id` does not
/// match or the connection has closed.
pub(crate) fn take_credential_check(
    clients: &mut Clients,
    id: ConnectionId,
    check_id: u64,
) -> Option<CredentialCheck> {
    let connection = clients.connections.find_mut(id)?;
    let mut check = *connection.sign_in.credential_check.take_if(|check| check.number == check_id)?;
    if connection.is_closed() {
        return None;
    }
    check.pending_count = connection.commands.pending.len();
    Some(check)
}

/// Completes a credential check, and schedules the connection's paused input for later processing.
///
/// If the client is still registering, the caller must then continue its registration.
pub(crate) fn finish_credential_check(
    room: &RoomView,
    clients: &mut Clients,
    id: ConnectionId,
    check: &CredentialCheck,
) {
    if let Some(label) = check.label
        && clients.connections.get(id).commands.pending.len() == check.pending_count
    {
        clients.complete_label(room, id, label);
    }
    clients.schedule(id);
}
