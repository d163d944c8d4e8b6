//! Identifiers and counters.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::planted_bug;

/// Upper limit for log indexes and event sequence numbers that come from a file, a peer or a client.
///
/// No real log reaches this value, and it leaves enough headroom that incrementing cannot overflow.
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
    /// Unique ID of a user. IDs are never reused.
    ///
    /// The value is the sequence number of the event that created the user.
    UserId
}
number! {
    /// Unique ID of a client's session.
    ///
    /// The value is the sequence number of the event that opened the session.
    SessionId
}
number! {
    /// ID of an account, independent of its name. Numbers start at 1 and are never reused.
    AccountNumber
}
number! {
    /// ID of one run of a chat node's process. A node gets a new ID at every start.
    ///
    /// The value is the sequence number of the event that registered the process, or 0 before registration.
    Incarnation
}
number! {
    /// Persistent ID of a chat node: a random number that is stored in its data directory.
    MemberId
}

impl UserId {
    /// The sender of all webhook messages. No real user has this ID, because events are numbered from 1.
    pub const HOOK: Self = Self(0);
}

/// Identifies who owns a message or a permission: either an account, or a guest (a user who is not signed
/// in).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PersonId {
    /// A user who was not signed in at the time. In logs without `Feature::AccountOwnership`, every user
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

/// ID of a channel: its shard, and the sequence number of the event that created it. A channel that is
/// removed and created again gets a new ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ChannelId {
    pub shard: ShardId,
    pub created: Position,
    /// Distinguishes channels that were created by the same event. This happens when one configuration change
    /// declares several channels, which are numbered from 1.
    ///
    /// It is 0 for a channel created by a JOIN.
    pub ordinal: u16,
}

/// Generation number of a shard's log. It changes whenever entries may have been lost.
///
/// For example, a new lineage starts after a restore from backup, or after a failover with data loss.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Lineage(pub u32);

impl Lineage {
    /// How far a lineage must be ahead of the clock, in seconds, to indicate that a clock jump was corrected.
    const MIN_CLOCK_JUMP_S: u32 = 3_600;
    /// After a corrected clock jump, a new lineage skips `now_s % SKIP_MODULUS` numbers.
    const SKIP_MODULUS: u32 = 4_096;

    /// Creates a lineage (log generation number) from the current time, in Unix seconds.
    ///
    /// A time-based number differs from all earlier lineages, even those that the log no longer records.
    pub fn from_unix_ms(now_ms: u64) -> Self {
        Self(u32::try_from(now_ms / 1000).unwrap_or(u32::MAX))
    }

    /// Returns the next lineage (log generation number), based on the current time. The result is greater
    /// than `self` even if the clock is behind.
    ///
    /// The number is normally the time in seconds, and so differs from the lineages that the log has lost. After a
    /// clock jump was corrected, `self + 1` would repeat a lost lineage. The step then depends on the time instead.
    pub fn next(self, now_ms: u64) -> Self {
        planted_bug!(LineageFromClock => return Self::from_unix_ms(now_ms));
        let now = Self::from_unix_ms(now_ms);
        let is_clock_far_behind = self.0.saturating_sub(now.0) >= Self::MIN_CLOCK_JUMP_S;
        let skipped = if is_clock_far_behind { now.0 % Self::SKIP_MODULUS } else { 0 };
        Self(self.0.saturating_add(skipped + 1)).max(now)
    }
}

/// Number of times that a session has been attached to a connection. Starts at 1, and increases each time the
/// client resumes the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Generation(pub u32);

/// Computes the 64-bit FNV-1a hash of `bytes`.
///
/// The hash decides which shard stores a channel or a user's messages, and snapshots contain it. It is therefore part
/// of the storage format.
pub fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

/// Returns the shard that stores the channel with the given case-folded name.
pub fn channel_shard(folded_name: &str, shards: u16) -> ShardId {
    shard_for_hash(fnv1a(folded_name.as_bytes()), shards)
}

/// Returns the shard that stores the direct messages sent to `user`, out of `shards` channel shards.
pub fn home_shard(user: UserId, shards: u16) -> ShardId {
    shard_for_hash(fnv1a(&user.0.to_le_bytes()), shards)
}

/// Applies the MurmurHash3 finalizer, which makes every output bit depend on every input bit.
///
/// FNV-1a alone mixes poorly: the middle bits of its hash depend mostly on the first letters of a name.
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

/// Whether an event position from an earlier or later generation of the log (a [`Lineage`]) is valid in the
/// current log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PositionStatus {
    /// The position is part of the current log, so no events up to it were lost.
    Current(Position),
    /// The position was lost when the log was rolled back, for example by a restore from backup.
    ///
    /// Contains the last position that the old log has in common with the current log.
    Lost(Position),
    /// The position belongs to a lineage (generation of the log) that was lost entirely.
    ///
    /// Contains the last position that the lost lineage has in common with the current log.
    Replaced(Position),
    /// The position belongs to a newer lineage (generation of the log) than this replica has seen.
    ///
    /// The log entry that starts that lineage has not arrived yet, or was lost.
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
