//! Derives the buffer sizes from the memory limit.

use std::sync::LazyLock;

use chat_history::{MemoryLimits, SegmentOptions};
use chat_log::{log_thread::LocalLogOptions, shared::log_thread::SharedLogOptions};
use chat_state::replay_buffer::ReplayBudget;
use contract::{
    config::{LogConfig, NodeConfig},
    history_size::MIB,
};

use super::cgroup::Cgroup;

/// Cap on the memory limit from which buffer sizes are derived, because larger buffers do not make a node
/// faster.
///
/// The cap does not apply to the replay buffer, which holds events for resuming clients.
pub(super) const MAX_USEFUL_MEMORY_BYTES: u64 = 1024 * MIB;

#[derive(Clone, Copy, Debug)]
pub(crate) struct MemoryBudget {
    pub(crate) segments: MemoryLimits,
    pub(crate) replay: ReplayBudget,
    /// Maximum size of a shard's tail (the messages held only in memory). At this size, a worker stops
    /// accepting new messages.
    ///
    /// The limit applies to the size that the history code calculates, not to measured memory use.
    pub(crate) max_tail_bytes: u64,
    /// Number of bytes in a shard's tail (the messages held only in memory) that triggers a snapshot.
    pub(crate) tail_snapshot_threshold_bytes: u64,
    pub(crate) segment_options: SegmentOptions,
    /// Number of bytes in a shard's log that triggers a snapshot. A Raft log keeps twice this amount in
    /// memory.
    pub(crate) snapshot_bytes: u64,
    /// Maximum size of the additional log entries that a Raft log retains for a lagging member.
    pub(crate) lag_limit_bytes: usize,
    /// Maximum total size of the output buffered for a worker's clients while memory is low.
    pub(crate) low_memory_output_bytes: usize,
    /// Maximum size of the latest log entries that the node retains for an archiver.
    pub(crate) archive_buffer_bytes: usize,
    /// Maximum number of concurrent file uploads. Each buffers 1 MiB.
    pub(crate) max_uploads: usize,
    /// Maximum number of concurrent file downloads. Each buffers up to about 1 MiB of the response from S3.
    pub(crate) max_downloads: usize,
}

/// The cgroup's memory limit at startup, or `u64::MAX` if there is none.
static STARTUP_LIMIT_BYTES: LazyLock<u64> =
    LazyLock::new(|| Cgroup::for_current_process().map_or(u64::MAX, |cgroup| cgroup.limit));

pub(crate) fn has_memory_limit() -> bool {
    *STARTUP_LIMIT_BYTES < u64::MAX
}

pub(super) fn capped_limit_bytes() -> u64 {
    MAX_USEFUL_MEMORY_BYTES.min(*STARTUP_LIMIT_BYTES)
}

fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).expect("a small number")
}

/// Returns log options whose append queue and subscriber buffers are scaled to the memory limit.
///
/// The sizes are small fractions of the limit, because queued data uses nearly three times as much memory as
/// is counted against them.
pub(crate) fn log_queue_options() -> LocalLogOptions {
    let share = |part: u64| to_usize((capped_limit_bytes() / part).max(2 * MIB));
    LocalLogOptions {
        max_queued_bytes: share(64),
        subscriber_buffer_bytes: share(128),
        ..LocalLogOptions::default()
    }
}

/// Returns a copy of `options` whose queue sizes are scaled to the memory limit.
pub(crate) fn with_log_queue_sizes(options: &SharedLogOptions) -> SharedLogOptions {
    let LocalLogOptions { max_queued_bytes, subscriber_buffer_bytes, .. } = log_queue_options();
    SharedLogOptions { max_queued_bytes, subscriber_buffer_bytes, ..options.clone() }
}

/// Returns how many channel events to retain for resuming clients. The events use about an eighth of
/// `limit_bytes`.
///
/// More workers mean fewer events, because each worker has its own copy of an event and shares only the
/// message in it.
fn replay_budget(limit_bytes: u64, shards: u64, workers: u64) -> ReplayBudget {
    let full = ReplayBudget::FULL.0;
    let event_bytes = 340 + 172 * workers;
    // With more than 16 shards, each shard still retains a 16th of the budget, so scale the budget down.
    let events = u32::try_from(limit_bytes / 8 / event_bytes * 16 / shards.max(16)).unwrap_or(full);
    ReplayBudget(events.clamp(full / 8, full))
}

impl MemoryBudget {
    pub(crate) fn from_config(config: &NodeConfig) -> Self {
        let limit = capped_limit_bytes();
        let (shards, workers) = (u64::from(config.log.shards()), config.workers as u64);
        let has_disk = matches!(config.log, LogConfig::Local { .. } | LogConfig::Raft(_));
        let max_tail_bytes = (limit / 10 / shards / workers).clamp(2 * MIB, 64 * MIB);
        let budget = Self {
            replay: replay_budget(*STARTUP_LIMIT_BYTES, shards, workers),
            segments: MemoryLimits {
                cache_bytes: to_usize(limit / 32),
                recent_bytes: if has_disk { 0 } else { (limit / 16).min(32 * MIB) },
            },
            max_tail_bytes,
            // Larger snapshots would save little work.
            tail_snapshot_threshold_bytes: (max_tail_bytes / 2).min(16 * MIB),
            segment_options: SegmentOptions::default(),
            snapshot_bytes: (limit / 16 / shards).clamp(MIB, 16 * MIB),
            lag_limit_bytes: to_usize((limit / 8).min(64 * MIB)),
            low_memory_output_bytes: to_usize((limit / 32 / workers).max(4 * MIB)),
            archive_buffer_bytes: to_usize(limit / 32),
            max_uploads: to_usize(limit / 16 / MIB).max(12),
            max_downloads: to_usize(limit / 8 / MIB).max(16),
        };
        #[cfg(debug_assertions)]
        if std::env::var_os("CHAT_TEST_SMALL_SEGMENTS").is_some() {
            return budget.with_small_segments();
        }
        #[cfg(debug_assertions)]
        if std::env::var_os("CHAT_TEST_SHORT_DAYS").is_some() {
            let purge_within = std::time::Duration::from_secs(12);
            return Self {
                segment_options: SegmentOptions { purge_within, ..budget.segment_options },
                ..budget
            };
        }
        budget
    }

    /// Shrinks history segments for tests, so that compaction runs frequently. A few dozen messages then fill
    /// a segment of several chunks.
    #[cfg(debug_assertions)]
    fn with_small_segments(self) -> Self {
        let segment_options = SegmentOptions {
            block_bytes: 200,
            chunk_bytes: 400,
            small_segment_bytes: 1_000,
            inline_compaction_bytes: 1_500,
            ..self.segment_options
        };
        let segments =
            MemoryLimits { recent_bytes: self.segments.recent_bytes.min(16 << 10), ..self.segments };
        Self { tail_snapshot_threshold_bytes: 8 << 10, segments, segment_options, ..self }
    }
}
