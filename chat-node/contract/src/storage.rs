//! How much of a node's storage and memory is in use.

use serde::{Deserialize, Serialize};

/// The capacity is divided by this value to get the *headroom*: the space that a full room keeps free for sign-ins,
/// deletions and compaction.
const HEADROOM_DIVISOR: u64 = 16;
const MAX_HEADROOM_BYTES: u64 = 1 << 30;
/// Percentage of the space for messages from which space is low.
const LOW_FROM_PERCENT: u64 = 80;
/// Percentage of the space for messages below which space is no longer low. The gap is wider than the part of the log
/// that a snapshot frees.
const LOW_UNTIL_PERCENT: u64 = 70;

/// How much space is left in a node's storage or memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SpaceLevel {
    /// There is enough space, or the capacity is unknown.
    #[default]
    Enough,
    /// Everything still works, but an administrator should add space.
    Low,
    /// There is no space for more messages.
    Full,
}

/// The usage of a node's storage or memory, as its status reports it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SpaceStatus {
    pub used_bytes: u64,
    /// `None` if there is no limit, or the store does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capacity_bytes: Option<u64>,
    pub level: SpaceLevel,
}

/// The usage of the disk or store that holds a node's log, snapshots and history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StorageUsage {
    /// The bytes in use, after compression. On a disk, only the node's own data counts. A store's limit may be shared
    /// with other rooms, whose data then counts too.
    pub used_bytes: u64,
    /// The most that `used_bytes` can reach. On a disk, this is `used_bytes` plus the free space, so it changes when
    /// other processes write to the disk. `None` if a store has no limit, or does not report it.
    pub capacity_bytes: Option<u64>,
    /// The part of the capacity that is needed for writing snapshots, and is not available to log entries.
    pub reserved_bytes: u64,
}

impl StorageUsage {
    pub fn free_bytes(self) -> Option<u64> {
        self.capacity_bytes.map(|capacity| capacity.saturating_sub(self.used_bytes))
    }

    /// Returns the level that follows the level `before`. Both thresholds have hysteresis.
    pub fn level(self, before: SpaceLevel) -> SpaceLevel {
        let Some(capacity_bytes) = self.capacity_bytes else { return SpaceLevel::Enough };
        let headroom_bytes = (capacity_bytes / HEADROOM_DIVISOR).min(MAX_HEADROOM_BYTES);
        let usable_bytes = capacity_bytes.saturating_sub(self.reserved_bytes + headroom_bytes);
        let hysteresis_bytes = if before == SpaceLevel::Full { headroom_bytes / 2 } else { 0 };
        let low_percent = if before == SpaceLevel::Enough { LOW_FROM_PERCENT } else { LOW_UNTIL_PERCENT };
        if self.used_bytes >= usable_bytes.saturating_sub(hysteresis_bytes) {
            SpaceLevel::Full
        } else if self.used_bytes >= usable_bytes / 100 * low_percent {
            SpaceLevel::Low
        } else {
            SpaceLevel::Enough
        }
    }
}

#[cfg(test)]
mod tests {
    use SpaceLevel::{Enough, Full, Low};

    use super::*;
    use crate::history_size::MIB;

    fn usage(used_mib: u64, capacity_mib: u64, reserved_mib: u64) -> StorageUsage {
        StorageUsage {
            used_bytes: used_mib * MIB,
            capacity_bytes: Some(capacity_mib * MIB),
            reserved_bytes: reserved_mib * MIB,
        }
    }

    #[test]
    fn levels_have_hysteresis() {
        let mut level = Enough;
        for (used_mib, expected) in [
            (740, Enough),
            (745, Low),
            (650, Low),
            (927, Low),
            (928, Full),
            (896, Full),
            (895, Low),
            (645, Enough),
        ] {
            level = usage(used_mib, 1024, 32).level(level);
            assert_eq!(level, expected, "at {used_mib} MiB");
        }
    }

    #[test]
    fn the_thresholds_suit_small_and_large_disks() {
        const TIB_IN_MIB: u64 = 1 << 20;
        assert_eq!([30, 40, 44].map(|used| usage(used, 64, 16).level(Enough)), [Enough, Low, Full]);
        let large = |free_mib| usage(2 * TIB_IN_MIB - free_mib, 2 * TIB_IN_MIB, 32).level(Enough);
        assert_eq!([TIB_IN_MIB, 2_000, 1_000].map(large), [Enough, Low, Full]);
        // Other programs have left 500 MiB of a large disk.
        assert_eq!(usage(100, 600, 32).level(Enough), Enough);
    }

    #[test]
    fn an_unknown_capacity_is_never_short() {
        assert_eq!(StorageUsage { used_bytes: u64::MAX, ..StorageUsage::default() }.level(Full), Enough);
    }
}
