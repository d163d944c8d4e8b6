//! Known bugs that the simulation reintroduces to check that it detects them. Other builds do not
//! contain this module.

use std::cell::Cell;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// The log acknowledges a batch before the disk has flushed it.
    AckBeforeFsync,
    /// The log acknowledges requests on receipt, and writes them with the next batch.
    AckAtAccept,
    /// Recovery treats any unreadable record as a torn write at the end of the log, and truncates there.
    TailCutOnAnyError,
    /// A shard restored from a snapshot forgets the message IDs that it needs to detect duplicates.
    DeduplicationNotInSnapshot,
    /// The replay for a resuming client starts one event too late.
    ResumeOffByOne,
    /// Events of the channel shards and of the directory shard are delivered without waiting for each other.
    DeliveryBeforeDirectory,
    /// A query does not wait for the earlier commands of the same client.
    ReadWithoutBarrier,
    /// A shard accepts a user's in-flight proposals after it has removed that user.
    ForgottenRejoins,
    /// An expiring resume window closes a session that has been resumed in the meantime.
    StaleExpiry,
    /// The result of `apply` depends on the replica that applies the entry.
    NodeLocalSetting,
    /// A forward jump of the clock is trusted, so timeouts and retention periods expire early.
    JumpBelieved,
    /// An append that got no response is retried after the appends that were queued behind it.
    RetryOvertakes,
    /// A chat node does not notice that the store has lost acknowledged entries.
    LossUnnoticed,
    /// A client is not notified when the store loses events that the client has already seen.
    LossUnreported,
    /// A worker that lags behind does not receive the entries that it missed.
    LaggingMissesEntries,
    /// A chat node keeps running after the other nodes have dropped it from the room.
    DroppedNodeContinues,
    /// Appends carry no lineage (log generation), and are sent before the chat node has compared the store
    /// with its own state.
    AppendWithoutLineage,
    /// A restarted store keeps its lineage (log generation), although it may have lost entries.
    LineageReused,
    /// A chat node waits for a wake-up hint without a fallback timer, so a lost hint stalls it.
    NoHintTimer,
    /// A wake-up hint lists only the chat node of a user's first session, and omits the nodes of its other
    /// sessions.
    SecondSessionUnhinted,
    /// A Raft vote is granted before it has been persisted.
    VoteForgotten,
    /// A Raft vote is persisted after log entries that should follow it.
    VoteBehindEntries,
    /// A chat node that lost its disk rejoins with its old member ID.
    MemberReused,
    /// A chat node that installs a snapshot resumes counting entries from the wrong index.
    SnapshotMiscounted,
    /// A leader without a quorum prevents the voters that it can reach from electing a new leader.
    LeaderBlocksElection,
    /// Saving a snapshot neither waits for an incoming snapshot nor retains the incoming snapshot's chunks.
    SnapshotsOverlap,
    /// A restarted member votes without first asking its peers which entries it had acknowledged.
    OldDiskVotes,
    /// A restarted member keeps the term stored on its disk, although its peers have a later term.
    OldDiskForgetsTerm,
    /// A new lineage (log generation) is taken from the clock, even if that makes it lower than the previous
    /// lineage.
    LineageFromClock,
    /// Shards raise their feature level before every node supports it.
    LevelTooEarly,
    /// Connected clients are moved to other chat nodes during a surge of new connections.
    CrowdIsMoved,
    /// A resume reads all events instead of only the events that are relevant to the client.
    ReplayReadsAll,
    /// Resume requests are served in arrival order, even if their clients have already disconnected.
    GoneAreServed,
    /// A worker serves all resuming clients in one event loop iteration, ignoring its time budget.
    TurnIsEndless,
    /// Messages are dropped from memory as soon as their segment is written, before a durable snapshot lists
    /// the segment.
    TailDroppedEarly,
    /// A compaction loses the last message of each segment.
    CompactionLosesLast,
    /// An unreadable chunk silently truncates a page of history instead of causing an error.
    ReadErrorEndsPage,
    /// A chat node extends its own outdated catalog, although another node has replaced chunks listed in it.
    StaleCatalogSaved,
    /// Raising `maxAge` makes expired messages visible again.
    ExpiredReturn,
    /// Erasing a user's messages discards the tombstones of earlier erasures.
    ErasureForgotten,
    /// Segments are never rewritten to remove erased or expired messages.
    ErasedTextStays,
    /// A learner is promoted to voter before it has copied the shard's history.
    PromotionBeforeCopy,
    /// A voter drops its history as soon as a replacement is chosen, before the replacement is promoted.
    ReleaseBeforePromotion,
    /// A page of history is silently truncated when no voter responds, instead of causing an error.
    VoterErrorEndsPage,
}

thread_local! {
    static ACTIVE: Cell<Option<Mutation>> = const { Cell::new(None) };
    static READ_COUNT: Cell<u16> = const { Cell::new(0) };
}

/// Sets the bug to inject on the current thread. `None` disables injection.
pub fn activate(mutation: Option<Mutation>) {
    ACTIVE.set(mutation);
    READ_COUNT.set(0);
}

/// Returns the bug that is injected on the current thread, if any.
pub fn active() -> Option<Mutation> {
    ACTIVE.get()
}

pub fn is_active(mutation: Mutation) -> bool {
    ACTIVE.get() == Some(mutation)
}

/// Returns a value that changes with every call, to simulate a setting that differs between replicas.
pub fn local_setting() -> u16 {
    READ_COUNT.set(READ_COUNT.get().wrapping_add(1));
    READ_COUNT.get() % 7
}
