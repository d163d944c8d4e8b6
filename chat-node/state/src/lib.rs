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
//! - Input: `entry.rs`, `command.rs`, `settings.rs`. Output: `event.rs`, `outcome.rs`. Beside the log: `hint.rs`.
//! - The machines: `directory/mod.rs`, `channels/mod.rs`, and what they share: `common.rs`, `producers.rs`,
//!   `clock.rs`, `deletions.rs`, `names.rs`, `ids.rs`.
//! - Resume: `replay.rs`, `replay_buffer.rs`, `nick_history.rs`.
//! - To save memory: `shared_text.rs`, `small_map.rs`.

pub mod channels;
mod clock;
pub mod command;
mod common;
pub mod deletions;
pub mod directory;
pub mod entry;
pub mod event;
pub mod hint;
pub mod ids;
#[cfg(feature = "mutations")]
pub mod known_bugs;
pub mod leadership;
mod names;
pub mod nick_history;
pub mod outcome;
pub mod producers;
pub mod replay;
pub mod replay_buffer;
pub mod settings;
mod shared_text;
mod small_map;
pub mod snapshot;
