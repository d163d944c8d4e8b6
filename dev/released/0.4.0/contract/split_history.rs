//! The part of a room's history that a node stores, and the space that more of it needs.

use serde::{Deserialize, Serialize};

use super::history_size::round_up;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoredHistory {
    /// Whether the node drops the history of shards in which it has no vote. It goes on with that after the option was
    /// turned off, until all history fits on its disk.
    pub is_split: bool,
    /// Free space of its disk.
    pub free_bytes: u64,
    /// The channel shards, in order.
    pub shards: Vec<StoredShard>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoredShard {
    pub shard: u16,
    /// Size of its segments on this disk.
    pub bytes: u64,
    pub extent: HistoryExtent,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryExtent {
    #[default]
    Whole,
    /// The node is to have all of it, and copies the rest as far as another has that.
    Copying,
    /// The node reads older messages from the shard's voters.
    Newest,
}

impl StoredHistory {
    pub fn bytes(&self) -> u64 {
        self.shards.iter().map(|shard| shard.bytes).sum()
    }

    /// Rounds its sizes, which change all the time.
    pub fn round(&mut self) {
        self.free_bytes = round_up(self.free_bytes);
        self.shards.iter_mut().for_each(|shard| shard.bytes = round_up(shard.bytes));
    }

    pub fn shard(&self, shard: u16) -> StoredShard {
        self.shards.iter().copied().find(|found| found.shard == shard).unwrap_or_default()
    }

    pub fn shards_with(&self, extent: HistoryExtent) -> Vec<u16> {
        self.shards.iter().filter(|found| found.extent == extent).map(|found| found.shard).collect()
    }

    /// Bytes that the node has to copy for these shards, each with its whole size.
    pub fn bytes_to_copy(&self, shards: impl IntoIterator<Item = (u16, u64)>) -> u64 {
        let lacking = |(shard, whole): (u16, u64)| match self.shard(shard) {
            StoredShard { extent: HistoryExtent::Whole, .. } => 0,
            StoredShard { bytes, .. } => whole.saturating_sub(bytes),
        };
        shards.into_iter().map(lacking).sum()
    }

    /// Bytes by which the disk is too small for these shards. A quarter of its history must stay free, for compactions
    /// and the log. Space of shards that the node would lose does not count, since it may get free last.
    pub fn shortfall(&self, shards: impl IntoIterator<Item = (u16, u64)>) -> u64 {
        match self.bytes_to_copy(shards) {
            0 => 0,
            more => (more + (self.bytes() + more) / 4).saturating_sub(self.free_bytes),
        }
    }
}

/// `shard 3`, or `shards 3, 5`.
pub fn name_shards(shards: &[u16]) -> String {
    let numbers: Vec<_> = shards.iter().map(u16::to_string).collect();
    format!("shard{} {}", if shards.len() == 1 { "" } else { "s" }, numbers.join(", "))
}
