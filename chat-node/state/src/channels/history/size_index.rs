//! An index of a shard's unpacked lanes by size. A full shard uses it to find the largest lane.

use std::collections::BTreeSet;

use super::{ConversationKey, Lane};

/// The size in bytes and the key of each lane that has messages.
#[derive(Clone, Debug, Default)]
pub(super) struct SizeIndex {
    all_lanes: BTreeSet<(u64, ConversationKey)>,
    burst_lanes: BTreeSet<(u64, ConversationKey)>,
    flood_lanes: BTreeSet<(u64, ConversationKey)>,
}

impl SizeIndex {
    /// Records that the size of a lane has changed. A size of `None` means that the lane has no messages.
    pub(super) fn update(&mut self, key: ConversationKey, old_bytes: Option<u64>, new_bytes: Option<u64>) {
        if old_bytes == new_bytes {
            return;
        }
        let replace_entry = |lanes: &mut BTreeSet<(u64, ConversationKey)>| {
            if let Some(bytes) = old_bytes {
                lanes.remove(&(bytes, key));
            }
            if let Some(bytes) = new_bytes {
                lanes.insert((bytes, key));
            }
        };
        replace_entry(&mut self.all_lanes);
        if key.lane().is_burst() {
            replace_entry(&mut self.burst_lanes);
        }
        if key.lane() == Lane::Flood {
            replace_entry(&mut self.flood_lanes);
        }
    }

    pub(super) fn largest(&self) -> Option<(u64, ConversationKey)> {
        self.all_lanes.last().copied()
    }

    pub(super) fn largest_burst(&self) -> Option<(u64, ConversationKey)> {
        self.burst_lanes.last().copied()
    }

    pub(super) fn largest_flood(&self) -> Option<(u64, ConversationKey)> {
        self.flood_lanes.last().copied()
    }
}
