//! Reads and writes individual chunks of chat history. Chunks are stored without PostgreSQL's compression, so
//! the server reads only the requested byte range.

use std::ops::Range;

use chat_entry::ids::ShardId;
use chat_log::{
    chunks::{ChunkError, ChunkStore},
    shared::store::StoreError,
    snapshot::{ChunkRef, NewChunk, SNAPSHOT_START_BYTES, decode_catalog_ref},
};
use tokio_postgres::{Row, types::Type};

use crate::{
    connection::Parameter,
    snapshots::{PIECE_BYTES, upload},
    store::PostgresStore,
};

impl PostgresStore {
    async fn query_optional_row(
        &self,
        statement: &str,
        values: &[Parameter<'_>],
    ) -> Result<Option<Row>, StoreError> {
        let connection = self.connections.main_connection().await?;
        let rows = connection.query(&self.connections.schema.sql(statement), values).await;
        Ok(rows.map_err(|failure| self.connections.handle_failure(&failure))?.pop())
    }
}

impl ChunkStore for PostgresStore {
    async fn catalog(&self, shard: ShardId) -> Result<Option<ChunkRef>, ChunkError> {
        let select = "SELECT substring(f.content FROM 1 FOR $2::int4) FROM ROOM.shards s LEFT JOIN ROOM.files f ON \
             f.shard = s.shard AND f.name = s.snapshot_name AND f.piece = 0 WHERE s.shard = $1 AND s.snapshot_name <> ''";
        let (shard, length) = (i32::from(shard.0), SNAPSHOT_START_BYTES.cast_signed());
        match self.query_optional_row(select, &[(&shard, Type::INT4), (&length, Type::INT8)]).await? {
            Some(row) => decode_catalog_ref(row.get::<_, Option<&[u8]>>(0).ok_or(ChunkError::Missing)?),
            None => Ok(None),
        }
    }

    async fn read_chunk(
        &self,
        shard: ShardId,
        chunk: ChunkRef,
        range: Range<u64>,
    ) -> Result<Vec<u8>, ChunkError> {
        const PIECE: u64 = PIECE_BYTES as u64;
        let select = "SELECT substring(content FROM $4::int4 FOR $5::int4) FROM ROOM.files WHERE shard = $1 AND name = $2 \
             AND piece = $3";
        let (shard, name, mut bytes) = (i32::from(shard.0), chunk.name(), Vec::new());
        for piece in range.start / PIECE..range.end.div_ceil(PIECE) {
            let (start, end) = (range.start.max(piece * PIECE), range.end.min((piece + 1) * PIECE));
            let [piece, from, length] = [piece, start % PIECE + 1, end - start].map(u64::cast_signed);
            let values = [
                (&shard as _, Type::INT4),
                (&name as _, Type::TEXT),
                (&piece as _, Type::INT8),
                (&from as _, Type::INT8),
                (&length as _, Type::INT8),
            ];
            bytes.extend_from_slice(
                self.query_optional_row(select, &values).await?.ok_or(ChunkError::Missing)?.get(0),
            );
        }
        Ok(bytes)
    }

    async fn write_chunk(&self, shard: ShardId, chunk: NewChunk) -> Result<ChunkRef, ChunkError> {
        let connection = self.connections.main_connection().await.map_err(StoreError::from)?;
        let written = chunk.to_ref();
        let uploaded = upload(&self.connections, &connection, shard, &written.name(), &chunk.bytes[..]).await;
        uploaded.map_err(|failure| self.connections.handle_failure(&failure))?;
        Ok(written)
    }
}
