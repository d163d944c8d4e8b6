//! The log as the rest of a node sees it, wherever it is stored.
//!
//! Workers append [`Request`]s and receive [`Delivery`]s, each worker through a [`Subscriber`] of
//! its own. An append has no direct answer. A committed request comes back in an entry, to every
//! subscriber; a refused one comes back to the subscriber that appended it. The log itself resends
//! a request whose outcome is unknown, in order, until it is committed or refused.

use std::{collections::BTreeMap, sync::Arc};

use chat_entry::{
    entry::Entry,
    hint::Hint,
    ids::{FeatureLevel, Incarnation, Index, ShardId},
};
pub use chat_entry::{entry::Request, leadership::Leadership};
pub use contract::status::Durability;
use futures::future::BoxFuture;
use tokio::sync::oneshot;

use crate::snapshot::{NewSnapshot, Snapshot, SnapshotError};
pub use crate::subscriber::{Subscriber, SubscriberId};

pub trait Log: Send + Sync {
    /// The guarantee that a delivered entry has.
    fn durability(&self) -> Durability;

    /// The data that may be lost although it was acknowledged, and the setting that would change it.
    fn durability_caveat(&self) -> Option<String> {
        None
    }

    /// Subscribes to everything that happens from now on and to all entries from the given indexes
    /// on: in order within each shard, without a gap. A shard that `from` does not name starts at
    /// its oldest kept entry.
    fn subscribe(&self, from: BTreeMap<ShardId, Index>) -> Result<Subscriber, SubscribeError>;

    /// Appends requests to one shard, in order. Cheap: only puts them into a queue. `Err` returns
    /// all of them; none of them got into the log.
    fn append(&self, from: SubscriberId, shard: ShardId, requests: Vec<Request>) -> Result<(), AppendError>;

    /// Like [`Self::append`], which wakes all nodes, but wakes only those that `hint_for` names. A log without hints
    /// does not call it.
    fn append_with_hint(
        &self,
        from: SubscriberId,
        shard: ShardId,
        requests: Vec<Request>,
        _hint_for: &dyn Fn(&[Request]) -> Hint,
    ) -> Result<(), AppendError> {
        self.append(from, shard, requests)
    }

    /// The last entry of each shard, the directory's first. Unlike the status, it includes the entries for which this
    /// node got no hint, if the store answers.
    fn ends(&self) -> BoxFuture<'_, Vec<Index>> {
        Box::pin(async { self.status().ends() })
    }

    /// Sets the incarnation with which this node registered; its requests carry it from now on.
    /// Requests appended earlier are refused as [`Reason::NotRegistered`], except the registration
    /// itself.
    fn set_incarnation(&self, incarnation: Incarnation);

    /// Tells the feature level that the directory has reached, and that every node therefore supports.
    fn set_feature_level(&self, _level: FeatureLevel) {}

    /// Stores a snapshot of a shard, then compacts the entries that it covers. The answer comes
    /// when the snapshot is durable. After an error the previous snapshot stays in use.
    fn save_snapshot(&self, snapshot: NewSnapshot) -> oneshot::Receiver<Result<Snapshot, SnapshotError>>;

    fn status(&self) -> LogStatus;

    /// Whether this node leads, and which nodes are alive. Part of the status, but cheap enough to
    /// be asked for often.
    fn leadership(&self) -> Leadership;

    /// Accepts no more requests, finishes the accepted ones, and ends. Waits for the disk or the
    /// store, up to a time limit.
    fn stop(&self);

    /// Whether the snapshots are this node's task at the moment. Any node may save one.
    fn writes_snapshots(&self) -> bool {
        true
    }

    /// Whether a stopping node should first save snapshots of all shards, so that its next start is
    /// fast.
    fn wants_last_snapshots(&self) -> bool {
        true
    }
}

/// Entries that became durable together, in log order; those of one shard are in index order.
pub type CommittedBatch = Arc<[(ShardId, Arc<Entry>)]>;

/// A message from the log to a subscriber.
#[derive(Clone, Debug)]
pub enum Delivery {
    /// These entries have the promised durability: they may be acknowledged.
    Committed(CommittedBatch),
    /// No hint announced the entries of the next delivery: the timer found them.
    FoundByTimer,
    /// The request is not in the log and never will be. Sent only to the subscriber that appended
    /// it.
    Refused { shard: ShardId, request: Request, reason: Reason },
    /// It is unknown whether the request is in the log, and may stay unknown for long. The log
    /// keeps resending it, and it comes back in an entry in the end. Sent once, only to the
    /// subscriber that appended it.
    InDoubt { shard: ShardId, request: Request },
    /// Why the log refuses requests of clients; `None` when it accepts them, as it does until the
    /// first message of this kind.
    ReadOnly(Option<Reason>),
    /// The log is growing because a snapshot of this shard is missing. Sent to every subscriber;
    /// the one that owns the shard's state answers with [`Log::save_snapshot`].
    SnapshotWanted { shard: ShardId },
    /// The log failed and will acknowledge nothing more. The process must end with this reason.
    Fatal(Arc<str>),
}

/// Why a request was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    #[error("the disk is full: free some space, or give the node a larger volume")]
    DiskFull,
    #[error("the store of this room is full: give it more memory, or keep less history")]
    StoreFull,
    #[error("the store of this room cannot write to its disk: see the store's log")]
    StoreBroken,
    #[error(
        "the store of this room refuses writes: it is a replica, too few replicas confirm them, or the node's user has \
         no permission to write"
    )]
    StoreReadOnly,
    #[error("the store of this room cannot be reached")]
    StoreUnreachable,
    #[error("most of the nodes that keep this room's log cannot be reached")]
    NoQuorum,
    #[error("this node is not registered yet")]
    NotRegistered,
    #[error("the request is too large for a log entry")]
    TooLarge,
    #[error("this room has no such shard")]
    NoSuchShard,
    #[error("the node is stopping")]
    Stopping,
}

impl Reason {
    pub fn is_lack_of_space(self) -> bool {
        matches!(self, Self::DiskFull | Self::StoreFull)
    }
}

/// Why an append was refused before it reached the log.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    #[error(
        "too many requests are waiting for the log: it is blocked, or it receives more than it can write"
    )]
    Overloaded(Vec<Request>),
    #[error("the log has stopped")]
    Stopped(Vec<Request>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubscribeError {
    #[error(
        "entries of shard {shard} are only kept from {oldest} on, but {wanted} was requested: start from the snapshot"
    )]
    Compacted { shard: ShardId, wanted: Index, oldest: Index },
    #[error("shard {shard} ends at entry {last}, but {wanted} was requested")]
    BeyondEnd { shard: ShardId, wanted: Index, last: Index },
    #[error("this room has no shard {shard}")]
    NoSuchShard { shard: ShardId },
    #[error("the log has stopped")]
    Stopped,
}

/// State of the log, for the node's status, metrics and the watchdog.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogStatus {
    pub shards: BTreeMap<ShardId, ShardLogStatus>,
    /// Size of the log's files.
    pub bytes: u64,
    /// The shard without a recent snapshot that keeps the oldest file from being removed.
    pub compaction_blocked_by: Option<ShardId>,
    pub read_only: Option<Reason>,
    /// Whether the disk is nearly full, in a log that takes nothing at all once it is full.
    pub is_short_of_space: bool,
    pub leadership: Leadership,
    /// Monotonic time in milliseconds at which the running disk operation started; `None` when none
    /// is running.
    pub disk_busy_since_ms: Option<u64>,
    pub commits: u64,
    /// Committed proposals.
    pub proposals: u64,
    /// Requests in the queue.
    pub waiting: usize,
    pub fatal: Option<Arc<str>>,
}

impl LogStatus {
    pub(crate) fn ends(&self) -> Vec<Index> {
        self.shards.values().map(|shard| shard.last).collect()
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShardLogStatus {
    /// Oldest entry that a subscription can start from; `last + 1` when none is kept.
    pub first: Index,
    /// Newest entry.
    pub last: Index,
    /// Last entry that the newest snapshot covers.
    pub snapshot: Index,
}
