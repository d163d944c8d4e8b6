//! The values of the last minutes.

use std::{collections::VecDeque, time::Duration};

/// Two observations that are further apart leave a gap in which nothing is known about the load.
const MAX_GAP: Duration = Duration::from_secs(10);

/// Equal values that follow each other are kept once, so that a window of an hour is short in a calm room.
#[derive(Clone, Debug, Default)]
pub(crate) struct Window<T>(VecDeque<Stretch<T>>);

#[derive(Clone, Debug)]
struct Stretch<T> {
    from: Duration,
    to: Duration,
    value: T,
}

impl<T: Copy + PartialEq> Window<T> {
    /// Adds a value, and forgets those that are older than `longest`.
    pub(crate) fn push(&mut self, value: T, now: Duration, longest: Duration) {
        match self.0.back_mut() {
            Some(last) if last.value == value => last.to = now,
            _ => self.0.push_back(Stretch { from: now, to: now, value }),
        }
        // One older value stays, which shows that the window is covered.
        while self.0.get(1).is_some_and(|second| now.saturating_sub(second.from) > longest) {
            self.0.pop_front();
        }
    }

    pub(crate) fn has_gap(&self, now: Duration) -> bool {
        self.0.back().is_some_and(|last| now.saturating_sub(last.to) > MAX_GAP)
    }

    pub(crate) fn within(&self, window: Duration, now: Duration) -> impl Iterator<Item = T> {
        let begin = now.saturating_sub(window);
        self.0.iter().rev().take_while(move |stretch| stretch.to >= begin).map(|stretch| stretch.value)
    }

    /// Whether values have been known for a whole window.
    pub(crate) fn covers(&self, window: Duration, now: Duration) -> bool {
        self.0.front().is_some_and(|first| now.saturating_sub(first.from) >= window)
    }
}
