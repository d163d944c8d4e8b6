//! Runs the parts of a long command, one after the other or side by side, and reports their progress and outcome.

use std::{
    cell::Cell,
    collections::BTreeSet,
    fmt,
    sync::{
        Mutex, OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Error, Result, anyhow};

use crate::step::heading;

/// Time limit for commands that take seconds or a few minutes, downloads included.
pub(crate) const SHORT: Duration = Duration::from_mins(15);
/// Time limit for builds, and for runners whose tests have limits of their own.
pub(crate) const LONG: Duration = Duration::from_mins(90);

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

/// The names of the tests that made a part fail. It is attached to the part's error as context.
#[derive(Debug)]
pub(crate) struct FailedTests(Vec<String>);

impl FailedTests {
    /// Attaches the names to an error, unless there are none.
    pub(crate) fn add_to(error: Error, names: Vec<String>) -> Error {
        if names.is_empty() { error } else { error.context(Self(names)) }
    }
}

impl fmt::Display for FailedTests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} failed", self.0.join(", "))
    }
}

/// The error of a part that did not start, because a part on another thread had failed.
#[derive(Debug)]
struct EarlierFailure(String);

impl fmt::Display for EarlierFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A line of the summary.
struct FinishedPart {
    title: String,
    took: Duration,
    has_passed: bool,
}

/// The outcomes of the parts so far. A *check* is a group of parts that one command can repeat.
pub(crate) struct Parts {
    started: Instant,
    finished: Mutex<Vec<FinishedPart>>,
    left_out: Mutex<BTreeSet<String>>,
    first_error: OnceLock<String>,
    /// The command that repeats the first check that failed.
    repeat_command: OnceLock<String>,
    expected_checks: AtomicUsize,
    finished_checks: AtomicUsize,
}

impl Default for Parts {
    fn default() -> Self {
        Self {
            started: Instant::now(),
            finished: Mutex::default(),
            left_out: Mutex::default(),
            first_error: OnceLock::new(),
            repeat_command: OnceLock::new(),
            expected_checks: AtomicUsize::new(0),
            finished_checks: AtomicUsize::new(0),
        }
    }
}

impl Parts {
    /// Prints the heading, runs the part and notes how long it took. Each of its commands is ended at the `limit`.
    /// Once a part has failed, on any thread, no other one starts.
    pub(crate) fn run<T>(&self, title: &str, limit: Duration, part: impl FnOnce() -> Result<T>) -> Result<T> {
        if let Some(error) = self.first_error.get() {
            return Err(Error::msg(EarlierFailure(error.clone())));
        }
        heading(title);
        let start = Instant::now();
        let outcome = with_limit(limit, part);
        let took = start.elapsed();
        let finished = FinishedPart { title: title.to_owned(), took, has_passed: outcome.is_ok() };
        self.finished.lock().expect("no part panics").push(finished);
        outcome.map_err(|error| {
            let error = error.context(format!("{title}, after {} s", took.as_secs()));
            self.first_error.get_or_init(|| format!("{error:#}"));
            error
        })
    }

    /// Announces further calls of [`Self::run_check`], for the progress report.
    pub(crate) fn expect_checks(&self, count: usize) {
        self.expected_checks.fetch_add(count, Ordering::Relaxed);
    }

    /// Runs a check and prints the progress. If the check fails, the summary shows `command`, followed by the names of
    /// any [`FailedTests`].
    pub(crate) fn run_check(&self, command: &str, check: impl FnOnce() -> Result<()>) -> Result<()> {
        let outcome = check();
        match &outcome {
            Ok(()) => {
                let finished = self.finished_checks.fetch_add(1, Ordering::Relaxed) + 1;
                let expected = self.expected_checks.load(Ordering::Relaxed);
                eprintln!(
                    "    [{finished} of {expected} checks done after {} s]",
                    self.started.elapsed().as_secs()
                );
            }
            Err(error) if error.is::<EarlierFailure>() => {}
            Err(error) => {
                let tests = error.downcast_ref::<FailedTests>().map_or(&[][..], |tests| &tests.0);
                self.repeat_command.get_or_init(|| [&[command.to_owned()], tests].concat().join(" "));
            }
        }
        outcome
    }

    /// Notes that these tests do not run on this host. The reason names the remedy.
    pub(crate) fn leave_out(&self, tests: &str, reason: &str) {
        self.left_out.lock().expect("no part panics").insert(format!("{tests}: {reason}"));
    }

    /// Whether no tests were left out.
    pub(crate) fn is_complete(&self) -> bool {
        self.left_out.lock().expect("no part panics").is_empty()
    }

    /// Prints the summary of a run with this outcome. Adds the command that repeats a failed check to the error.
    pub(crate) fn conclude(&self, outcome: Result<()>) -> Result<()> {
        eprintln!("\nSummary (some parts ran side by side):");
        for FinishedPart { title, took, has_passed } in self.finished.lock().expect("no part panics").iter() {
            eprintln!("  {:<6} {:>5} s  {title}", if *has_passed { "ok" } else { "FAILED" }, took.as_secs());
        }
        if !self.is_complete() {
            eprintln!("\nLeft out:");
            self.left_out.lock().expect("no part panics").iter().for_each(|line| eprintln!("  {line}"));
        }
        eprintln!();
        match (outcome, self.repeat_command.get()) {
            (Ok(()), _) => {
                let tests =
                    if self.is_complete() { "All selected tests" } else { "All other selected tests" };
                eprintln!("{tests} passed in {} s.", self.started.elapsed().as_secs());
                Ok(())
            }
            (Err(error), Some(command)) => Err(anyhow!("{error:#}\n\nTo repeat what failed:\n  {command}")),
            (Err(error), None) => Err(error),
        }
    }
}
