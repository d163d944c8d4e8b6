//! The description of a segment and its chunks. A chunk is a sequence of blocks, followed by their index and that of their words.

use std::ops::{Range, RangeInclusive};

use chat_log::{chunks::ChunkError, snapshot::ChunkRef};
use chat_state::{
    channels::history::{ConversationKey, Retention, Scan, Stamp},
    ids::{Position, ShardId},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::block::{self, Row};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Segment {
    /// It stands for the messages after this position, up to `through`. Its chunks may have others, which do not count.
    pub(crate) after: Position,
    pub(crate) through: Position,
    pub(crate) chunks: Vec<Chunk>,
    /// It has nothing that was gone at this position and time of the shard.
    pub(crate) filtered_at: Position,
    pub(crate) filtered_ms: u64,
    /// Evenly spread over its bytes: they tell how much of it is gone, without a read.
    pub(crate) samples: Vec<(ConversationKey, Stamp)>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Chunk {
    pub(crate) file: ChunkRef,
    pub(crate) index: Slice,
    /// The head of its [word index](crate::search::index), if it has one.
    pub(crate) words: Option<Slice>,
    pub(crate) extent: Extent,
}

/// An entry of a chunk's index.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Block {
    pub(crate) slice: Slice,
    pub(crate) extent: Extent,
}

/// Bytes of a chunk, with their checksum.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Slice {
    offset: u32,
    length: u32,
    crc: u32,
}

/// The messages of a block or chunk lie within these bounds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Extent {
    first: Place,
    last: Place,
    pub(crate) oldest_ms: u64,
    pub(crate) newest_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Place {
    key: ConversationKey,
    at: Position,
    position: Position,
    number: u64,
}

impl Segment {
    pub(crate) fn has(&self, at: Position) -> bool {
        self.after < at && at <= self.through
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.chunks.iter().map(|chunk| chunk.file.bytes).sum()
    }

    /// None without messages.
    pub(crate) fn extent(&self) -> Option<Extent> {
        self.chunks.iter().map(|chunk| chunk.extent).reduce(Extent::followed_by)
    }

    /// Whether it is certain, without reading the block, that all its messages are gone.
    pub(crate) fn has_lost_all_of(&self, block: &Block, retention: &Retention) -> bool {
        let Extent { first, last: Place { key, at, number, .. }, newest_ms, .. } = block.extent;
        let newest = Stamp { at, number, time_ms: newest_ms, author: None };
        first.key == key && self.has(at) && retention.has_lost_through(key, &newest)
    }

    /// Whether at least one in `share` of its messages seems to be gone.
    pub(crate) fn has_lost_one_in(&self, share: usize, retention: &Retention) -> bool {
        let is_gone =
            |(key, stamp): &&(ConversationKey, Stamp)| !self.has(stamp.at) || !retention.keeps(*key, stamp);
        self.samples.iter().filter(is_gone).count() * share >= self.samples.len().max(1)
    }
}

impl Slice {
    /// Appends the bytes to a chunk.
    pub(crate) fn append(chunk: &mut Vec<u8>, bytes: &[u8]) -> Self {
        let [offset, length] =
            [chunk.len(), bytes.len()].map(|n| u32::try_from(n).expect("a chunk is small"));
        chunk.extend_from_slice(bytes);
        Self { offset, length, crc: crc32c::crc32c(bytes) }
    }

    pub(crate) fn range(self) -> Range<u64> {
        self.offset.into()..u64::from(self.offset) + u64::from(self.length)
    }

    fn verify(self, bytes: &[u8]) -> Result<&[u8], ChunkError> {
        if bytes.len() != self.length as usize || crc32c::crc32c(bytes) != self.crc {
            return Err(ChunkError::Damaged(format!("the checksum at byte {} does not match", self.offset)));
        }
        Ok(bytes)
    }

    pub(crate) fn decode_index<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<T, ChunkError> {
        postcard::from_bytes(self.verify(bytes)?).map_err(|_| self.unreadable())
    }

    pub(crate) fn decode_block(self, shard: ShardId, bytes: &[u8]) -> Result<Vec<Row>, ChunkError> {
        block::decode(shard, self.verify(bytes)?).ok_or_else(|| self.unreadable())
    }

    fn unreadable(self) -> ChunkError {
        ChunkError::Damaged(format!("its content at byte {} cannot be decoded", self.offset))
    }
}

/// The part of `bytes` that exists, where `bytes` begins at `offset` of its chunk.
pub(crate) fn part_of(bytes: &[u8], offset: u64, range: Range<u64>) -> &[u8] {
    let at = |n: u64| usize::try_from(n.saturating_sub(offset)).unwrap_or(usize::MAX).min(bytes.len());
    &bytes[at(range.start)..at(range.end)]
}

pub(crate) fn verify_chunk(file: &ChunkRef, bytes: Vec<u8>) -> Result<Vec<u8>, ChunkError> {
    if bytes.len() as u64 != file.bytes || crc32c::crc32c(&bytes) != file.crc {
        return Err(ChunkError::Damaged("its checksum does not match".to_owned()));
    }
    Ok(bytes)
}

impl Extent {
    pub(crate) fn of((key, record): &Row) -> Self {
        let place =
            Place { key: *key, at: record.at, position: record.event.position, number: record.number };
        Self { first: place, last: place, oldest_ms: record.event.time_ms, newest_ms: record.event.time_ms }
    }

    pub(crate) fn followed_by(self, next: Self) -> Self {
        let (oldest_ms, newest_ms) = (self.oldest_ms.min(next.oldest_ms), self.newest_ms.max(next.newest_ms));
        Self { first: self.first, last: next.last, oldest_ms, newest_ms }
    }

    /// The conversations of its messages lie in this range.
    pub(crate) fn keys(&self) -> RangeInclusive<ConversationKey> {
        self.first.key..=self.last.key
    }

    pub(crate) fn may_have(&self, scan: &Scan) -> bool {
        let (Self { first, last, .. }, Scan { key, window, spans, .. }) = (self, scan);
        let is_before = last.key == *key
            && (last.position < window.positions.start
                || last.number < scan.first_number
                || spans.first().is_none_or(|span| last.at < *span.start()));
        let is_after = first.key == *key
            && (first.position >= window.positions.end
                || spans.last().is_none_or(|span| first.at > *span.end()));
        self.keys().contains(key)
            && !is_before
            && !is_after
            && self.newest_ms >= window.times_ms.start
            && self.oldest_ms < window.times_ms.end
    }
}
