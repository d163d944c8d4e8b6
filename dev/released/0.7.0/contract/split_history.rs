//! Reports how much message history a node stores, and estimates the disk space that additional shards need.

use serde::{Deserialize, Serialize};

use super::history_size::round_up;

/// A report of the message history on one node's disk. Used for `splitHistory`, where only the Raft voters of
/// a shard store its full history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoredHistory {
    /// Whether the node stores the full history only for the shards in which it is a Raft voter.
    ///
    /// After `splitHistory` is turned off, this remains `true` until the history of all shards fits on the
    /// node's disk.
    pub is_split: bool,
    /// Free space on the node's disk, in bytes.
    pub free_bytes: u64,
    /// The stored history of each channel shard, ordered by shard number.
    pub shards: Vec<StoredShard>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoredShard {
    pub shard: u16,
    /// Size of the shard's history segments on this node's disk, in bytes.
    pub bytes: u64,
    pub extent: HistoryExtent,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryExtent {
    #[default]
    Whole,
    /// The node must store the shard's full history, and is still copying the missing messages that other
    /// nodes have.
    Copying,
    /// The node stores only recent messages, and reads older messages from the shard's voters.
    Newest,
}

impl StoredHistory {
    pub fn bytes(&self) -> u64 {
        self.shards.iter().map(|shard| shard.bytes).sum()
    }

    /// Rounds all sizes up, so that the reported values do not change constantly.
    pub fn round_sizes(&mut self) {
        self.free_bytes = round_up(self.free_bytes);
        for shard in &mut self.shards {
            shard.bytes = round_up(shard.bytes);
        }
    }

    pub fn shard(&self, shard: u16) -> StoredShard {
        self.shards.iter().copied().find(|found| found.shard == shard).unwrap_or_default()
    }

    pub fn shards_with(&self, extent: HistoryExtent) -> Vec<u16> {
        self.shards.iter().filter(|found| found.extent == extent).map(|found| found.shard).collect()
    }

    /// Returns the number of bytes that the node must copy to store the full history of `shards`. Each item
    /// is a shard number and that shard's full size.
    pub fn bytes_to_copy(&self, shards: impl IntoIterator<Item = (u16, u64)>) -> u64 {
        let missing_bytes = |(shard, whole): (u16, u64)| match self.shard(shard) {
            StoredShard { extent: HistoryExtent::Whole, .. } => 0,
            StoredShard { bytes, .. } => whole.saturating_sub(bytes),
        };
        shards.into_iter().map(missing_bytes).sum()
    }

    /// Returns how many bytes of free disk space the node lacks to store the full history of `shards`, or 0
    /// if it has enough.
    ///
    /// The node needs 25% of the resulting history size as headroom for compactions and the log. Shards that
    /// the node would delete do not count as free space, because they may be deleted only after the copy.
    pub fn missing_disk_bytes(&self, shards: impl IntoIterator<Item = (u16, u64)>) -> u64 {
        match self.bytes_to_copy(shards) {
            0 => 0,
            more => (more + (self.bytes() + more) / 4).saturating_sub(self.free_bytes),
        }
    }
}

/// Formats a list of shard numbers for a message, such as `shard 3` or `shards 3, 5`.
pub fn format_shards(shards: &[u16]) -> String {
    let numbers: Vec<_> = shards.iter().map(u16::to_string).collect();
    format!("shard{} {}", if shards.len() == 1 { "" } else { "s" }, numbers.join(", "))
}
