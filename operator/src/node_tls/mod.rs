//! Certificates for the nodes' control ports and for connections between nodes. Every room has its
//! own certificate authorities (CAs), one for each of the two purposes. Their keys are derived, never stored.
//!
//! All keys are derived from the operator's [`MasterKey`], the room, and the time. The operator can
//! derive the same keys again, so it reads no Secret in the namespaces of its rooms. Time is
//! divided into [`Window`]s: in each window a room has another CA, and the CAs of
//! neighbouring windows are valid at the same time.
//!
//! - `master_key.rs` loads the master key; `keys.rs` derives the others for each `window.rs`.
//! - `certificates.rs` signs; `client.rs` is the operator's end of a connection.

mod certificates;
mod client;
mod keys;
mod master_key;
mod window;

pub use certificates::TlsFiles;
pub use client::connector;
pub use keys::{Authority, MasterKey};
pub use master_key::{MasterKeyError, load_or_create};
pub use window::Window;

/// DNS name in the control port certificate of every chat node. The signing CA, not the name, identifies the
/// node's room.
pub const NODE_DNS_NAME: &str = "chat-node.chatroom.dev";

#[cfg(test)]
pub(crate) mod tests;
