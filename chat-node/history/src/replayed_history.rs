//! Writes the messages of replayed log entries to segments, so that a long replay needs little memory.

use std::sync::Arc;

use chat_catalog::{Catalog, segment::Segment};
use chat_log::chunks::Chunks;
use chat_state::{
    channels::{ChannelShard, history::Retention},
    ids::ShardId,
};

use crate::{
    builder::write_in_memory_messages,
    compaction::Compaction,
    compaction_policy::{GARBAGE_THRESHOLD_DIVISOR, SegmentOptions},
    segment::exceeds_garbage_threshold,
    store::HistoryError,
};

/// The segments that one channel shard has gained since the backup from which it was restored.
///
/// Segments are not merged. The restored room's nodes do that in the background.
pub struct ReplayedHistory {
    /// Temporary storage for the chunks of the segments.
    scratch: Arc<dyn Chunks>,
    catalog: Catalog,
}

impl ReplayedHistory {
    pub fn new(scratch: Arc<dyn Chunks>) -> Self {
        Self { scratch, catalog: Catalog::default() }
    }

    /// Returns the list of the segments that have been written.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Moves the shard's in-memory messages into a new segment.
    ///
    /// Also rewrites the earlier segments that consist largely of removed messages. The room's history limits
    /// therefore bound the size of the segments, however many messages are replayed.
    pub fn flush(&mut self, shard: &mut ChannelShard) -> Result<(), HistoryError> {
        let snapshot = shard.snapshot();
        let Some(retention) = snapshot.retention().map(Arc::new) else { return Ok(()) };
        for segment in self.catalog.segments.clone() {
            if exceeds_garbage_threshold(&segment, GARBAGE_THRESHOLD_DIVISOR, &retention) {
                self.rewrite(shard.shard(), &segment, &retention)?;
            }
        }
        let write = |chunk| self.scratch.write(shard.shard(), chunk);
        let after = snapshot.stored_through();
        let segment =
            write_in_memory_messages(&snapshot, &retention, after, SegmentOptions::default(), write)?;
        self.catalog.replace_segments(segment);
        // The snapshot shares the messages with the shard, which would otherwise copy them before dropping them.
        drop(snapshot);
        shard.drop_stored_messages(shard.position());
        Ok(())
    }

    /// Replaces `segment` with a copy that contains only the retained messages.
    fn rewrite(
        &mut self,
        shard: ShardId,
        segment: &Arc<Segment>,
        retention: &Arc<Retention>,
    ) -> Result<(), HistoryError> {
        let mut compaction = Compaction::new(
            shard,
            segment.after,
            segment.through,
            Arc::clone(&self.scratch),
            vec![Arc::clone(segment)],
            Arc::clone(retention),
            SegmentOptions::default(),
        );
        let rewritten = loop {
            if let Some(rewritten) = compaction.step(&*self.scratch)? {
                break rewritten;
            }
        };
        for old in &segment.chunks {
            // A chunk's name depends on its content, so an unchanged chunk belongs to both segments.
            if !rewritten.chunks.iter().any(|new| new.file == old.file) {
                self.scratch.discard(shard, &old.file);
            }
        }
        self.catalog.replace_segments(rewritten);
        Ok(())
    }
}
