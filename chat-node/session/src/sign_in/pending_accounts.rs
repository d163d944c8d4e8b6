//! Delays a sign-in while its account is *pending*: the account files have changed it, or may have changed it, and the
//! log does not reflect that yet.
//!
//! Without the delay, a removed account or a replaced password would still be accepted, and a new account would be
//! rejected as unknown. A restored room is the worst case, because its accounts can be months old.

use std::mem;

use crate::{
    clients::{
        Clients,
        context::{CommandContext, Unidentified},
    },
    close::CloseReason,
    connection::{
        pending_commands::ReplyTarget,
        sign_in::{AuthMethod, CheckPurpose},
    },
    room::RoomView,
    sign_in::{SignIns, finish_credential_check, take_credential_check},
    types::ConnectionId,
};

/// Maximum time that a sign-in waits for its account, in milliseconds. The client is then asked to try again.
pub const PENDING_ACCOUNT_TIMEOUT_MS: u64 = 60_000;

/// A sign-in that waits for its account. The connection has a credential check, which pauses its input.
pub(crate) struct DelayedSignIn {
    connection: ConnectionId,
    check_id: u64,
    since_ms: u64,
    retry: Box<Retry>,
}

type Retry = dyn FnOnce(&mut SignIns, &mut CommandContext<'_, Unidentified>);

impl SignIns {
    /// Pauses the connection's input until `account` is no longer pending. Then calls `retry`, and continues the
    /// client's registration if it is incomplete.
    pub(crate) fn wait_for_account<Who>(
        &mut self,
        cx: &mut CommandContext<'_, Who>,
        account: &str,
        retry: impl FnOnce(&mut SignIns, &mut CommandContext<'_, Unidentified>) + 'static,
    ) {
        // The purpose only classifies the check as a sign-in. `retry` sends the replies.
        let check_id = self.start_credential_check(cx, account, CheckPurpose::SignIn(AuthMethod::Sasl));
        cx.room.prioritize_account(account);
        let since_ms = cx.room.now.monotonic_ms;
        let delayed = DelayedSignIn { connection: cx.id, check_id, since_ms, retry: Box::new(retry) };
        self.delayed.push(delayed);
    }

    /// Removes and returns the delayed sign-ins. Pass each of them to [`Self::retry_delayed`].
    pub(crate) fn take_delayed(&mut self) -> Vec<DelayedSignIn> {
        mem::take(&mut self.delayed)
    }

    /// Continues a delayed sign-in if its account is no longer pending, or closes the connection if it has waited for too
    /// long. Returns the connection if its credential check has finished.
    pub(crate) fn retry_delayed(
        &mut self,
        room: &RoomView,
        clients: &mut Clients,
        delayed: DelayedSignIn,
    ) -> Option<ConnectionId> {
        let id = delayed.connection;
        let connection = clients.connections.find(id).filter(|connection| !connection.is_closed())?;
        let check = connection
            .sign_in
            .credential_check
            .as_deref()
            .filter(|check| check.number == delayed.check_id)?;
        if !room.is_account_pending(&check.account) {
            return self.continue_sign_in(room, clients, delayed);
        }
        if room.now.monotonic_ms >= delayed.since_ms + PENDING_ACCOUNT_TIMEOUT_MS {
            clients.close(room, id, CloseReason::AccountPending);
        } else {
            // A new scan may have replaced the entry.
            room.prioritize_account(&check.account);
            self.delayed.push(delayed);
        }
        None
    }

    fn continue_sign_in(
        &mut self,
        room: &RoomView,
        clients: &mut Clients,
        delayed: DelayedSignIn,
    ) -> Option<ConnectionId> {
        let DelayedSignIn { connection: id, check_id, retry, .. } = delayed;
        let check = take_credential_check(clients, id, check_id)?;
        if clients.connections.get(id).is_registering() {
            let registration = clients.connections.get_mut(id).registration();
            // The wait must not count against the registration timeout.
            registration.since_ms = room.now.monotonic_ms;
        }
        retry(self, &mut clients.reply_to(room, ReplyTarget { id, label: check.label }));
        // If the retry has started another check, that check completes the command.
        if clients.connections.get(id).sign_in.credential_check.is_some() {
            return None;
        }
        finish_credential_check(room, clients, id, &check);
        Some(id)
    }
}
