//! The data that a client has sent before it has a session.

use chat_state::{
    command::SignedIn,
    ids::{Lineage, Position, ShardId},
};

use crate::types::Now;

/// The last position of a stream that the client says it saw.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ResumeCursor {
    pub(crate) shard: ShardId,
    pub(crate) lineage: Lineage,
    pub(crate) position: Position,
}

/// The registration data that the client has sent so far.
#[derive(Clone, Debug)]
pub(crate) struct Registration {
    pub(crate) since_ms: u64,
    /// Somebody has to choose another nick, which takes longer than what a program does alone.
    pub(crate) is_choosing_nick: bool,
    pub(crate) nick: Option<String>,
    pub(crate) username: Option<String>,
    pub(crate) real_name: String,
    /// CAP LS or CAP REQ was received, CAP END was not.
    pub(crate) negotiating: bool,
    pub(crate) resume: Option<Resume>,
    pub(crate) pass: Option<String>,
    pub(crate) away: Option<String>,
    /// The client knows the password for everybody.
    pub(crate) let_in: Option<SignedIn>,
    pub(crate) signed_in: Option<SignedIn>,
}

#[derive(Clone, Debug)]
pub(crate) struct Resume {
    pub(crate) token: String,
    pub(crate) seen: Vec<ResumeCursor>,
}

impl Registration {
    pub(crate) fn new(now: Now) -> Self {
        Self {
            since_ms: now.monotonic_ms,
            is_choosing_nick: false,
            nick: None,
            username: None,
            real_name: String::new(),
            negotiating: false,
            resume: None,
            pass: None,
            away: None,
            let_in: None,
            signed_in: None,
        }
    }
}
