//! Copies the older history that this node is missing from another node, one chunk at a time.
//!
//! The missing history ends at the catalog's cutoff. Segments are copied from newest to oldest, so each
//! completed segment lowers the cutoff. An interrupted copy can therefore continue from any other node.

use std::sync::Arc;

use chat_catalog::{Catalog, segment::Segment};
use chat_log::snapshot::{ChunkRef, NewChunk};
use chat_state::ids::ShardId;

use crate::{
    remote::Source,
    store::{HistoryError, SegmentStore},
};

pub(crate) struct SegmentCopy {
    shard: ShardId,
    source: Source,
    /// The segments that remain to be copied, oldest first. The last segment is the one being copied.
    left: Vec<Arc<Segment>>,
    /// The chunks of the current segment that have already been copied.
    pub(crate) written: Vec<ChunkRef>,
}

impl SegmentCopy {
    pub(crate) fn begin(
        store: &SegmentStore,
        shard: ShardId,
        local_catalog: &Catalog,
    ) -> Result<Self, HistoryError> {
        let cutoff = local_catalog.cutoff.position;
        let source = store.source(shard, (cutoff, cutoff))?;
        let left = source.catalog.between(source.catalog.cutoff.position, cutoff).collect();
        Ok(Self { shard, source, left, written: Vec::new() })
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.left.is_empty()
    }

    /// Copies the next chunk and returns its size in bytes. Adds each completed segment to `local_catalog`.
    pub(crate) fn step(
        &mut self,
        store: &SegmentStore,
        local_catalog: &mut Catalog,
    ) -> Result<u64, HistoryError> {
        let mut chunks = self.left.iter().rev().flat_map(|segment| &segment.chunks).skip(self.written.len());
        let remaining_bytes = chunks.clone().map(|chunk| chunk.file.bytes).sum();
        if !store.chunks.has_space_for(remaining_bytes) {
            return Err(HistoryError::Unavailable(format!(
                "the disk has no space for {remaining_bytes} more bytes: give the node a larger volume, or add nodes"
            )));
        }
        let file = chunks.next().map(|chunk| chunk.file);
        if let Some(file @ ChunkRef { first, last, .. }) = file {
            let bytes = store.read_chunk_of(&self.source, self.shard, file)?;
            self.written.push(store.chunks.write(self.shard, NewChunk { first, last, bytes })?);
        }
        if let Some(segment) = self.left.pop_if(|segment| segment.chunks.len() == self.written.len()) {
            local_catalog.lower_cutoff(segment.after);
            local_catalog.segments.insert(0, segment);
            self.written.clear();
        }
        if self.is_complete() {
            local_catalog.lower_cutoff(self.source.catalog.cutoff.position);
        }
        Ok(file.map_or(0, |file| file.bytes))
    }
}
