//! Known bugs that the simulation reintroduces to check that it detects them. Other builds do not
//! contain this module.

use std::cell::Cell;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// The log acknowledges a batch before the disk has flushed it.
    AckBeforeFsync,
    /// The log acknowledges requests on receipt, and writes them with the next batch.
    AckAtAccept,
    /// Recovery treats any unreadable record as the torn end of the log.
    TailCutOnAnyError,
    /// A restored shard does not know the ids of the messages that it has.
    DeduplicationNotInSnapshot,
    /// A replay begins one event too late.
    ResumeOffByOne,
    /// Entries of channel shards do not wait for the directory, nor the directory for them.
    DeliveryBeforeDirectory,
    /// A query does not wait for the earlier commands of the same client.
    ReadWithoutBarrier,
    /// A shard accepts proposals that were in flight when it forgot their user.
    ForgottenRejoins,
    /// The end of a resume window ends a session that was resumed meanwhile.
    StaleExpiry,
    /// The result of `apply` depends on the replica that applies the entry.
    NodeLocalSetting,
    /// Whatever ends after a time ends when a clock has jumped.
    JumpBelieved,
    /// An append without an answer is retried after the ones that were queued behind it.
    RetryOvertakes,
    /// A node does not notice that the store lost entries that it had acknowledged.
    LossUnnoticed,
    /// A client that saw what a store lost is not told about the loss.
    LossUnreported,
    /// A worker that lags behind does not receive the entries that it missed.
    LaggingMissesEntries,
    /// A node continues after the room has ended its incarnation.
    DroppedNodeContinues,
    /// Appends name no lineage, and are sent before the node has compared the store with its own
    /// state.
    AppendWithoutLineage,
    /// The next process of a store continues under the same lineage.
    LineageReused,
    /// A node waits for a hint without a timer.
    NoHintTimer,
    /// A hint names the node of a user's first session only.
    SecondSessionUnhinted,
    /// A vote is given before it is on the disk.
    VoteForgotten,
    /// A vote reaches the disk only after the entries that followed it.
    VoteBehindEntries,
    /// A node that lost its disk returns as the same member.
    MemberReused,
    /// A node that receives a snapshot continues counting from the wrong entry.
    SnapshotMiscounted,
    /// A leader without a majority keeps the voters that it reaches from electing another one.
    LeaderBlocksElection,
    /// Saving a snapshot neither waits for one that is being received, nor keeps its chunks.
    SnapshotsOverlap,
    /// A member votes without asking what it had acknowledged before it started.
    OldDiskVotes,
    /// A member stays in the term of its disk, although the others have a later one.
    OldDiskForgetsTerm,
    /// A lineage is the time of its beginning, even if the one before is later.
    LineageFromClock,
    /// Shards raise their feature level before every node supports it.
    LevelTooEarly,
    /// Connected clients are moved to other nodes while a crowd connects.
    CrowdIsMoved,
    /// A resume reads everything that was said, not what concerns its client.
    ReplayReadsAll,
    /// Sessions are resumed for clients that have hung up, in the order in which they came.
    GoneAreServed,
    /// Everybody who returned is served in the same turn.
    TurnIsEndless,
    /// Messages leave memory when their segment is written, before a durable snapshot lists it.
    TailDroppedEarly,
    /// A compaction loses the last message of each segment.
    CompactionLosesLast,
    /// A chunk that cannot be read ends a page.
    ReadErrorEndsPage,
    /// A node builds on its own last catalog, although another node has replaced chunks of it.
    StaleCatalogSaved,
    /// The time before which messages have expired falls when `maxAge` is raised.
    ExpiredReturn,
    /// An erasure removes the marks of the earlier ones.
    ErasureForgotten,
    /// No segment is rewritten because of an erasure or its age.
    ErasedTextStays,
    /// A learner gets its vote before it has copied the shard's history.
    PromotionBeforeCopy,
    /// A voter drops its history as soon as another member is to take its place.
    ReleaseBeforePromotion,
    /// A page ends where no voter answers.
    VoterErrorEndsPage,
}

thread_local! {
    static ACTIVE: Cell<Option<Mutation>> = const { Cell::new(None) };
    static READ: Cell<u16> = const { Cell::new(0) };
}

/// Activates a mutation, or none, on the current thread.
pub fn activate(mutation: Option<Mutation>) {
    ACTIVE.set(mutation);
    READ.set(0);
}

/// The mutation of the current thread.
pub fn active() -> Option<Mutation> {
    ACTIVE.get()
}

pub fn is_active(mutation: Mutation) -> bool {
    ACTIVE.get() == Some(mutation)
}

/// A value that is not the same for every replica.
pub fn local_setting() -> u16 {
    READ.set(READ.get().wrapping_add(1));
    READ.get() % 7
}
