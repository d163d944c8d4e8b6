//! The types of the admin API: the request to bootstrap a room, outcomes and errors.

use chat_entry::ids::MemberId;
use tokio::sync::oneshot;

/// A request to bootstrap the room on this node.
#[derive(Debug)]
pub struct BootstrapRequest {
    /// The member that the request is for.
    pub member: MemberId,
    pub answer: oneshot::Sender<Result<(), String>>,
}

/// An admin request that is or will be carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdminOutcome {
    Accepted,
    /// Repeating the request has no effect.
    AlreadyDone,
}

/// Why an admin request was not carried out.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    #[error("{0}")]
    Refused(String),
    /// No member has this id.
    #[error("{0}")]
    NoSuchMember(String),
    /// The request may succeed later.
    #[error("{0}")]
    Failed(String),
}

/// A member id as the admin API shows it.
pub(crate) fn hex(id: u64) -> String {
    format!("{id:016x}")
}
