//! Rebuilds a damaged chunk from its intact blocks, and from the copies that other nodes have of the rest.
//!
//! Nodes divide the same history into different blocks. The copies are therefore matched by sort key, and
//! combined in a k-way merge that drops duplicates.

use std::{collections::VecDeque, ops::RangeInclusive, sync::Arc};

use chat_catalog::{
    Catalog,
    segment::{Block, Chunk, Extent, Segment, Slice, SortKey},
};
use chat_log::{
    chunks::{ChunkError, Chunks},
    snapshot::{ChunkRef, NewChunk},
};
use chat_state::{
    channels::history::{ConversationKey, Retention},
    ids::{Position, ShardId},
};

use crate::{
    block::{self, Row},
    builder::SegmentBuilder,
    compaction_policy::SegmentOptions,
    segment::is_block_removed,
    store::{HistoryError, SegmentStore},
    verifier::MAX_READ_FAILURES,
};

/// The messages of one damaged chunk that could not be salvaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// Lower bound of the lost messages' timestamps, in Unix milliseconds.
    pub oldest_ms: u64,
    /// Upper bound of the lost messages' timestamps, in Unix milliseconds.
    pub newest_ms: u64,
    /// Number of lost blocks. `None` if the chunk's block index is lost, and with it the whole chunk.
    pub blocks: Option<usize>,
}

/// The part of a [`SortKey`] that orders the messages of a segment.
type RowKey = (ConversationKey, Position);

fn key_range(extent: &Extent) -> RangeInclusive<RowKey> {
    let row_key = |SortKey { key, at, .. }| (key, at);
    row_key(extent.first)..=row_key(extent.last)
}

fn overlap(one: &Extent, other: &Extent) -> bool {
    let (one, other) = (key_range(one), key_range(other));
    one.start() <= other.end() && other.start() <= one.end()
}

/// A damaged chunk, and the context that is needed to salvage it.
#[derive(Clone, Copy)]
pub(crate) struct SalvageInput<'a> {
    pub(crate) store: &'a SegmentStore,
    pub(crate) shard: ShardId,
    /// The storage that contains the chunk. With split history, this may be another node's storage.
    pub(crate) storage: &'a Arc<dyn Chunks>,
    pub(crate) segment: &'a Segment,
    pub(crate) chunk: &'a Chunk,
    pub(crate) retention: &'a Retention,
}

/// Everything that can still be read of a damaged chunk's messages.
pub(crate) struct Salvage<'a> {
    input: SalvageInput<'a>,
    runs: Vec<SortedRun>,
    /// The parts of the chunk of which no node has provided a complete copy.
    lost: Vec<Extent>,
    has_block_index: bool,
    /// The reason why another node could not be searched for the lost messages, if any.
    pub(crate) peer_error: Option<HistoryError>,
}

/// Intact blocks of one segment, in sort order. They stay compressed until the merge reaches them.
struct SortedRun {
    /// The positions that the segment covers. Its blocks may contain other messages, which are ignored.
    positions: RangeInclusive<Position>,
    blocks: VecDeque<Vec<u8>>,
    rows: VecDeque<Row>,
}

impl<'a> Salvage<'a> {
    /// Reads the intact blocks of the chunk, and searches the other nodes for the messages of the remaining
    /// blocks.
    ///
    /// Fails if the chunk's own storage is unavailable, so that an outage is not mistaken for a loss.
    pub(crate) fn collect(input: SalvageInput<'a>) -> Result<Self, HistoryError> {
        let SalvageInput { store, shard, storage, segment, chunk, .. } = input;
        let mut run = SortedRun::new(segment);
        let index = input.read_block_index(storage, chunk)?;
        let has_block_index = index.is_some();
        let lost = input.read_blocks(storage, (segment, chunk), index, |_| true, &mut run)?;
        let mut salvage = Self { input, runs: vec![run], lost, has_block_index, peer_error: None };
        // No node claims to have the last possible position, so no other member is left out.
        for peer in store.replicas.candidates_for(shard, Position(u64::MAX)) {
            if !salvage.lost.is_empty()
                && let Err(error) = salvage.search_peer(&peer)
            {
                salvage.peer_error = Some(error);
            }
        }
        Ok(salvage)
    }

    /// Collects the peer's intact blocks that overlap the lost parts of the chunk. A part no longer counts as
    /// lost if the peer has all of it.
    fn search_peer(&mut self, peer: &Arc<dyn Chunks>) -> Result<(), HistoryError> {
        let SalvageInput { shard, segment, .. } = self.input;
        let catalog = Catalog::read_latest(&**peer, shard)?;
        // A peer whose snapshot is older may still have the messages in its log.
        if catalog.through < segment.through {
            let reason = "its latest snapshot does not include these messages yet".to_owned();
            return Err(HistoryError::Replica { shard, reason });
        }
        let is_wanted = |extent: &Extent| self.lost.iter().any(|lost| overlap(lost, extent));
        let mut lost_on_peer = Vec::new();
        for copy in catalog.segments_between(segment.after, segment.through) {
            let mut run = SortedRun::new(&copy);
            for chunk in copy.chunks.iter().filter(|chunk| is_wanted(&chunk.extent)) {
                let index = self.input.read_block_index(peer, chunk)?;
                lost_on_peer.extend(self.input.read_blocks(
                    peer,
                    (&copy, chunk),
                    index,
                    is_wanted,
                    &mut run,
                )?);
            }
            self.runs.push(run);
        }
        if catalog.cutoff.position <= segment.after {
            self.lost.retain(|lost| lost_on_peer.iter().any(|other| overlap(lost, other)));
        }
        Ok(())
    }

    /// Returns the messages that may be missing from the rebuilt chunk, or `None` if nothing is missing.
    pub(crate) fn gap(&self) -> Option<Gap> {
        let Extent { oldest_ms, newest_ms, .. } = self.lost.iter().copied().reduce(Extent::followed_by)?;
        Some(Gap { oldest_ms, newest_ms, blocks: self.has_block_index.then_some(self.lost.len()) })
    }

    /// Writes the salvaged messages with `write`, and returns the chunks that replace the damaged chunk.
    pub(crate) fn rebuild<E>(
        mut self,
        options: SegmentOptions,
        mut write: impl FnMut(NewChunk) -> Result<ChunkRef, E>,
    ) -> Result<Vec<Chunk>, E> {
        let SalvageInput { shard, segment, chunk: damaged, retention, .. } = self.input;
        let mut write = |mut chunk: NewChunk| {
            // If nothing was lost, the new chunk can have the damaged chunk's name, and a store would keep
            // the damaged bytes. Readers ignore the padding, which changes the name.
            if chunk.to_ref() == damaged.file {
                chunk.bytes.push(0);
            }
            write(chunk)
        };
        let mut builder = SegmentBuilder::new(segment.after, segment.through, retention, options);
        let keys = key_range(&damaged.extent);
        while let Some(next) = self.runs.iter_mut().filter_map(|run| run.next_key(shard)).min() {
            let mut found = None;
            for run in &mut self.runs {
                found = run.rows.pop_front_if(|(key, record)| (*key, record.at) == next).or(found);
            }
            if let Some((key, record)) = found
                && keys.contains(&next)
                && retention.lane(key).retains(&record.stamp())
            {
                builder.push((key, record), &mut write)?;
            }
        }
        Ok(builder.finish(write)?.chunks)
    }
}

impl SalvageInput<'_> {
    /// Returns the chunk's block index, or `None` if the index is lost.
    fn read_block_index(
        &self,
        storage: &Arc<dyn Chunks>,
        chunk: &Chunk,
    ) -> Result<Option<Vec<Block>>, HistoryError> {
        let bytes = self.read_slice(storage, chunk.file, chunk.index)?;
        Ok(bytes.and_then(|bytes| chunk.index.decode_index(&bytes).ok()))
    }

    /// Appends the chunk's intact blocks that `is_wanted` selects to `run`, and returns the extents of the
    /// selected blocks that are lost. Blocks whose messages have all been deleted are skipped.
    fn read_blocks(
        &self,
        storage: &Arc<dyn Chunks>,
        (segment, chunk): (&Segment, &Chunk),
        index: Option<Vec<Block>>,
        is_wanted: impl Fn(&Extent) -> bool,
        run: &mut SortedRun,
    ) -> Result<Vec<Extent>, HistoryError> {
        let is_needed =
            |block: &Block| is_wanted(&block.extent) && !is_block_removed(segment, block, self.retention);
        // The index holds the checksums of the blocks, so no block can be trusted without it.
        let Some(index) = index else {
            let whole_chunk = Block { slice: chunk.index, extent: chunk.extent };
            return Ok(Vec::from_iter(is_needed(&whole_chunk).then_some(chunk.extent)));
        };
        let mut lost = Vec::new();
        for block in index.into_iter().filter(is_needed) {
            let bytes = self.read_slice(storage, chunk.file, block.slice)?;
            match bytes.filter(|bytes| block::decode(self.shard, bytes).is_some()) {
                Some(bytes) => run.blocks.push_back(bytes),
                None => lost.push(block.extent),
            }
        }
        Ok(lost)
    }

    /// Reads and verifies a slice of a chunk. Returns `None` if the slice is lost.
    ///
    /// A failed read counts as a loss only if it keeps failing while the storage's catalog is readable and
    /// still lists the chunk. This rules out an outage and a concurrent compaction.
    fn read_slice(
        &self,
        storage: &Arc<dyn Chunks>,
        file: ChunkRef,
        slice: Slice,
    ) -> Result<Option<Vec<u8>>, HistoryError> {
        let reader = self.store.reader(storage, self.shard, file);
        for _ in 0..MAX_READ_FAILURES {
            match reader.read(slice.range()) {
                Ok(bytes) => return Ok(slice.verify(&bytes).is_ok().then_some(bytes)),
                Err(ChunkError::Damaged(_)) => return Ok(None),
                Err(error) if !Catalog::read_latest(&**storage, self.shard)?.files().contains(&file) => {
                    return Err(HistoryError::for_chunk(self.shard, file)(error));
                }
                Err(_) => {}
            }
        }
        Ok(None)
    }
}

impl SortedRun {
    fn new(segment: &Segment) -> Self {
        let positions = Position(segment.after.0 + 1)..=segment.through;
        Self { positions, blocks: VecDeque::new(), rows: VecDeque::new() }
    }

    /// Returns the key of the next message, and decodes the next block if necessary.
    fn next_key(&mut self, shard: ShardId) -> Option<RowKey> {
        while self.rows.is_empty() {
            let rows =
                block::decode(shard, &self.blocks.pop_front()?).expect("it was decoded when it was read");
            self.rows.extend(rows.into_iter().filter(|(_, record)| self.positions.contains(&record.at)));
        }
        self.rows.front().map(|(key, record)| (*key, record.at))
    }
}
