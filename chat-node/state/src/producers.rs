//! Orders and deduplicates the proposals that each node sends to a shard.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    entry::ProducerStamp,
    ids::{Incarnation, Position},
    outcome::{Outcome, Refusal},
};

/// Tracks the last sequence number of each node that proposes to a shard, to detect duplicates and gaps.
///
/// A node numbers its proposals to a shard 1, 2, 3 … If the result of a proposal is unknown, the node retries
/// with the same number. A retry can therefore neither overtake earlier proposals nor be applied twice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Producers {
    active: BTreeMap<Incarnation, Producer>,
    /// The highest ID of a node process that was dropped.
    ///
    /// Proposals from this or any lower ID are rejected unless the ID is in `active`. This includes processes
    /// that never proposed to this shard.
    dropped_through: Incarnation,
}

/// The state that a shard keeps for each node process that sends it proposals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Producer {
    pub last_sequence: u64,
    /// The highest position in the directory shard (shard 0) that the node had applied when it made a
    /// proposal.
    pub directory_seen: Position,
}

impl Producers {
    /// Accepts a proposal if its sequence number is the next one expected from its node. An unknown node is
    /// added with its first proposal.
    pub(crate) fn admit(
        &mut self,
        stamp: ProducerStamp,
        directory_position: Position,
    ) -> Result<(), Outcome> {
        if !self.active.contains_key(&stamp.incarnation) {
            if self.is_too_old(stamp.incarnation) {
                return Err(Outcome::Refused(Refusal::UnknownNode));
            }
            if stamp.sequence != 1 {
                return Err(Outcome::Refused(Refusal::Gap { expected: 1 }));
            }
        }
        let producer = self
            .active
            .entry(stamp.incarnation)
            .or_insert(Producer { last_sequence: 0, directory_seen: Position(0) });
        check_sequence_number(producer.last_sequence, stamp.sequence)?;
        producer.last_sequence = stamp.sequence;
        producer.directory_seen = producer.directory_seen.max(directory_position);
        Ok(())
    }

    /// Like [`Self::admit`], but rejects an unknown node instead of adding it. Used by the directory shard
    /// (shard 0), with which nodes must register first.
    pub(crate) fn admit_registered(
        &mut self,
        stamp: ProducerStamp,
        directory_position: Position,
    ) -> Result<(), Outcome> {
        if self.active.contains_key(&stamp.incarnation) {
            self.admit(stamp, directory_position)
        } else {
            Err(Outcome::Refused(Refusal::UnknownNode))
        }
    }

    pub(crate) fn register(&mut self, incarnation: Incarnation) {
        self.active.insert(incarnation, Producer { last_sequence: 0, directory_seen: Position(0) });
    }

    /// Stops accepting proposals from a node incarnation. Returns `false` if it was already dropped.
    pub(crate) fn drop_node(&mut self, incarnation: Incarnation) -> bool {
        let was_dropped = self.is_too_old(incarnation) && !self.active.contains_key(&incarnation);
        self.active.remove(&incarnation);
        self.dropped_through = self.dropped_through.max(incarnation);
        !was_dropped
    }

    /// Returns whether the node process with this ID is too old to be accepted, because it or a newer process
    /// was already dropped.
    ///
    /// Also returns `true` for 0, which is not a valid ID.
    fn is_too_old(&self, incarnation: Incarnation) -> bool {
        incarnation <= self.dropped_through || incarnation == Incarnation(0)
    }

    /// Returns the position in the directory shard (shard 0) that every active node has reached, according to
    /// its proposals. Returns 0 if no node is active.
    pub fn min_directory_seen(&self) -> Position {
        self.active.values().map(|producer| producer.directory_seen).min().unwrap_or(Position(0))
    }

    pub fn active(&self) -> impl Iterator<Item = (Incarnation, Producer)> + '_ {
        self.active.iter().map(|(incarnation, producer)| (*incarnation, *producer))
    }

    pub fn get(&self, incarnation: Incarnation) -> Option<Producer> {
        self.active.get(&incarnation).copied()
    }
}

fn check_sequence_number(last: u64, sequence: u64) -> Result<(), Outcome> {
    if sequence <= last {
        Err(Outcome::Repeated)
    } else if sequence == last + 1 {
        Ok(())
    } else {
        Err(Outcome::Refused(Refusal::Gap { expected: last + 1 }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(incarnation: u64, sequence: u64) -> ProducerStamp {
        ProducerStamp { incarnation: Incarnation(incarnation), sequence }
    }

    #[test]
    fn a_stream_has_no_holes_and_no_repeats() {
        let mut producers = Producers::default();
        let at = Position(0);
        assert_eq!(producers.admit(stamp(7, 2), at), Err(Outcome::Refused(Refusal::Gap { expected: 1 })));
        assert_eq!(producers.admit(stamp(7, 1), at), Ok(()));
        assert_eq!(producers.admit(stamp(7, 1), at), Err(Outcome::Repeated));
        assert_eq!(producers.admit(stamp(7, 3), at), Err(Outcome::Refused(Refusal::Gap { expected: 2 })));
        assert_eq!(producers.admit(stamp(7, 2), at), Ok(()));
        assert_eq!(producers.admit(stamp(7, 0), at), Err(Outcome::Repeated));
    }

    #[test]
    fn dropped_nodes_and_older_unseen_ones_are_unknown() {
        let mut producers = Producers::default();
        let at = Position(0);
        producers.admit(stamp(5, 1), at).unwrap();
        producers.admit(stamp(9, 1), at).unwrap();
        assert!(producers.drop_node(Incarnation(9)));
        assert!(!producers.drop_node(Incarnation(9)), "it had ended before");
        let unknown = Err(Outcome::Refused(Refusal::UnknownNode));
        assert_eq!(producers.admit(stamp(9, 2), at), unknown);
        assert_eq!(producers.admit(stamp(8, 1), at), unknown, "never proposed, older than the dropped one");
        assert_eq!(producers.admit(stamp(5, 2), at), Ok(()), "an open one continues");
        assert_eq!(producers.admit(stamp(10, 1), at), Ok(()), "a newer one is added");
        assert_eq!(producers.admit(stamp(0, 1), at), unknown);
    }

    #[test]
    fn min_directory_seen_is_that_of_the_slowest_node() {
        let mut producers = Producers::default();
        producers.admit(stamp(5, 1), Position(20)).unwrap();
        producers.admit(stamp(9, 1), Position(10)).unwrap();
        assert_eq!(producers.min_directory_seen(), Position(10));
        producers.drop_node(Incarnation(9));
        assert_eq!(producers.min_directory_seen(), Position(20));
    }
}
