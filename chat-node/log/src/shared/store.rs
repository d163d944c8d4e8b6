//! The trait that a shared store implements to hold a log. One implementation per kind of store.
//!
//! A new kind of store needs:
//! 1. A crate in `chat-node/stores` that implements [`Store`], [`Reader`] and `ChunkStore`; `postgres` is the shortest
//!    example. `opening.rs` reads URL and certificates, and reloads them.
//! 2. A test server with the traits of `dev/fixtures/src/store_server.rs`. `store_tests::run_all` runs the
//!    tests that every store must pass, and `on_every_store!` in `chat-node/tests/server/store.rs` those of
//!    whole nodes.
//! 3. `LogConfig` in `chat-node/contract/src/config.rs`, ranges in `chat-node/contract/src/ranges.rs`, and an
//!    arm each in `chat-node/src/startup/open.rs` and `chat-node/src/startup/node.rs`.
//! 4. `Store` in `operator/src/api/mode.rs` and `operator/src/validate.rs`, and an example in
//!    `operator/src/generate/examples.rs`; then `cargo xtask generate`.
//! 5. A page in the manual, and a row in `docs/formats.md`.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    sync::Arc,
    time::Duration,
};

use chat_entry::{
    hint::Hint,
    ids::{FeatureLevel, Incarnation, Index, ShardId},
};

use crate::{
    log::{Durability, Reason},
    snapshot::{NewSnapshot, Snapshot, SnapshotError},
};

/// Why a store did not do what was requested.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The store refused; nothing was changed.
    #[error("{1}")]
    Refused(Reason, String),
    /// No answer, or one that leaves the outcome unknown. A retry may help.
    #[error("{0}")]
    Unavailable(String),
    /// The store lacks data that this node knows it held, or is not for this node to use: the node
    /// must end.
    #[error("{0}")]
    Fatal(String),
}

/// An entry as it is in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredEntry {
    pub shard: ShardId,
    pub index: Index,
    /// Time of the append, by the store's clock.
    pub time_ms: u64,
    pub payload: Vec<u8>,
}

/// The entries of one read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    pub entries: Vec<StoredEntry>,
    /// The reader waited for a hint, and none came.
    pub is_by_timer: bool,
}

impl From<Vec<StoredEntry>> for Batch {
    fn from(entries: Vec<StoredEntry>) -> Self {
        Self { entries, is_by_timer: false }
    }
}

/// The range of a shard's entries in the store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Extent {
    /// Oldest entry that is kept; `last + 1` when none is.
    pub first: Index,
    pub last: Index,
    /// Last entry that the newest snapshot covers.
    pub snapshot: Index,
}

/// The store's answer to a heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Heartbeat {
    /// Whether this node runs the background jobs of the room.
    pub leads: bool,
    /// Incarnations that sent a heartbeat recently, this one included.
    pub alive: BTreeSet<Incarnation>,
    /// The store has no space for appends. Snapshots make space, and must be possible all the same.
    pub is_full: bool,
}

pub trait Store: Send + Sync + 'static {
    type Reader: Reader;

    /// Whether the store passes hints on. Otherwise none are computed.
    const HAS_HINTS: bool = false;

    /// The durability of an acknowledged append, as the store is configured now.
    fn durability(&self) -> Durability;

    /// The data that the store's present settings can lose although it was acknowledged, and the setting that
    /// would change it, as a part of a sentence; `None` where nothing is left to improve.
    fn durability_caveat(&self) -> Option<String> {
        None
    }

    /// Allows the stored formats that nodes of this feature level can read.
    fn set_feature_level(&self, _level: FeatureLevel) {}

    /// The extent of each shard, the directory first.
    fn extents(&self) -> impl Future<Output = Result<Vec<Extent>, StoreError>> + Send;

    /// Appends one entry and returns its index.
    fn append(
        &self,
        shard: ShardId,
        payload: Arc<[u8]>,
    ) -> impl Future<Output = Result<Index, StoreError>> + Send {
        self.append_with_hint(shard, payload, Hint::All)
    }

    /// Like [`Self::append`], but of the nodes that wait for hints only these need to wake.
    fn append_with_hint(
        &self,
        shard: ShardId,
        payload: Arc<[u8]>,
        hint: Hint,
    ) -> impl Future<Output = Result<Index, StoreError>> + Send;

    /// Reads all shards from behind these entries on (the directory's first).
    fn reader(&self, after: Vec<Index>) -> Self::Reader;

    /// Entries of a shard behind `after`, in order: as many as there are, up to about `bytes`, but
    /// at least one.
    fn range(
        &self,
        shard: ShardId,
        after: Index,
        bytes: usize,
    ) -> impl Future<Output = Result<Vec<StoredEntry>, StoreError>> + Send;

    /// Stores a snapshot unless there is a newer one, then removes what it makes obsolete. Both
    /// happen in one step, so that a late snapshot changes nothing.
    fn save(&self, snapshot: NewSnapshot) -> impl Future<Output = Result<Snapshot, SnapshotError>> + Send;

    /// Sends a heartbeat of this node; called about every second.
    fn heartbeat(
        &self,
        incarnation: Incarnation,
    ) -> impl Future<Output = Result<Heartbeat, StoreError>> + Send;

    /// The shard without a recent snapshot that keeps the store from compacting its log, if there
    /// is one.
    fn compaction_blocked_by(&self) -> Option<ShardId> {
        None
    }

    /// Size of the log on this node's disk.
    fn bytes(&self) -> u64 {
        0
    }

    /// As in [`LogStatus`](crate::log::LogStatus).
    fn is_short_of_space(&self) -> bool {
        false
    }

    /// Start time of the running disk operation, by this node's monotonic clock; `None` when none
    /// is running.
    fn disk_busy_since_ms(&self) -> Option<u64> {
        None
    }

    /// Announces an orderly shutdown, so that the other nodes need not wait for the failure
    /// detector.
    fn leave(&self, incarnation: Incarnation) -> impl Future<Output = Result<(), StoreError>> + Send;
}

/// A stream of everything that is appended.
pub trait Reader: Send + 'static {
    /// Waits until there are entries, or until the store cannot be reached.
    fn next(&mut self) -> impl Future<Output = Result<Vec<StoredEntry>, StoreError>> + Send;

    /// Waits for a hint for this node, at most for about `timeout`, and returns the entries of all shards, if any. Does
    /// not wait if the last read left entries behind. Called only after a heartbeat at [`Hint::SINCE`] has shown other
    /// nodes.
    fn next_hinted(
        &mut self,
        _node: Incarnation,
        _timeout: Duration,
    ) -> impl Future<Output = Result<Batch, StoreError>> + Send {
        async { self.next().await.map(Batch::from) }
    }
}

/// The newest snapshot of each shard, with its [`chunks_for_start`](crate::snapshot::chunks_for_start).
#[derive(Clone, Debug, Default)]
pub struct Snapshots {
    pub of: BTreeMap<ShardId, (Snapshot, Vec<Vec<u8>>)>,
}

impl Snapshots {
    /// Whether the store still has every entry behind these snapshots. If not, there are newer ones by
    /// now.
    pub fn lead_to(&self, extents: &[Extent]) -> bool {
        (0..).map(ShardId).zip(extents).all(|(shard, extent)| {
            let covered = self.of.get(&shard).map_or(Index(0), |(snapshot, _)| snapshot.meta.index);
            extent.first.0 <= covered.0 + 1
        })
    }
}
