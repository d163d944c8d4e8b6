//! Reads and writes individual history chunks. A chunk is stored as several messages (parts), and reads
//! always fetch whole parts.

use std::ops::Range;

use chat_entry::ids::ShardId;
use chat_log::{
    chunks::{ChunkError, ChunkStore},
    snapshot::{ChunkRef, NewChunk, SnapshotError},
};

use crate::{connections::Verified, snapshots::Shard, store::JetStreamStore};

impl ChunkStore for JetStreamStore {
    fn has_space_for(&self, bytes: u64) -> bool {
        let space = &self.connections.space;
        !space.is_low() && space.has_room_for(usize::try_from(2 * bytes).unwrap_or(usize::MAX))
    }

    async fn catalog(&self, shard: ShardId) -> Result<Option<ChunkRef>, ChunkError> {
        let (connections, Verified { connection, .. }) = (&*self.connections, &self.connections.verified()?);
        let chunks = Shard { connections, connection, shard }.active_chunks().await;
        Ok(chunks
            .map_err(|error| connections.failed(connection, error))?
            .first()
            .copied()
            .filter(ChunkRef::is_catalog))
    }

    async fn read_chunk(
        &self,
        shard: ShardId,
        chunk: ChunkRef,
        range: Range<u64>,
    ) -> Result<Vec<u8>, ChunkError> {
        let (connections, Verified { connection, .. }) = (&*self.connections, &self.connections.verified()?);
        let bytes = Shard { connections, connection, shard }.load_object(&chunk.name(), range).await;
        bytes.map_err(|error| connections.failed(connection, error))?.ok_or(ChunkError::Missing)
    }

    async fn write_chunk(&self, shard: ShardId, chunk: NewChunk) -> Result<ChunkRef, ChunkError> {
        let (connections, Verified { connection, .. }) = (&*self.connections, &self.connections.verified()?);
        if !connections.space.has_room_for(chunk.bytes.len()) {
            return Err(ChunkError::Unavailable(SnapshotError::Full { shard }.to_string()));
        }
        let written = chunk.reference();
        let shard_snapshots = Shard { connections, connection, shard };
        let failed = |error| connections.failed(connection, error);
        // A compaction that removes nothing produces an identical chunk. Skip the upload, because the stream
        // would keep both copies.
        if shard_snapshots.active_chunks().await.map_err(failed)?.contains(&written) {
            return Ok(written);
        }
        shard_snapshots.upload_chunk(&written.name(), &chunk.bytes).await.map_err(failed)?;
        self.uploads.own().insert((shard, written));
        Ok(written)
    }
}
