//! Rate limits on failed sign-ins, against password guessing, and on account registrations, against nick
//! squatting.

use std::collections::HashMap;

/// Length of the rate limit window. A counter resets this long after its first attempt.
const WINDOW_MS: u64 = 300_000;
/// Number of stored counters that triggers the removal of expired counters.
const COUNTER_CLEANUP_THRESHOLD: usize = 10_000;

/// Per-worker rate limiter for failed sign-ins and account registrations.
#[derive(Debug, Default)]
pub(super) struct SignInLimits {
    counters: HashMap<CounterKey, WindowCounter>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum CounterKey {
    /// Failed sign-ins from one address to one account.
    AddressAndAccount(String, String),
    /// Failed sign-ins from one address, to any account.
    Address(String),
    /// Failed sign-ins to one account, from any address.
    Account(String),
    /// Account registrations from one address.
    Registrations(String),
}

#[derive(Clone, Copy, Debug)]
struct WindowCounter {
    count: u32,
    since_ms: u64,
}

impl CounterKey {
    fn for_sign_in(host: &str, account: &str) -> [Self; 3] {
        let (host, account) = (host.to_owned(), account.to_ascii_lowercase());
        [Self::AddressAndAccount(host.clone(), account.clone()), Self::Address(host), Self::Account(account)]
    }

    /// Returns the maximum number of attempts per window. The limits allow for several users sharing one
    /// address.
    fn max_attempts(&self) -> u32 {
        match self {
            Self::AddressAndAccount(..) => 10,
            Self::Registrations(_) => 30,
            Self::Address(_) | Self::Account(_) => 100,
        }
    }
}

impl SignInLimits {
    pub(super) fn allow(&self, host: &str, account: &str, now_ms: u64) -> bool {
        CounterKey::for_sign_in(host, account).iter().all(|counted| self.is_allowed(counted, now_ms))
    }

    fn is_allowed(&self, counted: &CounterKey, now_ms: u64) -> bool {
        let before = self.counters.get(counted);
        before.is_none_or(|before| !before.is_current(now_ms) || before.count < counted.max_attempts())
    }

    /// Records a failed sign-in from `host` to `account`.
    ///
    /// If `is_shared_account` is set, `account` is the account that all guests share. Its per-account counter
    /// is then not incremented, so that a few clients cannot lock out all guests.
    pub(super) fn record_failure(&mut self, host: &str, account: &str, is_shared_account: bool, now_ms: u64) {
        if self.counters.len() >= COUNTER_CLEANUP_THRESHOLD {
            self.counters.retain(|_, failures| failures.is_current(now_ms));
        }
        for counted in CounterKey::for_sign_in(host, account) {
            if !(is_shared_account && matches!(counted, CounterKey::Account(_))) {
                self.increment(counted, now_ms);
            }
        }
    }

    fn increment(&mut self, counted: CounterKey, now_ms: u64) {
        let failures = self.counters.entry(counted).or_insert(WindowCounter { count: 0, since_ms: now_ms });
        if !failures.is_current(now_ms) {
            *failures = WindowCounter { count: 0, since_ms: now_ms };
        }
        failures.count += 1;
    }

    /// Returns whether `host` may register another account, and counts the registration if so.
    pub(super) fn allow_registration(&mut self, host: &str, now_ms: u64) -> bool {
        let counted = CounterKey::Registrations(host.to_owned());
        let is_allowed = self.is_allowed(&counted, now_ms);
        if is_allowed {
            self.increment(counted, now_ms);
        }
        is_allowed
    }

    /// Clears the failed sign-ins recorded for `account`. Called when its password changes, which makes
    /// earlier guesses irrelevant.
    pub(super) fn clear_account_failures(&mut self, account: &str) {
        let account = account.to_ascii_lowercase();
        self.counters.retain(|counted, _| match counted {
            CounterKey::AddressAndAccount(_, name) | CounterKey::Account(name) => *name != account,
            CounterKey::Address(_) | CounterKey::Registrations(_) => true,
        });
    }
}

impl WindowCounter {
    fn is_current(self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.since_ms) < WINDOW_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_wrong_passwords_block_sign_in_for_five_minutes() {
        let mut limits = SignInLimits::default();
        for _ in 0..10 {
            assert!(limits.allow("192.0.2.1", "ann", 0));
            limits.record_failure("192.0.2.1", "Ann", false, 0);
        }
        assert!(!limits.allow("192.0.2.1", "ann", 299_999));
        assert!(limits.allow("192.0.2.1", "bob", 0), "others behind the same address may sign in");
        assert!(limits.allow("192.0.2.2", "ann", 0), "nobody can lock the owner out from one address");
        assert!(limits.allow("192.0.2.1", "ann", 300_000));
        limits.clear_account_failures("ANN");
        assert!(limits.allow("192.0.2.1", "ann", 0), "a new password resets the limits");
    }

    #[test]
    fn an_address_registers_thirty_accounts_in_five_minutes() {
        let mut limits = SignInLimits::default();
        assert_eq!((0..40).filter(|_| limits.allow_registration("192.0.2.1", 0)).count(), 30);
        assert!(limits.allow_registration("192.0.2.2", 0));
        assert!(limits.allow_registration("192.0.2.1", 300_000));
    }

    #[test]
    fn many_addresses_and_many_accounts_are_limited_too() {
        let mut limits = SignInLimits::default();
        for n in 0..100 {
            limits.record_failure(&format!("192.0.2.{n}"), "ann", false, 0);
            limits.record_failure("198.51.100.1", &format!("user{n}"), false, 0);
        }
        assert!(!limits.allow("203.0.113.1", "ann", 0));
        assert!(!limits.allow("198.51.100.1", "somebody", 0));
        assert!(limits.allow("203.0.113.1", "somebody", 0));
        for n in 0..100 {
            limits.record_failure(&format!("192.0.2.{n}"), "everybody", true, 0);
        }
        assert!(limits.allow("203.0.113.1", "everybody", 0), "strangers cannot lock everybody out");
    }
}
