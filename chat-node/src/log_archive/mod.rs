//! Log archiving, which continuously copies a room's committed entries to the destination of its backups.
//!
//! - Every node buffers its latest entries ([`feed`]) and serves them over HTTP ([`routes`]).
//! - The `archive` command fetches and stores the entries ([`archiver`]). It is a separate process, so the nodes
//!   never get the destination's credentials.
//! - `protocol.rs` defines the requests between the two.
//!
//! The archive's format is in the crate `chat-backup`.

pub(crate) mod archiver;
pub(crate) mod feed;
mod protocol;
pub(crate) mod routes;
