//! Lists the damaged chunks for an administrator, and tracks which of them the administrator has given up.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard, PoisonError},
};

use chat_catalog::segment::Chunk;
use chat_log::snapshot::ChunkRef;
use chat_state::ids::ShardId;

use crate::{store::SegmentStore, verifier::verify_stored_chunk};

/// Identifies a chunk by its contents. The ID survives restarts, and is the same on all nodes that share a
/// store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChunkId {
    pub shard: ShardId,
    /// The checksum that the chunk had when it was written.
    pub crc: u32,
    /// Timestamp of the chunk's newest message, in Unix milliseconds.
    pub newest_ms: u64,
}

impl ChunkId {
    fn new(shard: ShardId, chunk: &Chunk) -> Self {
        Self { shard, crc: chunk.file.crc, newest_ms: chunk.extent.newest_ms }
    }
}

/// A chunk that is marked as damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DamagedChunk {
    pub id: ChunkId,
    /// Timestamp of the chunk's oldest message, in Unix milliseconds.
    pub oldest_ms: u64,
}

/// The chunks whose damaged blocks an administrator has given up, each with whether this node has verified
/// the chunk since.
#[derive(Default)]
pub(crate) struct ConfirmedLosses(Mutex<BTreeMap<ChunkId, bool>>);

impl ConfirmedLosses {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ChunkId, bool>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SegmentStore {
    /// Returns the damaged chunks of all shards.
    pub fn list_damage(&self) -> Vec<DamagedChunk> {
        let chunks = self.shards().flat_map(|shard| self.damage_in(shard));
        chunks.map(|(_, damaged)| damaged).collect()
    }

    fn damage_in(&self, shard: ShardId) -> Vec<(ChunkRef, DamagedChunk)> {
        let marked = self.damaged_chunks(shard);
        if marked.is_empty() {
            return Vec::new();
        }
        let catalog = self.catalog(shard);
        let chunks = catalog.segments.iter().flat_map(|segment| &segment.chunks);
        let describe = |chunk: &Chunk| {
            (chunk.file, DamagedChunk { id: ChunkId::new(shard, chunk), oldest_ms: chunk.extent.oldest_ms })
        };
        chunks.filter(|chunk| marked.contains(&chunk.file)).map(describe).collect()
    }

    /// Sets the chunks whose damaged blocks may be dropped. IDs of intact or unknown chunks have no effect.
    pub fn confirm_losses(&self, ids: impl IntoIterator<Item = ChunkId>) {
        *self.confirmed_losses.lock() = ids.into_iter().map(|id| (id, false)).collect();
    }

    /// Returns the shard's damaged chunks that an administrator has given up.
    pub(crate) fn abandoned_chunks(&self, shard: ShardId) -> BTreeSet<ChunkRef> {
        let damage = self.damage_in(shard).into_iter();
        let confirmed = self.confirmed_losses.lock();
        damage.filter(|(_, damaged)| confirmed.contains_key(&damaged.id)).map(|(file, _)| file).collect()
    }

    /// Updates the damage marks with what other nodes know. Call this periodically.
    ///
    /// In a shared store, any node can detect damage, but only the leader rewrites chunks. The leader
    /// therefore verifies the chunks that were given up, and the other nodes watch for their replacement.
    pub fn refresh_damage_marks(&self) {
        for shard in self.shards() {
            let is_unverified =
                |(id, is_verified): (&ChunkId, &bool)| (id.shard == shard && !is_verified).then_some(*id);
            let unverified: Vec<_> = self.confirmed_losses.lock().iter().filter_map(is_unverified).collect();
            if unverified.is_empty() && self.damaged_chunks(shard).is_empty() {
                continue;
            }
            let Ok(catalog) = self.reload(shard) else { continue };
            for id in unverified {
                let mut chunks = catalog.segments.iter().flat_map(|segment| &segment.chunks);
                let chunk = chunks.find(|chunk| ChunkId::new(shard, chunk) == id);
                if chunk.is_none_or(|chunk| verify_stored_chunk(self, shard, chunk.file).is_ok()) {
                    self.confirmed_losses.lock().entry(id).and_modify(|is_verified| *is_verified = true);
                }
            }
        }
    }
}
