//! Invariant violations that a simulation run can detect.

use std::fmt;

/// Identifies the checker that detected a violation. Each checker verifies one of the room's guarantees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Checker {
    /// Checks durability: every acknowledged message must be in the log exactly once, even after a crash.
    Acknowledged,
    /// Checks that all replicas have identical state, including after recovery from a crash. Also checks that
    /// events and messages are numbered without gaps.
    Replicas,
    /// Checks that each client receives every event visible to it, exactly once and in order.
    Subscription,
    /// Checks read-your-writes and monotonic-read consistency for each session.
    Reading,
    /// Checks that each message ID is stored at most once, and that the server responds correctly when a
    /// client resends a message.
    Deduplication,
    /// Checks that each nick has only one owner, and that nick changes, quits and session expiry are handled
    /// correctly.
    Identity,
    /// Checks that every request gets a response once the faults have stopped.
    Liveness,
    /// Checks the history limits: a flood displaces at most its share of other users' messages, and a shard
    /// stays within `maxBytes`.
    Shares,
    /// Checks hints, the notifications that wake chat nodes when the log has new entries.
    ///
    /// A hint must wake every node that the sender knows to have a recipient of the entry. A node with unread
    /// entries must not wait more than 100 ms for a hint.
    Hints,
    /// Checks that writes still commit as long as a majority of nodes can reach each other, even if the
    /// remaining nodes never recover.
    Progress,
    /// Checks Raft's safety properties:
    ///
    /// - Each term has at most one leader, which has all committed entries.
    /// - A committed entry is on the disks of a majority, and no other entry is ever applied in its place.
    /// - A node's vote never reverts to an earlier one.
    Raft,
    /// Checks version compatibility: the log must contain nothing that any node's software version cannot
    /// read.
    Versions,
    /// Checks that the log opens after every crash and rejects corrupted data.
    Recovery,
    /// Checks that a restore from the log archive produces the state that the room had at the target time.
    Archive,
    /// Reports that the code under test panicked, which means that one of its internal invariants was
    /// violated.
    Panic,
}

impl Checker {
    pub fn name(self) -> &'static str {
        match self {
            Self::Acknowledged => "C1 acknowledged",
            Self::Replicas => "C2 replicas",
            Self::Subscription => "C3 subscription",
            Self::Reading => "C4 reading",
            Self::Deduplication => "C5 deduplication",
            Self::Identity => "C6 identity",
            Self::Liveness => "C7 liveness",
            Self::Shares => "shares",
            Self::Hints => "hints",
            Self::Progress => "progress",
            Self::Raft => "C9 Raft",
            Self::Versions => "versions",
            Self::Recovery => "recovery",
            Self::Archive => "archive",
            Self::Panic => "panic",
        }
    }
}

impl fmt::Display for Checker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub checker: Checker,
    pub message: String,
}

impl Violation {
    pub(crate) fn new(checker: Checker, message: impl Into<String>) -> Self {
        Self { checker, message: message.into() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.checker, self.message)
    }
}

/// Returns early with a [`Violation`] of the given checker if the condition is false.
macro_rules! ensure {
    ($holds:expr, $checker:ident, $($message:tt)+) => {
        if !$holds {
            return Err($crate::violation::Violation::new(
                $crate::violation::Checker::$checker,
                format!($($message)+),
            ).into());
        }
    };
}
pub(crate) use ensure;
