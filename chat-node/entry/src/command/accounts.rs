//! What commands tell a channel shard about accounts, which only the directory has.

use std::{collections::BTreeSet, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{
    command::MemberPrefix,
    ids::{AccountNumber, UserId},
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedAccount {
    pub number: AccountNumber,
    #[serde(deserialize_with = "crate::shared_text::deserialize")]
    pub name: Arc<str>,
}

/// The account of somebody who wants to join a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entrant {
    pub account: AccountNumber,
    /// The rank that the channel's registration or the configuration gives it.
    pub rank: Option<MemberPrefix>,
    /// Exceptions that name it and were made in this period are those of another owner of its name.
    pub inherited: Option<Period>,
}

/// Somebody who is invited to a channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitee {
    /// `nick!user@host`.
    pub prefix: Arc<str>,
    pub account: Option<NamedAccount>,
}

/// A deleted account, of which the channel shards have yet to learn.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedAccount {
    /// Folded.
    pub name: String,
    /// Exceptions with this name that were made in this period are its own.
    pub had_name: Period,
    /// The nicks of its users at the end.
    pub nicks: Vec<String>,
    /// Present if its messages are to be erased: its users, whose messages may not name the account.
    pub erased: Option<BTreeSet<UserId>>,
}

/// Unix milliseconds, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Period {
    pub from_ms: u64,
    pub until_ms: u64,
}

impl Period {
    pub const ALWAYS: Self = Self { from_ms: 0, until_ms: u64::MAX };

    pub fn contains(self, time_ms: u64) -> bool {
        (self.from_ms..=self.until_ms).contains(&time_ms)
    }

    /// The shortest period that contains both.
    pub fn with(self, other: Self) -> Self {
        Self { from_ms: self.from_ms.min(other.from_ms), until_ms: self.until_ms.max(other.until_ms) }
    }
}
