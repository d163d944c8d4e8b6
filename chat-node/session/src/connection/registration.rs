//! The data that a client sends during registration, before it has a session.

use chat_state::{
    command::SignedIn,
    ids::{Lineage, Position, ShardId},
};

use crate::types::Now;

/// The last event of one shard that a client reports having received when it resumes its session.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ResumeCursor {
    pub(crate) shard: ShardId,
    pub(crate) lineage: Lineage,
    pub(crate) position: Position,
}

/// The registration data that the client has sent so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Registration {
    pub(crate) since_ms: u64,
    /// Whether the client was asked to pick another nick. This extends the registration timeout, since it may
    /// need user input.
    pub(crate) is_choosing_nick: bool,
    pub(crate) nick: Option<String>,
    pub(crate) username: Option<String>,
    pub(crate) real_name: String,
    /// Whether capability negotiation is in progress: CAP LS or CAP REQ was received, but not CAP END.
    pub(crate) is_negotiating_caps: bool,
    pub(crate) resume: Option<Resume>,
    pub(crate) pass: Option<String>,
    pub(crate) away: Option<String>,
    /// Set if the client sent the shared server password, which admits it as a guest.
    pub(crate) guest_sign_in: Option<SignedIn>,
    pub(crate) signed_in: Option<SignedIn>,
}

#[derive(Clone, Debug)]
pub(crate) struct Resume {
    pub(crate) token: String,
    pub(crate) seen: Vec<ResumeCursor>,
}

impl Registration {
    pub(crate) fn new(now: Now) -> Self {
        Self { since_ms: now.monotonic_ms, ..Self::default() }
    }
}
