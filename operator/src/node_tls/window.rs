//! Certificate rotation windows: the periods during which a room's CA stays the same. Pure.

use std::time::Duration;

use jiff::Timestamp;

/// Length of a certificate rotation window.
const WINDOW_SECONDS: i64 = 30 * 86_400;
/// Lifetime of a certificate, measured from the start of its rotation window.
const VALIDITY_SECONDS: i64 = 3 * WINDOW_SECONDS;
/// Time by which certificates are backdated, to tolerate clock skew.
const BACKDATE_SECONDS: i64 = 86_400;

/// A 30-day certificate rotation window, numbered from the Unix epoch. Each room has its own offset
/// (`shift`), so that rooms rotate at different times.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Window {
    number: i64,
    shift: i64,
}

impl Window {
    /// Returns the window that contains `now`. `hash` is derived from the room's identity and determines the
    /// room's offset.
    pub fn containing(now: Timestamp, hash: u32) -> Self {
        let shift = i64::from(hash) % WINDOW_SECONDS;
        Self { number: (now.as_second() + shift).div_euclid(WINDOW_SECONDS), shift }
    }

    /// Returns this window and the two preceding windows, whose certificates are still valid, newest first.
    pub fn valid_windows(self) -> [Self; 3] {
        [self, self.before(1), self.before(2)]
    }

    pub fn previous(self) -> Self {
        self.before(1)
    }

    pub fn next(self) -> Self {
        self.before(-1)
    }

    fn before(self, count: i64) -> Self {
        Self { number: self.number - count, ..self }
    }

    pub fn number(self) -> i64 {
        self.number
    }

    /// Returns the `notBefore` and `notAfter` times of this window's certificates, as durations since the
    /// Unix epoch.
    pub fn validity(self) -> (Duration, Duration) {
        let start = self.number * WINDOW_SECONDS - self.shift;
        let since_1970 = |seconds: i64| Duration::from_secs(u64::try_from(seconds).unwrap_or_default());
        (since_1970(start - BACKDATE_SECONDS), since_1970(start + VALIDITY_SECONDS))
    }
}
