//! State machines of a chat service. They are pure, without I/O, clock or randomness: everything
//! that `apply` reads is in the log.
//!
//! A room has one [`directory::Directory`] (shard 0: users, sessions, nodes) and S
//! [`channels::ChannelShard`]s (shards 1..=S: channels, messages, history). Each applies the
//! [`entry::Entry`]s of its own log in order and reports the outcome of every proposal. Equal
//! states have equal bytes ([`snapshot`]). [`replay::replay`] finds the events that a client
//! missed.
//!
//! States contain ordered maps only: the order of a hash map, and with it the bytes, could differ
//! between nodes.
//!
//! - Input: the modules that are re-exported from `chat-entry`. Output: `event.rs`, `outcome.rs`.
//! - The machines: `directory/mod.rs`, `channels/mod.rs`, and what they share: `common.rs`, `producers.rs`,
//!   `clock.rs`, `deletions.rs`, `names.rs`.
//! - Resume: `replay.rs`, `replay_buffer.rs`, `nick_history.rs`.
//! - To save memory: `small_map.rs`.

pub mod channels;
mod clock;
mod common;
pub mod deletions;
pub mod directory;
pub mod event;
mod names;
pub mod nick_history;
pub mod outcome;
pub mod producers;
pub mod replay;
pub mod replay_buffer;
mod small_map;
pub mod snapshot;

#[cfg(feature = "mutations")]
pub use chat_entry::known_bugs;
use chat_entry::shared_text;
pub use chat_entry::{command, entry, hint, ids, leadership, settings};
