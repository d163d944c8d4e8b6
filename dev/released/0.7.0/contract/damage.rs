//! Damaged history, as a node lists it in its status.

use serde::{Deserialize, Serialize};

use super::deletion::DeletionId;

/// Maximum number of damaged chunks listed in a node's status.
pub const MAX_LISTED_DAMAGED_CHUNKS: usize = 100;

/// A chunk of message history that a node cannot read completely.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DamagedChunk {
    pub shard: u16,
    /// Timestamp of the chunk's oldest message, in Unix milliseconds.
    pub oldest_ms: u64,
    /// Timestamp of the chunk's newest message, in Unix milliseconds.
    pub newest_ms: u64,
    /// The ID with which an administrator gives up the chunk's damaged blocks.
    pub id: DeletionId,
}
