//! Maps stream sequence numbers to the log indexes of a shard. Performs no I/O.

use std::collections::VecDeque;

use chat_entry::ids::{Index, Lineage};

/// The location and metadata of a log entry in the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EntryLocation {
    pub(crate) sequence: u64,
    /// Server timestamp of the append, in nanoseconds since the Unix epoch.
    ///
    /// The timestamp and the sequence number together identify an entry, because sequence numbers may be
    /// reused after data loss.
    pub(crate) time_ns: i64,
    pub(crate) bytes: u32,
    /// CRC-32C of the payload, or `None` if this chat node has not read the payload.
    pub(crate) crc: Option<u32>,
}

/// Maps a shard's log indexes to the locations of the entries in the JetStream stream.
#[derive(Clone, Debug)]
pub(crate) struct ShardIndex {
    /// Log index of the oldest retained entry.
    first: Index,
    locations: VecDeque<EntryLocation>,
    /// The lineage (log generation) of the latest entry. It increases whenever entries may have been lost.
    lineage: Lineage,
}

impl Default for ShardIndex {
    fn default() -> Self {
        Self { first: Index(1), locations: VecDeque::new(), lineage: Lineage(0) }
    }
}

impl ShardIndex {
    /// Records an entry that was read from the stream, and returns its log index.
    ///
    /// Entries must be inserted in stream order. Inserting a known entry again is allowed. An entry whose
    /// `lineage` (log generation) is older than that of a preceding entry is ignored, and `None` is returned.
    pub(crate) fn insert(&mut self, lineage: Lineage, location: EntryLocation) -> Option<Index> {
        if self.locations.back().is_some_and(|last| location.sequence <= last.sequence) {
            let (index, known) = self.find_mut(location.sequence)?;
            known.crc = known.crc.or(location.crc);
            return Some(index);
        }
        if lineage < self.lineage {
            return None;
        }
        self.lineage = lineage;
        self.locations.push_back(location);
        Some(self.last())
    }

    /// Renumbers the entries so that the entry with the JetStream sequence number `sequence` has the log
    /// index `index`.
    ///
    /// Returns `false` if no entry has that sequence number, or if the first entry would get an index below
    /// 1.
    pub(crate) fn renumber(&mut self, index: Index, sequence: u64) -> bool {
        let Ok(position) = self.locations.binary_search_by_key(&sequence, |slot| slot.sequence) else {
            return false;
        };
        let Some(first) = index.0.checked_sub(position as u64).filter(|first| *first > 0) else {
            return false;
        };
        self.first = Index(first);
        true
    }

    /// Returns the index of the oldest retained entry, or `last() + 1` if there are no entries.
    pub(crate) fn first(&self) -> Index {
        self.first
    }

    pub(crate) fn last(&self) -> Index {
        Index(self.first.0 + self.locations.len() as u64 - 1)
    }

    pub(crate) fn latest(&self) -> Option<(Index, EntryLocation)> {
        self.locations.back().map(|slot| (self.last(), *slot))
    }

    pub(crate) fn get(&self, index: Index) -> Option<EntryLocation> {
        let position = index.0.checked_sub(self.first.0)?;
        self.locations.get(usize::try_from(position).ok()?).copied()
    }

    pub(crate) fn find(&self, sequence: u64) -> Option<(Index, EntryLocation)> {
        let position = self.locations.binary_search_by_key(&sequence, |slot| slot.sequence).ok()?;
        Some((Index(self.first.0 + position as u64), self.locations[position]))
    }

    fn find_mut(&mut self, sequence: u64) -> Option<(Index, &mut EntryLocation)> {
        let position = self.locations.binary_search_by_key(&sequence, |slot| slot.sequence).ok()?;
        Some((Index(self.first.0 + position as u64), &mut self.locations[position]))
    }

    /// Drops the entries before `sequence`, which have been purged from the stream.
    ///
    /// The latest entry is always retained, both here and in the stream, because it is used to detect data
    /// loss.
    pub(crate) fn trim(&mut self, sequence: u64) {
        while self.locations.len() > 1 && self.locations[0].sequence < sequence {
            self.locations.pop_front();
            self.first.0 += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slot(sequence: u64) -> EntryLocation {
        EntryLocation { sequence, time_ns: 0, bytes: 1, crc: None }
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
        assert!(!index.renumber(Index(8), 22) && !index.renumber(Index(1), 30));
        assert!(index.renumber(Index(8), 21));
        assert_eq!((index.first(), index.last()), (Index(7), Index(9)));
        index.trim(21);
        assert_eq!((index.first(), index.last()), (Index(8), Index(9)));
        index.trim(99);
        assert_eq!(index.latest(), Some((Index(9), slot(30))));
    }
}
