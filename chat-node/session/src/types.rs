//! Input and output types of the session layer.

use std::net::IpAddr;

use chat_protocol::name::network_of;
use chat_state::{
    command::Fingerprint,
    ids::{Generation, SessionId, UserId},
};

/// The current monotonic and wall-clock time. It is passed to the worker with every input.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    /// Monotonic time in milliseconds, used for timers.
    pub monotonic_ms: u64,
    /// Unix time in milliseconds, used for user-visible timestamps.
    pub unix_ms: u64,
}

/// How a connection frames its lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Framing {
    /// Plain IRC: each line ends with CR LF.
    Tcp,
    /// One unmasked WebSocket text frame per line (RFC 6455).
    WebSocketText,
    /// One unmasked WebSocket binary frame per line.
    WebSocketBinary,
}

/// Information about a connection's client and transport.
#[derive(Clone, Debug)]
pub struct ClientInfo {
    /// The client's IP address, formatted as an IRC host.
    pub host: String,
    /// Whether the connection uses TLS.
    pub secure: bool,
    pub framing: Framing,
    /// The fingerprint of the client's TLS certificate, if it presented one.
    pub certificate: Option<Fingerprint>,
    /// Whether the client is a trusted gateway, which may pass on its user's address with WEBIRC.
    pub is_gateway: bool,
    /// Whether the client may only resume an existing session, because the node is full. Server operators may
    /// still open a session.
    pub must_resume: bool,
}

impl ClientInfo {
    /// Returns the IPv4 address or IPv6 /64 network whose limits the client shares. Returns `None` for
    /// loopback addresses and gateways, which are exempt.
    pub(crate) fn limited_address(&self) -> Option<IpAddr> {
        let address = network_of(self.host.parse().ok()?);
        (!address.is_loopback() && !self.is_gateway).then_some(address)
    }
}

/// A source of random bytes. The simulation injects a deterministic implementation.
pub trait Random {
    fn fill(&mut self, bytes: &mut [u8]);
}

/// The IRCv3 strict transport security policy, announced in the `sts` capability.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StrictTransport {
    /// The TLS port, announced on connections without TLS.
    pub port: Option<u16>,
    /// How long clients must use only TLS, in seconds. Announced on TLS connections.
    pub duration_s: Option<u64>,
}

impl StrictTransport {
    /// Returns the `sts` entry for the capability list. Returns `None` for WebSocket clients, since browsers
    /// enforce HTTPS themselves.
    pub(crate) fn capability_value(self, client_info: &ClientInfo) -> Option<String> {
        match (client_info.framing, client_info.secure) {
            (Framing::Tcp, false) => self.port.map(|port| format!("sts=port={port}")),
            (Framing::Tcp, true) => self.duration_s.map(|seconds| format!("sts=duration={seconds}")),
            _ => None,
        }
    }
}

/// A worker's metrics, counted since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Number of messages from this worker's clients that were committed to the log.
    pub committed_messages: u64,
    /// Number of committed messages whose account or hook is being slowed down, because it floods the room.
    pub slowed_messages: u64,
    /// Number of message lines queued for recipients.
    pub deliveries: u64,
    pub closed_flood: u64,
    pub closed_send_queue: u64,
    pub closed_timeout: u64,
    /// Number of clients rejected because the node was full.
    pub rejected_node_full: u64,
    /// Number of clients rejected because the node was low on memory.
    pub rejected_low_memory: u64,
    /// Number of this worker's requests that the log rejected instead of appending them.
    pub rejected_requests: u64,
    /// Number of clients that resumed a session after the log had lost events that they had already received.
    pub resumed_after_loss: u64,
    /// Number of events that were read to find what resuming clients had missed.
    pub resume_events_read: u64,
    /// Number of clients that disconnected before their session was opened.
    pub left_before_session: u64,
}

/// Identifies a connection within its worker. The ID can be reused after
/// [`crate::Worker::remove_connection`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub u32);

/// User and session of a registered connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) user: UserId,
    pub(crate) session: SessionId,
    pub(crate) generation: Generation,
}

impl Identity {
    /// Returns the identity of the connection that has opened `session`.
    pub(crate) fn of_new_session(user: UserId, session: SessionId) -> Self {
        Self { user, session, generation: Generation(1) }
    }
}

/// Whether a client's line was handled or must be retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LineOutcome {
    Done,
    /// The line cannot be handled yet, and must be retried later.
    Wait,
}
