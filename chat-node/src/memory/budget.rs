//! The sizes of the buffers, which follow from the memory limit.

use chat_history::{MemoryLimits, Options};
use chat_log::{log_thread::HandleOptions, shared::log_thread::SharedOptions};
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

fn limit() -> u64 {
    Cgroup::of_process().map_or(PLENTY, |cgroup| cgroup.limit.min(PLENTY))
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

impl MemoryBudget {
    pub(crate) fn of(config: &NodeConfig) -> Self {
        let limit = limit();
        let (shards, workers) = (u64::from(config.log.shards()), config.workers as u64);
        let has_disk = matches!(config.log, LogConfig::Local { .. } | LogConfig::Raft(_));
        let tail_bytes = (limit / 6 / shards / workers).clamp(2 * MIB, 64 * MIB);
        let budget = Self {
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
        Self { tail_snapshot_bytes: 8 << 10, segment_options, ..self }
    }
}
