//! User preferences for blocking senders and muting conversations.

use serde::{Deserialize, Serialize};

use crate::ids::{FeatureLevel, UserId};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Preference {
    /// Blocks direct messages from guests (user mode `R`).
    AccountsOnly,
    /// Allows direct messages from the given guest, even if `AccountsOnly` blocks other guests.
    Accept(UserId),
    /// Blocks direct messages from users that match the given case-folded mask.
    Silence(String),
    /// Turns off client notifications for the conversation with the given case-folded name.
    Mute(String),
}

impl Preference {
    /// The first feature level (log format version) that supports preferences.
    pub const SINCE: FeatureLevel = FeatureLevel(5);

    pub const MAX_ACCEPTED: usize = 100;
    pub const MAX_SILENCED: usize = 100;
    pub const MAX_MUTED: usize = 200;

    /// Returns the maximum number of preferences of this kind per account or guest.
    pub fn max_count(&self) -> usize {
        match self {
            Self::AccountsOnly => 1,
            Self::Accept(_) => Self::MAX_ACCEPTED,
            Self::Silence(_) => Self::MAX_SILENCED,
            Self::Mute(_) => Self::MAX_MUTED,
        }
    }
}
