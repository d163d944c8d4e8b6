//! Sliding time windows of recent values.

use std::{collections::VecDeque, time::Duration};

/// Maximum expected interval between two observations. A longer interval counts as a gap in the load history.
pub(crate) const MAX_GAP: Duration = Duration::from_secs(10);

/// A sliding window of timestamped values.
///
/// The values are run-length encoded, so a long window uses little memory while the value is stable.
#[derive(Clone, Debug, Default)]
pub(crate) struct Window<T>(VecDeque<Run<T>>);

#[derive(Clone, Debug)]
struct Run<T> {
    from: Duration,
    to: Duration,
    value: T,
}

impl<T: Copy + PartialEq> Window<T> {
    /// Appends `value` at time `now`, and drops values that are older than `retention`.
    pub(crate) fn push(&mut self, value: T, now: Duration, retention: Duration) {
        match self.0.back_mut() {
            Some(last) if last.value == value => last.to = now,
            _ => self.0.push_back(Run { from: now, to: now, value }),
        }
        // Keep one older run, so that `covers` can tell that the history spans the whole window.
        while self.0.get(1).is_some_and(|second| now.saturating_sub(second.from) > retention) {
            self.0.pop_front();
        }
    }

    /// Returns whether more than [`MAX_GAP`] has passed since the latest value.
    pub(crate) fn has_gap(&self, now: Duration) -> bool {
        self.0.back().is_some_and(|last| now.saturating_sub(last.to) > MAX_GAP)
    }

    /// Returns the values recorded within `window` before `now`, latest first. Consecutive duplicates are
    /// merged.
    pub(crate) fn values_within(&self, window: Duration, now: Duration) -> impl Iterator<Item = T> {
        let start = now.saturating_sub(window);
        self.0.iter().rev().take_while(move |run| run.to >= start).map(|run| run.value)
    }

    /// Returns whether the recorded history reaches back at least `window` from `now`.
    pub(crate) fn covers(&self, window: Duration, now: Duration) -> bool {
        self.0.front().is_some_and(|first| now.saturating_sub(first.from) >= window)
    }
}

/// The maximum of the values in a sliding time window, computed with a monotonic queue.
#[derive(Clone, Debug, Default)]
pub(crate) struct SlidingMax<T>(VecDeque<(Duration, T)>);

impl<T: Copy + PartialOrd> SlidingMax<T> {
    /// Appends `value` at time `now`, and returns the maximum of the values within `window` before `now`.
    pub(crate) fn push(&mut self, value: T, now: Duration, window: Duration) -> T {
        while self.0.pop_back_if(|(_, older)| *older <= value).is_some() {}
        let start = now.saturating_sub(window);
        while self.0.pop_front_if(|(at, _)| *at < start).is_some() {}
        self.0.push_back((now, value));
        self.0[0].1
    }

    /// Returns the result of the latest [`Self::push`], or `None` before the first value.
    pub(crate) fn max(&self) -> Option<T> {
        self.0.front().map(|(_, value)| *value)
    }
}
