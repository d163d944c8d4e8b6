//! Users of accounts who stay in their channels while they have no client, and for how long.

use crate::{
    directory::{Directory, apply::Effect},
    ids::UserId,
    names::folded,
    outcome::Refusal,
};

/// A user without a client ends after this time: 30 days.
pub(super) const MAX_ABSENCE_MS: u64 = 30 * 86_400_000;

impl Directory {
    /// Whether the user stays without a client. Only with the nick of its account: somebody else could
    /// take any other one.
    pub(super) fn may_be_absent(&self, user: UserId) -> bool {
        let (Some(account), Some(user)) = (self.account_of(user), self.user(user)) else { return false };
        account.is_always_on && folded(&account.name) == folded(&user.nick)
    }

    pub(super) fn begin_absence(&mut self, user: UserId) {
        let now_ms = self.age_ms();
        self.accounts.absent_since.insert(user, now_ms);
    }

    /// A client has come. Returns since when there was none.
    pub(super) fn return_from_absence(&mut self, user: UserId) -> Option<u64> {
        self.accounts.absent_since.remove(&user)
    }

    /// Users without a client who have been absent for too long, or whose account is gone.
    pub fn ended_absences(&self, now_ms: u64) -> impl Iterator<Item = UserId> + '_ {
        let now_ms = self.state.common.doubted_jump.age_ms(now_ms);
        let absent = self.accounts.absent_since.iter();
        let ended = absent.filter(move |(_, since_ms)| {
            **since_ms == 0 || now_ms >= since_ms.saturating_add(MAX_ABSENCE_MS)
        });
        ended.map(|(user, _)| *user)
    }

    pub(super) fn end_absence(&mut self, user: UserId) -> Result<Effect, Refusal> {
        if !self.ended_absences(self.time_ms()).any(|ended| ended == user) {
            return Err(Refusal::NoChange);
        }
        Ok((Some(user), self.close_user(user, "Not here any more")?))
    }
}
