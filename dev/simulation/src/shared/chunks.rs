//! The history chunks in the simulated store. Nodes access them instantly, without a simulated connection.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{Arc, Mutex, MutexGuard},
};

use chat_log::{
    chunks::{ChunkError, Chunks},
    snapshot::{ChunkRef, NewChunk},
};
use chat_state::ids::ShardId;

use super::data::SavedSnapshot;

#[derive(Default)]
pub(crate) struct StoredChunks(Mutex<Contents>);

#[derive(Default)]
pub(super) struct Contents {
    /// The latest snapshot of each shard that chat nodes can read.
    pub(super) snapshots: BTreeMap<ShardId, Arc<SavedSnapshot>>,
    /// Snapshot chunks (files) that have been uploaded, but that no snapshot references yet.
    pub(super) uploads: BTreeMap<(ShardId, ChunkRef), Vec<u8>>,
}

impl StoredChunks {
    pub(super) fn contents(&self) -> MutexGuard<'_, Contents> {
        self.0.lock().expect("the simulation has one thread")
    }
}

impl SavedSnapshot {
    pub(super) fn chunk(&self, chunk: &ChunkRef) -> Option<&Vec<u8>> {
        self.chunks.get(self.snapshot.chunks.iter().position(|known| known == chunk)?)
    }
}

impl Chunks for StoredChunks {
    fn catalog(&self, shard: ShardId) -> Result<Option<ChunkRef>, ChunkError> {
        let first =
            self.contents().snapshots.get(&shard).and_then(|saved| saved.snapshot.chunks.first().copied());
        Ok(first.filter(ChunkRef::is_catalog))
    }

    fn read(&self, shard: ShardId, chunk: &ChunkRef, range: Range<u64>) -> Result<Vec<u8>, ChunkError> {
        let contents = self.contents();
        let listed = contents.snapshots.get(&shard).and_then(|saved| saved.chunk(chunk));
        let bytes = listed.or(contents.uploads.get(&(shard, *chunk))).ok_or(ChunkError::Missing)?;
        let [start, end] = [range.start, range.end].map(|at| usize::try_from(at).expect("a chunk is small"));
        Ok(bytes[start..end].to_vec())
    }

    fn write(&self, shard: ShardId, chunk: NewChunk) -> Result<ChunkRef, ChunkError> {
        let written = chunk.to_ref();
        self.contents().uploads.insert((shard, written), chunk.bytes);
        Ok(written)
    }
}
