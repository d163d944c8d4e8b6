//! Describes where a shard's history is stored: a *catalog* lists its *segments*, and each segment lists its *chunks*.
//!
//! Raft needs only these descriptions to transfer snapshots and to split history between nodes. The messages in the
//! chunks are read and written by `chat-history`.
//!
//! - Stored formats: `catalog.rs`, `segment.rs`.
//! - Split history: `replicas.rs`.

mod catalog;
mod replicas;
pub mod segment;

pub use catalog::{Catalog, Cutoff};
pub use replicas::{LocalHistoryPolicy, NoReplicas, Replicas};
