//! Reads all chunks one after another, so that damage is found while another copy or a backup still exists.

use chat_log::{chunks::ChunkError, snapshot::ChunkRef};
use chat_state::ids::ShardId;

use crate::store::{HistoryError, SegmentStore};

/// An attempt without an answer counts as so much, so that a caller who paces itself by size does not hurry.
const RETRY_BYTES: u64 = 16 << 20;

/// A chunk that cannot be read so often, although its catalog can, counts as damaged.
const TRIES: u32 = 10;

#[derive(Debug, Default)]
pub struct Verifier {
    last: Option<(ShardId, ChunkRef)>,
    /// Those of the next chunk.
    failures: u32,
}

impl Verifier {
    /// Verifies the next chunk, and returns its size. After the last one it returns `None`, and begins again.
    /// While the store is away it stays at the same chunk.
    pub fn step(&mut self, store: &SegmentStore) -> Option<u64> {
        let shards = store.shards().filter(|shard| self.last.is_none_or(|(last, _)| *shard >= last));
        let mut all =
            shards.flat_map(|shard| store.catalog(shard).files().into_iter().map(move |file| (shard, file)));
        let next = all.find(|next| Some(*next) > self.last);
        let Some((shard, file)) = next else {
            self.last = None;
            return None;
        };
        let Err(cause) = verify(store, shard, file) else {
            *self = Self { last: next, failures: 0 };
            return Some(file.bytes);
        };
        self.failures = if store.chunks.catalog(shard).is_ok() { self.failures + 1 } else { 0 };
        if self.failures == TRIES {
            let error = ChunkError::Damaged(cause.to_string());
            drop(store.was_replaced(&HistoryError::Chunk { shard, file, error }));
            *self = Self { last: next, failures: 0 };
        }
        Some(file.bytes.max(RETRY_BYTES))
    }

    /// Verifies the chunks that could not be sent to another node.
    pub fn verify_suspects(store: &SegmentStore) {
        store.chunks.take_suspects().into_iter().for_each(|(shard, file)| _ = verify(store, shard, file));
    }
}

/// Fails if it is still unknown whether the chunk is damaged.
fn verify(store: &SegmentStore, shard: ShardId, file: ChunkRef) -> Result<(), HistoryError> {
    match store.read_chunk(shard, file) {
        Ok(_) => Ok(()),
        Err(error @ HistoryError::Unavailable(_)) => Err(error),
        Err(error) => store.was_replaced(&error).map(drop),
    }
}
