//! The log of a room in PostgreSQL, in a schema of its own.
//!
//! An append is one statement: it takes the next index from the shard's row in `shards` and inserts
//! the entry. The row's lock makes entries visible in the order of their indexes. Every node reads
//! all entries back with one statement for all shards, woken by its own appends and by `NOTIFY`, or
//! at short intervals where a connection pooler lets no notification through.
//!
//! No statement relies on anything that a connection remembers, so that a pooler may send each to
//! another connection. The table `run` is unlogged: PostgreSQL empties it after a crash, on a
//! promoted standby and in a restored backup, which is when the end of the log may have been lost.
//! Appends need its row, and whoever writes a new one begins a new lineage.

mod connection;
mod connections;
mod endpoint;
mod error;
mod heartbeat;
mod lineage;
mod promise;
mod reader;
mod schema;
mod snapshots;
mod store;
mod tls;

#[cfg(feature = "test-server")]
pub mod test_server;

pub use connections::{Connections, Options};
#[cfg(debug_assertions)]
pub use endpoint::address_and_password;
pub use store::PostgresStore;
