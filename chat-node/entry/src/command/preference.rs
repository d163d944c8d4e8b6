//! A person's choices of whom and what to hear of.

use serde::{Deserialize, Serialize};

use crate::ids::{FeatureLevel, UserId};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Preference {
    /// The user mode `R`: guests may not write to the person.
    AccountsOnly,
    /// This guest may nevertheless.
    Accept(UserId),
    /// Nobody may whom this folded mask names.
    Silence(String),
    /// The person's clients do not call attention to the conversation with this folded name.
    Mute(String),
}

impl Preference {
    /// The lowest feature level at which the log and the state may contain one.
    pub const SINCE: FeatureLevel = FeatureLevel(5);

    pub const MAX_ACCEPTED: usize = 100;
    pub const MAX_SILENCED: usize = 100;
    pub const MAX_MUTED: usize = 200;

    /// Maximum number of this kind that a person has.
    pub fn most(&self) -> usize {
        match self {
            Self::AccountsOnly => 1,
            Self::Accept(_) => Self::MAX_ACCEPTED,
            Self::Silence(_) => Self::MAX_SILENCED,
            Self::Mute(_) => Self::MAX_MUTED,
        }
    }
}
