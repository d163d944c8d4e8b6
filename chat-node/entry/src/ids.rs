//! Identifiers and counters.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Highest index or position that is accepted from a file, another chat node or a client.
///
/// No real log gets this far, and incrementing from this value cannot overflow in practice.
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
    /// Index of an entry in its shard's log, starting at 1.
    Index
}
number! {
    /// Sequence number of an event in its shard, starting at 1 and without gaps. 0 means "before the first
    /// event".
    Position
}
number! {
    /// ID of a user: the position of the directory shard's event that created the user. IDs are never reused.
    UserId
}
number! {
    /// ID of a client's session: the position of the directory shard's event that opened the session.
    SessionId
}
number! {
    /// ID of an account, independent of its name. Numbers start at 1 and are never reused.
    AccountNumber
}
number! {
    /// ID of one run of a chat node's process: the position of the directory shard's event that registered
    /// it. 0 means "not registered yet".
    Incarnation
}
number! {
    /// Persistent ID of a chat node: a random number that is stored in its data directory.
    MemberId
}

impl AccountNumber {
    /// Lowest feature level at which accounts have numbers, and at which messages and permissions belong to
    /// accounts.
    pub const SINCE: FeatureLevel = FeatureLevel(5);
}

/// The owner of messages and permissions: an account, or a guest user without one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PersonId {
    /// A user that was not signed in at the time. Below feature level [`AccountNumber::SINCE`], every user
    /// counts as a guest.
    Guest(UserId),
    Account(AccountNumber),
}

impl PersonId {
    pub fn new(user: UserId, account: Option<AccountNumber>) -> Self {
        account.map_or(Self::Guest(user), Self::Account)
    }

    pub fn guest(self) -> Option<UserId> {
        match self {
            Self::Guest(user) => Some(user),
            Self::Account(_) => None,
        }
    }
}

/// ID of a shard, which is one log and its state machine. Shard 0 is the directory shard, and the other
/// shards store channels.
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

/// ID of a channel: its shard and the position at which it was created. A channel that is removed and created
/// again gets a new ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ChannelId {
    pub shard: ShardId,
    pub created: Position,
    /// Distinguishes the channels that one settings entry creates, counting from 1. It is 0 for a channel
    /// created by a JOIN.
    pub ordinal: u16,
}

/// Generation number of a shard's log, which changes whenever entries may have been lost.
///
/// For example, a store continues under a new lineage after a restore from backup, or after a failover with
/// data loss.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Lineage(pub u32);

impl Lineage {
    /// Returns a lineage whose number is the given Unix time in seconds.
    ///
    /// Using the time makes it differ from all earlier lineages, including any that the log has lost.
    pub fn beginning_at(now_ms: u64) -> Self {
        Self(u32::try_from(now_ms / 1000).unwrap_or(u32::MAX))
    }

    /// Returns a new lineage based on the current time. The result is greater than `self` even if the clock
    /// is behind.
    pub fn next(self, now_ms: u64) -> Self {
        #[cfg(feature = "mutations")]
        if crate::known_bugs::is_active(crate::known_bugs::Mutation::LineageFromClock) {
            return Self::beginning_at(now_ms);
        }
        Self(self.0.saturating_add(1)).max(Self::beginning_at(now_ms))
    }
}

/// Counts how often a session has been attached to a connection. It starts at 1, and every resume increments
/// it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Generation(pub u32);

/// Version number that determines which commands a shard's log may contain.
///
/// A log entry raises the level once every chat node supports the new level. Each feature declares the level
/// that introduced it; see [`ChannelFlag::min_feature_level`](crate::command::ChannelFlag::min_feature_level)
/// and [`AccountNumber::SINCE`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FeatureLevel(pub u16);

impl FeatureLevel {
    /// The initial feature level of a shard, which every version supports.
    pub const FIRST: Self = Self(0);
    /// The highest level that this build supports.
    pub const SUPPORTED: Self = Self(5);
}

/// Computes the 64-bit FNV-1a hash of `bytes`.
///
/// The hash decides which shard stores a channel or a user's messages, so it is part of the storage format.
fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

/// Returns the shard that stores the channel with the given case-folded name.
pub fn channel_shard(folded_name: &str, shards: u16) -> ShardId {
    shard_for_hash(fnv1a(folded_name.as_bytes()), shards)
}

/// Returns the shard that stores a user's direct messages.
pub fn home_shard(user: UserId, shards: u16) -> ShardId {
    shard_for_hash(fnv1a(&user.0.to_le_bytes()), shards)
}

/// Applies the MurmurHash3 finalizer, which makes every output bit depend on every input bit.
///
/// With FNV-1a alone, the first letters of a name determine the middle bits.
fn finalize_hash(hash: u64) -> u64 {
    let hash = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    let hash = (hash ^ (hash >> 33)).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    hash ^ (hash >> 33)
}

fn shard_for_hash(hash: u64, shards: u16) -> ShardId {
    assert!(shards > 0, "a room has at least one channel shard");
    let slot = finalize_hash(hash) % u64::from(shards);
    ShardId(1 + u16::try_from(slot).expect("a slot is below the number of shards"))
}

/// Whether a position from a given lineage (generation of the log) is still part of the current log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PositionStatus {
    /// The position is part of the current log.
    Current(Position),
    /// The position is in a part of its lineage that was lost. Contains the last position that the lineage
    /// shares with the current log.
    Lost(Position),
    /// The position's entire lineage was lost, including the entry that started it.
    ///
    /// Contains the last position shared with the current log, after which the next known lineage starts.
    Replaced(Position),
    /// The position's lineage is newer than any that this replica knows. The entry that started it has not
    /// arrived yet, or was lost.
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
