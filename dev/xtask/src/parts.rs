//! The parts of a long command: their headings, their durations, and two rows of them side by side.

use std::{
    cell::Cell,
    cmp::Reverse,
    sync::Mutex,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};

use crate::step::heading;

/// Number of parts in the table of the slowest.
const SLOWEST: usize = 8;

thread_local! {
    static IN_BACKGROUND: Cell<bool> = const { Cell::new(false) };
}

/// Whether this thread works beside another one. Then a command's output appears at its end, in one
/// piece.
pub(crate) fn in_background() -> bool {
    IN_BACKGROUND.get()
}

/// The parts that have ended, with their durations.
#[derive(Default)]
pub(crate) struct Parts(Mutex<Vec<(String, Duration)>>);

impl Parts {
    /// Prints the heading, runs the part and notes how long it took.
    pub(crate) fn run(&self, title: &str, part: impl FnOnce() -> Result<()>) -> Result<()> {
        heading(title);
        let start = Instant::now();
        let outcome = part();
        let took = start.elapsed();
        self.0.lock().expect("no part panics").push((title.to_owned(), took));
        outcome.map_err(|error| error.context(format!("{title}, after {} s", took.as_secs())))
    }

    /// Runs both. An error of the first one matters more.
    pub(crate) fn side_by_side(
        &self,
        foreground: impl FnOnce() -> Result<()>,
        background: impl FnOnce() -> Result<()> + Send,
    ) -> Result<()> {
        thread::scope(|scope| {
            let background = scope.spawn(|| {
                IN_BACKGROUND.set(true);
                background()
            });
            let first = foreground();
            let second = background.join().unwrap_or_else(|_| Err(anyhow!("a test thread panicked")));
            first.and(second)
        })
    }

    pub(crate) fn print_slowest(&self) {
        let mut parts = self.0.lock().expect("no part panics");
        parts.sort_by_key(|(_, took)| Reverse(*took));
        eprintln!("\nThe slowest parts, some of them side by side:");
        for (title, took) in parts.iter().take(SLOWEST) {
            eprintln!("{:>6} s  {title}", took.as_secs());
        }
    }
}
