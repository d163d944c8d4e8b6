//! The parts of a long command: their headings, time limits and durations, those that were left out, and two rows of
//! them side by side.

use std::{
    cell::Cell,
    cmp::Reverse,
    collections::BTreeSet,
    sync::{Mutex, OnceLock},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow, bail};

use crate::step::heading;

/// Time limit for commands that take seconds or a few minutes, downloads included.
pub(crate) const SHORT: Duration = Duration::from_mins(15);
/// Time limit for builds, and for runners whose tests have limits of their own.
pub(crate) const LONG: Duration = Duration::from_mins(90);

/// Number of parts in the table of the slowest.
const SLOWEST: usize = 8;

thread_local! {
    static IN_BACKGROUND: Cell<bool> = const { Cell::new(false) };
    static LIMIT: Cell<Option<Duration>> = const { Cell::new(None) };
}

/// Whether this thread works beside another one. Then a command's output appears at its end, in one
/// piece.
pub(crate) fn in_background() -> bool {
    IN_BACKGROUND.get()
}

/// Time limit for each command that this thread runs. Commands whose duration the user chooses have none.
pub(crate) fn limit() -> Option<Duration> {
    LIMIT.get()
}

/// Runs `work`, and ends each of its commands at the `limit`.
pub(crate) fn with_limit<T>(limit: Duration, work: impl FnOnce() -> T) -> T {
    let outer = LIMIT.replace(Some(limit));
    let outcome = work();
    LIMIT.set(outer);
    outcome
}

/// Runs both, and returns their results. An error of the first one matters more.
pub(crate) fn side_by_side<A, B: Send>(
    foreground: impl FnOnce() -> Result<A>,
    background: impl FnOnce() -> Result<B> + Send,
) -> Result<(A, B)> {
    thread::scope(|scope| {
        let background = scope.spawn(|| {
            IN_BACKGROUND.set(true);
            background()
        });
        let first = foreground();
        let second = background.join().unwrap_or_else(|_| Err(anyhow!("a test thread panicked")));
        Ok((first?, second?))
    })
}

/// The outcomes of the parts so far.
#[derive(Default)]
pub(crate) struct Parts {
    durations: Mutex<Vec<(String, Duration)>>,
    left_out: Mutex<BTreeSet<String>>,
    first_error: OnceLock<String>,
}

impl Parts {
    /// Prints the heading, runs the part and notes how long it took. Each of its commands is ended at the `limit`.
    /// Once a part has failed, in any row, no other one starts.
    pub(crate) fn run<T>(&self, title: &str, limit: Duration, part: impl FnOnce() -> Result<T>) -> Result<T> {
        if let Some(error) = self.first_error.get() {
            bail!("{error}");
        }
        heading(title);
        let start = Instant::now();
        let outcome = with_limit(limit, part);
        let took = start.elapsed();
        self.durations.lock().expect("no part panics").push((title.to_owned(), took));
        outcome.map_err(|error| {
            let error = error.context(format!("{title}, after {} s", took.as_secs()));
            self.first_error.get_or_init(|| format!("{error:#}"));
            error
        })
    }

    /// Notes that these tests do not run on this host. The reason names the remedy.
    pub(crate) fn leave_out(&self, tests: &str, reason: &str) {
        self.left_out.lock().expect("no part panics").insert(format!("{tests}: {reason}"));
    }

    pub(crate) fn print_slowest(&self) {
        let mut parts = self.durations.lock().expect("no part panics");
        parts.sort_by_key(|(_, took)| Reverse(*took));
        eprintln!("\nThe slowest parts, some of them side by side:");
        for (title, took) in parts.iter().take(SLOWEST) {
            eprintln!("{:>6} s  {title}", took.as_secs());
        }
    }

    /// Prints what was left out, and why. Returns whether that is nothing.
    pub(crate) fn print_left_out(&self) -> bool {
        let left_out = self.left_out.lock().expect("no part panics");
        if !left_out.is_empty() {
            eprintln!("\nLeft out:");
        }
        left_out.iter().for_each(|line| eprintln!("  {line}"));
        left_out.is_empty()
    }
}
