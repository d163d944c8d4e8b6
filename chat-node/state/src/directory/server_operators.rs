//! Server operators: their status, and their commands to send announcements and disconnect users.

use chat_features::Feature;

use crate::{
    command::QuitCause,
    compatibility,
    directory::{Directory, apply::Effect},
    event::EventKind,
    ids::UserId,
    outcome::Refusal,
};

impl Directory {
    pub fn is_server_operator(&self, user: UserId) -> bool {
        self.accounts.server_operators.contains(&user)
    }

    pub fn server_operator_count(&self) -> usize {
        self.accounts.server_operators.len()
    }

    pub(super) fn add_server_operator(&mut self, user: UserId, account: Option<&str>) -> Effect {
        self.accounts.server_operators.insert(user);
        match account {
            Some(account) => self.accounts.attestations.server_operators.insert(user, account.to_owned()),
            None => self.accounts.attestations.server_operators.remove(&user),
        };
        (Some(user), EventKind::ServerOperatorChanged { user, is_operator: true })
    }

    pub(super) fn remove_server_operator(&mut self, user: UserId) -> Result<Effect, Refusal> {
        self.accounts.attestations.server_operators.remove(&user);
        if !self.accounts.server_operators.remove(&user) {
            return Err(Refusal::NoChange);
        }
        Ok((Some(user), EventKind::ServerOperatorChanged { user, is_operator: false }))
    }

    pub(super) fn revoke_server_operator(&mut self, user: UserId) -> Result<Effect, Refusal> {
        if !self.provider_operators().contains_key(&user) {
            return Err(Refusal::NoChange);
        }
        self.remove_server_operator(user)
    }

    pub(super) fn require_server_operator(&self, user: UserId) -> Result<(), Refusal> {
        if self.is_server_operator(user) { Ok(()) } else { Err(Refusal::NotServerOperator) }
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
