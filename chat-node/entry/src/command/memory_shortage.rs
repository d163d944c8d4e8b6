//! The memory shortage that a node reports to the other nodes.

use serde::{Deserialize, Serialize};

/// How short of memory a node is. Every node holds the whole state, so all nodes restrict their clients while
/// one node has a shortage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MemoryShortage {
    /// The node has no memory for more data. Users who have an account can still sign in and read.
    Full,
    /// The node has no memory for more sessions either.
    Critical,
}
