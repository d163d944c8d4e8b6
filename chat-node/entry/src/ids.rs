//! Identifiers and counters.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Highest index or position that is accepted from a file, another node or a client. No log gets this far, and
/// counting on from here cannot overflow.
pub const MAX_COUNTER: u64 = 1 << 62;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// Number of an entry in the log of its shard; the first is 1.
    Index
}
number! {
    /// Number of an event in its shard: 1..n without gaps. 0 means "before the first event".
    Position
}
number! {
    /// A user, identified by the directory position of its opening. Never reused.
    UserId
}
number! {
    /// A client's session with a user, identified by the directory position of its opening.
    SessionId
}
number! {
    /// An account, under whatever name. Accounts are numbered from 1, and no number is used again.
    AccountNumber
}
number! {
    /// One incarnation of a node, identified by the directory position of its registration. 0 means
    /// "not registered yet".
    Incarnation
}
number! {
    /// Identity of a node: a random number, stored in its data directory.
    MemberId
}

impl AccountNumber {
    /// The lowest feature level at which accounts have numbers, and messages and rights belong to them.
    pub const SINCE: FeatureLevel = FeatureLevel(5);
}

/// The owner of messages and rights.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PersonId {
    /// A user that was not signed in at the time, or any user below [`AccountNumber::SINCE`].
    Guest(UserId),
    Account(AccountNumber),
}

impl PersonId {
    pub fn of(user: UserId, account: Option<AccountNumber>) -> Self {
        account.map_or(Self::Guest(user), Self::Account)
    }

    pub fn guest(self) -> Option<UserId> {
        match self {
            Self::Guest(user) => Some(user),
            Self::Account(_) => None,
        }
    }
}

/// A log with its state machine. 0 is the directory; 1..=S hold the channels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ShardId(pub u16);

impl ShardId {
    pub const DIRECTORY: Self = Self(0);

    pub fn is_directory(self) -> bool {
        self == Self::DIRECTORY
    }
}

impl fmt::Display for ShardId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Identity of a channel: its shard and the position of its creation. A channel that ended and was
/// joined again is a different one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ChannelId {
    pub shard: ShardId,
    pub created: Position,
    /// 0 for a channel that a JOIN created. One settings entry may declare several: 1, 2, 3 …
    pub nth: u16,
}

/// One history of a shard's log. A store that was restored from a backup, or promoted with data
/// loss, continues under another lineage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Lineage(pub u32);

impl Lineage {
    /// The lineage that begins at this time: its number is the time in seconds. So it differs from
    /// all earlier ones, even from those that the log has lost.
    pub fn beginning_at(now_ms: u64) -> Self {
        Self(u32::try_from(now_ms / 1000).unwrap_or(u32::MAX))
    }

    /// The lineage that begins at this time after `self`. The clock may be behind.
    pub fn next(self, now_ms: u64) -> Self {
        #[cfg(feature = "mutations")]
        if crate::known_bugs::is_active(crate::known_bugs::Mutation::LineageFromClock) {
            return Self::beginning_at(now_ms);
        }
        Self(self.0.saturating_add(1)).max(Self::beginning_at(now_ms))
    }
}

/// Number of a session's attachment. The first is 1, and every resume raises it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Generation(pub u32);

/// Version of what the entries of a shard may contain. An entry raises it once every node supports
/// the new level. Items that were added with a level name it; see
/// [`ChannelFlag::since`](crate::command::ChannelFlag::since) and
/// [`AccountNumber::SINCE`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FeatureLevel(pub u16);

impl FeatureLevel {
    /// Supported by every version of this program. In force until the first raise.
    pub const FIRST: Self = Self(0);
    /// The highest level that this build supports.
    pub const SUPPORTED: Self = Self(5);
}

/// FNV-1a, 64 bit. Distributes names and ids over the shards, so it is part of the format: it
/// decides where a channel is stored.
fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

/// The shard of a channel, by its folded name.
pub fn channel_shard(folded_name: &str, shards: u16) -> ShardId {
    spread(fnv1a(folded_name.as_bytes()), shards)
}

/// The shard that stores a user's direct messages.
pub fn home_shard(user: UserId, shards: u16) -> ShardId {
    spread(fnv1a(&user.0.to_le_bytes()), shards)
}

/// The finalizer of MurmurHash3, which makes every bit of the result depend on every bit of the
/// hash. With FNV-1a alone, the first letters of a name determine the middle bits.
fn mixed(hash: u64) -> u64 {
    let hash = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    let hash = (hash ^ (hash >> 33)).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    hash ^ (hash >> 33)
}

fn spread(hash: u64, shards: u16) -> ShardId {
    assert!(shards > 0, "a room has at least one channel shard");
    let slot = mixed(hash) % u64::from(shards);
    ShardId(1 + u16::try_from(slot).expect("a slot is below the number of shards"))
}

/// Status, in the current history, of a position that was numbered under some lineage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PositionStatus {
    /// The position belongs to the current history.
    Current(Position),
    /// The lineage continued after this position, the last that both histories share, but that part
    /// was lost.
    Lost(Position),
    /// The lineage was lost together with the entry that began it. It shared the current history up
    /// to this position, after which the next known lineage began in its place.
    Replaced(Position),
    /// The lineage is newer than all that began here. Its beginning has not arrived yet, or was
    /// lost.
    Future,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placement_is_part_of_the_format() {
        assert_eq!(["#lounge", "#rust", "#"].map(|name| channel_shard(name, 4).0), [4, 2, 1]);
        assert_eq!([1, 2, 3, 1000].map(|user| home_shard(UserId(user), 4).0), [3, 3, 3, 2]);
        assert_eq!(fnv1a(b""), 0xcbf2_9ce4_8422_2325);
        assert_eq!(fnv1a(b"a"), 0xaf63_dc4c_8601_ec8c);
    }

    #[test]
    fn names_and_ids_are_spread_over_all_shards() {
        let mut counts = [0; 4];
        for n in 0..1000 {
            counts[usize::from(channel_shard(&format!("#channel{n}"), 4).0) - 1] += 1;
        }
        assert!(counts.iter().all(|count| *count > 150), "{counts:?}");
        let mut counts = [0; 64];
        for n in 0..6400 {
            counts[usize::from(home_shard(UserId(n), 64).0) - 1] += 1;
        }
        assert!(counts.iter().all(|count| *count > 50), "{counts:?}");
    }
}
