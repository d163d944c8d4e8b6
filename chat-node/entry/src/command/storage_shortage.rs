//! The storage shortage that a node reports to the other nodes.

use serde::{Deserialize, Serialize};

/// How short of space the disk or store of a node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum StorageShortage {
    /// Most of the space is used.
    Low,
    /// The remaining space is needed for sign-ins, deletions and compaction.
    Full,
}
