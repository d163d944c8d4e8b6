//! The start of a node and its end: opens the log, restores the state, supervises the threads, and drains.
//!
//! `node.rs` has the whole sequence. `open.rs` opens the log, `settings.rs` and `session_config.rs` pass the
//! configuration on, `descriptors.rs` raises the limit of open files, and `drain.rs` is the graceful
//! shutdown.

mod consistent_cut;
pub(crate) mod descriptors;
pub(crate) mod drain;
pub(crate) mod node;
pub(crate) mod open;
pub(crate) mod session_config;
pub(crate) mod settings;
pub(crate) mod startup_admin;
pub(crate) mod unsafe_recovery;
