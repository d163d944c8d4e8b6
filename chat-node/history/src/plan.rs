//! Decides which segments are compacted next.

use std::{ops::Range, sync::Arc, time::Duration};

use chat_catalog::segment::Segment;
use chat_state::channels::history::Retention;

use crate::segment::has_lost_one_in;

/// Segments that are merged at once.
const FAN_IN: usize = 8;
/// A segment has up to this part of the shard's limit: a compaction needs that much free space.
const SHARE_OF_LIMIT: u64 = 32;
const MAX_SEGMENT_BYTES: u64 = 256 << 20;

/// Sizes of blocks are before compression, all others after it.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    pub block_bytes: usize,
    pub chunk_bytes: usize,
    /// Segments up to this size are rewritten whenever that has any use.
    pub small_bytes: u64,
    /// Compactions up to this size are part of a snapshot; larger ones run in the background.
    pub quick_bytes: u64,
    /// Time within which removed text leaves disks and stores.
    pub purge_within: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            block_bytes: 32 << 10,
            // With its last block and its index it stays below 4 MiB, which Valkey's allocator would round up to 5.
            chunk_bytes: (4 << 20) - (256 << 10),
            small_bytes: 128 << 10,
            quick_bytes: 1 << 20,
            purge_within: Duration::from_hours(24),
        }
    }
}

/// A compaction that is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Due {
    pub(crate) segments: Range<usize>,
    /// Whether a full disk or store may wait for it.
    pub(crate) is_urgent: bool,
}

/// All compactions that are due, the most important first. They may overlap. The node keeps the newest segments in
/// memory, up to `recent_bytes`.
pub(crate) fn due(
    segments: &[Arc<Segment>],
    retention: &Retention,
    options: Options,
    recent_bytes: u64,
) -> Vec<Due> {
    let alone = |is_urgent, is_due: &dyn Fn(&Segment) -> bool| {
        let found = (0..segments.len()).filter(|at| is_due(&segments[*at]));
        found.map(|at| Due { segments: at..at + 1, is_urgent }).collect::<Vec<_>>()
    };
    let mut due = alone(true, &|segment| {
        segment.filtered_at < retention.freed_at && has_lost_one_in(segment, 8, retention)
    });
    due.extend(alone(false, &|segment| needs_purge(segment, retention, options)));
    let sizes: Vec<u64> = segments.iter().map(|segment| segment.bytes()).collect();
    let largest = largest_segment(retention, options);
    due.extend(
        merges(&sizes, largest, options.small_bytes, recent_bytes / 2)
            .map(|segments| Due { segments, is_urgent: false }),
    );
    due.extend(alone(false, &|segment| has_lost_one_in(segment, 2, retention)));
    due
}

pub(crate) fn largest_segment(retention: &Retention, options: Options) -> u64 {
    (retention.max_bytes / SHARE_OF_LIMIT).clamp(options.quick_bytes, MAX_SEGMENT_BYTES)
}

/// Whether it may have text that was deleted or has expired. A large one waits, so that many erasures share a rewrite.
fn needs_purge(segment: &Segment, retention: &Retention, options: Options) -> bool {
    #[cfg(feature = "mutations")]
    if chat_state::known_bugs::is_active(chat_state::known_bugs::Mutation::ErasedTextStays) {
        return false;
    }
    let has_expired = segment.extent().is_some_and(|extent| extent.oldest_ms < retention.expired_before_ms());
    let age = Duration::from_millis(retention.time_ms.abs_diff(segment.filtered_ms));
    (has_expired || segment.filtered_at < retention.deleted_at(segment.after, segment.through))
        && segment.filtered_at <= retention.position
        && (segment.bytes() <= options.small_bytes || age >= options.purge_within / 2)
}

/// Neighbours whose merge is worth its cost: it makes the segment of each message much larger, or as large as it gets.
///
/// A segment is ordered by conversations, so memory needs all of it for its newest messages. Hence the last `newest`
/// bytes join no segment that is larger than that.
fn merges(sizes: &[u64], largest: u64, small: u64, newest: u64) -> impl Iterator<Item = Range<usize>> {
    (0..sizes.len()).filter_map(move |start| {
        let is_worth = |end: &usize| {
            let (sizes, later) = (&sizes[start..*end], &sizes[*end..]);
            let (total, most) = (sizes.iter().sum::<u64>(), sizes.iter().copied().max().unwrap_or(0));
            total <= largest
                && (total <= small
                    || (sizes.len() == FAN_IN && 3 * most <= total)
                    || (2 * total >= largest && 3 * most <= 2 * total))
                && (total <= newest.max(small) || later.iter().sum::<u64>() >= newest)
        };
        (start + 2..=sizes.len().min(start + FAN_IN)).rev().find(is_worth).map(|end| start..end)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn years_of_snapshots_make_few_segments_and_few_rewrites() {
        for (new, newest) in [300, 20_000, 1 << 20].into_iter().flat_map(|new| [(new, 0), (new, 4 << 20)]) {
            let (mut sizes, mut written) = (Vec::new(), 0);
            for _ in 0..2_000 {
                sizes.push(new);
                while let Some(range) = { merges(&sizes, MAX_SEGMENT_BYTES, 128 << 10, newest).next() } {
                    let merged: u64 = sizes[range.clone()].iter().sum();
                    written += if merged > 128 << 10 { merged } else { 0 };
                    sizes.splice(range, [merged]);
                }
                assert!(sizes.len() <= 40, "{sizes:?}");
            }
            assert!(written <= 5 * 2_000 * new, "{written} bytes for snapshots of {new}");
        }
    }
}
