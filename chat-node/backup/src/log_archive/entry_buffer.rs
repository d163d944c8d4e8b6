//! The in-memory buffer from which a chat node serves its latest entries to the archiver.
//!
//! The log itself is not a suitable source. Any snapshot may compact entries that the archiver has not fetched
//! yet, and reading them from a store would compete with the chat's writes.

use std::collections::VecDeque;

use chat_state::{directory::DataId, entry::Entry, ids::ShardId};

use super::{Cut, EncodedEntry, EntryBatch, ShardProgress};
use crate::provenance::Provenance;

/// The reason why a chat node cannot provide the entries that follow a cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Discontinuity {
    #[error("the archiver fell behind the entries that the chat nodes retain")]
    Evicted,
    #[error(
        "the room's log started a new lineage (all its nodes or its store restarted, or the room was restored or recovered)"
    )]
    NewLineage,
}

/// A queue of the latest entries of all shards, in the order in which one replica applied them.
#[derive(Debug, Default)]
pub struct EntryBuffer {
    /// The cut before the oldest buffered entry.
    start: Cut,
    /// The cut after the newest entry.
    end: Cut,
    entries: VecDeque<BufferedEntry>,
    memory_bytes: usize,
    scratch: Vec<u8>,
}

#[derive(Debug)]
struct BufferedEntry {
    entry: EncodedEntry,
    /// The progress of the entry's shard after the entry was applied.
    progress: ShardProgress,
    /// Number of changes by users in the entry.
    user_changes: u64,
}

impl BufferedEntry {
    fn shard(&self) -> usize {
        usize::from(self.entry.shard.0)
    }

    fn is_after(&self, cut: &Cut) -> bool {
        self.progress.index > cut.0[self.shard()].index
    }
}

impl EntryBuffer {
    /// Creates an empty buffer for a replica that has reached `start`.
    pub fn new(start: Cut) -> Self {
        Self { end: start.clone(), start, ..Self::default() }
    }

    /// Returns the cut after the newest entry.
    pub fn end(&self) -> &Cut {
        &self.end
    }

    /// Returns the estimated memory usage of the buffered entries.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Appends an entry that the replica has just applied. `progress` is the shard's resulting progress.
    pub fn push(&mut self, shard: ShardId, entry: &Entry, progress: ShardProgress, user_changes: u64) {
        let entry = EncodedEntry::new(shard, entry, &mut self.scratch);
        self.memory_bytes += entry.memory_bytes();
        self.end.0[usize::from(shard.0)] = progress;
        self.entries.push_back(BufferedEntry { entry, progress, user_changes });
    }

    /// Advances past an entry without buffering it. All earlier entries are evicted.
    pub fn skip(&mut self, shard: ShardId, progress: ShardProgress) {
        if !self.entries.is_empty() {
            *self = Self::new(self.end.clone());
        }
        self.start.0[usize::from(shard.0)] = progress;
        self.end.0[usize::from(shard.0)] = progress;
    }

    /// Evicts the oldest entries until the buffer uses at most `max_bytes`.
    pub fn shrink_to(&mut self, max_bytes: usize) {
        while self.memory_bytes > max_bytes {
            self.evict_oldest();
        }
    }

    /// Evicts the oldest entries as long as `archived` includes them.
    pub fn evict_archived(&mut self, archived: &Cut) {
        if !archived.has_same_lineages(&self.end) {
            return;
        }
        while self.entries.front().is_some_and(|oldest| !oldest.is_after(archived)) {
            self.evict_oldest();
        }
    }

    fn evict_oldest(&mut self) {
        if let Some(oldest) = self.entries.pop_front() {
            self.memory_bytes -= oldest.entry.memory_bytes();
            self.start.0[oldest.shard()] = oldest.progress;
        }
    }

    /// Returns the entries that follow `after`, and stops with the entry that reaches `max_bytes`.
    ///
    /// `after` may come from another node, and may be ahead of this buffer in some shards. The batch still
    /// ends at a consistent cut, because the union of two consistent cuts is consistent.
    pub fn read(&self, data_id: DataId, after: &Cut, max_bytes: usize) -> Result<EntryBatch, Discontinuity> {
        let mut batch = EntryBatch::empty(data_id, after.clone());
        let mut bytes = 0;
        for buffered in self.entries_after(after)? {
            batch.through.0[buffered.shard()] = buffered.progress;
            batch.entries.push(buffered.entry.clone());
            bytes += buffered.entry.memory_bytes();
            if bytes >= max_bytes {
                break;
            }
        }
        Ok(batch)
    }

    /// Returns whether [`Self::read`] would stop before the newest entry. Copies no entries.
    pub fn exceeds_batch(&self, after: &Cut, max_bytes: usize) -> bool {
        let Ok(entries) = self.entries_after(after) else { return false };
        let mut bytes = 0;
        for buffered in entries {
            if bytes >= max_bytes {
                return true;
            }
            bytes += buffered.entry.memory_bytes();
        }
        false
    }

    /// Takes the provenance at the end of the buffer back to the cut `through`, at which a batch has ended.
    pub fn provenance_at(&self, through: &Cut, at_end: &Provenance) -> Option<Provenance> {
        let mut later_changes = vec![0; self.end.0.len()];
        for buffered in self.entries_after(through).ok()? {
            later_changes[buffered.shard()] += buffered.user_changes;
        }
        let mut provenance = at_end.clone();
        for (shard, count) in self.end.0.iter().zip(later_changes) {
            provenance.changes.subtract(shard.lineage, count);
        }
        Some(provenance)
    }

    fn entries_after(&self, cut: &Cut) -> Result<impl Iterator<Item = &BufferedEntry>, Discontinuity> {
        if !cut.has_same_lineages(&self.end) {
            return Err(Discontinuity::NewLineage);
        }
        if cut.0.iter().zip(&self.start.0).any(|(cut, start)| cut.index < start.index) {
            return Err(Discontinuity::Evicted);
        }
        Ok(self.entries.range(self.first_after(cut)..).filter(|entry| entry.is_after(cut)))
    }

    /// Returns the queue offset of the oldest entry that follows `cut`.
    ///
    /// The search runs backwards, because the archiver is normally close to the end of the queue.
    fn first_after(&self, cut: &Cut) -> usize {
        let shards = self.end.0.iter().zip(&cut.0);
        let mut remaining: u64 = shards.map(|(end, cut)| end.index.0.saturating_sub(cut.index.0)).sum();
        let mut offset = self.entries.len();
        while remaining > 0 && offset > 0 {
            offset -= 1;
            remaining -= u64::from(self.entries[offset].is_after(cut));
        }
        offset
    }
}
