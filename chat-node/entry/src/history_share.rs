//! The share of history that one account or address may fill.

use serde::{Deserialize, Serialize};

/// The percentage of each history limit that one account or address may write per hour. Further messages go
/// to the [burst lane](crate::conversation::Lane::Burst) of their conversation, where they do not displace other
/// users' messages.
///
/// Without a size limit, the percentage also applies to the [`ShardCapacity`], per week.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryShare(pub u8);

impl HistoryShare {
    /// The share with which every shard starts. Replicas must agree on this value, so it must not change
    /// between releases.
    pub const INITIAL: Self = Self(5);
    /// The value that turns the limit off.
    pub const UNLIMITED: Self = Self(100);

    pub fn is_unlimited(self) -> bool {
        self.0 >= Self::UNLIMITED.0
    }

    /// Returns this share of `limit`.
    pub fn of(self, limit: u64) -> u64 {
        limit.saturating_mul(self.0.into()) / 100
    }
}

impl Default for HistoryShare {
    fn default() -> Self {
        Self::INITIAL
    }
}

/// A channel shard's part of the capacity of the room's storage, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardCapacity(pub u64);

/// The capacity with which every shard starts: a quarter of the default volume. Replicas must agree on this value, so it
/// must not change between releases.
impl Default for ShardCapacity {
    fn default() -> Self {
        Self(256 << 20)
    }
}
