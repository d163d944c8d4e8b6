//! Tracks whether the stream has enough free space for appends.
//!
//! Snapshots free space, but first need space for their own upload. The log is therefore reported as full
//! before a storage limit is reached, and appends are rejected slightly later.

use std::{
    collections::BTreeMap,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, AtomicI64, Ordering},
    },
};

use async_nats::jetstream::stream::{Info, StorageType};
use chat_log::log::StorageUsage;
use serde::Deserialize;
use serde_json::json;

use crate::{api::PurgeScope, connection::Connection, error::ApiError, names::Names};

/// Denominator of the free-space thresholds. A threshold of 4 means 4/32 of the storage limit.
const THRESHOLD_DENOMINATOR: i64 = 32;
/// Free space below which the log is reported as full, in 32nds of the storage limit.
const LOW_SPACE_THRESHOLD: i64 = 4;
/// Free space at which a full log is reported as having space again, in 32nds of the storage limit.
///
/// A room that rejects messages rests at 6/32. It must recover there after a compaction has briefly used more.
const RECOVERY_THRESHOLD: i64 = 5;
/// Space that is reserved for snapshots and unavailable to appends, in 32nds of the storage limit.
const SNAPSHOT_RESERVE: i64 = 2;
/// Replaces [`SNAPSHOT_RESERVE`] while the log is reported as full. Expressed in 32nds of the storage limit.
///
/// A full log accepts only essential entries, such as message deletions. Fast writers may already have used
/// all space outside the normal reserve, so the reserve shrinks to make room for these entries.
const SNAPSHOT_RESERVE_WHEN_FULL: i64 = 1;

/// Approximate storage overhead of a message in bytes, in addition to its payload.
const MESSAGE_OVERHEAD_BYTES: usize = 100;

/// Maximum storage overhead of a snapshot upload in bytes, in addition to the state and the history chunks.
const UPLOAD_OVERHEAD_BYTES: usize = 16 << 10;

/// Size in bytes of the probe message that tests whether the servers accept appends again.
const PROBE_BYTES: usize = 64 << 10;

/// Least space that a room leaves unused by messages, in addition to its headroom. Even in a small stream, a compaction
/// needs about 1 MiB until two more snapshots have been taken, and a read-only log takes none.
const MIN_RESERVED_BYTES: i64 = 4 << 20;

/// Returns the part of a storage limit that the room must not fill with messages.
fn reserved_bytes(limit: i64) -> u64 {
    let below_low_space = limit / THRESHOLD_DENOMINATOR * LOW_SPACE_THRESHOLD;
    below_low_space.max(MIN_RESERVED_BYTES.min(limit / 4)).unsigned_abs()
}

pub(crate) struct SpaceTracker {
    /// Estimated number of bytes that can still be appended. Measured at each heartbeat, and reduced for
    /// every entry read since then.
    appendable_bytes: AtomicI64,
    /// Number of free bytes at the last heartbeat, including the space reserved for snapshots.
    free_bytes: AtomicI64,
    /// The usage of the limit with the least free space at the last heartbeat, or the stream's size if there is no limit.
    usage: Mutex<Option<StorageUsage>>,
    is_low: AtomicBool,
    /// Whether the servers have rejected an append for lack of space since the last successful probe write.
    append_was_rejected: AtomicBool,
}

/// Storage usage and limits of a NATS account. A negative limit means unlimited.
///
/// An account has either one overall limit or a limit for each tier. Usage always counts every replica.
#[derive(Deserialize)]
struct AccountInfo {
    #[serde(flatten)]
    all: Usage,
    /// Usage and limits for each replication tier, keyed by names such as `R1` and `R3`.
    #[serde(default)]
    tiers: BTreeMap<String, Usage>,
}

#[derive(Deserialize)]
struct Usage {
    #[serde(default)]
    memory: u64,
    #[serde(default)]
    storage: u64,
    #[serde(default)]
    limits: Limits,
}

#[derive(Default, Deserialize)]
struct Limits {
    #[serde(default)]
    max_memory: i64,
    #[serde(default)]
    max_storage: i64,
}

impl Default for SpaceTracker {
    fn default() -> Self {
        Self {
            appendable_bytes: AtomicI64::new(i64::MAX),
            free_bytes: AtomicI64::new(i64::MAX),
            usage: Mutex::default(),
            is_low: AtomicBool::new(false),
            append_was_rejected: AtomicBool::new(false),
        }
    }
}

impl SpaceTracker {
    /// Returns whether a storage limit was nearly reached at the last heartbeat.
    pub(crate) fn is_low(&self) -> bool {
        self.is_low.load(Ordering::Relaxed)
    }

    /// Returns whether all remaining space is reserved for snapshots, so that appends must be rejected.
    pub(crate) fn is_only_reserve_left(&self) -> bool {
        self.appendable_bytes.load(Ordering::Relaxed) <= 0
    }

    /// Returns whether a snapshot upload of `bytes` bytes fits into the free space.
    ///
    /// Check this before uploading. A failed upload leaves its parts in the stream, where they use up the
    /// space reserved for snapshots.
    pub(crate) fn has_space_for(&self, bytes: usize) -> bool {
        i64::try_from(bytes + UPLOAD_OVERHEAD_BYTES)
            .is_ok_and(|bytes| bytes <= self.free_bytes.load(Ordering::Relaxed))
    }

    pub(crate) fn usage(&self) -> Option<StorageUsage> {
        *self.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Subtracts the size of a new log entry from the estimated space that is left for appends.
    pub(crate) fn subtract_entry_size(&self, payload_bytes: usize) {
        let bytes = i64::try_from(payload_bytes + MESSAGE_OVERHEAD_BYTES).unwrap_or(i64::MAX);
        self.appendable_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Records that the servers rejected an append for lack of space.
    pub(crate) fn record_rejected_append(&self) {
        self.append_was_rejected.store(true, Ordering::Relaxed);
    }

    /// Refreshes the free-space estimates from the server, and returns whether the stream is full or nearly
    /// full.
    pub(crate) async fn refresh_and_check_full(
        &self,
        names: &Names,
        connection: &Connection,
        info: &Info,
    ) -> Result<bool, ApiError> {
        let account: AccountInfo = connection.call_api("INFO", &json!({})).await?;
        let needed = if self.is_low() { RECOVERY_THRESHOLD } else { LOW_SPACE_THRESHOLD };
        // Both 0 and -1 mean unlimited.
        let limits: Vec<_> =
            (account.limits_for_stream(info).chain([(info.state.bytes, info.config.max_bytes)]))
                .filter(|(_, limit)| *limit > 0)
                .collect();
        let usages = limits.iter().map(|(used, limit)| StorageUsage {
            used_bytes: *used,
            capacity_bytes: Some(limit.cast_unsigned()),
            reserved_bytes: reserved_bytes(*limit),
        });
        let unlimited = StorageUsage { used_bytes: info.state.bytes, ..StorageUsage::default() };
        let usage = usages.min_by_key(|usage| usage.free_bytes()).unwrap_or(unlimited);
        *self.usage.lock().unwrap_or_else(PoisonError::into_inner) = Some(usage);
        let free_beyond = |parts: i64| {
            let free = |(used, limit): &(u64, i64)| {
                limit - i64::try_from(*used).unwrap_or(*limit) - limit / THRESHOLD_DENOMINATOR * parts
            };
            limits.iter().map(free).min().unwrap_or(i64::MAX)
        };
        let is_low = free_beyond(needed) < 0;
        self.appendable_bytes.store(
            free_beyond(if is_low { SNAPSHOT_RESERVE_WHEN_FULL } else { SNAPSHOT_RESERVE }),
            Ordering::Relaxed,
        );
        self.free_bytes.store(free_beyond(0), Ordering::Relaxed);
        self.is_low.store(is_low, Ordering::Relaxed);
        if is_low || !self.append_was_rejected.load(Ordering::Relaxed) {
            return Ok(is_low);
        }
        // The servers do not report when they or their disks are full, so test with a write.
        match connection.publish(&names.probe_subject(), vec![0; PROBE_BYTES].into(), None).await {
            Ok(_) => {
                self.append_was_rejected.store(false, Ordering::Relaxed);
                connection.purge(&names.stream, &names.probe_subject(), PurgeScope::All).await?;
                Ok(false)
            }
            Err(error) if error.is_full() => Ok(true),
            Err(error) => Err(error),
        }
    }
}

impl AccountInfo {
    /// Returns the used bytes and the limit in bytes for each account limit that applies to the stream. Both
    /// are scaled to one replica, which is the unit of the stream's own size and of uploads.
    ///
    /// The overall limit covers all replicas together, whereas the limit of a tier is already per replica.
    /// See `jsAccount.wouldExceedLimits` in nats-server's `server/jetstream.go`.
    fn limits_for_stream(&self, info: &Info) -> impl Iterator<Item = (u64, i64)> {
        let replicas = u8::try_from(info.config.num_replicas).unwrap_or(u8::MAX).max(1);
        let used_per_replica_and_limit = |usage: &Usage| match info.config.storage {
            StorageType::File => (usage.storage / u64::from(replicas), usage.limits.max_storage),
            StorageType::Memory => (usage.memory / u64::from(replicas), usage.limits.max_memory),
        };
        let (used, limit) = used_per_replica_and_limit(&self.all);
        let overall = (used, limit / i64::from(replicas));
        let tier = self.tiers.get(&format!("R{replicas}")).map(used_per_replica_and_limit);
        [Some(overall), tier].into_iter().flatten()
    }
}
