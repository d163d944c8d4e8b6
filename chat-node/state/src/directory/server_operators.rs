//! Server operators: their status, and their commands to send announcements and disconnect users.

use chat_features::Feature;

use crate::{
    command::QuitCause,
    compatibility,
    directory::{Directory, apply::Effect},
    event::EventKind,
    ids::{Position, UserId},
    outcome::Refusal,
};

impl Directory {
    pub fn is_server_operator(&self, user: UserId) -> bool {
        self.accounts.server_operators.contains(&user)
    }

    pub fn server_operator_count(&self) -> usize {
        self.accounts.server_operators.len()
    }

    pub fn server_operators(&self) -> impl Iterator<Item = UserId> {
        self.accounts.server_operators.iter().copied()
    }

    /// Returns the name of the account that grants a user's server operator status.
    ///
    /// With [`Feature::AccessRevocation`], a status without an account has ended, and a background job revokes it. At
    /// lower levels, its account is unknown.
    pub fn operator_account(&self, user: UserId) -> Option<&str> {
        self.accounts.attestations.server_operators.get(&user).map(String::as_str)
    }

    /// Ends the server operator status that `account` has granted to users other than `except`, because the credentials
    /// that they presented are no longer valid. They need not be signed in to the account.
    pub(super) fn end_operator_grants(&mut self, account: &str, except: Option<UserId>) {
        if self.level().supports(Feature::AccessRevocation) {
            let grants = &mut self.accounts.attestations.server_operators;
            grants.retain(|user, name| Some(*user) == except || !name.eq_ignore_ascii_case(account));
        }
    }

    /// Assumes that a status whose account is unknown comes from the user's own account. Called when the feature level
    /// is raised.
    pub(super) fn record_missing_operator_accounts(&mut self) {
        for user in self.accounts.server_operators.clone() {
            if let Some(name) = self.account_of(user).map(|account| account.name.to_string()) {
                self.accounts.attestations.server_operators.entry(user).or_insert(name);
            }
        }
    }

    /// Makes `user` a server operator. `verified_at` is the position at which the proposing node verified the credentials
    /// of `account`.
    pub(super) fn add_server_operator(
        &mut self,
        user: UserId,
        account: Option<&str>,
        verified_at: Position,
    ) -> Result<Effect, Refusal> {
        let granting = account.and_then(|name| self.account(name));
        let is_outdated = granting.is_some_and(|account| account.password_set_at > verified_at);
        if is_outdated && self.level().supports(Feature::AccessRevocation) {
            return Err(Refusal::SignInOutdated);
        }
        self.accounts.server_operators.insert(user);
        match account {
            Some(account) => self.accounts.attestations.server_operators.insert(user, account.to_owned()),
            None => self.accounts.attestations.server_operators.remove(&user),
        };
        Ok((Some(user), EventKind::ServerOperatorChanged { user, is_operator: true }))
    }

    pub(super) fn remove_server_operator(&mut self, user: UserId) -> Result<Effect, Refusal> {
        self.accounts.attestations.server_operators.remove(&user);
        if !self.accounts.server_operators.remove(&user) {
            return Err(Refusal::NoChange);
        }
        Ok((Some(user), EventKind::ServerOperatorChanged { user, is_operator: false }))
    }

    pub(super) fn revoke_server_operator(&mut self, user: UserId) -> Result<Effect, Refusal> {
        if self.operator_account(user).is_none() && !self.level().supports(Feature::AccessRevocation) {
            return Err(Refusal::NoChange);
        }
        self.remove_server_operator(user)
    }

    /// Checks that `user` is a server operator. A status whose source has ended does not count, although a background job
    /// has yet to revoke it. Otherwise, a command that was already proposed could undo the operator's own suspension.
    pub(super) fn require_server_operator(&self, user: UserId) -> Result<(), Refusal> {
        let has_source = match self.operator_account(user) {
            Some(account) => self.recheck_admission(account, None).is_ok(),
            None => !self.level().supports(Feature::AccessRevocation),
        };
        if self.is_server_operator(user) && has_source { Ok(()) } else { Err(Refusal::NotServerOperator) }
    }

    pub(super) fn announce(&self, by: UserId, text: &str) -> Result<Effect, Refusal> {
        self.require_server_operator(by)?;
        let prefix = self.prefix(by).cloned().unwrap_or_default();
        Ok((Some(by), EventKind::Announced { prefix, text: text.to_owned() }))
    }

    pub(super) fn kill(&mut self, by: UserId, user: UserId, reason: &str) -> Result<Effect, Refusal> {
        self.require_server_operator(by)?;
        let cause = if self.level().supports(Feature::QuitCauses) {
            QuitCause::Deliberate
        } else {
            compatibility::quit_cause(reason)
        };
        let kind = self.close_user(user, cause, reason).map_err(|_| Refusal::NoSuchNick)?;
        Ok((Some(by), kind))
    }
}
