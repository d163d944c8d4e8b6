//! The catalog, which lists a shard's history segments. It is stored as the first chunk of the shard's
//! snapshot.

use std::sync::Arc;

use chat_entry::ids::{Index, Lineage, Position, ShardId};
use chat_log::{
    chunks::{ChunkError, Chunks},
    snapshot::{ChunkRef, NewChunk, NewSnapshot, SnapshotMeta},
};
use serde::{Deserialize, Serialize};

use crate::segment::{Segment, verify_chunk};

/// Format version of catalogs, segments and blocks.
const FORMAT: u8 = 1;
/// Format version of a catalog whose encoding starts with a [`Cutoff`].
const FORMAT_WITH_CUTOFF: u8 = 2;

/// The position up to which a chat node does not store a shard's history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Cutoff {
    pub position: Position,
    /// Lineage (generation of the log) that `position` refers to. Segments from an earlier lineage may
    /// contain different messages up to that position.
    pub lineage: Lineage,
}

impl Cutoff {
    /// Returns whether there is no cutoff, which means that no history is missing.
    pub fn is_none(self) -> bool {
        self.position == Position(0)
    }
}

/// The list of segments that store a shard's message history.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Catalog {
    /// Log lineage of the snapshot that contains this catalog.
    pub lineage: Lineage,
    /// Log index of the snapshot that contains this catalog.
    pub index: Index,
    #[serde(skip)]
    pub cutoff: Cutoff,
    /// Last position covered by the catalog. The segments contain every retained message after the cutoff, up
    /// to and including this position.
    pub through: Position,
    /// The segments, sorted by position. A range of positions without messages may have no segment.
    pub segments: Vec<Arc<Segment>>,
}

impl Catalog {
    pub fn decode(bytes: &[u8]) -> Result<Self, ChunkError> {
        let damaged = |what: &str| ChunkError::Damaged(format!("the history catalog {what}"));
        match bytes {
            [FORMAT, rest @ ..] => postcard::from_bytes(rest).map_err(|_| damaged("cannot be decoded")),
            [FORMAT_WITH_CUTOFF, rest @ ..] => postcard::from_bytes(rest)
                .map(|(cutoff, catalog)| Self { cutoff, ..catalog })
                .map_err(|_| damaged("cannot be decoded")),
            _ => Err(damaged("has an unknown format: start a newer version")),
        }
    }

    pub fn read(chunks: &dyn Chunks, shard: ShardId, file: &ChunkRef) -> Result<Self, ChunkError> {
        Self::decode(&verify_chunk(file, chunks.read(shard, file, 0..file.bytes)?)?)
    }

    /// Reads the catalog of the shard's latest snapshot. Returns an empty catalog if there is no snapshot.
    pub fn read_latest(chunks: &dyn Chunks, shard: ShardId) -> Result<Self, ChunkError> {
        chunks.catalog(shard)?.map_or_else(|| Ok(Self::default()), |file| Self::read(chunks, shard, &file))
    }

    pub fn encode(&self) -> NewChunk {
        let bytes = if self.cutoff.is_none() {
            postcard::to_extend(self, vec![FORMAT])
        } else {
            postcard::to_extend(&(self.cutoff, self), vec![FORMAT_WITH_CUTOFF])
        };
        let bytes = bytes.expect("writing to memory does not fail");
        NewChunk { first: Position(0), last: self.through, bytes }
    }

    /// Builds a snapshot that contains this catalog, and updates the catalog's lineage, index and position
    /// from `meta`.
    ///
    /// The chunks of all segments must already be stored.
    pub fn build_snapshot(&mut self, meta: SnapshotMeta, state: Vec<u8>) -> NewSnapshot {
        self.lineage = meta.lineage;
        self.index = meta.index;
        self.through = meta.position;
        NewSnapshot {
            kept_chunks: self.files(),
            new_chunks: vec![self.encode()],
            ..NewSnapshot::new(meta, state)
        }
    }

    /// Returns the chunk files of all segments, sorted and without duplicates.
    pub fn files(&self) -> Vec<ChunkRef> {
        let chunks = self.segments.iter().flat_map(|segment| &segment.chunks);
        let mut files: Vec<_> = chunks.map(|chunk| chunk.file).collect();
        files.sort_unstable();
        files.dedup();
        files
    }

    /// Returns the total size of the chunk files in bytes.
    pub fn total_bytes(&self) -> u64 {
        self.files().iter().map(|file| file.bytes).sum()
    }

    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// Returns a copy of this catalog that takes its older messages from the segments of `own`, the local
    /// catalog.
    ///
    /// `self` is a catalog that another chat node wrote. Reusing local segments lets a node that was offline
    /// fetch only the messages that it missed.
    #[must_use]
    pub fn merged_with_local(&self, own: &Self) -> Self {
        if own.lineage != self.lineage || !(self.cutoff.position..=self.through).contains(&own.through) {
            let mut catalog = self.clone();
            catalog.prepend(own);
            return catalog;
        }
        let segments = own.segments.iter().cloned().chain(self.segments_between(own.through, self.through));
        Self { segments: segments.collect(), cutoff: own.cutoff, ..*self }
    }

    /// Returns whether this catalog covers the positions immediately before `cutoff`.
    pub fn can_extend_below(&self, cutoff: Cutoff) -> bool {
        self.lineage >= cutoff.lineage
            && self.cutoff.position < cutoff.position
            && cutoff.position <= self.through
    }

    /// Prepends the segments of `older` that lie before this catalog's cutoff, and lowers the cutoff. Does
    /// nothing if `older` does not reach the cutoff.
    pub fn prepend(&mut self, older: &Self) {
        if older.can_extend_below(self.cutoff) {
            self.segments.splice(..0, older.segments_between(older.cutoff.position, self.cutoff.position));
            self.lower_cutoff(older.cutoff.position);
        }
    }

    pub fn lower_cutoff(&mut self, position: Position) {
        // Decoding a catalog without a cutoff yields the default cutoff. Use the same value, so that the
        // catalogs compare equal.
        self.cutoff =
            if position == Position(0) { Cutoff::default() } else { Cutoff { position, ..self.cutoff } };
    }

    /// Returns the segments that end at or before `position`.
    pub fn segments_up_to(&self, position: Position) -> &[Arc<Segment>] {
        &self.segments[..self.segments.partition_point(|segment| segment.through <= position)]
    }

    /// Removes the segments that end at or before `cutoff`, and raises the catalog's cutoff to match. Used
    /// when other chat nodes store their messages.
    pub fn release_up_to(&mut self, cutoff: Cutoff) {
        let count = self.segments_up_to(cutoff.position).len();
        if let Some(last) = self.segments.drain(..count).next_back() {
            self.cutoff = Cutoff { position: last.through, ..cutoff };
        }
    }

    /// Returns copies of the segments, trimmed to the positions in `(after, through]`.
    pub fn segments_between(&self, after: Position, through: Position) -> impl Iterator<Item = Arc<Segment>> {
        let overlapping =
            self.segments.iter().filter(move |found| found.through > after && found.after < through);
        overlapping.filter_map(move |segment| {
            let mut part = Segment::clone(segment);
            part.after = part.after.max(after);
            part.through = part.through.min(through);
            // A restore reuses later positions, so `filtered_at` must not refer to them.
            part.filtered_at = part.filtered_at.min(through);
            part.chunks.retain(|chunk| chunk.file.last > after && chunk.file.first <= through);
            (!part.chunks.is_empty()).then(|| Arc::new(part))
        })
    }

    /// Replaces the segments that overlap the range of `segment` with `segment`. If `segment` has no chunks,
    /// they are only removed.
    pub fn replace_segments(&mut self, segment: Segment) {
        self.segments.retain(|old| old.through <= segment.after || old.after >= segment.through);
        if !segment.chunks.is_empty() {
            let at = self.segments.partition_point(|old| old.through <= segment.after);
            self.segments.insert(at, segment.into());
        }
    }
}
