//! The description of a segment and its chunks. A chunk is a sequence of blocks, followed by their index and that of their words.

use std::ops::{Range, RangeInclusive};

use chat_entry::{
    conversation::{ConversationKey, Stamp},
    ids::Position,
};
use chat_log::{chunks::ChunkError, snapshot::ChunkRef};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Segment {
    /// It stands for the messages after this position, up to `through`. Its chunks may have others, which do not count.
    pub after: Position,
    pub through: Position,
    pub chunks: Vec<Chunk>,
    /// It has nothing that was gone at this position and time of the shard.
    pub filtered_at: Position,
    pub filtered_ms: u64,
    /// Evenly spread over its bytes: they tell how much of it is gone, without a read.
    pub samples: Vec<(ConversationKey, Stamp)>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Chunk {
    pub file: ChunkRef,
    pub index: Slice,
    /// The head of its word index, if it has one.
    pub words: Option<Slice>,
    pub extent: Extent,
}

/// An entry of a chunk's index.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Block {
    pub slice: Slice,
    pub extent: Extent,
}

/// Bytes of a chunk, with their checksum.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Slice {
    offset: u32,
    length: u32,
    crc: u32,
}

/// The messages of a block or chunk lie within these bounds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Extent {
    pub first: SortKey,
    pub last: SortKey,
    pub oldest_ms: u64,
    pub newest_ms: u64,
}

/// The conversation and the counters of a message, by which a segment is sorted.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct SortKey {
    pub key: ConversationKey,
    /// Position in the shard that stores the message.
    pub at: Position,
    /// Position in the shard that numbered the message.
    pub position: Position,
    /// Number of the message within its conversation.
    pub number: u64,
}

impl Segment {
    pub fn has(&self, at: Position) -> bool {
        self.after < at && at <= self.through
    }

    pub fn bytes(&self) -> u64 {
        self.chunks.iter().map(|chunk| chunk.file.bytes).sum()
    }

    /// None without messages.
    pub fn extent(&self) -> Option<Extent> {
        self.chunks.iter().map(|chunk| chunk.extent).reduce(Extent::followed_by)
    }
}

impl Slice {
    /// Appends the bytes to a chunk.
    pub fn append(chunk: &mut Vec<u8>, bytes: &[u8]) -> Self {
        let [offset, length] =
            [chunk.len(), bytes.len()].map(|n| u32::try_from(n).expect("a chunk is small"));
        chunk.extend_from_slice(bytes);
        Self { offset, length, crc: crc32c::crc32c(bytes) }
    }

    pub fn range(self) -> Range<u64> {
        self.offset.into()..u64::from(self.offset) + u64::from(self.length)
    }

    /// Returns `bytes` if they have this slice's length and checksum.
    pub fn verify(self, bytes: &[u8]) -> Result<&[u8], ChunkError> {
        if bytes.len() != self.length as usize || crc32c::crc32c(bytes) != self.crc {
            return Err(ChunkError::Damaged(format!("the checksum at byte {} does not match", self.offset)));
        }
        Ok(bytes)
    }

    pub fn decode_index<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<T, ChunkError> {
        postcard::from_bytes(self.verify(bytes)?).map_err(|_| self.unreadable())
    }

    /// Returns the error for a slice whose checksum matches, but which cannot be decoded.
    pub fn unreadable(self) -> ChunkError {
        ChunkError::Damaged(format!("its content at byte {} cannot be decoded", self.offset))
    }
}

pub fn verify_chunk(file: &ChunkRef, bytes: Vec<u8>) -> Result<Vec<u8>, ChunkError> {
    if bytes.len() as u64 != file.bytes || crc32c::crc32c(&bytes) != file.crc {
        return Err(ChunkError::Damaged("its checksum does not match".to_owned()));
    }
    Ok(bytes)
}

impl Extent {
    pub fn followed_by(self, next: Self) -> Self {
        let (oldest_ms, newest_ms) = (self.oldest_ms.min(next.oldest_ms), self.newest_ms.max(next.newest_ms));
        Self { first: self.first, last: next.last, oldest_ms, newest_ms }
    }

    /// The conversations of its messages lie in this range.
    pub fn keys(&self) -> RangeInclusive<ConversationKey> {
        self.first.key..=self.last.key
    }
}
