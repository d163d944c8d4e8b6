//! Mailboxes: placeholder users that receive direct messages for an account whose owner is offline.
//!
//! A mailbox has the account's nick, but no session and no channels. It can only be the target of messages.
//! The next client that signs in with this nick takes it over as a regular user. If the owner signs in with
//! another nick, the mailbox is closed, and its conversations stay with the account.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    directory::{Directory, User, apply::Effect},
    event::EventKind,
    ids::{Position, UserId, home_shard},
    names::folded,
    outcome::Refusal,
};

/// The placeholder used as both username and host of a mailbox (a user that stands in for an offline
/// account). It cannot collide with a real client's host, which is an address.
pub(super) const MAILBOX_HOST: &str = "*";

/// Lifetime of a mailbox (a placeholder user that receives an account's direct messages) if the account's
/// owner is connected under another nick.
///
/// The lifetime is just long enough to deliver the message for which the mailbox was created.
const TEMPORARY_MAILBOX_LIFETIME_MS: u64 = 2_000;

impl User {
    pub fn is_mailbox(&self) -> bool {
        self.host == MAILBOX_HOST
    }
}

/// Returns whether the `nick!user@host` prefix belongs to a mailbox, the placeholder user of an offline
/// account.
pub fn is_mailbox_prefix(prefix: &str) -> bool {
    prefix.rsplit_once('@').is_some_and(|(_, host)| host == MAILBOX_HOST)
}

impl Directory {
    pub(super) fn open_mailbox(&mut self, by: UserId, account: &str, shards: u16) -> Result<Effect, Refusal> {
        let nick = self.account(account).ok_or(Refusal::NoSuchAccount)?.name.to_string();
        let name = self.accounts.shared_name(&folded(&nick));
        if shards == 0 {
            return Err(Refusal::Malformed);
        }
        if self.nick_owner(&name).is_some() {
            return Err(Refusal::NickInUse);
        }
        let position = self.state.common.next_position();
        let user = UserId(position.0);
        let mut mailbox = User {
            nick,
            username: MAILBOX_HOST.to_owned(),
            host: MAILBOX_HOST.to_owned(),
            real_name: String::new(),
            away: None,
            modes: Default::default(),
            prefix: "".into(),
            sessions: BTreeSet::new(),
            shards: BTreeSet::from([home_shard(user, shards)]),
            opened_at_ms: self.time_ms(),
            last_evicted_change: Position(0),
        };
        mailbox.update_prefix();
        self.state.users.insert(user, Arc::new(mailbox));
        self.nicks.insert(Arc::clone(&name), user);
        let expires_at_ms =
            self.is_connected(&name).then(|| self.expiry_time_ms() + TEMPORARY_MAILBOX_LIFETIME_MS);
        self.accounts.add_mailbox(user, &name, position, expires_at_ms);
        Ok((Some(by), EventKind::MailboxOpened { user }))
    }

    pub(super) fn is_mailbox(&self, user: UserId) -> bool {
        self.user(user).is_some_and(User::is_mailbox)
    }

    fn is_connected(&self, account: &str) -> bool {
        let users = self.users_of_account(account).into_iter().filter_map(|user| self.user(user));
        users
            .flat_map(|user| &user.sessions)
            .filter_map(|id| self.session(*id))
            .any(|found| !found.is_detached())
    }

    /// Schedules the removal of the placeholder user (mailbox) that received the account's messages while its
    /// owner was offline. Called when the owner signs in as another user.
    ///
    /// `account` is the case-folded account name.
    pub(super) fn schedule_mailbox_close(&mut self, account: &str) {
        if let Some(mailbox) = self.nick_owner(account).filter(|user| self.is_mailbox(*user)) {
            self.accounts.schedule_close(mailbox);
        }
    }
}
