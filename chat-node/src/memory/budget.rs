//! The sizes of the buffers, which follow from the memory limit.

use std::sync::LazyLock;

use chat_history::{MemoryLimits, Options};
use chat_log::{log_thread::HandleOptions, shared::log_thread::SharedOptions};
use chat_state::replay_buffer::ReplayBudget;
use contract::{
    config::{LogConfig, NodeConfig},
    history_size::MIB,
};

use super::cgroup::Cgroup;

/// More memory than this does not make a node faster.
pub(super) const PLENTY: u64 = 1024 * MIB;

#[derive(Clone, Copy, Debug)]
pub(crate) struct MemoryBudget {
    pub(crate) segments: MemoryLimits,
    pub(crate) replay: ReplayBudget,
    /// Size of a shard's newest messages at which a worker takes no more, as history counts them.
    pub(crate) tail_bytes: u64,
    /// Their size that asks for a snapshot.
    pub(crate) tail_snapshot_bytes: u64,
    pub(crate) segment_options: Options,
    /// Size of a shard's entries that asks for a snapshot. A replicated log has twice as much in memory.
    pub(crate) snapshot_bytes: u64,
    /// Further entries that a replicated log keeps for a slow member.
    pub(crate) lag_limit_bytes: usize,
    /// Output that may wait for the clients of a worker while memory is low.
    pub(crate) scarce_output_bytes: usize,
}

/// As it was at the start.
static LIMIT: LazyLock<u64> = LazyLock::new(|| Cgroup::of_process().map_or(u64::MAX, |cgroup| cgroup.limit));

pub(super) fn limit() -> u64 {
    PLENTY.min(*LIMIT)
}

fn small(bytes: u64) -> usize {
    usize::try_from(bytes).expect("a small number")
}

/// The queues to and from the log. Their contents take nearly three times the size with which they count.
pub(crate) fn log_queues() -> HandleOptions {
    let share = |part: u64| small((limit() / part).max(2 * MIB));
    HandleOptions { queue_bytes: share(64), subscriber_buffer_bytes: share(128), ..HandleOptions::default() }
}

/// The same for a log that several nodes share.
pub(crate) fn with_log_queues(options: &SharedOptions) -> SharedOptions {
    let HandleOptions { queue_bytes, subscriber_buffer_bytes, .. } = log_queues();
    SharedOptions { queue_bytes, subscriber_buffer_bytes, ..options.clone() }
}

/// The events of the channel shards take an eighth of the limit. Workers share the messages, but not the rest of an event.
fn replay_budget(limit: u64, shards: u64, workers: u64) -> ReplayBudget {
    let (full, event_bytes) = (ReplayBudget::FULL.0, 340 + 172 * workers);
    // Each of more than 16 shards keeps a 16th.
    let events = u32::try_from(limit / 8 / event_bytes * 16 / shards.max(16)).unwrap_or(full);
    ReplayBudget(events.clamp(full / 8, full))
}

impl MemoryBudget {
    pub(crate) fn of(config: &NodeConfig) -> Self {
        let limit = limit();
        let (shards, workers) = (u64::from(config.log.shards()), config.workers as u64);
        let has_disk = matches!(config.log, LogConfig::Local { .. } | LogConfig::Raft(_));
        let tail_bytes = (limit / 10 / shards / workers).clamp(2 * MIB, 64 * MIB);
        let budget = Self {
            replay: replay_budget(*LIMIT, shards, workers),
            segments: MemoryLimits {
                cache_bytes: small(limit / 32),
                recent_bytes: if has_disk { 0 } else { (limit / 16).min(32 * MIB) },
            },
            tail_bytes,
            // Larger snapshots would save little work.
            tail_snapshot_bytes: (tail_bytes / 2).min(16 * MIB),
            segment_options: Options::default(),
            snapshot_bytes: (limit / 16 / shards).clamp(MIB, 16 * MIB),
            lag_limit_bytes: small((limit / 8).min(64 * MIB)),
            scarce_output_bytes: small((limit / 32 / workers).max(4 * MIB)),
        };
        #[cfg(debug_assertions)]
        if std::env::var_os("CHAT_TEST_SMALL_SEGMENTS").is_some() {
            return budget.with_small_segments();
        }
        #[cfg(debug_assertions)]
        if std::env::var_os("CHAT_TEST_SHORT_DAYS").is_some() {
            let purge_within = std::time::Duration::from_secs(12);
            return Self { segment_options: Options { purge_within, ..budget.segment_options }, ..budget };
        }
        budget
    }

    /// A few dozen messages make a segment of several chunks, so that tests meet compactions all the time.
    #[cfg(debug_assertions)]
    fn with_small_segments(self) -> Self {
        let segment_options = Options {
            block_bytes: 200,
            chunk_bytes: 400,
            small_bytes: 1_000,
            quick_bytes: 1_500,
            ..self.segment_options
        };
        let segments =
            MemoryLimits { recent_bytes: self.segments.recent_bytes.min(16 << 10), ..self.segments };
        Self { tail_snapshot_bytes: 8 << 10, segments, segment_options, ..self }
    }
}
