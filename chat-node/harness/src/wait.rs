//! Polling and retrying with an overall deadline.

use std::{
    fmt::Display,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, bail};

/// Default timeout for a process to start, respond or exit. It is long enough for a slow host.
pub const PROCESS_TIMEOUT: Duration = Duration::from_secs(60);

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A deadline for polling or retrying.
///
/// The `what` parameter of its methods completes the error message "timed out waiting until …".
#[derive(Clone, Copy, Debug)]
pub struct Deadline {
    start: Instant,
    timeout: Duration,
}

impl Deadline {
    pub fn after(timeout: Duration) -> Self {
        Self { start: Instant::now(), timeout }
    }

    /// Returns an error if the deadline has passed. Use it in loops that do more than poll.
    pub fn check(self, what: &str) -> Result<()> {
        if self.start.elapsed() > self.timeout {
            bail!("timed out after {:?} waiting until {what}", self.timeout);
        }
        Ok(())
    }

    /// Polls `probe` until it returns a value. Fails when the deadline passes.
    pub fn until<T>(self, what: &str, mut probe: impl FnMut() -> Option<T>) -> Result<T> {
        loop {
            if let Some(value) = probe() {
                return Ok(value);
            }
            self.check(what)?;
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Retries `attempt` until it succeeds. If the deadline passes, the error includes the last attempt's
    /// error.
    pub fn retry<T, E: Display>(self, what: &str, mut attempt: impl FnMut() -> Result<T, E>) -> Result<T> {
        let mut last = String::new();
        let value = self.until(what, || attempt().map_err(|error| last = format!("{error:#}")).ok());
        value.or_else(|timeout| bail!("{timeout}: {last}"))
    }
}

/// Polls `probe` until it returns a value. Fails after [`PROCESS_TIMEOUT`].
pub fn wait_until<T>(what: &str, probe: impl FnMut() -> Option<T>) -> Result<T> {
    Deadline::after(PROCESS_TIMEOUT).until(what, probe)
}
