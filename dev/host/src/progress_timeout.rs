//! A timeout that is extended as long as an operation makes progress.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};

/// A timeout that expires when an operation stops making progress, or after [`Self::MAX_WAIT`].
///
/// A fixed timeout would be either too short for a slow host or too slow to detect a failure.
#[derive(Debug)]
pub struct ProgressTimeout {
    started: Instant,
    last_observed: Instant,
    /// Idle time accumulated since the operation last made progress.
    stalled_for: Duration,
    max_stalled: Duration,
    seen_states: BTreeSet<String>,
}

impl ProgressTimeout {
    /// Maximum total duration of a wait, even if the operation keeps making progress.
    pub const MAX_WAIT: Duration = Duration::from_secs(20 * 60);

    /// Creates a timeout that expires after `max_stalled` without progress.
    #[must_use]
    pub fn new(max_stalled: Duration, now: Instant) -> Self {
        Self {
            started: now,
            last_observed: now,
            stalled_for: Duration::ZERO,
            max_stalled,
            seen_states: BTreeSet::new(),
        }
    }

    /// Records the operation's current state. A state that has not been seen before counts as progress.
    ///
    /// Digits are ignored when comparing states, because they are often timestamps or port numbers.
    ///
    /// # Errors
    /// Fails if the timeout has expired.
    pub fn observe(&mut self, state: &str, now: Instant) -> Result<()> {
        self.stalled_for += now - self.last_observed;
        self.last_observed = now;
        if self.seen_states.insert(state.replace(|letter: char| letter.is_ascii_digit(), "")) {
            self.stalled_for = Duration::ZERO;
        }
        ensure!(self.stalled_for <= self.max_stalled, "no progress for {} s", self.max_stalled.as_secs());
        let minutes = Self::MAX_WAIT.as_secs() / 60;
        ensure!(now - self.started <= Self::MAX_WAIT, "not finished after {minutes} minutes");
        Ok(())
    }

    /// Records that the operation is still working. The time since the last observation does not count toward
    /// the timeout.
    pub fn record_activity(&mut self, now: Instant) {
        self.last_observed = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Drives a timeout in simulated one-second steps until it expires. Returns the elapsed seconds and the
    /// error message.
    ///
    /// Both closures receive the number of elapsed seconds.
    fn run_until_timeout(state: impl Fn(u64) -> String, is_working: impl Fn(u64) -> bool) -> (u64, String) {
        let start = Instant::now();
        let mut timeout = ProgressTimeout::new(Duration::from_secs(120), start);
        let ends = |second| {
            let now = start + Duration::from_secs(second);
            if is_working(second) {
                timeout.record_activity(now);
            }
            timeout.observe(&state(second), now).err().map(|error| (second, error.to_string()))
        };
        (0..10_000).find_map(ends).expect("every wait ends")
    }

    #[test]
    fn a_wait_without_progress_ends() {
        let refused = |second| format!("12:00:{second} connection refused");
        assert_eq!(run_until_timeout(refused, |_| false), (121, "no progress for 120 s".to_owned()));
    }

    #[test]
    fn each_new_state_extends_the_wait_but_a_repeated_one_does_not() {
        let states = |second| ["refused", "starting", "etcd is ready"][second as usize / 100 % 3].to_owned();
        assert_eq!(run_until_timeout(states, |_| false).0, 321);
    }

    #[test]
    fn work_extends_the_wait_until_its_deadline() {
        assert_eq!(run_until_timeout(|_| String::new(), |second| second <= 400).0, 521);
        assert_eq!(
            run_until_timeout(|_| String::new(), |_| true),
            (1201, "not finished after 20 minutes".to_owned())
        );
    }
}
