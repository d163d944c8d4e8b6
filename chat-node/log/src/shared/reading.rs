//! The task that reads from the store, and what it waits for: any entry, or a hint.
//!
//! Waking costs a node far more than applying an entry. In a busy room a node therefore waits for a
//! [`Hint`](chat_entry::hint::Hint), and reads what its clients do not need in batches. A timer bounds the delay
//! that a lost hint causes. Where hints save nothing, the node waits for any entry: in a quiet room, which the timer
//! would keep awake, and while nearly every entry has a hint for it.

use std::time::Duration;

use chat_entry::ids::Incarnation;
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep},
};

use super::store::{Batch, Reader, StoreError};
use crate::backoff::Backoff;

/// Longest wait for a hint.
pub const HINT_TIMEOUT: Duration = Duration::from_millis(100);

/// Reads after which a node checks whether hints pay, and the entries that they must have returned. A read after a hint
/// costs more, so saving a quarter of the reads is too little.
const TRIAL_READS: usize = 32;
const TRIAL_ENTRIES: usize = 48;
/// Time without hints after they saved too little.
const PAUSE: Duration = Duration::from_secs(1);

/// Reads until the thread drops the receiver. `hinted` has this node while hints can reach it.
pub(super) async fn read_on<R: Reader>(
    mut reader: R,
    batches: mpsc::Sender<Result<Batch, StoreError>>,
    hinted: watch::Receiver<Option<Incarnation>>,
    busy_reads: usize,
    backoff: Backoff,
) {
    let mut failing_since = None;
    let mut waiting = Waiting::for_entries(Instant::now());
    loop {
        let node = hinted.borrow().filter(|_| matches!(waiting, Waiting::ForHints { .. }));
        let read = match node {
            Some(node) => reader.next_hinted(node, hint_timeout()).await.map(directory_last),
            None => reader.next().await.map(Batch::from),
        };
        let now = Instant::now();
        (waiting, failing_since) = match &read {
            Ok(batch) => (waiting.after(batch, busy_reads, now), None),
            Err(_) => (Waiting::for_entries(now), failing_since.or(Some(now))),
        };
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

/// Messages that have waited are older than the session whose opening woke the node, and must be in its history.
/// Workers hold back the entries that depend on the directory.
fn directory_last(mut batch: Batch) -> Batch {
    batch.entries.sort_by_key(|entry| entry.shard.is_directory());
    batch
}

#[derive(Clone, Copy, Debug)]
enum Waiting {
    /// Counts the reads from `since` on, which is in the future during a pause.
    ForEntries {
        since: Instant,
        reads: usize,
    },
    ForHints {
        reads: usize,
        entries: usize,
    },
}

impl Waiting {
    const FOR_HINTS: Self = Self::ForHints { reads: 0, entries: 0 };

    fn for_entries(since: Instant) -> Self {
        Self::ForEntries { since, reads: 0 }
    }

    fn after(self, batch: &Batch, busy_reads: usize, now: Instant) -> Self {
        match self {
            Self::ForEntries { since, .. } if now < since => self,
            Self::ForEntries { since, reads } => {
                let (since, reads) = if now < since + HINT_TIMEOUT { (since, reads + 1) } else { (now, 1) };
                if reads < busy_reads { Self::ForEntries { since, reads } } else { Self::FOR_HINTS }
            }
            Self::ForHints { .. } if batch.is_by_timer && batch.entries.is_empty() => Self::for_entries(now),
            Self::ForHints { reads, entries } => match (reads + 1, entries + batch.entries.len()) {
                (TRIAL_READS, TRIAL_ENTRIES..) => Self::FOR_HINTS,
                (TRIAL_READS, _) => Self::for_entries(now + PAUSE),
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

    /// How many of 1,000 equal reads are followed by a wait for a hint.
    fn hinted_waits(mut waiting: Waiting, every_ms: u64, entries: usize, is_by_timer: bool) -> usize {
        let entry = StoredEntry { shard: ShardId(1), index: Index(1), time_ms: 0, payload: Vec::new() };
        let (batch, mut now) = (Batch { entries: vec![entry; entries], is_by_timer }, Instant::now());
        let is_hinted = |_: &u32| {
            now += Duration::from_millis(every_ms);
            waiting = waiting.after(&batch, SharedOptions::default().busy_reads, now);
            matches!(waiting, Waiting::ForHints { .. })
        };
        (0..1000).filter(is_hinted).count()
    }

    #[test]
    fn a_node_waits_for_hints_only_where_they_save_reads() {
        let start = || Waiting::for_entries(Instant::now());
        assert!(hinted_waits(start(), 8, 4, false) > 990, "a hint for every fourth entry");
        assert_eq!(hinted_waits(Waiting::FOR_HINTS, 100, 60, true), 1000, "no reader on this node");
        assert!(hinted_waits(start(), 2, 1, false) < 100, "a hint for every entry");
        assert_eq!(hinted_waits(start(), 200, 1, false), 0, "a quiet room");
        assert_eq!(hinted_waits(Waiting::FOR_HINTS, 100, 0, true), 0, "a room that falls idle");
    }
}
