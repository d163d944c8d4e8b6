//! Orders the unpacked lanes of a shard by size, so that a full shard finds the lane to trim.

use std::collections::BTreeSet;

use super::{ConversationKey, Lane};

/// The size in bytes and the key of each lane that has messages.
#[derive(Clone, Debug, Default)]
pub(super) struct SizeIndex {
    all_lanes: BTreeSet<(u64, ConversationKey)>,
    burst_lanes: BTreeSet<(u64, ConversationKey)>,
}

impl SizeIndex {
    /// Records that the size of a lane has changed. A size of `None` means that the lane has no messages.
    pub(super) fn update(&mut self, key: ConversationKey, old_bytes: Option<u64>, new_bytes: Option<u64>) {
        if old_bytes == new_bytes {
            return;
        }
        let burst_lanes = (key.lane() == Lane::Burst).then_some(&mut self.burst_lanes);
        for lanes in [&mut self.all_lanes].into_iter().chain(burst_lanes) {
            if let Some(bytes) = old_bytes {
                lanes.remove(&(bytes, key));
            }
            if let Some(bytes) = new_bytes {
                lanes.insert((bytes, key));
            }
        }
    }

    pub(super) fn largest(&self) -> Option<(u64, ConversationKey)> {
        self.all_lanes.last().copied()
    }

    pub(super) fn largest_burst(&self) -> Option<(u64, ConversationKey)> {
        self.burst_lanes.last().copied()
    }
}
