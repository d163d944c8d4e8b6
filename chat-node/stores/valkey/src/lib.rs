//! The log of a room in Valkey or Redis (7 or newer), with one stream per shard.
//!
//! Lua scripts on the server assign dense indexes and the server's time to entries, refuse appends
//! of another lineage, and activate a snapshot and trim the stream in one step. [`ValkeyStore`]
//! implements [`Store`](chat_log::shared::store::Store), which `chat-log` runs on a thread.
//!
//! `url.rs`, `primary.rs` and `sentinel.rs` find the server, `transport.rs` connects to it, `server.rs` decides
//! whether it can hold a log, and `durability.rs` and `replication.rs` what it promises. `store.rs` appends and `reader.rs` reads, with
//! `keys.rs`, `hints.rs` and the Lua `scripts.rs`.

mod chunks;
mod connections;
mod credentials;
mod durability;
mod error;
mod hints;
mod identity;
mod keys;
mod primary;
mod reader;
mod replication;
mod scripts;
mod sentinel;
mod server;
mod snapshots;
mod store;
mod transport;
mod url;

#[cfg(feature = "test-server")]
pub mod test_server;

pub use connections::{Connections, Options};
#[cfg(debug_assertions)]
pub use credentials::address_and_password;
pub use store::ValkeyStore;
