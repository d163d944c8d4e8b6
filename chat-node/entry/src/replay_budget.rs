//! The size of the buffers from which resuming clients get the events that they missed.

use serde::{Deserialize, Serialize};

use crate::ids::FeatureLevel;

/// The number of events that the channel shards of a room share, from feature level [`Self::SINCE`] on. The leader
/// lowers it if its memory is small. All nodes have the same, since evictions are part of the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplayBudget(pub u32);

impl ReplayBudget {
    pub const SINCE: FeatureLevel = FeatureLevel(5);
    /// That of a new room. Nodes of all versions must agree on it.
    pub const FULL: Self = Self(131_072);
}

impl Default for ReplayBudget {
    fn default() -> Self {
        Self::FULL
    }
}
