//! Clocks. All code of the node reads the time through [`Clock`], so that the simulation can
//! replace it.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

pub trait Clock: Send + Sync {
    /// Returns the Unix time in milliseconds. The value may jump in either direction, so use it only for
    /// display and for ages measured in days.
    fn now_ms(&self) -> u64;

    /// Returns the time since a fixed instant in this process. The value never decreases, and is used for all
    /// timeouts.
    fn monotonic(&self) -> Duration;
}

/// A [`Clock`] backed by the operating system's wall clock and monotonic clock.
#[derive(Debug)]
pub struct SystemClock {
    started: Instant,
}

impl SystemClock {
    pub fn new() -> Self {
        Self { started: Instant::now() }
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for SystemClock {
    fn now_ms(&self) -> u64 {
        // The time is before 1970 only if the clock is wrong, and nothing here depends on a correct
        // clock.
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX)
    }

    fn monotonic(&self) -> Duration {
        self.started.elapsed()
    }
}
