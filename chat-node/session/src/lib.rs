//! The session layer: turns client lines into proposals or direct replies, and log entries into lines for
//! each client.
//!
//! [`Worker`] contains the logic of one worker thread, from its sockets to the log, and performs no I/O. The
//! I/O layer feeds it lines, entries and ticks, and collects requests for the log and bytes for the sockets.
//! Each worker holds a replica of every shard, and delivers an entry's events as it applies the entry.
//!
//! Replies to NAMES, WHOIS or CHATHISTORY come from the worker's own replica. They need no other thread, and
//! are consistent with the events that the worker's clients have received. A sender receives its own message
//! from the log like any other client, so the echo serves as the acknowledgement.
//!
//! The alternative to a replica per worker is one owner per shard that sends events to the workers. Each
//! worker would then need a second model of the room, built from events, or a round trip for each read. A
//! replica costs the CPU time of `apply` and the memory of the state once per worker. That is acceptable,
//! because workers share message texts, and a chat server spends its time on fan-out rather than on `apply`.
//!
//! A node that followed only part of the room would need that second model. Events contain enough data to
//! build it.
//!
//! # Structure
//!
//! [`Worker`] owns the components, and routes input and committed entries to them. A component keeps its state
//! private. Its methods take whatever else they read or change as parameters: the read-only `RoomView`, the
//! `Clients`, and other components. A command handler gets a `CommandContext`, which reaches only the connection
//! that sent the command. `Clients` is the one part that all components share: the connections, the queue of
//! proposals, and the counters.
//!
//! Dependencies between the modules point one way. `../tests/session/layers.rs` lists their order, and enforces it.

mod audit;
mod background_jobs;
mod clients;
mod close;
mod commands;
mod config;
mod connection;
mod delivery;
mod display_names;
mod files;
mod fixed_limits;
mod history;
mod hooks;
mod lines;
mod log;
mod monitors;
mod nicks;
mod push;
mod rate_limits;
mod registration;
mod relocation;
mod resume;
mod room;
mod service;
mod sign_in;
mod sign_in_rules;
mod token;
mod types;
mod worker;

pub use audit::event::{Actor, AuditAction, AuditEvent};
pub use background_jobs::{BackgroundJobs, DeletionRules, SettingsRevision};
pub use chat_state::command::HookRate;
pub use close::{CloseCode, CloseReason};
pub use commands::file_links::linked_files;
pub use config::{FileHost, SessionConfig};
pub use connection::job_owner::JobOwner;
pub use display_names::DISPLAY_NAME_TAG;
pub use files::{FileCommandError, FileCommandResult};
pub use history::{
    INVITE_TAG,
    jobs::{HistoryJob, HistoryJobResult, SearchJob, SearchJobResult},
    unread_count::UnreadSource,
    unread_job::{UnreadJob, UnreadJobResult},
};
pub use hooks::{
    HookPost, HookResult,
    addressees::{HookAddressees, MENTIONS_TAG},
};
pub use log::{
    consistent_cut::{InconsistentSnapshot, find_consistent_cut},
    reorder_buffer::ReorderBuffer,
};
pub use nicks::derive_nick;
pub use push::{
    feed::{PushBatch, PushCandidate, PushMessage},
    recipients::{PushAddressees, PushRecipient, RecipientPiece, RecipientScan, ScanStage},
};
pub use rate_limits::accept_queue::AcceptQueue;
pub use registration::operator_reserve::OPERATOR_RESERVE_TIMEOUT_MS;
pub use relocation::ShedClients;
pub use room::{
    backpressure::MemoryPressure,
    file_readers::{FileReader, MessageLocation},
    managed_entries::{ManagedEntries, ManagedEntry},
};
pub use sign_in::{
    http::{FileOperation, HttpAuthError, HttpCredentials},
    password_hashing::{HashedPassword, PasswordJob, derive_password_keys, derive_salt},
    pending_accounts::PENDING_ACCOUNT_TIMEOUT_MS,
    token_job::{ProviderUser, TokenJob, VerifiedToken},
};
pub use sign_in_rules::{UserAttribute, compile_sign_in_rules};
pub use token::hash as hash_token;
pub use types::{ClientInfo, ConnectionId, Counters, Framing, Now, Random, StrictTransport};
pub use worker::{StopReason, Worker};
