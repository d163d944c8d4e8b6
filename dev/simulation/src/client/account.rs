//! Account behavior of a simulated client. The client registers its own account, signs in to it, and tries to
//! take the nicks of other accounts.

use chat_state::{command::Target, event::EventKind, ids::Position, ids::ShardId};

use super::{Batch, Client, Phase, line::Line};
use crate::{
    env::Env,
    reference_replica::ReferenceReplica,
    violation::{Violation, ensure},
};

/// Returns the name of the account that belongs to the client with the given number.
fn account_name(client_number: usize) -> String {
    format!("account{client_number}")
}

impl Client {
    /// Switches to the nick of the client's own account and registers it if necessary, or tries to take the
    /// nick of another account.
    pub(super) fn send_account_command(&mut self, registered: &[String], env: &mut Env) {
        let own = account_name(self.number);
        let others: Vec<&String> = registered.iter().filter(|name| **name != own).collect();
        if !others.is_empty() && env.rng.one_in(3) {
            let other = *env.rng.pick(&others);
            self.send_line(&format!("NICK {other}"));
            if self.capabilities.reads_history() {
                self.send_line(&format!("CHATHISTORY LATEST {other} * 50"));
            }
        } else {
            self.send_line(&format!("NICK {own}"));
            if !self.has_account {
                self.send_line(&format!("REGISTER {own} * {}", self.password()));
            }
        }
    }

    fn password(&self) -> String {
        format!("password-{}", self.number)
    }

    /// Signs in with `PASS` half of the time, if the client has an account.
    pub(super) fn maybe_sign_in(&mut self, env: &mut Env) {
        if self.has_account && env.rng.one_in(2) {
            self.send_line(&format!("PASS {}:{}", account_name(self.number), self.password()));
        }
    }

    pub(super) fn handle_account_reply(&mut self, line: &Line) -> Result<(), Violation> {
        match &*line.command {
            "REGISTER" => self.has_account |= line.param(0) == "SUCCESS",
            "464" => {
                ensure!(
                    self.phase != Phase::Registering,
                    Identity,
                    "the server rejected the correct account password"
                );
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns whether `line` is a direct message that was queued for the client's account while the client
    /// used another nick.
    ///
    /// Like a history message, a queued message shows the nick that its sender had at the time.
    pub(super) fn is_queued_direct_message(&self, line: &Line) -> bool {
        let is_to = |nick: &str| line.param(0).eq_ignore_ascii_case(nick);
        let is_own = line.source_user().is_some_and(|(nick, _)| nick == self.view.nick);
        self.phase != Phase::Resuming
            && !is_own
            && is_to(&account_name(self.number))
            && !is_to(&self.view.nick)
    }

    /// Checks that a batch of direct message history contains only messages between this client and the
    /// target account.
    ///
    /// Messages that were queued for this client's account are exempt. The server sends them unrequested, and
    /// they may come from any user.
    pub(super) fn check_direct_message_history(
        &self,
        batch: &Batch,
        reference: &ReferenceReplica,
    ) -> Result<(), Violation> {
        for &(shard, position) in &batch.history_positions {
            let Some(event) = reference.event(ShardId(shard), Position(position)) else { continue };
            let EventKind::Message { target: Target::User { user }, message, .. } = &event.kind else {
                continue;
            };
            let is_own = message.to_nick.eq_ignore_ascii_case(&account_name(self.number));
            if is_own && reference.is_mailbox(*user) {
                continue;
            }
            for party in event.actor.into_iter().chain([*user]) {
                let party = reference.client_index_of(party);
                let is_participant =
                    party.is_none_or(|number| number == self.number || account_name(number) == batch.target);
                ensure!(
                    is_participant,
                    Identity,
                    "the conversation with {} contains a message from or to client {party:?}",
                    batch.target
                );
            }
        }
        Ok(())
    }
}

/// Checks that the nick of a registered account was never given to a client other than the account's owner.
pub(crate) fn check_accounts(reference: &ReferenceReplica) -> Result<(), Violation> {
    let mut registered = std::collections::BTreeSet::new();
    for event in reference.events(ShardId::DIRECTORY) {
        match &event.kind {
            EventKind::AccountChanged { account: Some(account), .. } => {
                registered.insert(account.clone());
            }
            EventKind::Opened { user, nick, .. } | EventKind::NickChanged { user, nick, .. }
                if registered.contains(nick) =>
            {
                let owner = reference.client_index_of(*user);
                ensure!(
                    owner.is_none_or(|number| account_name(number) == *nick),
                    Identity,
                    "client {owner:?} got the nick {nick}, which belongs to another client's account"
                );
            }
            _ => {}
        }
    }
    Ok(())
}
