//! Frees space when the disk or store is full and lowered history limits are still in their grace period.
//!
//! Shedding removes the oldest of the messages that the lowered limits will remove anyway.

use super::{History, conversation_summary::Summary, summaries::Summaries};
use crate::{
    channels::ChannelShard, deletions::HistoryLimits, event::EventKind, ids::Position, outcome::Refusal,
};

/// When storage is full, each step deletes about `1 / STEP_SIZE_DIVISOR` of a shard's history, but at least
/// [`MIN_STEP_BYTES`].
const STEP_SIZE_DIVISOR: u64 = 16;
const MIN_STEP_BYTES: u64 = 64 << 10;

/// The next batch of messages to remove from a shard to free storage space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SheddingStep {
    /// The approximate timestamp of the oldest message to remove, in Unix milliseconds.
    pub oldest_ms: u64,
    /// The approximate position of the newest message to remove.
    pub through: Position,
}

/// Lowered per-conversation history limits that take effect when their grace period ends.
#[derive(Clone, Copy)]
struct PendingLimits {
    oldest_ms: u64,
    messages: u64,
    bytes: u64,
}

/// The number and total size of the messages that exceed the history limits.
struct Excess {
    count: u64,
    bytes: u64,
}

impl PendingLimits {
    /// Returns the number and size of a conversation's messages that these limits would remove. Only counts
    /// messages up to position `through`.
    fn excess(self, summary: &Summary, through: Position) -> Excess {
        let too_large = summary.count_oldest_within_bytes(summary.bytes().saturating_sub(self.bytes));
        let too_many = summary.count().saturating_sub(self.messages);
        let max_count = summary.count_older_than(self.oldest_ms).max(too_large).max(too_many);
        let mut excess = Excess { count: 0, bytes: 0 };
        for run in &summary.runs {
            let count = run.estimate_count_through(through).min(max_count - excess.count);
            excess.count += count;
            excess.bytes += run.estimate_bytes(count);
        }
        excess
    }
}

impl ChannelShard {
    /// Returns the next batch of messages to delete early when storage is full.
    ///
    /// Only messages that exceed lowered history limits qualify, while those limits are still in their grace
    /// period. Returns `None` if there are no such messages.
    pub fn next_shedding_step(&self) -> Option<SheddingStep> {
        let (wanted, summaries) = self.pending_limits()?;
        let all = summaries.conversations.values();
        let over: Vec<_> = all.filter(|summary| wanted.excess(summary, self.position()).count > 0).collect();
        let oldest_ms = over.iter().filter_map(|summary| Some(summary.runs.front()?.newest_ms)).min()?;
        let bytes =
            |through| over.iter().map(|summary| wanted.excess(summary, Position(through)).bytes).sum::<u64>();
        let step = (summaries.bytes / STEP_SIZE_DIVISOR).max(MIN_STEP_BYTES).min(bytes(self.position().0));
        let (mut low, mut high) = (0, self.position().0);
        while low < high {
            let middle = low.midpoint(high);
            if bytes(middle) >= step {
                high = middle;
            } else {
                low = middle + 1;
            }
        }
        Some(SheddingStep { oldest_ms, through: Position(low) })
    }

    pub(crate) fn shed_history(&mut self, through: Position, until_ms: u64) -> Result<EventKind, Refusal> {
        let (wanted, _) =
            self.pending_limits().filter(|_| self.time_ms() <= until_ms).ok_or(Refusal::NoChange)?;
        let History::Summarized(summaries) = &mut self.history else { return Err(Refusal::NoChange) };
        if !summaries.remove_oldest_from_each(|summary| wanted.excess(summary, through).count) {
            return Err(Refusal::NoChange);
        }
        self.mark_history_space_freed();
        // Snapshots also contain the replay buffer, so evict its events too.
        while self.replay_buffer.oldest() <= through
            && let Some(event) = self.replay_buffer.pop_oldest()
        {
            self.record_evicted(&event);
        }
        Ok(EventKind::DeletionsChanged)
    }

    /// Returns the lowered history limits that take effect after the grace period, and the conversation
    /// summaries that they apply to. Returns `None` if no limits are pending.
    fn pending_limits(&self) -> Option<(PendingLimits, &Summaries)> {
        self.deferred_history_limits()?;
        let History::Summarized(summaries) = &self.history else { return None };
        let HistoryLimits { max_age_ms, max_messages, max_bytes } =
            HistoryLimits::from_settings(self.settings());
        let oldest_ms = self.expiry_time_ms().saturating_sub(max_age_ms);
        let bytes = max_conversation_bytes(summaries, max_bytes);
        Some((PendingLimits { oldest_ms, messages: max_messages.into(), bytes }, summaries))
    }
}

/// Returns the size to which the largest conversations must be trimmed for the whole shard to fit in
/// `budget_bytes`. Returns `u64::MAX` if the shard already fits.
fn max_conversation_bytes(summaries: &Summaries, mut budget_bytes: u64) -> u64 {
    let larger = (1..=summaries.by_size.len() as u64).rev();
    for ((bytes, _), count) in summaries.by_size.iter().zip(larger) {
        if *bytes > budget_bytes / count {
            return budget_bytes.div_ceil(count);
        }
        budget_bytes -= bytes;
    }
    u64::MAX
}
