//! History outside memory, on any disk or store that has [`Chunks`](chat_log::chunks::Chunks).
//!
//! A *segment* has a shard's messages of one range of positions, sorted by conversation. It consists of *chunks*, and
//! these of compressed *blocks*. Each snapshot adds a segment with the messages since the last one, and lists all in a
//! *catalog*. *Compaction* merges segments, and leaves out what the state no longer has.
//!
//! - Formats: `block.rs`; catalogs and segments are defined in `chat-catalog`, and `segment.rs` relates them to messages.
//! - Startup: `recovery_point.rs` restores a node's state from its snapshots.
//! - Reading: `store.rs` with its `cache.rs` and `reader.rs`; `verifier.rs` looks for damage. Searching: `search/mod.rs`.
//! - Writing: `snapshots.rs` makes snapshots of `pending.rs` states, and runs each `compaction.rs` that `plan.rs` finds
//!   due; `builder.rs` writes a segment, small ones into `staged.rs`, and `early.rs` the chunks below feature level 5.
//!   `export.rs` copies segments for a backup.
//! - Split history: `remote.rs` reads the segments of other nodes, `copy.rs` copies
//!   them, and `snapshots/split.rs` decides when a node copies or drops some.
//!
//! Nothing here has a thread or a clock: the node and the simulation decide when each step runs.

mod block;
mod builder;
mod cache;
mod compaction;
mod copy;
mod early;
mod export;
mod pending;
mod plan;
mod reader;
mod recovery_point;
mod remote;
mod search;
mod segment;
mod snapshots;
mod staged;
mod store;
mod verifier;

pub use chat_catalog::{Catalog, Cutoff, Duty, NoReplicas, Replicas};
pub use export::export;
pub use pending::PendingSnapshot;
pub use plan::Options;
pub use recovery_point::{RecoverError, RecoveryPoint, RestoredState};
pub use search::SideBySide;
pub use segment::check_catalog_reaches;
pub use snapshots::SnapshotWriter;
pub use store::{HistoryError, MemoryLimits, SegmentStore};
pub use verifier::Verifier;
