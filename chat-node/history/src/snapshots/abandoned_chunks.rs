//! Replaces the damaged chunks that an administrator has given up with what can be salvaged of them.

use chat_catalog::segment::Segment;
use chat_log::{chunks::Chunks, snapshot::ChunkRef};
use chat_state::ids::ShardId;

use super::{CatalogDraft, SnapshotWriter};
use crate::{
    salvage::{Salvage, SalvageInput},
    store::HistoryError,
};

/// Maximum number of chunks that are replaced with one snapshot. The limit bounds the snapshot's delay.
const MAX_CHUNKS_PER_SNAPSHOT: usize = 16;

impl SnapshotWriter {
    /// Replaces the shard's abandoned chunks in `draft`. After a failure, the next snapshot tries again.
    pub(super) fn replace_abandoned_chunks(&self, shard: ShardId, draft: &mut CatalogDraft) {
        for file in self.store.abandoned_chunks(shard).into_iter().take(MAX_CHUNKS_PER_SNAPSHOT) {
            if let Err(error) = self.replace_abandoned_chunk(shard, draft, file) {
                tracing::warn!(
                    shard = shard.0,
                    chunk = file.name(),
                    %error,
                    "cannot give up damaged history yet; retrying. Check that the disk or store has free \
                     space, and that every member of the room is running and up to date"
                );
                return;
            }
        }
    }

    fn replace_abandoned_chunk(
        &self,
        shard: ShardId,
        draft: &mut CatalogDraft,
        file: ChunkRef,
    ) -> Result<(), HistoryError> {
        let found =
            draft.catalog.segments.iter().find_map(|segment| {
                Some((segment, segment.chunks.iter().position(|chunk| chunk.file == file)?))
            });
        // A running repair replaces the whole segment.
        let Some((segment, index)) = found.filter(|(segment, _)| !self.is_being_compacted(shard, segment))
        else {
            return Ok(());
        };
        let mut salvage = Salvage::collect(SalvageInput {
            store: &self.store,
            shard,
            storage: &self.store.chunks,
            segment,
            chunk: &segment.chunks[index],
            retention: &draft.retention,
        })?;
        let gap = salvage.gap();
        // A node that could not be searched may have the lost messages.
        if let Some(error) = salvage.peer_error.take().filter(|_| gap.is_some()) {
            return Err(error);
        }
        let replacement = salvage.rebuild(self.options, |chunk| draft.chunks.write(shard, chunk))?;
        let mut segment = Segment::clone(segment);
        segment.chunks.splice(index..=index, replacement);
        draft.catalog.replace_segments(segment);
        if let Some(gap) = gap {
            tracing::warn!(
                shard = shard.0,
                chunk = file.name(),
                blocks = gap.blocks,
                oldest_ms = gap.oldest_ms,
                newest_ms = gap.newest_ms,
                "gave up damaged history, as confirmed by an administrator"
            );
        } else {
            tracing::info!(
                shard = shard.0,
                chunk = file.name(),
                "rebuilt a damaged chunk without losing messages"
            );
        }
        Ok(())
    }
}
