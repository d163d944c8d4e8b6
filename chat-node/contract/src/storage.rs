//! How much of the storage that holds a room's log is in use.

use serde::{Deserialize, Serialize};

/// The usage of the disk or store that holds a node's log, snapshots and history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StorageUsage {
    /// The bytes in use, after compression. On a disk, only the node's own data counts. A store's limit may be shared
    /// with other rooms, whose data then counts too.
    pub used_bytes: u64,
    /// The most that `used_bytes` can reach. On a disk, this is `used_bytes` plus the free space, so it changes when
    /// other processes write to the disk. `None` if a store has no limit, or does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capacity_bytes: Option<u64>,
    /// The part of the capacity that is needed for writing snapshots, and is not available to log entries.
    #[serde(default)]
    pub reserved_bytes: u64,
}

impl StorageUsage {
    pub fn free_bytes(self) -> Option<u64> {
        self.capacity_bytes.map(|capacity| capacity.saturating_sub(self.used_bytes))
    }
}
