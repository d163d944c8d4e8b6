//! The counters behind the metrics of push notifications.

use std::sync::atomic::{AtomicU64, Ordering};

/// The outcome of sending a notification to one subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PushResult {
    /// The push service accepted it.
    Sent,
    /// It was no longer wanted or allowed, for example because the user had read the message.
    Cancelled,
    /// The push service responded with 404 or 410, which ends the subscription.
    Gone,
    QueueFull,
    /// The endpoint's host or address is not allowed.
    Blocked,
    /// The push service rejected it, or could not be reached before it expired.
    Failed,
}

impl PushResult {
    pub(crate) const ALL: [Self; 6] =
        [Self::Sent, Self::Cancelled, Self::Gone, Self::QueueFull, Self::Blocked, Self::Failed];

    pub(crate) fn metric_label(self) -> &'static str {
        match self {
            Self::Sent => "sent",
            Self::Cancelled => "cancelled",
            Self::Gone => "gone",
            Self::QueueFull => "queue_full",
            Self::Blocked => "blocked",
            Self::Failed => "failed",
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct PushStats {
    results: [AtomicU64; PushResult::ALL.len()],
    pub(crate) retries: AtomicU64,
    /// Number of events that were too old, had left the replay buffer, or were displaced by a flood, before they were
    /// checked for all of their notifications.
    pub(crate) skipped_events: AtomicU64,
}

impl PushStats {
    pub(super) fn record(&self, result: PushResult) {
        self.results[result as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count(&self, result: PushResult) -> u64 {
        self.results[result as usize].load(Ordering::Relaxed)
    }
}
