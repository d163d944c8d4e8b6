//! Scrubs all chunks in the background, so that damage is detected while another copy or a backup still
//! exists.

use chat_log::{chunks::ChunkError, snapshot::ChunkRef};
use chat_state::ids::ShardId;

use crate::store::{HistoryError, SegmentStore};

/// Minimum size reported for a failed read. Callers throttle by the reported size, so this acts as a retry
/// backoff.
const RETRY_BYTES: u64 = 16 << 20;

/// Number of consecutive failed reads after which a chunk is marked as damaged. Failures only count while the
/// shard's catalog is readable.
const TRIES: u32 = 10;

/// Verifies the checksums of all chunks, one chunk per step.
#[derive(Debug, Default)]
pub struct Verifier {
    /// The chunk that was checked last, or `None` at the start of a pass.
    last: Option<(ShardId, ChunkRef)>,
    /// Number of consecutive failed attempts to read the next chunk.
    failures: u32,
}

impl Verifier {
    /// Verifies the next chunk and returns its size in bytes, which the caller uses for throttling.
    ///
    /// Returns `None` at the end of a pass, and starts over on the next call. Does not advance while the
    /// store is unavailable.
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

    /// Verifies the chunks that are suspected of damage because sending them to another node failed.
    pub fn verify_suspects(store: &SegmentStore) {
        for (shard, file) in store.chunks.take_suspects() {
            _ = verify(store, shard, file);
        }
    }
}

/// Reads a chunk, and marks it as damaged if it is corrupt or missing. Returns an error only if the check was
/// inconclusive.
fn verify(store: &SegmentStore, shard: ShardId, file: ChunkRef) -> Result<(), HistoryError> {
    match store.read_chunk(shard, file) {
        Ok(_) => Ok(()),
        Err(error @ HistoryError::Unavailable(_)) => Err(error),
        Err(error) => store.was_replaced(&error).map(drop),
    }
}
