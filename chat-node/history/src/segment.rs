//! Helpers that check the segment metadata of `chat-catalog` against messages, queries and retention rules.

use std::ops::Range;

use chat_catalog::{
    Catalog,
    segment::{Block, Extent, Segment, Slice, SortKey},
};
use chat_log::chunks::ChunkError;
use chat_state::{
    channels::history::{ConversationKey, MessageStamp, Retention, SegmentScan},
    ids::{Position, ShardId},
};

use crate::{
    block::{self, Row},
    store::HistoryError,
};

/// Checks that `catalog`, the list of a shard's history segments, covers all messages up to position `seen`.
///
/// `seen` is the position up to which messages were stored and then dropped from memory. If the catalog ends
/// earlier, history was lost.
pub fn check_catalog_covers(catalog: &Catalog, shard: ShardId, seen: Position) -> Result<(), HistoryError> {
    if catalog.through < seen {
        Err(HistoryError::Lost { shard, found: catalog.through, seen })
    } else {
        Ok(())
    }
}

/// Returns whether all messages of a block have been deleted or have expired.
///
/// Uses only the block's metadata, and returns `false` if that is inconclusive.
pub(crate) fn is_block_removed(segment: &Segment, block: &Block, retention: &Retention) -> bool {
    let Extent { first, last: SortKey { key, at, number, .. }, newest_ms, .. } = block.extent;
    let last_message = MessageStamp { at, number, time_ms: newest_ms, author: None };
    let is_single_conversation = first.key == key;
    is_single_conversation && segment.covers(at) && retention.lane(key).is_removed_through(&last_message)
}

/// Returns whether at least `1 / divisor` of the segment's messages have been deleted or have expired.
///
/// The fraction is estimated from a sample of the messages.
pub(crate) fn exceeds_garbage_threshold(segment: &Segment, divisor: usize, retention: &Retention) -> bool {
    let is_removed = |(key, stamp): &&(ConversationKey, MessageStamp)| {
        !segment.covers(stamp.at) || !retention.lane(*key).retains(stamp)
    };
    segment.samples.iter().filter(is_removed).count() * divisor >= segment.samples.len().max(1)
}

/// Verifies `bytes` against the checksum in `slice`, and decodes them as a block of messages.
pub(crate) fn decode_block(slice: Slice, shard: ShardId, bytes: &[u8]) -> Result<Vec<Row>, ChunkError> {
    block::decode(shard, slice.verify(bytes)?).ok_or_else(|| slice.decode_error())
}

/// Returns the part of `bytes` that lies within `range`.
///
/// `bytes` was read from a chunk starting at `offset`, and `range` is relative to the start of that chunk.
pub(crate) fn slice_chunk_range(bytes: &[u8], offset: u64, range: Range<u64>) -> &[u8] {
    let at = |n: u64| usize::try_from(n.saturating_sub(offset)).unwrap_or(usize::MAX).min(bytes.len());
    &bytes[at(range.start)..at(range.end)]
}

/// Returns the range of sort keys and timestamps that contains only the given message.
pub(crate) fn extent_of((key, record): &Row) -> Extent {
    let only = SortKey { key: *key, at: record.at, position: record.event.position, number: record.number };
    Extent { first: only, last: only, oldest_ms: record.event.time_ms, newest_ms: record.event.time_ms }
}

/// Returns whether the range of sort keys and timestamps in `extent` overlaps the query `scan`.
///
/// If it does not, the scan can skip the block or chunk that `extent` describes.
pub(crate) fn may_match(extent: &Extent, scan: &SegmentScan) -> bool {
    let Extent { first, last, oldest_ms, newest_ms } = extent;
    let SegmentScan { key, window, spans, .. } = scan;
    let is_before = last.key == *key
        && (last.position < window.positions.start
            || last.number < scan.first_number
            || spans.first().is_none_or(|span| last.at < *span.start()));
    let is_after = first.key == *key
        && (first.position >= window.positions.end || spans.last().is_none_or(|span| first.at > *span.end()));
    let overlaps_in_time = *newest_ms >= window.times_ms.start && *oldest_ms < window.times_ms.end;
    extent.keys().contains(key) && !is_before && !is_after && overlaps_in_time
}
