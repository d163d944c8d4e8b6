//! Starts processes on this host for `chatctl`, benchmarks and tests: addresses for them, chat nodes, Valkey, a client
//! of the admin port, and waits that end.
//!
//! `chatctl` ships with this crate, so it returns errors and depends on no store crate and nothing in `dev`.
//!
//! - `process.rs`: children that end with their owner, such as a `node.rs` or `valkey.rs` server.
//! - `address.rs`: their loopback addresses. `admin.rs`: a client of the admin port. `wait.rs`: deadlines.

mod address;
#[cfg(feature = "nodes")]
pub mod admin;
#[cfg(feature = "nodes")]
pub mod node;
pub mod process;
pub mod valkey;
mod wait;

pub use address::reserve;
pub use wait::{Deadline, PATIENCE, wait_until};
