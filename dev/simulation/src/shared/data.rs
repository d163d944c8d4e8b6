//! The contents of the simulated store, and the changes that commands make to them.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use chat_log::{
    shared::store::{Extent, StoredEntry},
    snapshot::Snapshot,
};
use chat_state::ids::{Incarnation, Index, ShardId};

#[derive(Clone)]
pub(super) struct StoreData {
    /// The log of each shard, indexed by shard ID.
    shard_logs: Vec<ShardLog>,
    /// Number of heartbeats received from each chat node process. A restarted node counts as a new process.
    pub(super) heartbeat_counts: BTreeMap<Incarnation, u64>,
    pub(super) leader: Option<Incarnation>,
    /// Total number of entries ever appended, across all shards.
    pub(super) appended_count: usize,
}

#[derive(Clone)]
pub(super) struct ShardLog {
    /// ID of the store process that started the log's current epoch (`lineage`).
    ///
    /// Each restart of the store begins a new epoch, because the restart may have lost entries.
    pub(super) process_id: u64,
    pub(super) lineage: u32,
    pub(super) last: Index,
    /// The retained entries in index order. They are contiguous and end at `last`.
    entries: VecDeque<Arc<StoredEntry>>,
    pub(super) saved: Option<Arc<SavedSnapshot>>,
}

/// A shard's snapshot in the simulated store, including the data of the chunks (files) that it references.
pub(super) struct SavedSnapshot {
    pub(super) snapshot: Snapshot,
    /// The contents of each chunk, in the same order as `snapshot.chunks`.
    pub(super) chunks: Vec<Vec<u8>>,
}

/// A deterministic update to the simulated store's data. It is applied to the in-memory copy first, and to
/// the on-disk copy later.
pub(super) enum Change {
    Append(Arc<StoredEntry>),
    Lineage { entry: Arc<StoredEntry>, process_id: u64, lineage: u32 },
    EndLineages,
    Save { shard: ShardId, saved: Arc<SavedSnapshot> },
    Heartbeat { me: Incarnation, becomes_leader: bool, expired_peers: Vec<Incarnation> },
    Leave(Incarnation),
}

impl StoreData {
    pub(super) fn new(shards: u16, process_id: u64) -> Self {
        let head = ShardLog { process_id, lineage: 0, last: Index(0), entries: VecDeque::new(), saved: None };
        Self {
            shard_logs: vec![head; usize::from(shards) + 1],
            heartbeat_counts: BTreeMap::new(),
            leader: None,
            appended_count: 0,
        }
    }

    pub(super) fn shard_log(&self, shard: ShardId) -> &ShardLog {
        &self.shard_logs[usize::from(shard.0)]
    }

    pub(super) fn shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        (0..u16::try_from(self.shard_logs.len()).expect("shards are numbered by u16")).map(ShardId)
    }

    pub(super) fn extents(&self) -> Vec<Extent> {
        let extent = |head: &ShardLog| Extent {
            first: head.first(),
            last: head.last,
            snapshot: head.saved.as_ref().map_or(Index(0), |saved| saved.snapshot.meta.index),
        };
        self.shard_logs.iter().map(extent).collect()
    }

    pub(super) fn apply(&mut self, effect: &Change) {
        match effect {
            Change::Append(entry) => self.append(entry),
            Change::Lineage { entry, process_id, lineage } => {
                self.append(entry);
                let head = &mut self.shard_logs[usize::from(entry.shard.0)];
                head.process_id = *process_id;
                head.lineage = *lineage;
            }
            Change::EndLineages => {
                for head in &mut self.shard_logs {
                    // No store process has this ID.
                    head.process_id = 0;
                }
            }
            Change::Save { shard, saved } => {
                let head = &mut self.shard_logs[usize::from(shard.0)];
                // Keep the entries since the previous snapshot, for nodes that lag by less than one snapshot.
                let before = head.saved.replace(Arc::clone(saved));
                let first_retained = before.map_or(Index(0), |saved| saved.snapshot.meta.index);
                while head.entries.front().is_some_and(|entry| entry.index < first_retained) {
                    head.entries.pop_front();
                }
            }
            Change::Heartbeat { me, becomes_leader, expired_peers } => {
                *self.heartbeat_counts.entry(*me).or_default() += 1;
                if *becomes_leader {
                    self.leader = Some(*me);
                }
                for gone in expired_peers {
                    self.heartbeat_counts.remove(gone);
                }
            }
            Change::Leave(me) => {
                self.heartbeat_counts.remove(me);
                if self.leader == Some(*me) {
                    self.leader = None;
                }
            }
        }
    }

    fn append(&mut self, entry: &Arc<StoredEntry>) {
        let head = &mut self.shard_logs[usize::from(entry.shard.0)];
        head.last = entry.index;
        head.entries.push_back(Arc::clone(entry));
        self.appended_count += 1;
    }
}

impl ShardLog {
    pub(super) fn first(&self) -> Index {
        self.entries.front().map_or(Index(self.last.0 + 1), |entry| entry.index)
    }

    pub(super) fn contents(&self) -> impl Iterator<Item = &[u8]> {
        let saved = self.saved.iter().flat_map(|saved| saved.chunks.iter().chain([&saved.snapshot.state]));
        saved.map(Vec::as_slice).chain(self.entries.iter().map(|entry| &entry.payload[..]))
    }

    pub(super) fn entry(&self, index: Index) -> Option<&Arc<StoredEntry>> {
        let at = usize::try_from(index.0.checked_sub(self.first().0)?).ok()?;
        self.entries.get(at)
    }

    /// Returns up to `limit` entries after `index`, in order.
    pub(super) fn entries_after(&self, index: Index, limit: usize) -> Vec<StoredEntry> {
        let skipped = usize::try_from((index.0 + 1).saturating_sub(self.first().0)).unwrap_or(usize::MAX);
        self.entries.iter().skip(skipped).take(limit).map(|entry| StoredEntry::clone(entry)).collect()
    }
}
