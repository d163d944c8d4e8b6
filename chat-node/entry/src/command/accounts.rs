//! Account data that commands pass to channel shards, because only the directory shard stores accounts.

use std::{collections::BTreeSet, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{
    command::{AccountId, MemberRank},
    ids::{AccountNumber, ChannelId, UserId},
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedAccount {
    pub number: AccountNumber,
    #[serde(deserialize_with = "crate::shared_text::deserialize")]
    pub name: Arc<str>,
}

/// The account of a user who is joining a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoiningAccount {
    pub account: AccountNumber,
    /// The rank, such as operator, that the account gets on joining. It comes from the channel's registration
    /// or from the configuration.
    pub rank: Option<MemberRank>,
    /// The period in which a different account had this account's name, if any.
    ///
    /// Channel list entries, such as ban exceptions, that were added for the name during this period do not
    /// apply to this account.
    pub previous_owner_period: Option<Period>,
}

/// The account of a user who acts on a channel without being its member. It has both identifiers, because
/// memberships refer to the number, and registrations to the ID.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActingAccount {
    pub number: AccountNumber,
    pub id: AccountId,
}

/// An account, with the data from which a shard determines the account's rank in one channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChannelAccount {
    pub number: AccountNumber,
    pub id: AccountId,
    /// Whether the settings make the account an operator of the channel, by its name or its claims.
    pub is_declared_operator: bool,
}

/// The current sources of a channel member's rights, as the proposing chat node sees them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberSync {
    pub channel: ChannelId,
    pub user: UserId,
    /// The member's `nick!user@host`.
    pub prefix: Arc<str>,
    pub account: Option<ChannelAccount>,
    /// See [`JoiningAccount::previous_owner_period`].
    pub previous_owner_period: Option<Period>,
    pub is_server_operator: bool,
    /// A rank that the member also gets, provided that the account has at least this rank.
    pub requested_rank: Option<MemberRank>,
    /// Name of the server, shown as the source of the resulting MODE or KICK.
    pub by: Arc<str>,
}

/// A user who is being invited to a channel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitee {
    /// The invited user's `nick!user@host`.
    pub prefix: Arc<str>,
    pub account: Option<NamedAccount>,
}

/// A deleted account that the channel shards have yet to clean up after.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedAccount {
    /// The account's case-folded name.
    pub name: String,
    /// The period in which the account owned its name. Channel list entries, such as ban exceptions, that
    /// were added for the name during this period refer to this account.
    pub name_period: Period,
    /// The nicks that the account's users had when it was deleted.
    pub nicks: Vec<String>,
    /// The IDs of the account's users if the account's messages must be erased, or `None` if the messages are
    /// kept.
    ///
    /// The IDs are needed because some messages record only the user who sent them, and not the account.
    pub users_to_erase: Option<BTreeSet<UserId>>,
}

/// A time range in Unix milliseconds, inclusive at both ends.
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

    /// Returns the shortest period that contains both `self` and `other`.
    pub fn union(self, other: Self) -> Self {
        Self { from_ms: self.from_ms.min(other.from_ms), until_ms: self.until_ms.max(other.until_ms) }
    }
}
