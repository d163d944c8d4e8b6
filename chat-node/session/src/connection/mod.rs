//! The state of one connection, and the table of all connections of a worker.

mod capabilities;
pub(crate) mod history_read;
mod input;
pub(crate) mod job_owner;
mod keepalive;
pub(crate) mod multiline;
mod output;
pub(crate) mod output_buffer;
pub(crate) mod pending_commands;
mod phase;
pub(crate) mod registration;
pub(crate) mod resume_status;
pub(crate) mod sign_in;
mod subscribers;
pub(crate) mod table;

use std::{net::IpAddr, sync::Arc};

use chat_protocol::Capability;
use chat_state::{command::MessageKind, replay::MemberLists};
use contract::config::ConnectionLimits;

pub(crate) use self::phase::{CatchUp, Phase};
use crate::{
    connection::{
        capabilities::NegotiatedCapabilities,
        input::Input,
        job_owner::JobOwner,
        keepalive::Keepalive,
        output::Output,
        pending_commands::{Pending, PendingKind, RunningCommands},
        registration::Registration,
        resume_status::ResumeStatus,
        sign_in::{CheckPurpose, CredentialCheck, SignInProgress},
    },
    rate_limits::commands::CommandLimit,
    types::{ClientInfo, Framing, Identity, Now},
};

pub(crate) struct Connection {
    pub(crate) client_info: ClientInfo,
    /// See [`ClientInfo::limited_address`].
    pub(crate) limited_address: Option<IpAddr>,
    /// Whether the connection uses a slot that is reserved for server operators.
    pub(crate) is_in_operator_reserve: bool,
    /// The monotonic time at which the connection was accepted.
    pub(crate) connected_ms: u64,
    /// Dropped with the connection, which tells other threads that its jobs are no longer needed.
    liveness: Arc<()>,

    phase: Phase,
    pub(crate) capabilities: NegotiatedCapabilities,
    pub(crate) input: Input,
    pub(crate) output: Output,
    pub(crate) commands: RunningCommands,
    pub(crate) rate_limit: CommandLimit,
    pub(crate) keepalive: Keepalive,
    pub(crate) sign_in: SignInProgress,
    pub(crate) resume: ResumeStatus,
}

impl Connection {
    pub(crate) fn new(client_info: ClientInfo, limits: &ConnectionLimits, now: Now) -> Self {
        Self {
            limited_address: client_info.limited_address(),
            capabilities: NegotiatedCapabilities::new(client_info.framing),
            client_info,
            is_in_operator_reserve: false,
            connected_ms: now.monotonic_ms,
            liveness: Arc::new(()),
            phase: Phase::Registering(Registration::new(now)),
            input: Input::default(),
            output: Output::new(now),
            commands: RunningCommands::default(),
            rate_limit: CommandLimit::new(limits, now),
            keepalive: Keepalive::new(now),
            sign_in: SignInProgress::default(),
            resume: ResumeStatus::default(),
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

    /// Returns how the client learns the members of large channels. This cannot change after registration.
    pub(crate) fn member_lists(&self) -> MemberLists {
        if self.has(Capability::Members) { MemberLists::OnDemand } else { MemberLists::Live }
    }

    /// Returns whether the client's own messages of this kind are echoed back to it.
    pub(crate) fn gets_echo(&self, kind: MessageKind) -> bool {
        self.has(Capability::EchoMessage) || matches!(kind, MessageKind::Redact | MessageKind::Topic)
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
            Phase::Ready(identity) | Phase::CatchingUp(CatchUp { identity, .. }) => Some(*identity),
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
        !self.is_closed()
            && !self.resume.is_asked_to_reconnect
            && !self.input.has_hung_up()
            && !self.output.is_waiting_for_history()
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
            || self.output.is_waiting_for_history()
            || self.commands.pending.iter().any(is_command)
            || self.sign_in.credential_check.as_deref().is_some_and(|check| !is_sign_in(check))
    }

    pub(crate) fn is_registering(&self) -> bool {
        matches!(self.phase, Phase::Registering(_))
    }

    pub(crate) fn is_closed(&self) -> bool {
        matches!(self.phase, Phase::Closed)
    }

    /// Returns whether the connection is open and has more than `limit` bytes of unsent output.
    pub(crate) fn exceeds_send_queue(&self, limit: usize) -> bool {
        self.output.unsent_bytes() > limit && !self.is_closed()
    }

    /// Returns the nick that the client has requested during registration. Returns `None` once registration
    /// is over.
    pub(crate) fn wanted_nick(&self) -> Option<&str> {
        match &self.phase {
            Phase::Registering(registration)
            | Phase::Opening { registration, .. }
            | Phase::Attaching { registration, .. } => registration.nick.as_deref(),
            Phase::CatchingUp(_) | Phase::Ready(_) | Phase::Closed => None,
        }
    }

    /// Sets whether capability negotiation is in progress. `CAP LS` and `CAP REQ` suspend registration until
    /// `CAP END`.
    pub(crate) fn set_negotiating(&mut self, is_negotiating: bool) {
        if let Phase::Registering(registration) = &mut self.phase {
            registration.is_negotiating_caps = is_negotiating;
        }
    }

    pub(crate) fn registration(&mut self) -> &mut Registration {
        match &mut self.phase {
            Phase::Registering(registration) => registration,
            _ => unreachable!("registration commands run while registering"),
        }
    }
}
