//! The contents of log entries, and their encoding.
//!
//! The logs, Raft and the stores depend on this crate instead of `chat-state`, so changing a chat rule does
//! not recompile them. They cannot treat commands as opaque bytes, because an encoded command has no length
//! prefix. They do not interpret commands, though: `log_properties.rs` defines everything that a log may know
//! about a command.
//!
//! - Entries: `entry.rs`, `command/mod.rs`, `log_properties.rs`.
//! - Values in commands: `ids.rs`, `settings.rs`, `access.rs`, `deletions.rs`, `conversation.rs`,
//!   `replay_budget.rs`, `history_share.rs`, `shared_text.rs`.
//! - Exchanged with the log, but not stored in it: `hint.rs`, `leadership.rs`.

pub mod access;
pub mod command;
pub mod conversation;
pub mod deletions;
pub mod entry;
pub mod hint;
pub mod history_share;
pub mod ids;
pub mod known_bugs;
pub mod leadership;
mod log_properties;
pub mod replay_budget;
pub mod settings;
pub mod shared_text;
