//! The log of a room in PostgreSQL, in a schema of its own.
//!
//! An append is one statement: it locks the shard's row in `shards` and inserts the entry with the next
//! index. The row's lock makes entries visible in the order of their indexes. Every node reads
//! all entries back with one statement for all shards, woken by its own appends and by `NOTIFY`, or
//! at short intervals where a connection pooler lets no notification through.
//!
//! While any transaction of the database stays open, the server keeps all rows that were updated or deleted
//! since, and statements must not have to pass them. In format 1, which earlier programs need, the shard's row
//! counts the entries, and so each append makes the next one slower. In format 2 the last entry tells the next
//! index. The leader changes the format when the feature level allows it, and the others follow.
//!
//! No statement relies on anything that a connection remembers, so that a pooler may send each to
//! another connection. The table `run` is unlogged: PostgreSQL empties it after a crash, on a
//! promoted standby and in a restored backup, which is when the end of the log may have been lost.
//! Appends need its row, and whoever writes a new one begins a new lineage.
//!
//! `endpoint.rs` parses the URL, `connection.rs` decides whether a server can hold a log, and `promise.rs`
//! what it promises. `schema.rs` has the tables, `store.rs` appends, `notifications.rs` wakes and `reader.rs`
//! reads. Long statements are in the folder `sql`.

mod chunks;
mod connection;
mod connections;
mod endpoint;
mod error;
mod format;
mod heartbeat;
mod lineage;
mod notifications;
mod obsolete;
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
