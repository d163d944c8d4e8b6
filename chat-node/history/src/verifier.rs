//! Reads all chunks one after another, so that damage is found while another copy or a backup still exists.

use chat_log::snapshot::ChunkRef;
use chat_state::ids::ShardId;

use crate::store::SegmentStore;

#[derive(Debug, Default)]
pub struct Verifier {
    last: Option<(ShardId, ChunkRef)>,
}

impl Verifier {
    /// Verifies the next chunk, and returns its size. After the last one it returns `None`, and begins again.
    pub fn step(&mut self, store: &SegmentStore) -> Option<u64> {
        let shards = store.shards().filter(|shard| self.last.is_none_or(|(last, _)| *shard >= last));
        let mut all =
            shards.flat_map(|shard| store.catalog(shard).files().into_iter().map(move |file| (shard, file)));
        let next = all.find(|next| Some(*next) > self.last);
        self.last = next;
        let (shard, file) = next?;
        verify(store, shard, file);
        Some(file.bytes)
    }

    /// Verifies the chunks that could not be sent to another node.
    pub fn verify_suspects(store: &SegmentStore) {
        store.chunks.take_suspects().into_iter().for_each(|(shard, file)| verify(store, shard, file));
    }
}

fn verify(store: &SegmentStore, shard: ShardId, file: ChunkRef) {
    if let Err(error) = store.read_chunk(shard, file) {
        // A store that is away is reported elsewhere.
        let _ = store.was_replaced(&error);
    }
}
