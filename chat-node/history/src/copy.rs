//! Copies the segments before a node's cutoff from another node, one chunk at a time. The newest comes first, so that the
//! cutoff falls with each segment, and an interrupted copy can continue from any other node.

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
    left: Vec<Arc<Segment>>,
    /// The chunks of the last of them that are stored.
    pub(crate) written: Vec<ChunkRef>,
}

impl SegmentCopy {
    pub(crate) fn begin(store: &SegmentStore, shard: ShardId, own: &Catalog) -> Result<Self, HistoryError> {
        let cutoff = own.cutoff.position;
        let source = store.source(shard, (cutoff, cutoff))?;
        let left = source.catalog.between(source.catalog.cutoff.position, cutoff).collect();
        Ok(Self { shard, source, left, written: Vec::new() })
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.left.is_empty()
    }

    /// Copies a chunk and returns its size. A complete segment is added to `own`.
    pub(crate) fn step(&mut self, store: &SegmentStore, own: &mut Catalog) -> Result<u64, HistoryError> {
        let mut chunks = self.left.iter().rev().flat_map(|segment| &segment.chunks).skip(self.written.len());
        let rest = chunks.clone().map(|chunk| chunk.file.bytes).sum();
        if !store.chunks.has_space_for(rest) {
            return Err(HistoryError::Unavailable(format!(
                "the disk has no space for {rest} more bytes: give the node a larger volume, or add nodes"
            )));
        }
        let file = chunks.next().map(|chunk| chunk.file);
        if let Some(file @ ChunkRef { first, last, .. }) = file {
            let bytes = store.read_chunk_of(&self.source, self.shard, file)?;
            self.written.push(store.chunks.write(self.shard, NewChunk { first, last, bytes })?);
        }
        if let Some(segment) = self.left.pop_if(|segment| segment.chunks.len() == self.written.len()) {
            own.lower_cutoff(segment.after);
            own.segments.insert(0, segment);
            self.written.clear();
        }
        if self.is_complete() {
            own.lower_cutoff(self.source.catalog.cutoff.position);
        }
        Ok(file.map_or(0, |file| file.bytes))
    }
}
