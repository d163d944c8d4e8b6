//! The parts of commands that control deletions with a grace period.

use serde::{Deserialize, Serialize};

use crate::ids::{ChannelId, FeatureLevel};

/// The lowest feature level at which deletions wait.
pub const SINCE: FeatureLevel = FeatureLevel(5);

/// The period of a shard before its first `SetGracePeriod`. Nodes of all versions must agree on it.
pub const INITIAL_GRACE_PERIOD_MS: u64 = 7 * 86_400_000;

/// The object of a deletion.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Subject {
    /// An account that is locked or replaced, by its folded name.
    Account(String),
    /// A channel that is no longer declared.
    Channel(ChannelId),
    /// The messages beyond history limits that were lowered.
    History,
}

/// An order to delete something that waits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deletion {
    pub subject: Subject,
    /// Start of the grace period. It identifies the deletion.
    pub since_ms: u64,
    /// Whether an administrator has asked for it. If not, it is refused before its deadline.
    pub is_confirmed: bool,
}

/// The grace period of a shard. Only a higher revision replaces it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GracePeriod {
    pub revision: u64,
    pub period_ms: u64,
}

impl Default for GracePeriod {
    fn default() -> Self {
        Self { revision: 0, period_ms: INITIAL_GRACE_PERIOD_MS }
    }
}
