//! Mutation tests: known bugs are reintroduced one by one, and each must be caught. This proves
//! that the checkers can fail.

use chat_state::known_bugs::{Mutation, activate};

use crate::{Report, plan::RoomKind, run};

/// Runs of a kind of room within which each mutation must be caught.
pub const SEEDS: usize = 200;

/// A known bug, and the kinds of room in which it shows. It must be caught in each of them.
#[derive(Clone, Copy, Debug)]
pub struct KnownMutation {
    pub name: &'static str,
    pub mutation: Mutation,
    pub rooms: &'static [RoomKind],
}

const fn known(name: &'static str, mutation: Mutation, rooms: &'static [RoomKind]) -> KnownMutation {
    KnownMutation { name, mutation, rooms }
}

const EVERY: &[RoomKind] = &[RoomKind::SingleNode, RoomKind::Replicated, RoomKind::Shared];

pub const ALL: &[KnownMutation] = &[
    known("ack before fsync", Mutation::AckBeforeFsync, &[RoomKind::SingleNode, RoomKind::Replicated]),
    known("ack at accept", Mutation::AckAtAccept, &[RoomKind::SingleNode]),
    known("tail cut on any CRC error", Mutation::TailCutOnAnyError, &[RoomKind::SingleNode]),
    known("deduplication table not in the snapshot", Mutation::DeduplicationNotInSnapshot, EVERY),
    known("resume off by one", Mutation::ResumeOffByOne, EVERY),
    known("delivery before dir_at", Mutation::DeliveryBeforeDirectory, EVERY),
    known("a read does not wait for earlier commands", Mutation::ReadWithoutBarrier, EVERY),
    known("a forgotten user rejoins", Mutation::ForgottenRejoins, &[RoomKind::SingleNode]),
    known("a stale expiry is applied", Mutation::StaleExpiry, EVERY),
    known("a node-local setting is read in apply", Mutation::NodeLocalSetting, EVERY),
    known("a clock that jumps is believed", Mutation::JumpBelieved, EVERY),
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
    known("a compaction loses the last message of a segment", Mutation::CompactionLosesLast, EVERY),
    known("a read error is taken for the end of history", Mutation::ReadErrorEndsPage, EVERY),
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

/// Bugs that make a crowd that returns a lasting storm. [`crate::crowd::check`] must find them.
pub const STORMS: [(&str, Mutation); 4] = [
    ("connected clients are moved while a crowd connects", Mutation::CrowdIsMoved),
    ("a resume reads everything", Mutation::ReplayReadsAll),
    ("clients that have gone are served", Mutation::GoneAreServed),
    ("a turn serves everybody", Mutation::TurnIsEndless),
];

impl KnownMutation {
    /// For each kind of room in which the bug shows: its name, and the first run that catches the
    /// bug.
    pub fn first_catches(&self) -> impl Iterator<Item = (&'static str, Option<Report>)> + '_ {
        self.rooms.iter().map(|room| (room.name(), self.first_in(*room)))
    }

    fn first_in(&self, room: RoomKind) -> Option<Report> {
        (0..)
            .filter(|seed| RoomKind::of(*seed) == room)
            .take(SEEDS)
            .map(|seed| run_with(self.mutation, seed))
            .find(|report| report.violation.is_some())
    }
}

/// The effect of a bug on the crowd.
pub fn storm_with(mutation: Mutation) -> Result<(), String> {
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
