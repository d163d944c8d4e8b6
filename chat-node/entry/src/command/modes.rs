//! Ranks of members, and changes of a channel's modes.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use crate::ids::{FeatureLevel, UserId};

/// Rank of a member. The order is by power, and not that of the variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MemberPrefix {
    /// `+v`
    Voice,
    /// `@o`
    Operator,
    /// `%h`
    HalfOperator,
    /// `&a`
    Admin,
    /// `~q`
    Founder,
}

impl MemberPrefix {
    /// Highest first.
    pub const ALL: [Self; 5] = [Self::Founder, Self::Admin, Self::Operator, Self::HalfOperator, Self::Voice];

    /// The lowest feature level at which the log and the state may contain the rank.
    pub fn since(self) -> FeatureLevel {
        match self {
            Self::Voice | Self::Operator => FeatureLevel::FIRST,
            Self::HalfOperator | Self::Admin | Self::Founder => FeatureLevel(3),
        }
    }

    /// The lowest rank that may give this one to others, and take it away.
    pub fn given_by(self) -> Self {
        match self {
            Self::Voice => Self::HalfOperator,
            Self::HalfOperator | Self::Operator => Self::Operator,
            Self::Admin | Self::Founder => Self::Founder,
        }
    }

    /// Whether somebody of this rank may remove a member of the other rank, and take away its rank.
    pub fn can_remove(self, other: Option<Self>) -> bool {
        let is_equal_enough = |other| if self == Self::HalfOperator { self > other } else { self >= other };
        self >= Self::HalfOperator && other.is_none_or(is_equal_enough)
    }
}

impl Ord for MemberPrefix {
    fn cmp(&self, other: &Self) -> Ordering {
        let place = |rank| Self::ALL.iter().position(|each| *each == rank);
        place(*other).cmp(&place(*self))
    }
}

impl PartialOrd for MemberPrefix {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// One change to a channel's modes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ModeChange {
    Flag {
        flag: ChannelFlag,
        set: bool,
    },
    /// `k`
    Key {
        key: Option<String>,
    },
    /// `l`
    Limit {
        limit: Option<u32>,
    },
    List {
        list: ListKind,
        mask: String,
        set: bool,
    },
    Member {
        prefix: MemberPrefix,
        user: UserId,
        nick: String,
        set: bool,
    },
    /// `f`
    Flood {
        limit: Option<FloodLimit>,
    },
}

/// How fast members without a rank may write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FloodLimit {
    pub messages: u16,
    pub seconds: u16,
}

impl FloodLimit {
    /// The lowest feature level at which the log and the state may contain it.
    pub const SINCE: FeatureLevel = FeatureLevel(3);
}

impl std::fmt::Display for FloodLimit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.messages, self.seconds)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ChannelFlag {
    /// `i`
    InviteOnly,
    /// `m`
    Moderated,
    /// `n`
    NoExternal,
    /// `s`
    Secret,
    /// `t`
    OpTopic,
    /// `C`
    NoCtcp,
    /// `R`
    AccountsOnly,
    /// `M`
    OnlyAccountsSpeak,
}

impl ChannelFlag {
    /// The lowest feature level at which the log may contain this flag.
    pub const fn since(self) -> FeatureLevel {
        match self {
            Self::InviteOnly | Self::Moderated | Self::NoExternal | Self::Secret | Self::OpTopic => {
                FeatureLevel::FIRST
            }
            Self::NoCtcp => FeatureLevel(2),
            Self::AccountsOnly => FeatureLevel(3),
            Self::OnlyAccountsSpeak => FeatureLevel(5),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ListKind {
    /// `b`
    Ban,
    /// `e`
    Exception,
    /// `I`
    Invitation,
}
