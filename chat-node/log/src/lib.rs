//! The log of a chat service: the [`log::Log`] trait and its implementations.
//!
//! From the bottom up: a [`disk`], real or simulated; on it the write-ahead log ([`wal`]), the
//! snapshots ([`snapshot`]) and the [`identity`] of a data directory; on these the synchronous log
//! of a single node ([`local`]), the [`committer`] that stamps and sorts requests, and the
//! [`log_thread`] that runs it on a thread. [`shared`] is the log that many nodes share. The rest
//! of a node sees only the trait. [`restore`] begins a log of any kind with a backup, and
//! [`chunks`] reads and writes the history next to the snapshots.

pub mod backoff;
pub mod chunks;
pub mod clock;
pub mod committer;
// Not a Cargo feature that only tests enable: Cargo would then build all crates of the node twice.
#[cfg(any(test, debug_assertions))]
pub mod conformance_tests;
pub mod data_files;
pub mod disk;
pub mod identity;
pub mod local;
pub mod log;
pub mod log_thread;
pub mod producer_sequence;
pub mod restore;
pub mod shared;
pub mod snapshot;
pub mod subscriber;
pub mod wal;
