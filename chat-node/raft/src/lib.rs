//! A log that the chat nodes of a room replicate with Raft. Each shard is a Raft group, which openraft runs. All
//! groups of a node share one write-ahead log, one timer and one connection to each peer.
//!
//! [`startup`] turns a data directory into a running [`node::Node`], and starts the node's background tasks. The
//! rest of the chat node uses it through two handles:
//!
//! - [`store::RaftStore`] makes Raft look like another shared store, such as Valkey. [`chat_log::shared`] runs
//!   it, so the append pipeline, retries and the delivery to workers use the same code.
//! - [`admin::control::Control`] serves admin requests and the status.
//!
//! Raft never interprets an entry. Its state machine only queues the committed entries for the workers, which
//! apply them and take the snapshots.

pub mod admin;
mod divergence;
mod election;
pub mod membership;
pub mod network;
pub mod node;
pub mod split_history;
pub mod startup;
pub mod storage;
pub mod store;
pub mod types;
