//! The memory that a node keeps free for work whose size depends on the room.
//!
//! | Work | Additional memory |
//! |---|---|
//! | Writing snapshots | One encoded shard, because one thread writes them in turn |
//! | Loading snapshots at startup | One encoded shard, because each is freed once it is decoded |
//! | Reading changed account files | A second copy of all managed accounts |
//!
//! Backups and transfers between Raft members stream the state, and need no reserve.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use chat_state::ids::{Position, ShardId};

/// Memory that a scan of the account files needs for each account: the file's contents and the new entry.
const SCAN_BYTES_PER_ACCOUNT: u64 = 450;
/// The reserve adds an eighth of the largest shard, for its growth since the last measurement.
const GROWTH_DIVISOR: u64 = 8;
/// Number of events after which the recorded size of a shard is outdated, unless the shard is large.
const MAX_UNMEASURED_EVENTS: u64 = 32_768;
/// A rough estimate of a shard's growth per event. A large shard is measured again when it may have used up the
/// reserve for its growth.
///
/// A measurement encodes the whole shard, so measuring after a fixed number of events would make the cost of a
/// sign-in storm quadratic.
const GROWTH_BYTES_PER_EVENT: u64 = 100;
/// Time after which the recorded size of a shard is outdated if the shard has changed at all. A single event can delete
/// much data.
const MAX_MEASUREMENT_AGE: Duration = Duration::from_secs(300);

/// Tracks the sizes from which the reserve is derived.
#[derive(Debug, Default)]
pub(crate) struct MemoryReserve(Mutex<Sizes>);

#[derive(Debug, Default)]
struct Sizes {
    shards: BTreeMap<ShardId, EncodedSize>,
    /// The shard whose snapshot is being written.
    writing: Option<ShardId>,
    managed_accounts: u64,
    is_scanning_accounts: bool,
}

/// The size that a shard's encoded state had at `position`.
#[derive(Clone, Copy, Debug, Default)]
struct EncodedSize {
    position: Position,
    bytes: u64,
    measured_at: Option<Instant>,
}

/// The size of the reserve at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Reserved {
    pub(super) bytes: u64,
    /// The part of `bytes` that a snapshot or a scan may be using already.
    pub(super) in_use_bytes: u64,
}

impl MemoryReserve {
    pub(crate) fn record_shard(&self, shard: ShardId, position: Position, encoded_bytes: usize) {
        self.lock().shards.insert(
            shard,
            EncodedSize { position, bytes: encoded_bytes as u64, measured_at: Some(Instant::now()) },
        );
    }

    /// Returns whether the shard, which has reached `position`, must be measured again.
    pub(crate) fn is_outdated(&self, shard: ShardId, position: Position) -> bool {
        let recorded = self.lock().shards.get(&shard).copied().unwrap_or_default();
        let event_count = recorded.position.0.abs_diff(position.0);
        let is_old = recorded.measured_at.is_some_and(|at| at.elapsed() >= MAX_MEASUREMENT_AGE);
        let max_events = MAX_UNMEASURED_EVENTS.max(recorded.bytes / GROWTH_DIVISOR / GROWTH_BYTES_PER_EVENT);
        event_count >= max_events || (event_count > 0 && is_old)
    }

    pub(crate) fn set_managed_accounts(&self, count: usize) {
        self.lock().managed_accounts = count as u64;
    }

    /// Runs `write`, which uses the reserve for a snapshot of `shard`.
    pub(crate) fn use_for_snapshot(&self, shard: ShardId, write: impl FnOnce()) {
        self.lock().writing = Some(shard);
        write();
        self.lock().writing = None;
    }

    /// Runs `scan`, which may use the reserve to read the account files.
    pub(crate) fn use_for_account_scan(&self, scan: impl FnOnce()) {
        self.lock().is_scanning_accounts = true;
        scan();
        self.lock().is_scanning_accounts = false;
    }

    pub(super) fn reserved(&self) -> Reserved {
        let sizes = self.lock();
        let largest_bytes = sizes.shards.values().map(|size| size.bytes).max().unwrap_or(0);
        let snapshot_bytes = largest_bytes + largest_bytes / GROWTH_DIVISOR;
        let writing = sizes.writing.and_then(|shard| sizes.shards.get(&shard));
        let scan_bytes = sizes.managed_accounts * SCAN_BYTES_PER_ACCOUNT;
        let scanning_bytes = if sizes.is_scanning_accounts { scan_bytes } else { 0 };
        Reserved {
            // A scan is brief and rare, so it shares the reserve with the snapshots.
            bytes: snapshot_bytes.max(scan_bytes),
            in_use_bytes: writing.map_or(0, |size| size.bytes) + scanning_bytes,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Sizes> {
        // Every change is a single step, so the sizes are consistent even after a panic.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_follows_the_largest_shard() {
        let reserve = MemoryReserve::default();
        reserve.record_shard(ShardId(0), Position(1), 8_000);
        reserve.record_shard(ShardId(1), Position(1), 800);
        reserve.use_for_snapshot(ShardId(1), || {
            assert_eq!(reserve.reserved(), Reserved { bytes: 9_000, in_use_bytes: 800 });
        });
        reserve.record_shard(ShardId(0), Position(2), 80);
        assert_eq!(reserve.reserved(), Reserved { bytes: 900, in_use_bytes: 0 });
        reserve.set_managed_accounts(10);
        assert_eq!(reserve.reserved(), Reserved { bytes: 4_500, in_use_bytes: 0 });
        reserve.use_for_account_scan(|| assert_eq!(reserve.reserved().in_use_bytes, 4_500));
    }

    #[test]
    fn a_shard_is_measured_again_after_many_events() {
        let (reserve, shard) = (MemoryReserve::default(), ShardId(1));
        assert!(reserve.is_outdated(shard, Position(100_000)));
        reserve.record_shard(shard, Position(100_000), 1);
        assert!(!reserve.is_outdated(shard, Position(110_000)));
        assert!(reserve.is_outdated(shard, Position(140_000)));

        reserve.record_shard(shard, Position(100_000), 80_000_000);
        assert!(!reserve.is_outdated(shard, Position(190_000)), "a large shard has more reserve for growth");
        assert!(reserve.is_outdated(shard, Position(200_000)));
    }
}
