//! Hands jobs to the I/O layer, which runs them on other threads, and routes their results.

use crate::{
    connection::{
        pending_commands::ReplyTarget,
        sign_in::{CheckPurpose, CredentialCheck},
    },
    history::{
        jobs::{HistoryJob, HistoryJobResult, SearchJob, SearchJobResult},
        reply::complete_history_read,
        search::complete_search,
        unread_job::{UnreadJob, UnreadJobResult, complete_unread_count},
    },
    sign_in::{
        finish_credential_check,
        password_hashing::{HashedPassword, PasswordJob},
        take_credential_check,
        token_job::{TokenJob, VerifiedToken},
    },
    types::{ConnectionId, Now},
    worker::Worker,
};

impl Worker {
    /// Returns the queued passwords to hash. Pass the results to [`Self::on_password_hashed`].
    pub fn take_password_jobs(&mut self) -> Vec<PasswordJob> {
        self.sign_ins.take_password_jobs()
    }

    /// Handles the result of a password hashing job, and continues the command that was waiting for it.
    pub fn on_password_hashed(&mut self, hashed: HashedPassword, now: Now) {
        self.room.now = now;
        let HashedPassword { connection: id, number, keys } = hashed;
        let Some(check) = take_credential_check(&mut self.clients, id, number) else { return };
        let cx = &mut self.clients.reply_to(&self.room, ReplyTarget { id, label: check.label });
        if matches!(check.purpose, CheckPurpose::Register(_)) && cx.connection().is_registering() {
            self.registrations.propose_account_before_connect(cx, &mut self.sign_ins, keys);
        } else {
            self.sign_ins.handle_hashed_password(cx, &check, keys);
        }
        self.continue_after_check(id, &check);
    }

    /// Returns the queued identity provider tokens to verify. Pass the results to [`Self::on_token_verified`].
    pub fn take_token_jobs(&mut self) -> Vec<TokenJob> {
        self.sign_ins.take_token_jobs()
    }

    /// Handles the result of verifying an identity provider's token, by signing the client in or rejecting
    /// the token.
    pub fn on_token_verified(&mut self, verified: VerifiedToken, now: Now) {
        self.room.now = now;
        let VerifiedToken { connection: id, number, result } = verified;
        let Some(check) = take_credential_check(&mut self.clients, id, number) else { return };
        let cx = &mut self.clients.reply_to(&self.room, ReplyTarget { id, label: check.label });
        self.sign_ins.handle_verified_token(cx, result);
        // If the sign-in now waits for its account, the retry completes the command.
        if cx.connection().sign_in.credential_check.is_none() {
            self.continue_after_check(id, &check);
        }
    }

    /// Completes a credential check. Then continues the client's registration, and runs its paused input.
    fn continue_after_check(&mut self, id: ConnectionId, check: &CredentialCheck) {
        finish_credential_check(&self.room, &mut self.clients, id, check);
        self.try_to_register(id);
        self.run_ready_connections();
    }

    /// Returns the queued history reads. Pass the results to [`Self::complete_history_read`].
    pub fn take_history_jobs(&mut self) -> Vec<HistoryJob> {
        self.history.take_history_jobs()
    }

    /// Handles the result of a history read, and sends the reply.
    pub fn complete_history_read(&mut self, result: HistoryJobResult, now: Now) {
        self.room.now = now;
        if let Some(id) = complete_history_read(&self.room, &mut self.clients, result) {
            self.run_queued_input(id);
        }
    }

    /// Returns the queued counts of unread messages. Pass the results to [`Self::complete_unread_count`].
    pub fn take_unread_jobs(&mut self) -> Vec<UnreadJob> {
        self.history.take_unread_jobs()
    }

    /// Handles the result of counting unread messages, and sends the counts to the client.
    pub fn complete_unread_count(&mut self, result: UnreadJobResult, now: Now) {
        self.room.now = now;
        if let Some(id) = complete_unread_count(&self.room, &mut self.clients, result) {
            self.run_queued_input(id);
        }
    }

    /// Returns the queued searches. Pass the results to [`Self::complete_search`].
    pub fn take_search_jobs(&mut self) -> Vec<SearchJob> {
        self.history.take_search_jobs()
    }

    /// Handles the result of a search, and sends the matches to the client.
    pub fn complete_search(&mut self, result: SearchJobResult, now: Now) {
        self.room.now = now;
        if let Some(id) = complete_search(&self.room, &mut self.clients, result) {
            self.run_queued_input(id);
        }
    }
}
