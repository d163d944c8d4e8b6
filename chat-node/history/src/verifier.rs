//! Reads all chunks one after another, so that damage is found while another copy or a backup still exists.

use chat_log::snapshot::ChunkRef;
use chat_state::ids::ShardId;

use crate::store::{HistoryError, SegmentStore};

/// An attempt without an answer counts as so much, so that a caller who paces itself by size does not hurry.
const RETRY_BYTES: u64 = 16 << 20;

#[derive(Debug, Default)]
pub struct Verifier {
    last: Option<(ShardId, ChunkRef)>,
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
        if verify(store, shard, file) {
            self.last = next;
            return Some(file.bytes);
        }
        Some(file.bytes.max(RETRY_BYTES))
    }

    /// Verifies the chunks that could not be sent to another node.
    pub fn verify_suspects(store: &SegmentStore) {
        store.chunks.take_suspects().into_iter().for_each(|(shard, file)| _ = verify(store, shard, file));
    }
}

/// Returns false if the disk or store has not answered, which is reported elsewhere.
fn verify(store: &SegmentStore, shard: ShardId, file: ChunkRef) -> bool {
    match store.read_chunk(shard, file) {
        Ok(_) => true,
        Err(HistoryError::Unavailable(_)) => false,
        Err(error) => store.was_replaced(&error).is_ok(),
    }
}
