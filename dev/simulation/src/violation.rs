//! Violations that a run can find.

use std::fmt;

/// Checker that found a violation. Each of them checks one guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Checker {
    /// Every acknowledged message is in the log exactly once, also after any crash.
    Acknowledged,
    /// Positions and numbers have no gaps. Replicas and recovered states are equal.
    Replicas,
    /// A subscriber sees every event that it may see, once and in order.
    Subscription,
    /// A session reads its own writes, and never reads an older state than before.
    Reading,
    /// An id is stored at most once, and a repeated one is answered correctly.
    Deduplication,
    /// A nick has one owner. Names, departures and sessions follow their rules.
    Identity,
    /// Everything is answered once the faults have stopped.
    Liveness,
    /// A hint names the node of every reader that its sender knew. No node waits for one longer than promised.
    Hints,
    /// A connected majority writes while the other nodes stay broken.
    Progress,
    /// A term has one leader, which has all committed entries. No other entry is ever applied in
    /// place of a committed one, and a majority has it on their disks. Votes never go back.
    Raft,
    /// The log holds nothing that a program of one of the room's nodes cannot read.
    Versions,
    /// The log opens after every crash, and refuses corrupted data.
    Recovery,
    /// The code under test panicked: one of its own invariants was violated.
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
            Self::Hints => "hints",
            Self::Progress => "progress",
            Self::Raft => "C9 Raft",
            Self::Versions => "versions",
            Self::Recovery => "recovery",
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

/// Returns a violation from the function unless the condition holds.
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
