//! Buffers small chunks in memory, so that they are stored together with their snapshot.
//!
//! Many small chunks are merged away before a snapshot lists them. A shared store would retain such an
//! unlisted chunk for up to an hour.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use chat_log::{
    chunks::{ChunkError, Chunks},
    snapshot::{ChunkRef, NewChunk, NewSnapshot},
};
use chat_state::ids::ShardId;

/// A write buffer in front of a shard's chunk storage. Chunks that do not fit into the buffer are written
/// through immediately.
pub(crate) struct StagedChunks {
    storage: Arc<dyn Chunks>,
    max_bytes: u64,
    buffered: Mutex<BTreeMap<ChunkRef, NewChunk>>,
}

impl StagedChunks {
    pub(crate) fn new(storage: Arc<dyn Chunks>, max_bytes: u64) -> Self {
        Self { storage, max_bytes, buffered: Mutex::default() }
    }

    fn lock_buffered(&self) -> MutexGuard<'_, BTreeMap<ChunkRef, NewChunk>> {
        self.buffered.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Drops the buffered chunks that are not in `files`.
    pub(crate) fn retain_only(&self, files: &[ChunkRef]) {
        self.lock_buffered().retain(|file, _| files.contains(file));
    }

    /// Adds copies of the buffered chunks to `snapshot`. The buffer keeps them in case the snapshot is
    /// rejected.
    pub(crate) fn add_to_snapshot(&self, snapshot: &mut NewSnapshot) {
        let waiting = self.lock_buffered();
        snapshot.kept_chunks.retain(|file| !waiting.contains_key(file));
        snapshot.new_chunks.extend(waiting.values().cloned());
    }
}

impl Chunks for StagedChunks {
    fn catalog(&self, shard: ShardId) -> Result<Option<ChunkRef>, ChunkError> {
        self.storage.catalog(shard)
    }

    fn read(&self, shard: ShardId, chunk: &ChunkRef, range: Range<u64>) -> Result<Vec<u8>, ChunkError> {
        let offset = |at: u64| at.min(chunk.bytes) as usize;
        let part = self
            .lock_buffered()
            .get(chunk)
            .map(|new| new.bytes[offset(range.start)..offset(range.end)].to_vec());
        part.map_or_else(|| self.storage.read(shard, chunk, range), Ok)
    }

    fn write(&self, shard: ShardId, chunk: NewChunk) -> Result<ChunkRef, ChunkError> {
        let bytes =
            chunk.bytes.len() as u64 + self.lock_buffered().keys().map(|file| file.bytes).sum::<u64>();
        // If space is short, write through. A compaction that does not fit then fails on its own, instead of
        // failing the snapshot that would free space.
        if bytes > self.max_bytes || !self.storage.has_space_for(bytes) {
            return self.storage.write(shard, chunk);
        }
        let file = chunk.to_ref();
        self.lock_buffered().insert(file, chunk);
        Ok(file)
    }
}
