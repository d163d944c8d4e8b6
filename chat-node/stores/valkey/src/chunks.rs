//! Reads and writes individual history chunks. Each chunk is stored under its own key.

use std::ops::Range;

use chat_entry::ids::ShardId;
use chat_log::{
    chunks::{ChunkError, ChunkStore},
    shared::store::StoreError,
    snapshot::{ChunkRef, NewChunk, SNAPSHOT_START_BYTES, decode_catalog_ref},
};

use crate::{
    keys::Keys,
    scripts::READ,
    snapshots::{active_snapshot_key, upload, writer_with_snapshot_timeout},
    store::ValkeyStore,
};

impl ValkeyStore {
    async fn read_value(&self, key: &str, range: Range<u64>) -> Result<Vec<u8>, ChunkError> {
        let (mut connection, _) = self.connections.writer().await.map_err(StoreError::from)?;
        let mut read = READ.key(key.to_owned());
        let bytes = read
            .arg(range.start)
            .arg(range.end.saturating_sub(1))
            .invoke_async::<Option<_>>(&mut connection)
            .await;
        bytes.map_err(|error| self.connections.handle_writer_error(&error))?.ok_or(ChunkError::Missing)
    }
}

impl ChunkStore for ValkeyStore {
    fn has_space_for(&self, bytes: u64) -> bool {
        self.connections.memory.has_space_for(bytes)
    }

    async fn catalog(&self, shard: ShardId) -> Result<Option<ChunkRef>, ChunkError> {
        let (mut connection, _) = self.connections.writer().await.map_err(StoreError::from)?;
        let Some(key) = active_snapshot_key(&self.connections, &mut connection, shard).await? else {
            return Ok(None);
        };
        let first = if Keys::is_piece_count_key(&key) { Keys::piece_key(&key, 0) } else { key };
        decode_catalog_ref(&self.read_value(&first, 0..SNAPSHOT_START_BYTES).await?)
    }

    async fn read_chunk(
        &self,
        shard: ShardId,
        chunk: ChunkRef,
        range: Range<u64>,
    ) -> Result<Vec<u8>, ChunkError> {
        self.read_value(&self.connections.keys.chunk(shard, &chunk), range).await
    }

    async fn write_chunk(&self, shard: ShardId, chunk: NewChunk) -> Result<ChunkRef, ChunkError> {
        let (keys, written) = (&self.connections.keys, chunk.to_ref());
        let mut connection = writer_with_snapshot_timeout(&self.connections).await?;
        let uploaded =
            upload(&self.connections, &mut connection, shard, &keys.chunk(shard, &written), &chunk.bytes)
                .await;
        uploaded.map_err(|error| self.connections.handle_writer_error(&error))?;
        Ok(written)
    }
}
