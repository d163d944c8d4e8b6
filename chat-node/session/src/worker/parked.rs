//! Requests about sessions that the worker remembers between two steps.

use chat_state::{command::Command, entry::Origin};

/// A nick request parked until the nick is released.
pub(crate) struct NickRequest {
    pub(crate) origin: Option<Origin>,
    pub(crate) command: Command,
}

/// State of a session until a client attaches it to its connection.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BeforeAttach {
    /// The client may not have received all of the previous resume.
    pub(crate) is_unconfirmed: bool,
    /// The session had no connection.
    pub(crate) is_detached: bool,
}
