//! The task that reads new entries from the store, and its choice between waking for every entry and waiting
//! for hints.
//!
//! Waking up costs a node far more than applying an entry. In a busy room, a node therefore sleeps until a
//! [`Hint`](chat_entry::hint::Hint) signals an entry that its clients need, and reads all other entries in
//! batches. A timer bounds the delay caused by a lost hint.
//!
//! The node wakes for every entry when hints would save nothing:
//!
//! - in a quiet room, where the timer would wake the node more often than the entries do;
//! - while nearly every entry carries a hint for this node.

use std::time::Duration;

use chat_entry::ids::Incarnation;
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep},
};

use super::store::{Batch, Reader, StoreError};
use crate::backoff::Backoff;

/// Maximum time that a node waits for a hint (a wake-up notification) before it reads new entries anyway.
pub const HINT_TIMEOUT: Duration = Duration::from_millis(100);

/// Number of reads after which a node re-evaluates whether waiting for hints (targeted wake-up notifications)
/// saves enough reads.
const EVALUATION_WINDOW_READS: usize = 32;
/// Minimum number of entries that the reads of one evaluation window must return for the node to keep waiting
/// for hints.
///
/// A read triggered by a hint costs more than a normal read, so saving only a quarter of the reads is not
/// enough.
const MIN_ENTRIES_PER_WINDOW: usize = 48;
/// How long a node stops using hints (targeted wake-up notifications) after they saved too few reads.
const HINT_COOLDOWN: Duration = Duration::from_secs(1);

/// Reads entries from the store and sends them to `batches` until the receiver is dropped.
///
/// `hint_recipient` holds this node's incarnation while the node may wait for hints (targeted wake-up
/// notifications).
pub(super) async fn run_reader<R: Reader>(
    mut reader: R,
    batches: mpsc::Sender<Result<Batch, StoreError>>,
    hint_recipient: watch::Receiver<Option<Incarnation>>,
    busy_read_threshold: usize,
    backoff: Backoff,
) {
    let mut failing_since = None;
    let mut waiting = WaitMode::for_entries(Instant::now());
    loop {
        let node = hint_recipient.borrow().filter(|_| matches!(waiting, WaitMode::ForHints { .. }));
        let read = match node {
            Some(node) => reader.next_hinted(node, hint_timeout()).await.map(move_directory_entries_last),
            None => reader.next().await.map(Batch::from),
        };
        let now = Instant::now();
        match &read {
            Ok(batch) => {
                waiting = waiting.after_read(batch, busy_read_threshold, now);
                failing_since = None;
            }
            Err(_) => {
                waiting = WaitMode::for_entries(now);
                failing_since = failing_since.or(Some(now));
            }
        }
        if batches.send(read).await.is_err() {
            return;
        }
        if let Some(since) = failing_since {
            sleep(backoff.proportional(since.elapsed())).await;
        }
    }
}

fn hint_timeout() -> Duration {
    #[cfg(feature = "mutations")]
    if chat_entry::known_bugs::is_active(chat_entry::known_bugs::Mutation::NoHintTimer) {
        return Duration::from_secs(1 << 20);
    }
    HINT_TIMEOUT
}

/// Moves the entries of the directory shard (shard 0) to the end of the batch.
///
/// The node may have been woken by a new session. Messages written while the node slept are older than that
/// session and must be in its history, so they are applied first. This is safe because workers hold back
/// entries that depend on the directory shard.
fn move_directory_entries_last(mut batch: Batch) -> Batch {
    batch.entries.sort_by_key(|entry| entry.shard.is_directory());
    batch
}

#[derive(Clone, Copy, Debug)]
enum WaitMode {
    /// The reader wakes for every new entry. `reads` counts the reads since `since`, which lies in the future
    /// while hints are temporarily disabled.
    ForEntries {
        since: Instant,
        reads: usize,
    },
    ForHints {
        reads: usize,
        entries: usize,
    },
}

impl WaitMode {
    const FOR_HINTS: Self = Self::ForHints { reads: 0, entries: 0 };

    fn for_entries(since: Instant) -> Self {
        Self::ForEntries { since, reads: 0 }
    }

    fn after_read(self, batch: &Batch, busy_read_threshold: usize, now: Instant) -> Self {
        match self {
            Self::ForEntries { since, .. } if now < since => self,
            Self::ForEntries { since, reads } => {
                let (since, reads) = if now < since + HINT_TIMEOUT { (since, reads + 1) } else { (now, 1) };
                if reads < busy_read_threshold { Self::ForEntries { since, reads } } else { Self::FOR_HINTS }
            }
            Self::ForHints { .. } if batch.wait_timed_out && batch.entries.is_empty() => {
                Self::for_entries(now)
            }
            Self::ForHints { reads, entries } => match (reads + 1, entries + batch.entries.len()) {
                (EVALUATION_WINDOW_READS, MIN_ENTRIES_PER_WINDOW..) => Self::FOR_HINTS,
                (EVALUATION_WINDOW_READS, _) => Self::for_entries(now + HINT_COOLDOWN),
                (reads, entries) => Self::ForHints { reads, entries },
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use chat_entry::ids::{Index, ShardId};

    use super::*;
    use crate::shared::{log_thread::SharedOptions, store::StoredEntry};

    /// Simulates 1,000 identical reads and returns how many of them leave the reader waiting for hints.
    fn count_hinted_waits(mut waiting: WaitMode, every_ms: u64, entries: usize, is_by_timer: bool) -> usize {
        let entry = StoredEntry { shard: ShardId(1), index: Index(1), time_ms: 0, payload: Vec::new() };
        let (batch, mut now) =
            (Batch { entries: vec![entry; entries], wait_timed_out: is_by_timer }, Instant::now());
        let is_hinted = |_: &u32| {
            now += Duration::from_millis(every_ms);
            waiting = waiting.after_read(&batch, SharedOptions::default().busy_read_threshold, now);
            matches!(waiting, WaitMode::ForHints { .. })
        };
        (0..1000).filter(is_hinted).count()
    }

    #[test]
    fn a_node_waits_for_hints_only_where_they_save_reads() {
        let start = || WaitMode::for_entries(Instant::now());
        assert!(count_hinted_waits(start(), 8, 4, false) > 990, "a hint for every fourth entry");
        assert_eq!(count_hinted_waits(WaitMode::FOR_HINTS, 100, 60, true), 1000, "no reader on this node");
        assert!(count_hinted_waits(start(), 2, 1, false) < 100, "a hint for every entry");
        assert_eq!(count_hinted_waits(start(), 200, 1, false), 0, "a quiet room");
        assert_eq!(count_hinted_waits(WaitMode::FOR_HINTS, 100, 0, true), 0, "a room that falls idle");
    }
}
