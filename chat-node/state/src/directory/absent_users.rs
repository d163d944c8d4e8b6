//! Absent users: users of always-on accounts, who stay in their channels while they have no session.

use crate::{
    directory::{Directory, apply::Effect},
    ids::UserId,
    names::folded,
    outcome::Refusal,
};

/// How long the user of an always-on account stays in the room while it has no session: 30 days.
pub(super) const MAX_ABSENCE_MS: u64 = 30 * 86_400_000;

impl Directory {
    /// Returns whether the user stays in the room after its last session closes.
    ///
    /// This requires an always-on account, and a nick that equals the account name. Other nicks are not
    /// reserved for the account, so another user could claim them.
    pub(super) fn stays_without_session(&self, user: UserId) -> bool {
        let (Some(account), Some(user)) = (self.account_of(user), self.user(user)) else { return false };
        account.is_always_on && folded(&account.name) == folded(&user.nick)
    }

    pub(super) fn mark_absent(&mut self, user: UserId) {
        let now_ms = self.expiry_time_ms();
        self.accounts.absent_since.insert(user, now_ms);
    }

    /// Records that an absent user has a session again. Returns when the absence began, in Unix milliseconds,
    /// or `None` if the user was not absent.
    pub(super) fn mark_present(&mut self, user: UserId) -> Option<u64> {
        self.accounts.absent_since.remove(&user)
    }

    /// Returns the users without a session that should now be removed from the room, for example because they
    /// were absent for too long or their account was deleted.
    pub fn expired_absent_users(&self, now_ms: u64) -> impl Iterator<Item = UserId> + '_ {
        let now_ms = self.state.common.unconfirmed_jump.corrected_time_ms(now_ms);
        let absent = self.accounts.absent_since.iter();
        let ended = absent.filter(move |(_, since_ms)| {
            **since_ms == 0 || now_ms >= since_ms.saturating_add(MAX_ABSENCE_MS)
        });
        ended.map(|(user, _)| *user)
    }

    pub(super) fn close_absent_user(&mut self, user: UserId) -> Result<Effect, Refusal> {
        if !self.expired_absent_users(self.time_ms()).any(|ended| ended == user) {
            return Err(Refusal::NoChange);
        }
        Ok((Some(user), self.close_user(user, "Not here any more")?))
    }
}
