//! Mutation tests, which reintroduce known bugs one at a time. Each bug must be caught, which proves that the
//! checkers can fail.

use chat_state::known_bugs::{Mutation, activate};

use crate::{Report, plan::RoomKind, run};

/// Maximum number of seeds to try, per kind of room, before an injected bug counts as undetected.
pub const MAX_SEEDS: usize = 200;

/// A mutation test case: a bug to inject, and the kinds of room in which the simulation must detect it.
#[derive(Clone, Copy, Debug)]
pub struct KnownMutation {
    pub name: &'static str,
    pub mutation: Mutation,
    pub rooms: &'static [RoomKind],
}

const fn known(name: &'static str, mutation: Mutation, rooms: &'static [RoomKind]) -> KnownMutation {
    KnownMutation { name, mutation, rooms }
}

const MAIN_ROOM_KINDS: &[RoomKind] = &[RoomKind::SingleNode, RoomKind::Replicated, RoomKind::Shared];

pub const ALL: &[KnownMutation] = &[
    known("ack before fsync", Mutation::AckBeforeFsync, &[RoomKind::SingleNode, RoomKind::Replicated]),
    known("ack at accept", Mutation::AckAtAccept, &[RoomKind::SingleNode]),
    known("tail cut on any CRC error", Mutation::TailCutOnAnyError, &[RoomKind::SingleNode]),
    known("deduplication table not in the snapshot", Mutation::DeduplicationNotInSnapshot, MAIN_ROOM_KINDS),
    known("resume off by one", Mutation::ResumeOffByOne, MAIN_ROOM_KINDS),
    known("delivery before dir_at", Mutation::DeliveryBeforeDirectory, MAIN_ROOM_KINDS),
    known("a read does not wait for earlier commands", Mutation::ReadWithoutBarrier, MAIN_ROOM_KINDS),
    known("a forgotten user rejoins", Mutation::ForgottenRejoins, &[RoomKind::SingleNode]),
    known("a stale expiry is applied", Mutation::StaleExpiry, MAIN_ROOM_KINDS),
    known("a node-local setting is read in apply", Mutation::NodeLocalSetting, MAIN_ROOM_KINDS),
    known("a clock that jumps is believed", Mutation::JumpBelieved, MAIN_ROOM_KINDS),
    known("a retry overtakes its predecessor", Mutation::RetryOvertakes, &[RoomKind::Shared]),
    known("a node does not notice that the store lost entries", Mutation::LossUnnoticed, &[RoomKind::Lossy]),
    known("clients are not told that the store lost entries", Mutation::LossUnreported, &[RoomKind::Lossy]),
    known("a lagging worker misses entries", Mutation::LaggingMissesEntries, &[RoomKind::Shared]),
    known("a node continues after its removal", Mutation::DroppedNodeContinues, &[RoomKind::Shared]),
    known("a node waits for a hint without a timer", Mutation::NoHintTimer, &[RoomKind::Shared]),
    known("a user's second session gets no hint", Mutation::SecondSessionUnhinted, &[RoomKind::Shared]),
    known("vote not synced", Mutation::VoteForgotten, &[RoomKind::Replicated]),
    known(
        "vote written after the entries that follow it",
        Mutation::VoteBehindEntries,
        &[RoomKind::Replicated],
    ),
    known("member id reused", Mutation::MemberReused, &[RoomKind::Replicated]),
    known("gap at snapshot install", Mutation::SnapshotMiscounted, &[RoomKind::Replicated]),
    known(
        "a feature level rises too early",
        Mutation::LevelTooEarly,
        &[RoomKind::Replicated, RoomKind::Shared],
    ),
    known(
        "a leader without a majority blocks the election",
        Mutation::LeaderBlocksElection,
        &[RoomKind::Replicated],
    ),
    known("a received snapshot and an own one overlap", Mutation::SnapshotsOverlap, &[RoomKind::Replicated]),
    known("a member with an old disk votes", Mutation::OldDiskVotes, &[RoomKind::Replicated]),
    known(
        "a member with an old disk follows a replaced leader",
        Mutation::OldDiskForgetsTerm,
        &[RoomKind::Replicated],
    ),
    known("a lineage follows a clock that is behind", Mutation::LineageFromClock, &[RoomKind::SingleNode]),
    known(
        "messages leave memory before their snapshot is durable",
        Mutation::TailDroppedEarly,
        &[RoomKind::Shared],
    ),
    known("a compaction loses the last message of a segment", Mutation::CompactionLosesLast, MAIN_ROOM_KINDS),
    known("a read error is taken for the end of history", Mutation::ReadErrorEndsPage, MAIN_ROOM_KINDS),
    known(
        "a snapshot lists the segments of an old catalog",
        Mutation::StaleCatalogSaved,
        &[RoomKind::Shared],
    ),
    known("a higher maxAge brings messages back", Mutation::ExpiredReturn, &[RoomKind::SingleNode]),
    known("an erasure forgets the earlier ones", Mutation::ErasureForgotten, &[RoomKind::SingleNode]),
    known(
        "erased text stays in segments",
        Mutation::ErasedTextStays,
        &[RoomKind::Replicated, RoomKind::Shared],
    ),
    known("split: a learner is promoted before its copy", Mutation::PromotionBeforeCopy, &[RoomKind::Split]),
    known(
        "split: a voter drops history before the promotion",
        Mutation::ReleaseBeforePromotion,
        &[RoomKind::Split],
    ),
    known(
        "split: a voter's error is taken for the end of history",
        Mutation::VoterErrorEndsPage,
        &[RoomKind::Split],
    ),
    known("append without lineage", Mutation::AppendWithoutLineage, &[RoomKind::Lossy]),
    known("a restarted store continues with the same lineage", Mutation::LineageReused, &[RoomKind::Lossy]),
];

/// Injected bugs that cause a persistent reconnection storm when many clients reconnect at once.
///
/// [`crate::crowd::check`] must detect each of them.
pub const STORM_MUTATIONS: [(&str, Mutation); 4] = [
    ("connected clients are moved while a crowd connects", Mutation::CrowdIsMoved),
    ("a resume reads everything", Mutation::ReplayReadsAll),
    ("clients that have gone are served", Mutation::GoneAreServed),
    ("a turn serves everybody", Mutation::TurnIsEndless),
];

impl KnownMutation {
    /// Injects the bug and searches for a seed that detects it, once for each affected kind of room.
    ///
    /// Each item is the name of the room kind and the report of the first failing run. The report is `None`
    /// if no run failed.
    pub fn first_failing_runs(&self) -> impl Iterator<Item = (&'static str, Option<Report>)> + '_ {
        self.rooms.iter().map(|room| (room.name(), self.first_failing_run(*room)))
    }

    fn first_failing_run(&self, room: RoomKind) -> Option<Report> {
        (0..)
            .filter(|seed| RoomKind::from_seed(*seed) == room)
            .take(MAX_SEEDS)
            .map(|seed| run_with(self.mutation, seed))
            .find(|report| report.violation.is_some())
    }
}

/// Runs the reconnection storm test with `bug` injected. Returns an error if the test detects the bug.
pub fn check_storm_with_mutation(mutation: Mutation) -> Result<(), String> {
    activate(Some(mutation));
    let checked = crate::crowd::check();
    activate(None);
    checked
}

pub fn run_with(mutation: Mutation, seed: u64) -> Report {
    activate(Some(mutation));
    let report = run(seed, false);
    activate(None);
    report
}
