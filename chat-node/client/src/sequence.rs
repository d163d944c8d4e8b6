//! Checks that numbered messages are delivered exactly once and in order.
//!
//! All test clients and load generators use this module. A message that arrives in order costs a few
//! comparisons and no allocation.

use std::{fmt, iter::Sum, ops::Range};

/// Tracks the sequence numbers received from one sender, to detect lost, duplicated and reordered messages.
/// Numbers start at 0.
#[derive(Clone, Debug, Default)]
pub struct SequenceTracker {
    /// The next expected sequence number: one more than the highest number received.
    next: u64,
    /// Ranges of sequence numbers below `next` that have not arrived.
    gaps: Vec<Range<u64>>,
    duplicated: u64,
    reordered: u64,
}

/// Counts of lost, duplicated and reordered messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeliveryFaults {
    pub lost: u64,
    pub duplicated: u64,
    /// Number of messages that arrived after a message with a higher sequence number.
    pub reordered: u64,
}

impl SequenceTracker {
    /// Creates a tracker that expects `number` first, for a receiver that joined after the earlier messages
    /// were sent.
    pub fn starting_at(number: u64) -> Self {
        Self { next: number, ..Self::default() }
    }

    /// Records the arrival of message `number`. Returns `false` if the message is a duplicate.
    pub fn receive(&mut self, number: u64) -> bool {
        if number >= self.next {
            if number > self.next {
                self.gaps.push(self.next..number);
            }
            self.next = number + 1;
            return true;
        }
        let Some(at) = self.gaps.iter().position(|gap| gap.contains(&number)) else {
            self.duplicated += 1;
            return false;
        };
        let gap = self.gaps.swap_remove(at);
        self.gaps.extend([gap.start..number, number + 1..gap.end].into_iter().filter(|gap| !gap.is_empty()));
        self.reordered += 1;
        true
    }

    /// Records that message `number` was read from history, which may repeat messages and fill gaps late. Returns
    /// whether the message was missing.
    pub fn recover(&mut self, number: u64) -> bool {
        let (duplicated, reordered) = (self.duplicated, self.reordered);
        let was_missing = self.receive(number);
        self.duplicated = duplicated;
        self.reordered = reordered;
        was_missing
    }

    /// Advances the next expected sequence number to `number`, without counting the skipped messages as lost.
    pub(crate) fn skip_to(&mut self, number: u64) {
        self.next = self.next.max(number);
    }

    /// Returns the next expected sequence number.
    pub fn next_expected(&self) -> u64 {
        self.next
    }

    /// Returns the counts of lost, duplicated and reordered messages, given that at least `sent` messages
    /// were sent.
    pub fn faults(&self, sent: u64) -> DeliveryFaults {
        let gaps: u64 = self.gaps.iter().map(|gap| gap.end - gap.start).sum();
        let lost = gaps + sent.saturating_sub(self.next);
        DeliveryFaults { lost, duplicated: self.duplicated, reordered: self.reordered }
    }
}

impl DeliveryFaults {
    /// Adjusts the counts for `rejected` messages that the server refused to accept.
    ///
    /// Rejected messages are subtracted from the lost count. Any remainder was delivered despite the
    /// rejection, and is counted as duplicated.
    pub fn with_rejected(self, rejected: u64) -> Self {
        let duplicated = self.duplicated + rejected.saturating_sub(self.lost);
        Self { lost: self.lost.saturating_sub(rejected), duplicated, ..self }
    }

    /// Returns an error if any message was lost, duplicated or reordered.
    pub fn check(self) -> Result<(), Self> {
        if self == Self::default() { Ok(()) } else { Err(self) }
    }
}

impl Sum for DeliveryFaults {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |sum, faults| Self {
            lost: sum.lost + faults.lost,
            duplicated: sum.duplicated + faults.duplicated,
            reordered: sum.reordered + faults.reordered,
        })
    }
}

impl fmt::Display for DeliveryFaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { lost, duplicated, reordered } = self;
        write!(f, "deliveries: {lost} lost, {duplicated} duplicated, {reordered} reordered")
    }
}

impl std::error::Error for DeliveryFaults {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_duplicated_and_reordered_messages_are_told_apart() {
        // Five messages are sent. Each case lists the numbers received, the number of rejections, and the
        // expected faults.
        for (numbers, refused, expected) in [
            (&[0, 1, 2, 3, 4][..], 0, [0, 0, 0]),
            (&[1, 3], 0, [3, 0, 0]),
            (&[0, 1, 1, 2, 3, 4, 0], 0, [0, 2, 0]),
            (&[0, 4, 2, 2, 1], 0, [1, 1, 2]),
            (&[0, 1, 3, 4], 1, [0, 0, 0]),
            (&[0, 1, 2, 3, 4], 1, [0, 1, 0]),
        ] {
            let mut sequence = SequenceTracker::default();
            for number in numbers {
                sequence.receive(*number);
            }
            let DeliveryFaults { lost, duplicated, reordered } = sequence.faults(5).with_rejected(refused);
            assert_eq!([lost, duplicated, reordered], expected, "{numbers:?}");
        }
    }
}
