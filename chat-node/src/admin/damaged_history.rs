//! Converts between the damaged chunks of the history and the IDs with which an administrator gives them up.

use chat_history::{ChunkId, SegmentStore};
use chat_state::ids::ShardId;
use contract::{
    config::NodeConfig,
    damage::{DamagedChunk, MAX_LISTED_DAMAGED_CHUNKS},
    deletion::DeletionId,
};

/// Returns the damaged chunks to list in the node's status.
pub(crate) fn list(segments: &SegmentStore) -> Vec<DamagedChunk> {
    let describe = |chat_history::DamagedChunk { id: ChunkId { shard, crc, newest_ms }, oldest_ms }| {
        let id = DeletionId::for_damaged_chunk(shard.0, crc, newest_ms);
        DamagedChunk { shard: shard.0, oldest_ms, newest_ms, id }
    };
    segments.list_damage().into_iter().take(MAX_LISTED_DAMAGED_CHUNKS).map(describe).collect()
}

/// Gives up the damaged blocks of the chunks that `chat.deleteNow` lists.
pub(crate) fn apply_confirmations(segments: &SegmentStore, config: &NodeConfig) {
    segments.confirm_losses(config.chat.delete_now.iter().filter_map(|id| {
        let (shard, crc) = id.damaged_chunk()?;
        Some(ChunkId { shard: ShardId(shard), crc, newest_ms: id.since_ms })
    }));
}
