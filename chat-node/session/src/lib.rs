//! The session layer: turns client lines into proposals or direct replies, and log entries into
//! lines for each client.
//!
//! [`Worker`] does everything that one worker thread does between its sockets and the log, without
//! any I/O. The I/O layer feeds it lines, entries and ticks, and collects requests for the log and
//! bytes for the sockets. The worker holds a replica of every shard; applying an entry delivers it.
//!
//! Replies to NAMES, WHOIS or CHATHISTORY come from the worker's own replica. They need no other
//! thread, and they agree with the events that the worker's clients were shown. Senders learn of
//! their own messages as everybody else does, from the log: the echo is the acknowledgement.
//!
//! The alternative to a replica per worker is one owner per shard that sends events to the workers.
//! Each worker would then need a second model of the room, built from events, or a round trip for
//! each read. A replica costs the time of `apply` and the memory of the state once per worker. That
//! is acceptable: workers share the texts of messages, and a chat server spends its time on
//! fan-out, not on `apply`.
//!
//! A node that followed only a part of the room would need such a model. Events contain enough for
//! it.
//!
//! Imports run downwards in this list:
//! - `background_jobs/mod.rs`: proposals that no client asks for.
//! - `commands/mod.rs`: runs a client's lines in order.
//! - `delivery/mod.rs`: turns events into lines.
//! - `registration/mod.rs`, `resume/mod.rs`, `sign_in/mod.rs`: how a connection gets a session, continues
//!   one, and signs in.
//! - `request.rs` and `reply/mod.rs`: who asks, with the label of the replies; numerics, and the wording of
//!   `reply/refusals.rs`.
//! - `worker/mod.rs`: [`Worker`] and the data that it holds.
//! - `connection/mod.rs`, `lines/mod.rs`, `replicas.rs`, `direct_history.rs`, `close.rs`, `limits.rs`:
//!   a connection's state and rate limit, lines with their tags, the room's state, close codes, fixed limits.

mod background_jobs;
mod close;
mod commands;
mod connection;
mod delivery;
mod direct_history;
mod limits;
mod lines;
mod registration;
mod replicas;
mod reply;
mod request;
mod resume;
mod service;
mod sign_in;
mod token;
mod types;
mod worker;

pub use background_jobs::{BackgroundJobs, DeletionRules, ManagedEntries, SettingsRevision};
pub use close::{CloseCode, CloseReason};
pub use resume::consistent_cut::{InconsistentSnapshot, find_consistent_cut};
pub use sign_in::rules::{SignInRules, Statement};
pub use types::{
    ClientInfo, ConnectionId, Counters, DeclaredModes, Framing, Now, Random, SessionConfig, StrictTransport,
};
pub use worker::{
    StopReason, Worker,
    backlog::MemoryPressure,
    history_job::{HistoryJob, ReadHistory, SearchJob, Searched},
    newcomers::Newcomers,
    passwords::{HashedPassword, PasswordJob, derived_salt, password_keys},
    token_job::{Person, TokenJob, VerifiedToken},
};
