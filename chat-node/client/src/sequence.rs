//! The checker of deliveries: numbered messages must arrive all, once, and in order. Every client and load generator
//! uses it. A message that arrives in order costs a few comparisons, and no memory.

use std::{fmt, iter::Sum, ops::Range};

/// The messages that one receiver got from one source, which numbers them from 0.
#[derive(Clone, Debug, Default)]
pub struct Sequence {
    /// The number after the highest one so far.
    next: u64,
    /// Lower numbers that have not arrived.
    gaps: Vec<Range<u64>>,
    duplicated: u64,
    reordered: u64,
}

/// Numbers of deliveries that went wrong.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    pub lost: u64,
    pub duplicated: u64,
    /// Messages that arrived after a later one.
    pub reordered: u64,
}

impl Sequence {
    /// The sequence of a receiver that was not there for the messages before this one.
    pub(crate) fn beginning_at(number: u64) -> Self {
        Self { next: number, ..Self::default() }
    }

    /// Records a message. Returns whether it arrived for the first time.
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

    /// Stops expecting the messages between the highest one so far and this one: the receiver was not there for them.
    pub(crate) fn skip_to(&mut self, number: u64) {
        self.next = self.next.max(number);
    }

    /// The number of the message that is due.
    pub(crate) fn due(&self) -> u64 {
        self.next
    }

    /// The faults so far, if at least so many messages were sent.
    pub fn faults(&self, sent: u64) -> Faults {
        let gaps: u64 = self.gaps.iter().map(|gap| gap.end - gap.start).sum();
        let lost = gaps + sent.saturating_sub(self.next);
        Faults { lost, duplicated: self.duplicated, reordered: self.reordered }
    }
}

impl Faults {
    /// The faults if the server refused so many of the messages. They are not lost, and one that was delivered all the
    /// same counts as a duplicate.
    pub fn with_refused(self, refused: u64) -> Self {
        let duplicated = self.duplicated + refused.saturating_sub(self.lost);
        Self { lost: self.lost.saturating_sub(refused), duplicated, ..self }
    }

    /// Fails if there is any.
    pub fn check(self) -> Result<(), Self> {
        if self == Self::default() { Ok(()) } else { Err(self) }
    }
}

impl Sum for Faults {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        all.fold(Self::default(), |sum, faults| Self {
            lost: sum.lost + faults.lost,
            duplicated: sum.duplicated + faults.duplicated,
            reordered: sum.reordered + faults.reordered,
        })
    }
}

impl fmt::Display for Faults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { lost, duplicated, reordered } = self;
        write!(f, "deliveries: {lost} lost, {duplicated} duplicated, {reordered} reordered")
    }
}

impl std::error::Error for Faults {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_duplicated_and_reordered_messages_are_told_apart() {
        // Of five messages: those that arrive, the number of refused ones, and the faults.
        for (numbers, refused, expected) in [
            (&[0, 1, 2, 3, 4][..], 0, [0, 0, 0]),
            (&[1, 3], 0, [3, 0, 0]),
            (&[0, 1, 1, 2, 3, 4, 0], 0, [0, 2, 0]),
            (&[0, 4, 2, 2, 1], 0, [1, 1, 2]),
            (&[0, 1, 3, 4], 1, [0, 0, 0]),
            (&[0, 1, 2, 3, 4], 1, [0, 1, 0]),
        ] {
            let mut sequence = Sequence::default();
            for number in numbers {
                sequence.receive(*number);
            }
            let Faults { lost, duplicated, reordered } = sequence.faults(5).with_refused(refused);
            assert_eq!([lost, duplicated, reordered], expected, "{numbers:?}");
        }
    }
}
