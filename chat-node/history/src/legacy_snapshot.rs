//! Writes snapshots in the legacy format, used below feature level 5. A node loads all chunks of such a
//! snapshot at startup.

use chat_log::snapshot::{ChunkRef, NewChunk, NewSnapshot, SnapshotMeta};
use chat_state::{channels, ids::Position};

/// Number of small chunks that triggers a rewrite of a shard's whole history into full-size chunks.
const MAX_SMALL_CHUNKS: usize = 32;

/// Target size of a chunk.
///
/// A store behind a slow link must be able to receive a chunk within seconds. Some hosted stores also limit
/// the size of a value.
const CHUNK_BYTES: usize = 4 << 20;

/// Amount of obsolete data that never triggers a rewrite of the history, so that small histories are not
/// rewritten needlessly.
const TOLERATED_GARBAGE_BYTES: u64 = 4 << 20;

/// Builds a snapshot of a channel shard in the legacy format.
///
/// Reuses the `stored` chunks that still contain unexpired messages, and adds new chunks for later messages.
/// Rewrites the whole history if the stored chunks are mostly obsolete or too fragmented.
pub(crate) fn build_snapshot(
    meta: SnapshotMeta,
    channels: &channels::Snapshot,
    stored: &[ChunkRef],
) -> NewSnapshot {
    let (oldest, live_bytes) = channels.legacy_history_extent().unwrap_or((Position(u64::MAX), 0));
    let mut kept_chunks: Vec<ChunkRef> =
        stored.iter().copied().filter(|chunk| chunk.last >= oldest).collect();
    // A chunk is retained as long as any of its messages is, so most of the stored data may be obsolete.
    let kept_bytes: u64 = kept_chunks.iter().map(|chunk| chunk.bytes).sum();
    let small_chunks = kept_chunks.iter().filter(|chunk| chunk.bytes < CHUNK_BYTES as u64 / 2).count();
    let is_mostly_obsolete = kept_bytes > 2 * live_bytes + TOLERATED_GARBAGE_BYTES;
    let is_fragmented = small_chunks >= MAX_SMALL_CHUNKS;
    if is_mostly_obsolete || is_fragmented {
        kept_chunks.clear();
    }
    let mut after = kept_chunks.iter().map(|chunk| chunk.last).max().unwrap_or(Position(0));
    let mut new_chunks = Vec::new();
    for (last, bytes) in channels.encode_legacy_history(after, CHUNK_BYTES) {
        new_chunks.push(NewChunk { first: Position(after.0 + 1), last, bytes });
        after = last;
    }
    NewSnapshot { meta, state: channels.encode_state(), kept_chunks, new_chunks, log_metadata: Vec::new() }
}
