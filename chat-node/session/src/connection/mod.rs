//! The state of one connection: its phase, pending commands, and queued input and output.
//!
//! - Parts of a connection: `registration.rs`, `credential_check.rs`, `pending_commands.rs`, `output.rs`,
//!   `history_read.rs`, `rate_limit.rs`.
//! - `table.rs`: all connections of a worker.

pub(crate) mod credential_check;
pub(crate) mod history_read;
pub(crate) mod output;
pub(crate) mod pending_commands;
pub(crate) mod rate_limit;
pub(crate) mod registration;
pub(crate) mod table;

use std::{collections::VecDeque, net::IpAddr, sync::Arc};

use chat_protocol::{Capabilities, Capability, capability::CapVersion};
use chat_state::{command::MessageKind, ids::Position};

use crate::{
    commands::{multiline::OpenBatch, search::RunningSearch},
    connection::{
        credential_check::{CheckPurpose, CredentialCheck, SaslExchange},
        history_read::PendingHistoryRead,
        output::Output,
        pending_commands::{Pending, PendingKind, TokenConfirmation},
        rate_limit::{JoinBurst, TokenBucket},
        registration::{Registration, ResumeCursor},
    },
    lines::{encode::LineFormat, labeled_response::LabeledResponses},
    token::Token,
    types::{ClientInfo, Framing, Identity, Now},
    worker::{history_job::QueryResult, job_owner::JobOwner},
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
    CatchingUp {
        identity: Identity,
        token: Token,
        seen: Vec<ResumeCursor>,
        since: Now,
        /// Position of the directory shard (which stores sessions) when the session was resumed.
        ///
        /// An entry that this node proposes after this position follows all events that the client has seen.
        /// Once such an entry is applied, the worker has caught up.
        attached_at: Position,
        /// Whether the client never acknowledged its previous resume, and so may have missed some of the
        /// lines replayed then.
        is_previous_resume_unconfirmed: bool,
    },
    Ready(Identity),
    Closed,
}

pub(crate) struct Connection {
    pub(crate) client_info: ClientInfo,
    /// See [`ClientInfo::limited_address`].
    pub(crate) limited_address: Option<IpAddr>,
    /// Whether the connection uses a slot that is reserved for server operators.
    pub(crate) is_in_operator_reserve: bool,
    /// Dropped with the connection, which tells other threads that its jobs are no longer needed.
    liveness: Arc<()>,
    pub(crate) phase: Phase,
    /// The capabilities that the client requested. Some take effect only in combination with other
    /// capabilities.
    pub(crate) requested: Capabilities,
    /// The capabilities that are in effect.
    pub(crate) capabilities: Capabilities,
    pub(crate) cap_version: CapVersion,
    /// The format in which IRC lines are encoded for this connection, which depends on its framing and
    /// capabilities.
    pub(crate) line_format: LineFormat,

    pub(crate) output: Output,
    /// Replies that are waiting for history to be read from storage, ordered by their offset in `output`.
    pub(crate) history_reads: Vec<PendingHistoryRead>,
    /// Number of unsent bytes that are temporarily split off from `output`, so that a history reply can be
    /// inserted before them.
    pub(crate) held_bytes: usize,
    pub(crate) dirty: bool,
    /// Whether the final ERROR line was written. No output may follow it.
    pub(crate) is_output_closed: bool,

    /// Received lines that have not been processed yet.
    pub(crate) input: VecDeque<Box<[u8]>>,
    /// Whether the client has closed its sending side. Lines that it sent earlier may still be unread.
    pub(crate) has_hung_up: bool,
    /// The quit message, if the client has disconnected while its commands are still running.
    pub(crate) disconnect_reason: Option<String>,
    pub(crate) input_bytes: usize,
    /// Whether the I/O layer was told to stop reading from the socket.
    pub(crate) is_reading_paused: bool,
    /// Whether processing of the client's input is paused by the rate limit.
    pub(crate) is_throttled: bool,
    /// Whether the connection is queued for its turn under the rate limit of its address.
    pub(crate) waits_for_address: bool,
    pub(crate) bucket: TokenBucket,
    pub(crate) join_burst: JoinBurst,

    /// The first nick that was denied during registration because it belongs to an account.
    pub(crate) rejected_nick: Option<Box<str>>,
    /// The SASL exchange in progress, if any. Boxed to save memory, because few connections have one.
    pub(crate) sasl: Option<Box<SaslExchange>>,
    pub(crate) credential_check: Option<Box<CredentialCheck>>,
    pub(crate) batch: Option<Box<OpenBatch>>,
    pub(crate) search: Option<Box<RunningSearch>>,
    /// The stored message that a pending REDACT command refers to. The command waits for this history lookup,
    /// and is then run again.
    pub(crate) redact_lookup: Option<Box<QueryResult>>,

    pub(crate) pending: VecDeque<Pending>,
    pub(crate) next_request: u32,
    pub(crate) labels: LabeledResponses,

    pub(crate) connected_ms: u64,
    pub(crate) last_heard_ms: u64,
    /// Whether this connection opened a new session, and the client has not sent anything since then.
    pub(crate) is_new_session: bool,
    /// Whether the client closed the connection without reading all of its output.
    pub(crate) has_unread_output: bool,
    /// The monotonic time at which output was last queued.
    pub(crate) last_output_ms: u64,
    pub(crate) ping_sent_ms: Option<u64>,
    pub(crate) token_confirmation: Option<TokenConfirmation>,
    /// Whether the client has yet to acknowledge the events that were replayed when it resumed a disconnected
    /// session.
    pub(crate) is_resume_unconfirmed: bool,
    /// Whether the client has been asked to reconnect to another node.
    pub(crate) is_asked_to_reconnect: bool,
    /// The ID of the last broadcast sent to this connection. Prevents duplicate delivery of a broadcast.
    pub(crate) last_broadcast: u64,
}

impl Connection {
    pub(crate) fn new(client_info: ClientInfo, bucket: TokenBucket, now: Now) -> Self {
        let line_format = LineFormat::new(client_info.framing, Capabilities::EMPTY);
        Self {
            limited_address: client_info.limited_address(),
            client_info,
            is_in_operator_reserve: false,
            liveness: Arc::new(()),
            phase: Phase::Registering(Registration::new(now)),
            requested: Capabilities::EMPTY,
            capabilities: Capabilities::EMPTY,
            cap_version: CapVersion::V301,
            line_format,
            output: Output::EMPTY,
            history_reads: Vec::new(),
            held_bytes: 0,
            dirty: false,
            is_output_closed: false,
            input: VecDeque::new(),
            has_hung_up: false,
            disconnect_reason: None,
            input_bytes: 0,
            is_reading_paused: false,
            is_throttled: false,
            waits_for_address: false,
            bucket,
            join_burst: JoinBurst::default(),
            rejected_nick: None,
            sasl: None,
            credential_check: None,
            batch: None,
            search: None,
            redact_lookup: None,
            pending: VecDeque::new(),
            next_request: 0,
            labels: LabeledResponses::default(),
            connected_ms: now.monotonic_ms,
            last_heard_ms: now.monotonic_ms,
            is_new_session: false,
            has_unread_output: false,
            last_output_ms: now.monotonic_ms,
            ping_sent_ms: None,
            token_confirmation: None,
            is_resume_unconfirmed: false,
            is_asked_to_reconnect: false,
            last_broadcast: 0,
        }
    }

    pub(crate) fn job_owner(&self) -> JobOwner {
        JobOwner { address: self.limited_address, connection: Arc::downgrade(&self.liveness) }
    }

    pub(crate) fn framing(&self) -> Framing {
        self.client_info.framing
    }

    pub(crate) fn has(&self, capability: Capability) -> bool {
        self.capabilities.contains(capability)
    }

    /// Returns whether the client's own messages of this kind are echoed back to it.
    pub(crate) fn gets_echo(&self, kind: MessageKind) -> bool {
        self.has(Capability::EchoMessage) || kind == MessageKind::Redact
    }

    /// Returns the connection's user and session. Returns `None` during registration, and while a resumed
    /// session is catching up.
    pub(crate) fn identity(&self) -> Option<Identity> {
        match self.phase {
            Phase::Ready(identity) => Some(identity),
            _ => None,
        }
    }

    /// Returns the connection's user and session, even if a resumed connection is still catching up.
    pub(crate) fn attached_identity(&self) -> Option<Identity> {
        match &self.phase {
            Phase::Ready(identity) | Phase::CatchingUp { identity, .. } => Some(*identity),
            _ => None,
        }
    }

    /// Returns whether the client can resume its session on another node without losing anything.
    pub(crate) fn can_move(&self) -> bool {
        self.has(Capability::Resume) && self.identity().is_some() && self.can_be_drained()
    }

    /// Returns whether the client may be asked to reconnect to another node.
    ///
    /// A client that has closed its sending side is excluded, because it would not resend its commands. A
    /// client that is waiting for a history reply is also excluded, because the other node would not send
    /// that reply.
    pub(crate) fn can_be_drained(&self) -> bool {
        !self.is_closed() && !self.is_asked_to_reconnect && !self.has_hung_up && self.history_reads.is_empty()
    }

    /// Returns whether the client has queued or running commands.
    ///
    /// A sign-in does not count, because it has no effect once the client is gone.
    pub(crate) fn has_unfinished_commands(&self) -> bool {
        let is_command = |pending: &Pending| {
            !matches!(
                pending.kind,
                PendingKind::Quit | PendingKind::ConfirmToken | PendingKind::RememberDevice(_)
            )
        };
        let is_sign_in = |check: &CredentialCheck| {
            matches!(check.purpose, CheckPurpose::SignIn(_) | CheckPurpose::ServerPassword)
        };
        !self.input.is_empty()
            || !self.history_reads.is_empty()
            || self.pending.iter().any(is_command)
            || self.credential_check.as_deref().is_some_and(|check| !is_sign_in(check))
    }

    pub(crate) fn is_closed(&self) -> bool {
        matches!(self.phase, Phase::Closed)
    }

    /// Records that output was added. Returns `true` if the connection was not already marked as dirty.
    pub(crate) fn mark_dirty(&mut self, now: Now) -> bool {
        self.last_output_ms = now.monotonic_ms;
        !std::mem::replace(&mut self.dirty, true)
    }

    /// Returns whether the connection is open and has more than `limit` bytes of unsent output.
    pub(crate) fn exceeds_send_queue(&self, limit: usize) -> bool {
        self.unsent_bytes() > limit && !self.is_closed()
    }

    /// Returns the number of bytes that have not been written to the socket yet.
    pub(crate) fn unsent_bytes(&self) -> usize {
        self.output.len() + self.held_bytes
    }
}
