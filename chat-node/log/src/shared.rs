//! A log in a shared store: many nodes append to it and read it, and no node owns it.
//!
//! [`append_pipeline`] decides what a node appends next, without any I/O: one append in flight per
//! shard; all requests that wait meanwhile go into the next. [`log`] is the node's complete logic:
//! how it handles the store's answers and what it sends to its workers. [`store`] is the trait that
//! a store implements. [`leader_election`] determines which nodes are alive and which one leads.
//! [`log_thread`] runs all of it on a thread and implements [`Log`](crate::log::Log) for the rest
//! of the node. [`reading`] decides when the node reads.
//!
//! A node reads its own entries back from the store like those of all other nodes, so there is only
//! one order and one way to the workers.
//!
//! No entry is ever skipped. If one is missing, or the store no longer has the last entry that this
//! node read, the process ends and starts again from the newest snapshot; its clients resume on
//! other nodes. Recovery within the running process would save about a second, but would be a
//! second way to start.

pub mod append_pipeline;
pub mod failure_detector;
pub mod leader_election;
pub mod log;
pub mod log_thread;
pub mod opening;
pub mod reading;
pub mod store;
pub mod tls_error;

mod inbox;
mod subscribers;
