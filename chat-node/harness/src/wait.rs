//! Waits with one deadline for all their attempts.

use std::{
    fmt::Display,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, bail};

/// Time for a process to start, answer or end, even on a slow host.
pub const PATIENCE: Duration = Duration::from_secs(60);

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The end of a wait. In its errors, `what` completes the sentence "timed out waiting until …".
#[derive(Clone, Copy, Debug)]
pub struct Deadline {
    start: Instant,
    within: Duration,
}

impl Deadline {
    pub fn after(within: Duration) -> Self {
        Self { start: Instant::now(), within }
    }

    /// Fails if the deadline has passed. For loops that do more than poll.
    pub fn check(self, what: &str) -> Result<()> {
        if self.start.elapsed() > self.within {
            bail!("timed out after {:?} waiting until {what}", self.within);
        }
        Ok(())
    }

    /// Polls until `probe` returns a value.
    pub fn until<T>(self, what: &str, mut probe: impl FnMut() -> Option<T>) -> Result<T> {
        loop {
            if let Some(value) = probe() {
                return Ok(value);
            }
            self.check(what)?;
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Repeats an attempt until it succeeds. The error ends with that of the last attempt.
    pub fn retry<T, E: Display>(self, what: &str, mut attempt: impl FnMut() -> Result<T, E>) -> Result<T> {
        let mut last = String::new();
        let value = self.until(what, || attempt().map_err(|error| last = format!("{error:#}")).ok());
        value.or_else(|timeout| bail!("{timeout}: {last}"))
    }
}

/// Polls until `probe` returns a value, for [`PATIENCE`] at most.
pub fn wait_until<T>(what: &str, probe: impl FnMut() -> Option<T>) -> Result<T> {
    Deadline::after(PATIENCE).until(what, probe)
}
