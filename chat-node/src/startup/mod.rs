//! The start of a node and its end: opens the log, restores the state, supervises the threads, and drains.

mod consistent_cut;
pub(crate) mod descriptors;
pub(crate) mod drain;
pub(crate) mod node;
pub(crate) mod open;
pub(crate) mod session_config;
pub(crate) mod settings;
pub(crate) mod startup_admin;
pub(crate) mod unsafe_recovery;
