//! Command parameters for deletions that are delayed by a grace period.

use serde::{Deserialize, Serialize};

use crate::ids::ChannelId;

/// The default grace period for deletions, which applies until a shard's first `SetGracePeriod` command.
///
/// It must never change, because all versions must compute the same state from the log.
pub const INITIAL_GRACE_PERIOD_MS: u64 = 7 * 86_400_000;

/// The data that a deletion removes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DeletionTarget {
    /// An account that was locked, or whose name was given to another account. Holds the case-folded name.
    Account(String),
    /// A channel that was removed from the settings, or that was dropped and has ended.
    Channel(ChannelId),
    /// The messages that exceed the history limits after those limits were lowered.
    History,
}

/// A request to carry out a pending deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deletion {
    pub subject: DeletionTarget,
    /// Start of the grace period in Unix milliseconds. It also identifies the pending deletion.
    pub since_ms: u64,
    /// Whether an administrator has confirmed the deletion. An unconfirmed deletion is rejected until the
    /// grace period has expired.
    pub is_confirmed: bool,
}

/// The delay before a shard carries out a deletion. An update takes effect only if it has a higher
/// `revision`.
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
