//! The lifecycle of a connection. This module contains all transitions between its phases.
//!
//! ```text
//! Registering ⇄ Opening ─────────────→ Ready
//! Registering ⇄ Attaching → CatchingUp → Ready
//! ```
//!
//! A connection can be closed in any phase. Every other transition panics if the connection is in the wrong phase.

use std::mem;

use chat_state::ids::Position;

use crate::{
    connection::{
        Connection,
        registration::{Registration, ResumeCursor},
    },
    token::Token,
    types::{Identity, Now},
};

/// The stage of a connection's lifecycle, from registration to close.
pub(crate) enum Phase {
    Registering(Registration),
    /// Registration is complete, and the request to open a session is waiting to be committed.
    Opening {
        registration: Registration,
        request: u64,
        token: Option<Token>,
    },
    /// The client has asked to resume a session. The proposal that moves the session to this connection is
    /// waiting to be committed.
    Attaching {
        registration: Registration,
        request: u64,
        token: Token,
        seen: Vec<ResumeCursor>,
    },
    /// The client has resumed its session on this node. The worker has yet to apply some events that the
    /// client already received from other nodes.
    CatchingUp(CatchUp),
    Ready(Identity),
    Closed,
}

/// A committed resume whose missed events have not been replayed yet.
pub(crate) struct CatchUp {
    pub(crate) identity: Identity,
    pub(crate) token: Token,
    pub(crate) seen: Vec<ResumeCursor>,
    pub(crate) since: Now,
    /// Position of the directory shard (which stores sessions) when the session was resumed.
    ///
    /// An entry that this node proposes after this position follows all events that the client has seen.
    /// Once such an entry is applied, the worker has caught up.
    pub(crate) attached_at: Position,
    /// Whether the client never acknowledged its previous resume, and so may have missed some of the
    /// lines replayed then.
    pub(crate) is_previous_resume_unconfirmed: bool,
}

impl Connection {
    pub(crate) fn phase(&self) -> &Phase {
        &self.phase
    }

    /// Records that the client waits for a new session.
    pub(crate) fn start_opening(&mut self, request: u64, token: Option<Token>) {
        let registration = mem::take(self.registration());
        self.phase = Phase::Opening { registration, request, token };
    }

    /// Makes the connection ready, and returns its registration and its resume token.
    pub(crate) fn finish_opening(&mut self, identity: Identity) -> (Registration, Option<Token>) {
        match mem::replace(&mut self.phase, Phase::Ready(identity)) {
            Phase::Opening { registration, token, .. } => (registration, token),
            _ => unreachable!("only a connection that requested a session gets one"),
        }
    }

    /// Records that the client waits for its session to be moved to this connection.
    pub(crate) fn start_attaching(&mut self, request: u64, token: Token, seen: Vec<ResumeCursor>) {
        let registration = mem::take(self.registration());
        self.phase = Phase::Attaching { registration, request, token, seen };
    }

    /// Records that the session was moved to this connection. See [`CatchUp`] for the parameters.
    pub(crate) fn start_catching_up(
        &mut self,
        identity: Identity,
        since: Now,
        attached_at: Position,
        is_previous_resume_unconfirmed: bool,
    ) {
        let Phase::Attaching { token, seen, .. } = &mut self.phase else {
            unreachable!("only a connection that requested a resume catches up")
        };
        let token = token.clone();
        let seen = mem::take(seen);
        self.phase = Phase::CatchingUp(CatchUp {
            identity,
            token,
            seen,
            since,
            attached_at,
            is_previous_resume_unconfirmed,
        });
    }

    /// Makes the connection ready, and returns what the replay of missed events needs.
    pub(crate) fn finish_catching_up(&mut self, identity: Identity) -> CatchUp {
        match mem::replace(&mut self.phase, Phase::Ready(identity)) {
            Phase::CatchingUp(catch_up) => catch_up,
            _ => unreachable!("only a connection that is catching up gets a replay"),
        }
    }

    /// Lets the client continue its registration, after its request to open or resume a session was rejected.
    pub(crate) fn return_to_registration(&mut self) {
        let (Phase::Opening { registration, .. } | Phase::Attaching { registration, .. }) = &mut self.phase
        else {
            unreachable!("only a connection that requested a session is rejected")
        };
        self.phase = Phase::Registering(mem::take(registration));
    }

    pub(crate) fn mark_closed(&mut self) {
        self.phase = Phase::Closed;
    }
}
