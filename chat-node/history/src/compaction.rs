//! Rewrites neighbouring segments as one, without the messages that are gone. It runs in steps, between which snapshots
//! are written, and its memory does not depend on the size of the segments.

use std::{collections::VecDeque, sync::Arc};

use chat_catalog::segment::{Block, Segment};
use chat_log::{chunks::Chunks, snapshot::ChunkRef};
use chat_state::{
    channels::history::{ConversationKey, Retention},
    ids::{Position, ShardId},
};

use crate::{
    block::Row,
    builder::SegmentBuilder,
    plan::Options,
    segment::{decode_block, is_block_removed, part_of},
    store::HistoryError,
};

/// Bytes that are read at once: each read is a request to a store.
const READ_BYTES: u64 = 512 << 10;
const BLOCKS_PER_STEP: usize = 64;

pub(crate) struct Compaction {
    pub(crate) shard: ShardId,
    /// It replaces the segments after this position, up to `through`.
    pub(crate) after: Position,
    pub(crate) through: Position,
    /// Where the inputs are: on another node, for a repair.
    source: Arc<dyn Chunks>,
    inputs: Vec<Input>,
    retention: Arc<Retention>,
    builder: SegmentBuilder,
}

struct Input {
    segment: Arc<Segment>,
    next_chunk: usize,
    /// The rest of the chunk before that.
    blocks: VecDeque<Block>,
    /// Bytes of it, with their offset.
    read: (u64, Vec<u8>),
    rows: VecDeque<Row>,
}

impl Compaction {
    pub(crate) fn new(
        (shard, after, through): (ShardId, Position, Position),
        (source, segments): (Arc<dyn Chunks>, Vec<Arc<Segment>>),
        retention: Arc<Retention>,
        options: Options,
    ) -> Self {
        let input = |segment| Input {
            segment,
            next_chunk: 0,
            blocks: VecDeque::new(),
            read: (0, Vec::new()),
            rows: VecDeque::new(),
        };
        let builder = SegmentBuilder::new(after, through, &retention, options);
        Self {
            shard,
            after,
            through,
            source,
            inputs: segments.into_iter().map(input).collect(),
            retention,
            builder,
        }
    }

    /// The chunks that it has written so far.
    pub(crate) fn files(&self) -> impl Iterator<Item = ChunkRef> {
        self.builder.files()
    }

    /// Returns the segment after the last step. After that, or after an error, it cannot continue.
    pub(crate) fn step(&mut self, target: &dyn Chunks) -> Result<Option<Segment>, HistoryError> {
        for _ in 0..BLOCKS_PER_STEP {
            for input in &mut self.inputs {
                input.fill(&*self.source, self.shard, &self.retention)?;
            }
            // Of equal keys this takes the first, which has the older messages.
            let waiting = self.inputs.iter_mut().filter(|input| input.key().is_some());
            let Some(input) = waiting.min_by_key(|input| input.key()) else {
                return Ok(Some(self.builder.finish(|chunk| target.write(self.shard, chunk))?));
            };
            let key = input.key();
            while let Some(row) = input.rows.pop_front_if(|row| Some(row.0) == key) {
                #[cfg(feature = "mutations")]
                if row.1.at == input.segment.through
                    && chat_state::known_bugs::is_active(
                        chat_state::known_bugs::Mutation::CompactionLosesLast,
                    )
                {
                    continue;
                }
                if input.segment.has(row.1.at) && self.retention.keeps(row.0, &row.1.stamp()) {
                    self.builder.push(row, |chunk| target.write(self.shard, chunk))?;
                }
            }
        }
        Ok(None)
    }
}

impl Input {
    fn key(&self) -> Option<ConversationKey> {
        self.rows.front().map(|(key, _)| *key)
    }

    /// Afterwards it has rows, unless it has ended.
    fn fill(
        &mut self,
        source: &dyn Chunks,
        shard: ShardId,
        retention: &Retention,
    ) -> Result<(), HistoryError> {
        while self.rows.is_empty() {
            let Some(Block { slice, .. }) = self.blocks.pop_front() else {
                let Some(chunk) = self.segment.chunks.get(self.next_chunk) else { return Ok(()) };
                let index = source.read(shard, &chunk.file, chunk.index.range());
                let index = index.and_then(|bytes| chunk.index.decode_index(&bytes));
                self.blocks = index.map_err(HistoryError::of(shard, chunk.file))?;
                self.blocks.retain(|block| !is_block_removed(&self.segment, block, retention));
                (self.next_chunk, self.read) = (self.next_chunk + 1, (0, Vec::new()));
                continue;
            };
            let (file, range) = (self.segment.chunks[self.next_chunk - 1].file, slice.range());
            let failed = HistoryError::of(shard, file);
            if range.end > self.read.0 + self.read.1.len() as u64 {
                let end = (range.start + READ_BYTES).min(file.bytes).max(range.end);
                self.read = (range.start, source.read(shard, &file, range.start..end).map_err(&failed)?);
            }
            self.rows =
                decode_block(slice, shard, part_of(&self.read.1, self.read.0, range)).map_err(failed)?.into();
        }
        Ok(())
    }
}
