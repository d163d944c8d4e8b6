//! Maps the sequences of the stream to the indexes of a shard. Pure.

use std::collections::VecDeque;

use chat_entry::ids::{Index, Lineage};

/// An entry's place in the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slot {
    pub(crate) sequence: u64,
    /// Time of the append, by the server's clock. Together with the sequence it identifies an entry,
    /// since two histories may have the same sequences.
    pub(crate) time_ns: i64,
    pub(crate) bytes: u32,
    /// CRC of the payload, if this node has read it.
    pub(crate) crc: Option<u32>,
}

/// The kept entries of a shard, in order.
#[derive(Clone, Debug)]
pub(crate) struct ShardIndex {
    /// Index of the first slot.
    first: Index,
    slots: VecDeque<Slot>,
    /// The lineage of the newest entry.
    lineage: Lineage,
}

impl Default for ShardIndex {
    fn default() -> Self {
        Self { first: Index(1), slots: VecDeque::new(), lineage: Lineage(0) }
    }
}

impl ShardIndex {
    /// Counts an entry that was read from the stream, in its order. Returns its index, or `None` if
    /// its lineage had ended before: such an entry has no effect. An entry may be read twice.
    pub(crate) fn insert(&mut self, lineage: Lineage, slot: Slot) -> Option<Index> {
        if self.slots.back().is_some_and(|last| slot.sequence <= last.sequence) {
            let (index, known) = self.find_mut(slot.sequence)?;
            known.crc = known.crc.or(slot.crc);
            return Some(index);
        }
        if lineage < self.lineage {
            return None;
        }
        self.lineage = lineage;
        self.slots.push_back(slot);
        Some(self.last())
    }

    /// Numbers the slots so that the entry with this sequence has this index. Returns false if it is
    /// not among them.
    pub(crate) fn anchor(&mut self, index: Index, sequence: u64) -> bool {
        let Ok(position) = self.slots.binary_search_by_key(&sequence, |slot| slot.sequence) else {
            return false;
        };
        let Some(first) = index.0.checked_sub(position as u64).filter(|first| *first > 0) else {
            return false;
        };
        self.first = Index(first);
        true
    }

    /// The oldest kept entry; `last + 1` if none is.
    pub(crate) fn first(&self) -> Index {
        self.first
    }

    pub(crate) fn last(&self) -> Index {
        Index(self.first.0 + self.slots.len() as u64 - 1)
    }

    pub(crate) fn newest(&self) -> Option<(Index, Slot)> {
        self.slots.back().map(|slot| (self.last(), *slot))
    }

    pub(crate) fn get(&self, index: Index) -> Option<Slot> {
        let position = index.0.checked_sub(self.first.0)?;
        self.slots.get(usize::try_from(position).ok()?).copied()
    }

    pub(crate) fn find(&self, sequence: u64) -> Option<(Index, Slot)> {
        let position = self.slots.binary_search_by_key(&sequence, |slot| slot.sequence).ok()?;
        Some((Index(self.first.0 + position as u64), self.slots[position]))
    }

    fn find_mut(&mut self, sequence: u64) -> Option<(Index, &mut Slot)> {
        let position = self.slots.binary_search_by_key(&sequence, |slot| slot.sequence).ok()?;
        Some((Index(self.first.0 + position as u64), &mut self.slots[position]))
    }

    /// Forgets entries that the stream no longer has, those before this sequence. The newest is kept,
    /// in the stream too: the history is verified with it.
    pub(crate) fn trim(&mut self, sequence: u64) {
        while self.slots.len() > 1 && self.slots[0].sequence < sequence {
            self.slots.pop_front();
            self.first.0 += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slot(sequence: u64) -> Slot {
        Slot { sequence, time_ns: 0, bytes: 1, crc: None }
    }

    fn index(entries: &[(u32, u64)]) -> ShardIndex {
        let mut index = ShardIndex::default();
        for (lineage, sequence) in entries {
            index.insert(Lineage(*lineage), slot(*sequence));
        }
        index
    }

    #[test]
    fn entries_are_counted_without_holes() {
        let mut index = index(&[(0, 4), (0, 9), (0, 10)]);
        assert_eq!((index.first(), index.last()), (Index(1), Index(3)));
        assert_eq!(index.insert(Lineage(0), slot(9)), Some(Index(2)), "read again");
        assert_eq!(index.last(), Index(3));
        assert_eq!(index.get(Index(3)).map(|slot| slot.sequence), Some(10));
        assert_eq!(index.find(5), None);
    }

    #[test]
    fn entries_of_an_ended_lineage_do_not_count() {
        let mut index = index(&[(0, 1), (7, 2), (0, 3), (7, 4)]);
        assert_eq!(index.last(), Index(3));
        assert_eq!(index.find(3), None);
        assert_eq!(index.insert(Lineage(0), slot(3)), None, "read again");
        assert_eq!(index.find(4).map(|(index, _)| index), Some(Index(3)));
    }

    #[test]
    fn a_trimmed_log_is_numbered_from_its_snapshot() {
        let mut index = index(&[(0, 20), (0, 21), (0, 30)]);
        assert!(!index.anchor(Index(8), 22) && !index.anchor(Index(1), 30));
        assert!(index.anchor(Index(8), 21));
        assert_eq!((index.first(), index.last()), (Index(7), Index(9)));
        index.trim(21);
        assert_eq!((index.first(), index.last()), (Index(8), Index(9)));
        index.trim(99);
        assert_eq!(index.newest(), Some((Index(9), slot(30))));
    }
}
