//! Reads byte ranges and blocks of one chunk, from memory, local storage or another node.

use std::{ops::Range, sync::Arc};

use chat_catalog::segment::Slice;
use chat_log::{
    chunks::{ChunkError, Chunks},
    snapshot::ChunkRef,
};
use chat_state::ids::ShardId;

use crate::{
    block::Row,
    segment::{decode_block, slice_chunk_range},
};

#[derive(Clone)]
pub(crate) struct ChunkReader {
    pub(crate) storage: Arc<dyn Chunks>,
    pub(crate) shard: ShardId,
    pub(crate) file: ChunkRef,
    /// The contents of the whole chunk, if it is cached in memory.
    pub(crate) cached_bytes: Option<Arc<Vec<u8>>>,
}

impl ChunkReader {
    pub(crate) fn read(&self, range: Range<u64>) -> Result<Vec<u8>, ChunkError> {
        match &self.cached_bytes {
            Some(bytes) => Ok(slice_chunk_range(bytes, 0, range).to_vec()),
            None => self.storage.read(self.shard, &self.file, range),
        }
    }

    pub(crate) fn read_block(&self, slice: Slice) -> Result<Vec<Row>, ChunkError> {
        decode_block(slice, self.shard, &self.read(slice.range())?)
    }
}
