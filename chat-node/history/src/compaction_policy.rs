//! The compaction policy: decides which segments are compacted next.
//!
//! Adjacent segments are merged by size-tiered compaction. A single segment is rewritten to purge deleted or
//! expired messages.

use std::{cmp::Reverse, ops::Range, sync::Arc, time::Duration};

use chat_catalog::segment::Segment;
use chat_state::{channels::history::Retention, planted_bug};

use crate::segment::exceeds_garbage_threshold;

/// Maximum number of segments that one compaction merges.
const MAX_FAN_IN: usize = 8;
/// Maximum segment size as a fraction of the shard's history size limit: 32 means 1/32.
///
/// Compaction needs enough free space to write one segment of this size.
const SEGMENT_SIZE_DIVISOR: u64 = 32;
/// Maximum segment size as a fraction of the capacity of the disk or store: 128 means 1/128.
///
/// Deleting messages from a segment needs space for a second copy. A full room keeps 1/16 of the capacity free.
const CAPACITY_DIVISOR: u64 = 128;
const MAX_SEGMENT_BYTES: u64 = 256 << 20;

/// Minimum size of a merged segment, as a percentage of the largest of its `MAX_FAN_IN` inputs.
///
/// This limits write amplification: a message is rewritten only when its segment grows substantially.
const MIN_TIER_GROWTH_PERCENT: u64 = 300;
/// Minimum size of a segment in the top tier of size-tiered compaction, as a percentage of the maximum
/// segment size.
const TOP_TIER_PERCENT: u64 = 50;
/// Minimum size of a merged segment in the top size tier, as a percentage of the largest input segment.
const MIN_TOP_TIER_GROWTH_PERCENT: u64 = 150;

/// Fraction of deleted or expired messages at which a segment is rewritten: 2 means one half.
pub(crate) const GARBAGE_THRESHOLD_DIVISOR: usize = 2;
/// Fraction of deleted or expired messages at which a segment is rewritten urgently: 8 means one eighth.
///
/// Applies only after messages were deleted to free storage space.
const URGENT_GARBAGE_THRESHOLD_DIVISOR: usize = 8;

/// Tuning options for writing and compacting segments, the immutable units that store message history.
#[derive(Clone, Copy, Debug)]
pub struct SegmentOptions {
    /// Target size of a block (a group of messages that are compressed together), in bytes before
    /// compression.
    pub block_bytes: usize,
    /// Target size of a chunk (a stored part of a segment, made up of blocks), in bytes after compression.
    pub chunk_bytes: usize,
    /// Compressed size up to which a segment counts as small, in bytes.
    ///
    /// Small segments are cheap to rewrite, so they are merged and cleared of deleted messages without delay.
    pub small_segment_bytes: u64,
    /// Maximum compressed input size, in bytes, of a compaction that runs while a snapshot is being saved.
    /// Larger compactions run in the background.
    pub inline_compaction_bytes: u64,
    /// Maximum time until the text of a deleted or expired message is physically removed from storage.
    pub purge_within: Duration,
}

impl Default for SegmentOptions {
    fn default() -> Self {
        Self {
            block_bytes: 32 << 10,
            // Leaves room for the last block and the index. A chunk must stay below 4 MiB, or Valkey's
            // allocator rounds it up to 5 MiB.
            chunk_bytes: (4 << 20) - (256 << 10),
            small_segment_bytes: 128 << 10,
            inline_compaction_bytes: 1 << 20,
            purge_within: Duration::from_hours(24),
        }
    }
}

/// A compaction that the policy has selected to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DueCompaction {
    /// The indexes of the input segments in the catalog.
    pub(crate) segments: Range<usize>,
    pub(crate) purpose: Purpose,
}

/// The reason for a compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Frees space that a full disk or store may be waiting for, or replaces a damaged segment.
    Urgent,
    /// Merges segments, or shrinks a segment that consists largely of removed messages.
    Merge,
    /// Removes text from one segment, which may turn out to contain none to remove.
    Purge,
}

impl Purpose {
    /// Returns how long the node pauses after a step of such a compaction, as a multiple of the step's
    /// duration. The pause leaves CPU time and I/O to clients.
    ///
    /// Merges must keep up with new messages, so they run half of the time. Purges have hours to finish, so
    /// they run a quarter of the time.
    pub(crate) fn pause_factor(self) -> u32 {
        match self {
            Self::Urgent => 0,
            Self::Merge => 1,
            Self::Purge => 3,
        }
    }
}

/// Returns all compactions that are due, highest priority first. Their inputs may overlap.
///
/// `recent_bytes` is the memory budget for caching the shard's latest segments.
pub(crate) fn due_compactions(
    segments: &[Arc<Segment>],
    retention: &Retention,
    options: SegmentOptions,
    recent_bytes: u64,
    capacity_bytes: u64,
) -> Vec<DueCompaction> {
    let rewrites = |purpose, is_due: &dyn Fn(&Segment) -> bool| {
        let found = (0..segments.len()).filter(|at| is_due(&segments[*at]));
        found.map(|at| DueCompaction { segments: at..at + 1, purpose }).collect::<Vec<_>>()
    };

    // First, reclaim the space of messages that were deleted to free it.
    let mut compactions = rewrites(Purpose::Urgent, &|segment| {
        let predates_deletion = segment.filtered_at < retention.freed_at;
        predates_deletion && exceeds_garbage_threshold(segment, URGENT_GARBAGE_THRESHOLD_DIVISOR, retention)
    });

    // Second, merge adjacent segments. Merges must not wait behind purges, which can take hours in total.
    let sizes: Vec<u64> = segments.iter().map(|segment| segment.bytes()).collect();
    let max_bytes = max_segment_bytes(retention, options, capacity_bytes);
    compactions.extend(
        size_tiered_merges(&sizes, max_bytes, options.small_segment_bytes, recent_bytes / 2)
            .map(|segments| DueCompaction { segments, purpose: Purpose::Merge }),
    );

    // Third, purge deleted and expired text, starting with the least recently filtered segment. In an idle shard, a
    // segment can become due again after its purge, and must not starve the segments that follow it.
    let mut purges = rewrites(Purpose::Purge, &|segment| needs_purge(segment, retention, options));
    purges.sort_by_key(|purge| Reverse(time_since_filtered(&segments[purge.segments.start], retention)));
    compactions.extend(purges);

    // Last, shrink segments that consist largely of removed messages.
    compactions.extend(rewrites(Purpose::Merge, &|segment| {
        exceeds_garbage_threshold(segment, GARBAGE_THRESHOLD_DIVISOR, retention)
    }));
    compactions
}

/// Returns the maximum size of a segment that a merge may produce.
pub(crate) fn max_segment_bytes(retention: &Retention, options: SegmentOptions, capacity_bytes: u64) -> u64 {
    (retention.max_bytes / SEGMENT_SIZE_DIVISOR)
        .min(capacity_bytes / CAPACITY_DIVISOR)
        .clamp(options.inline_compaction_bytes, MAX_SEGMENT_BYTES)
}

/// Returns the time since removed messages were last filtered out of a segment.
///
/// If the segment's timestamp is in the future because the clock was wrong, returns the absolute difference, so that
/// the purge does not wait until that timestamp.
fn time_since_filtered(segment: &Segment, retention: &Retention) -> Duration {
    Duration::from_millis(retention.time_ms.abs_diff(segment.filtered_ms))
}

/// Returns whether a segment should be rewritten to physically remove deleted or expired messages.
///
/// The rewrite is delayed by half of `options.purge_within`, so that it covers many removals at once. A small
/// segment is rewritten without delay, unless only limits have removed its messages: in a full room, they
/// remove a message for each new one.
fn needs_purge(segment: &Segment, retention: &Retention, options: SegmentOptions) -> bool {
    planted_bug!(ErasedTextRetained => return false);
    let has_expired = segment.extent().is_some_and(|extent| extent.oldest_ms < retention.expired_before_ms());
    let age = time_since_filtered(segment, retention);
    let may_have_evicted_text =
        segment.filtered_at < retention.latest_eviction_in(segment.after, segment.through);
    let may_have_deleted_text =
        has_expired || segment.filtered_at < retention.latest_deletion_in(segment.after, segment.through);
    let is_retention_current = segment.filtered_at <= retention.position;
    let is_small = segment.bytes() <= options.small_segment_bytes;
    let has_waited = age >= options.purge_within / 2;
    let is_due = if has_waited {
        may_have_deleted_text || may_have_evicted_text
    } else {
        may_have_deleted_text && is_small
    };
    is_due && is_retention_current
}

/// Returns the ranges of adjacent segments that size-tiered compaction should merge.
///
/// `sizes` lists the segment sizes in bytes, oldest first. Segments are merged if the output fits in
/// `max_bytes` and one of these conditions holds:
///
/// - The output is no larger than `small_bytes`.
/// - There are `MAX_FAN_IN` inputs, and the output is much larger than each input.
/// - The output reaches the top size tier, and is considerably larger than each input.
///
/// The newest `recent_bytes` of history must remain cacheable. Segments are sorted by conversation, so they
/// can only be cached whole. A merge that includes this recent history is therefore limited to `recent_bytes`
/// or `small_bytes`, whichever is larger.
fn size_tiered_merges(
    sizes: &[u64],
    max_bytes: u64,
    small_bytes: u64,
    recent_bytes: u64,
) -> impl Iterator<Item = Range<usize>> {
    (0..sizes.len()).filter_map(move |start| {
        let should_merge = |end: &usize| {
            let (inputs, newer) = sizes[start..].split_at(*end - start);
            let output_bytes: u64 = inputs.iter().sum();
            if output_bytes > max_bytes {
                return false;
            }
            let largest_input = inputs.iter().copied().max().unwrap_or(0);
            let is_at_least = |percent: u64, bytes: u64| 100 * output_bytes >= percent * bytes;

            let is_small = output_bytes <= small_bytes;
            let reaches_next_tier =
                inputs.len() == MAX_FAN_IN && is_at_least(MIN_TIER_GROWTH_PERCENT, largest_input);
            let reaches_top_tier = is_at_least(TOP_TIER_PERCENT, max_bytes)
                && is_at_least(MIN_TOP_TIER_GROWTH_PERCENT, largest_input);
            let is_worth_cost = is_small || reaches_next_tier || reaches_top_tier;

            let fits_in_cache = output_bytes <= recent_bytes.max(small_bytes);
            let excludes_recent_history = || newer.iter().sum::<u64>() >= recent_bytes;
            is_worth_cost && (fits_in_cache || excludes_recent_history())
        };
        // Prefer the merge with the most inputs.
        let max_end = sizes.len().min(start + MAX_FAN_IN);
        (start + 2..=max_end).rev().find(should_merge).map(|end| start..end)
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
                while let Some(range) =
                    { size_tiered_merges(&sizes, MAX_SEGMENT_BYTES, 128 << 10, newest).next() }
                {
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
