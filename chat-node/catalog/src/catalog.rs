//! The list of a shard's segments. It is stored as the first chunk of its snapshot.

use std::sync::Arc;

use chat_entry::ids::{Index, Lineage, Position, ShardId};
use chat_log::{
    chunks::{ChunkError, Chunks},
    snapshot::{ChunkRef, NewChunk, NewSnapshot, SnapshotMeta},
};
use serde::{Deserialize, Serialize};

use crate::segment::{Segment, verify_chunk};

/// The version of catalogs, segments and blocks.
const FORMAT: u8 = 1;
/// The same, with a cutoff before the catalog.
const FORMAT_WITH_CUTOFF: u8 = 2;

/// The end of the history that a node lacks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Cutoff {
    pub position: Position,
    /// Segments of an earlier lineage may have other messages up to that position.
    pub lineage: Lineage,
}

impl Cutoff {
    /// Whether nothing is cut off.
    pub fn is_none(self) -> bool {
        self.position == Position(0)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Catalog {
    /// Those of its snapshot.
    pub lineage: Lineage,
    pub index: Index,
    #[serde(skip)]
    pub cutoff: Cutoff,
    /// The segments have every message after the cutoff, up to this position, that still exists.
    pub through: Position,
    /// In order. Between two there may be positions without messages.
    pub segments: Vec<Arc<Segment>>,
}

impl Catalog {
    pub fn decode(bytes: &[u8]) -> Result<Self, ChunkError> {
        let damaged = |what: &str| ChunkError::Damaged(format!("the catalog of history {what}"));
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

    /// The catalog of the shard's newest snapshot; an empty one if it has none.
    pub fn newest(chunks: &dyn Chunks, shard: ShardId) -> Result<Self, ChunkError> {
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

    /// A snapshot with these segments, whose chunks must be stored.
    pub fn snapshot(&mut self, meta: SnapshotMeta, state: Vec<u8>) -> NewSnapshot {
        (self.lineage, self.index, self.through) = (meta.lineage, meta.index, meta.position);
        NewSnapshot {
            kept_chunks: self.files(),
            new_chunks: vec![self.encode()],
            ..NewSnapshot::new(meta, state)
        }
    }

    /// The chunks of its segments, each once.
    pub fn files(&self) -> Vec<ChunkRef> {
        let chunks = self.segments.iter().flat_map(|segment| &segment.chunks);
        let mut files: Vec<_> = chunks.map(|chunk| chunk.file).collect();
        files.sort_unstable();
        files.dedup();
        files
    }

    /// Size of its segments.
    pub fn bytes(&self) -> u64 {
        self.files().iter().map(|file| file.bytes).sum()
    }

    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// This catalog with the older messages from the segments of `own`, which another node of the room has written. So a
    /// node that was away needs only what it has missed.
    #[must_use]
    pub fn continuing(&self, own: &Self) -> Self {
        if own.lineage != self.lineage || !(self.cutoff.position..=self.through).contains(&own.through) {
            let mut catalog = self.clone();
            catalog.prepend(own);
            return catalog;
        }
        let segments = own.segments.iter().cloned().chain(self.between(own.through, self.through));
        Self { segments: segments.collect(), cutoff: own.cutoff, ..*self }
    }

    /// Whether it has the messages right before a cutoff.
    pub fn precedes(&self, cutoff: Cutoff) -> bool {
        self.lineage >= cutoff.lineage
            && self.cutoff.position < cutoff.position
            && cutoff.position <= self.through
    }

    /// Takes over the segments of `older` that precede this catalog, if there are any.
    pub fn prepend(&mut self, older: &Self) {
        if older.precedes(self.cutoff) {
            self.segments.splice(..0, older.between(older.cutoff.position, self.cutoff.position));
            self.lower_cutoff(older.cutoff.position);
        }
    }

    pub fn lower_cutoff(&mut self, position: Position) {
        // As it is after decoding, so that the two are equal.
        self.cutoff =
            if position == Position(0) { Cutoff::default() } else { Cutoff { position, ..self.cutoff } };
    }

    /// The segments that end at a position or before it.
    pub fn up_to(&self, position: Position) -> &[Arc<Segment>] {
        &self.segments[..self.segments.partition_point(|segment| segment.through <= position)]
    }

    /// Drops the segments up to a cutoff, since other nodes have their messages.
    pub fn release(&mut self, cutoff: Cutoff) {
        let count = self.up_to(cutoff.position).len();
        if let Some(last) = self.segments.drain(..count).next_back() {
            self.cutoff = Cutoff { position: last.through, ..cutoff };
        }
    }

    /// Segments that stand for the messages after one position, up to another.
    pub fn between(&self, after: Position, through: Position) -> impl Iterator<Item = Arc<Segment>> {
        let overlapping =
            self.segments.iter().filter(move |found| found.through > after && found.after < through);
        overlapping.filter_map(move |segment| {
            let mut part = Segment::clone(segment);
            (part.after, part.through) = (part.after.max(after), part.through.min(through));
            // After a restore, later positions are used again.
            part.filtered_at = part.filtered_at.min(through);
            part.chunks.retain(|chunk| chunk.file.last > after && chunk.file.first <= through);
            (!part.chunks.is_empty()).then(|| Arc::new(part))
        })
    }

    /// Puts a segment in the place of those that lie within it.
    pub fn replace(&mut self, segment: Segment) {
        self.segments.retain(|old| old.through <= segment.after || old.after >= segment.through);
        if !segment.chunks.is_empty() {
            let at = self.segments.partition_point(|old| old.through <= segment.after);
            self.segments.insert(at, segment.into());
        }
    }
}
