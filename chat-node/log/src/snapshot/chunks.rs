//! Access to individual history chunks in a data directory.

use std::{collections::BTreeSet, io, ops::Range, sync::PoisonError};

use chat_entry::ids::ShardId;

use super::{ChunkRef, NewChunk, SnapshotError, SnapshotStore, format, io_error, snapshot_indexes};
use crate::{
    chunks::{ChunkError, Chunks},
    log::StorageUsage,
    wal::snapshot_reserve_bytes,
};

impl SnapshotStore {
    /// Marks a chunk for repair after reading it for a peer failed. The peer's transfer resumes after the
    /// repair.
    pub fn mark_for_repair(&self, shard: ShardId, chunk: ChunkRef) {
        self.chunks_to_repair.lock().unwrap_or_else(PoisonError::into_inner).insert((shard, chunk));
    }

    /// Returns the free space on the disk, in bytes.
    pub fn free_bytes(&self) -> io::Result<u64> {
        self.disk.free_bytes()
    }

    /// Measures the usage of the data directory. `unfilled_log_bytes` is the space that the write-ahead log has
    /// preallocated but not filled yet, which counts as free.
    pub fn measure_usage(&self, unfilled_log_bytes: u64) -> io::Result<StorageUsage> {
        let file_bytes: u64 = self.disk.list()?.iter().map(|file| file.length).sum();
        let capacity_bytes = file_bytes.saturating_add(self.free_bytes()?);
        Ok(StorageUsage {
            used_bytes: file_bytes.saturating_sub(unfilled_log_bytes),
            capacity_bytes: Some(capacity_bytes),
            reserved_bytes: snapshot_reserve_bytes(capacity_bytes),
        })
    }

    pub(super) fn read_range(&self, file: &str, range: Range<u64>) -> Result<Vec<u8>, ChunkError> {
        /// The `EIO` error number, which is returned when the disk cannot read a sector.
        const EIO: i32 = 5;
        let length = usize::try_from(range.end.saturating_sub(range.start)).unwrap_or(usize::MAX);
        self.disk.read_range(file, range.start, length).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => ChunkError::Missing,
            _ if error.raw_os_error() == Some(EIO) => ChunkError::Damaged(error.into()),
            _ => ChunkError::Unavailable(io_error("read", file, error).into()),
        })
    }
}

impl Chunks for SnapshotStore {
    fn catalog(&self, shard: ShardId) -> Result<Option<ChunkRef>, ChunkError> {
        let indexes = snapshot_indexes(&self.files().map_err(to_chunk_error)?, shard);
        let Some(newest) = indexes.first() else { return Ok(None) };
        format::decode_catalog_ref(
            &self.read_range(&format::snapshot_name(shard, *newest), 0..format::START_BYTES)?,
        )
    }

    fn read(&self, shard: ShardId, chunk: &ChunkRef, range: Range<u64>) -> Result<Vec<u8>, ChunkError> {
        self.read_range(&format::chunk_name(shard, chunk), range.start..range.end.min(chunk.bytes))
    }

    fn write(&self, shard: ShardId, chunk: NewChunk) -> Result<ChunkRef, ChunkError> {
        let written = chunk.to_ref();
        let name = format::chunk_name(shard, &written);
        // The shard's lock is not held, so the temporary name must differ from that of a chunk being received
        // from a peer.
        let temporary = format::temporary_name(&format!("{name}-0"));
        self.write_via_temporary(shard, &temporary, &name, &[&chunk.bytes]).map_err(to_chunk_error)?;
        Ok(written)
    }

    fn has_space_for(&self, bytes: u64) -> bool {
        /// Upper bound on the free space that is reserved for snapshots. It matches the default reserve of
        /// the write-ahead log.
        const MAX_RESERVE_BYTES: u64 = 32 << 20;
        self.disk.free_bytes().is_ok_and(|free| free >= bytes + MAX_RESERVE_BYTES.min(2 * bytes))
    }

    fn take_chunks_to_repair(&self) -> BTreeSet<(ShardId, ChunkRef)> {
        std::mem::take(&mut self.chunks_to_repair.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn discard(&self, shard: ShardId, chunk: &ChunkRef) {
        // If this fails, the next snapshot removes the chunk.
        let _ = self.disk.remove(&format::chunk_name(shard, chunk));
    }
}

fn to_chunk_error(error: SnapshotError) -> ChunkError {
    match error {
        SnapshotError::Full { .. } => ChunkError::Full(error.into()),
        _ => ChunkError::Unavailable(error.into()),
    }
}
