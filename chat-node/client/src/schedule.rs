//! The times at which the messages of an open-loop writer are due.

use std::time::{Duration, Instant};

/// A fixed-rate schedule of messages, which are numbered from 1.
///
/// The schedule does not depend on the server's responses. Latency that is measured from the due time therefore
/// includes the time in which the writer could not send, which avoids coordinated omission.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Schedule {
    first_due: Instant,
    interval: Duration,
    /// Time after which no further message is due.
    end: Option<Instant>,
}

impl Schedule {
    pub(crate) fn new(first_due: Instant, interval: Duration) -> Self {
        Self { first_due, interval, end: None }
    }

    pub(crate) fn end_at(&mut self, time: Instant) {
        self.end.get_or_insert(time);
    }

    /// Returns the due time of the message `id`, or `None` if the schedule ends before that time.
    pub(crate) fn due_time(&self, id: u64) -> Option<Instant> {
        let earlier_messages = u32::try_from(id.checked_sub(1)?).ok()?;
        let due = self.first_due + self.interval * earlier_messages;
        self.end.is_none_or(|end| due <= end).then_some(due)
    }
}
