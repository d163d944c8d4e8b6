//! State of one connection: its phase, pending commands, and queued input and output.
//!
//! - Its parts: `registration.rs`, `credential_check.rs`, `pending.rs`, `output.rs`, `reading.rs`, `rate_limit.rs`.
//! - `table.rs`: all connections of a worker.

pub(crate) mod credential_check;
pub(crate) mod output;
pub(crate) mod pending;
pub(crate) mod rate_limit;
pub(crate) mod reading;
pub(crate) mod registration;
pub(crate) mod table;

use std::collections::VecDeque;

use chat_protocol::{Capabilities, Capability, capability::CapVersion};
use chat_state::{command::MessageKind, ids::Position};

use crate::{
    commands::{multiline::OpenBatch, search::RunningSearch},
    connection::{
        credential_check::{CredentialCheck, Exchange, Purpose},
        output::Output,
        pending::{Pending, PendingKind, TokenConfirmation},
        rate_limit::{Arrival, TokenBucket},
        reading::Reading,
        registration::{Registration, ResumeCursor},
    },
    lines::{encode::Variant, label::Labels},
    token::Token,
    types::{ClientInfo, Framing, Identity, Now},
    worker::history_job::Found,
};

/// Phase of a connection, from registration to its end.
pub(crate) enum Phase {
    Registering(Registration),
    /// Registration is complete; the directory has yet to open the user.
    Opening {
        registration: Registration,
        request: u64,
        token: Option<Token>,
    },
    /// The client asked to resume; the directory has yet to attach the session.
    Attaching {
        registration: Registration,
        request: u64,
        token: Token,
        seen: Vec<ResumeCursor>,
    },
    /// The session is attached, but this worker has yet to apply what the client saw on other
    /// nodes.
    CatchingUp {
        identity: Identity,
        token: Token,
        seen: Vec<ResumeCursor>,
        since: Now,
        /// Directory position of the attach. An entry that this node proposes after it is ordered
        /// after everything that the client saw.
        attached_at: Position,
        /// The client may not have received everything that the previous resume sent.
        unconfirmed: bool,
    },
    Ready(Identity),
    Closed,
}

pub(crate) struct Connection {
    pub(crate) client_info: ClientInfo,
    pub(crate) phase: Phase,
    /// Capabilities that the client requested; some have no effect without others.
    pub(crate) requested: Capabilities,
    /// Capabilities in effect.
    pub(crate) capabilities: Capabilities,
    pub(crate) cap_version: CapVersion,
    /// How event lines are encoded for this connection.
    pub(crate) variant: Variant,

    pub(crate) output: Output,
    /// In the order of their places.
    pub(crate) readings: Vec<Reading>,
    /// Output that is set aside while a reading gets its reply.
    pub(crate) held_bytes: usize,
    pub(crate) dirty: bool,
    /// The ERROR line was written, which nothing may follow.
    pub(crate) has_ended: bool,

    /// Lines that wait to be run.
    pub(crate) input: VecDeque<Box<[u8]>>,
    /// The client sends no further lines. Those that it has sent may not have been read yet.
    pub(crate) has_hung_up: bool,
    /// Set when the client has left, and its commands are not finished.
    pub(crate) left_because: Option<String>,
    pub(crate) input_bytes: usize,
    /// The I/O layer was told to stop reading.
    pub(crate) paused: bool,
    /// The last line was postponed by the rate limit.
    pub(crate) throttled: bool,
    pub(crate) bucket: TokenBucket,
    pub(crate) arrival: Arrival,

    /// The first nick of an account that the client asked for, and did not get, when it registered.
    pub(crate) refused_nick: Option<Box<str>>,
    /// Boxed, like the next: few connections have one.
    pub(crate) sasl: Option<Box<Exchange>>,
    pub(crate) credential_check: Option<Box<CredentialCheck>>,
    pub(crate) batch: Option<Box<OpenBatch>>,
    pub(crate) search: Option<Box<RunningSearch>>,
    /// The answer of history to the REDACT that runs again next.
    pub(crate) original: Option<Box<Found>>,

    pub(crate) pending: VecDeque<Pending>,
    pub(crate) next_request: u32,
    pub(crate) labels: Labels,

    pub(crate) connected_ms: u64,
    pub(crate) last_heard_ms: u64,
    /// The session was opened here, and the client has written nothing since.
    pub(crate) is_new: bool,
    /// The client closed its connection before it had read everything.
    pub(crate) has_unread: bool,
    /// When the last output was added.
    pub(crate) last_told_ms: u64,
    pub(crate) ping_sent_ms: Option<u64>,
    pub(crate) token_confirmation: Option<TokenConfirmation>,
    /// The session was detached until the client resumed it here, and the client has yet to confirm that it
    /// received everything.
    pub(crate) is_returning: bool,
    /// The client was told to reconnect elsewhere.
    pub(crate) is_drained: bool,
    /// Number of the last broadcast that reached this connection, so that none reaches it twice.
    pub(crate) mark: u64,
}

impl Connection {
    pub(crate) fn new(client_info: ClientInfo, bucket: TokenBucket, now: Now) -> Self {
        let variant = Variant::new(client_info.framing, Capabilities::EMPTY);
        Self {
            client_info,
            phase: Phase::Registering(Registration::new(now)),
            requested: Capabilities::EMPTY,
            capabilities: Capabilities::EMPTY,
            cap_version: CapVersion::V301,
            variant,
            output: Output::EMPTY,
            readings: Vec::new(),
            held_bytes: 0,
            dirty: false,
            has_ended: false,
            input: VecDeque::new(),
            has_hung_up: false,
            left_because: None,
            input_bytes: 0,
            paused: false,
            throttled: false,
            bucket,
            arrival: Arrival::default(),
            refused_nick: None,
            sasl: None,
            credential_check: None,
            batch: None,
            search: None,
            original: None,
            pending: VecDeque::new(),
            next_request: 0,
            labels: Labels::default(),
            connected_ms: now.monotonic_ms,
            last_heard_ms: now.monotonic_ms,
            is_new: false,
            has_unread: false,
            last_told_ms: now.monotonic_ms,
            ping_sent_ms: None,
            token_confirmation: None,
            is_returning: false,
            is_drained: false,
            mark: 0,
        }
    }

    pub(crate) fn framing(&self) -> Framing {
        self.client_info.framing
    }

    pub(crate) fn has(&self, capability: Capability) -> bool {
        self.capabilities.contains(capability)
    }

    /// Whether the client is sent its own messages of this kind.
    pub(crate) fn gets_echo(&self, kind: MessageKind) -> bool {
        self.has(Capability::EchoMessage) || kind == MessageKind::Redact
    }

    /// User and session, once the connection is registered and has caught up.
    pub(crate) fn identity(&self) -> Option<Identity> {
        match self.phase {
            Phase::Ready(identity) => Some(identity),
            _ => None,
        }
    }

    /// User and session, also while the connection catches up.
    pub(crate) fn attached(&self) -> Option<Identity> {
        match &self.phase {
            Phase::Ready(identity) | Phase::CatchingUp { identity, .. } => Some(*identity),
            _ => None,
        }
    }

    /// Whether the client can continue on another node without losing anything.
    pub(crate) fn can_move(&self) -> bool {
        self.has(Capability::Resume) && self.identity().is_some() && self.may_be_sent_away()
    }

    /// Whether the client is still there and has not been sent away. One that has left would not repeat its commands,
    /// and no other node would repeat a playback.
    pub(crate) fn may_be_sent_away(&self) -> bool {
        !self.is_closed() && !self.is_drained && !self.has_hung_up && self.readings.is_empty()
    }

    /// Whether commands of the client wait or are under way. A sign-in is none: it has no effect without the client.
    pub(crate) fn has_commands(&self) -> bool {
        let is_command = |pending: &Pending| {
            !matches!(
                pending.kind,
                PendingKind::Quit | PendingKind::ConfirmToken | PendingKind::RememberDevice(_)
            )
        };
        !self.input.is_empty()
            || !self.readings.is_empty()
            || self.pending.iter().any(is_command)
            || self
                .credential_check
                .as_ref()
                .is_some_and(|check| !matches!(check.purpose, Purpose::SignIn(_) | Purpose::Enter))
    }

    pub(crate) fn is_closed(&self) -> bool {
        matches!(self.phase, Phase::Closed)
    }

    /// Records that the output grew. Returns whether the I/O layer has yet to be told.
    pub(crate) fn mark_dirty(&mut self, now: Now) -> bool {
        self.last_told_ms = now.monotonic_ms;
        !std::mem::replace(&mut self.dirty, true)
    }

    /// Whether the connection has to be closed because more than `limit` bytes wait.
    pub(crate) fn is_too_slow(&self, limit: usize) -> bool {
        self.waiting_output() > limit && !self.is_closed()
    }

    /// Number of bytes that wait for the socket.
    pub(crate) fn waiting_output(&self) -> usize {
        self.output.len() + self.held_bytes
    }
}
