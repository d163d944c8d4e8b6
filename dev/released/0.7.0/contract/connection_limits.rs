//! Limits for client connections and their defaults: the `limits` section of the configuration file.

use serde::{Deserialize, Serialize};

use super::duration::Span;

/// Limits for client connections. They apply to this node only, and are not stored in the room's log.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct ConnectionLimits {
    /// Maximum number of client connections. Up to 10 % more are accepted from clients that resume a session.
    pub max_connections: u32,
    /// Maximum number of connections from one IP address. Loopback addresses are exempt.
    pub max_connections_per_address: u32,
    /// Timeout for completing IRC registration. A client whose nick is taken has a minute to choose another
    /// nick.
    pub registration: Span,
    /// Idle time after which the server sends a PING.
    ///
    /// The PING is sent if either direction has been idle, because many proxies close a connection after 60
    /// seconds without data from the server.
    pub ping_after: Span,
    /// Timeout for a client's reply to PING.
    pub pong_within: Span,
    /// Number of commands that a client may send in a burst before it is rate-limited.
    pub command_burst: u32,
    /// Sustained number of commands per second that a client may send after its burst is used up.
    pub commands_per_second: u32,
    /// Maximum input buffered for a rate-limited client, in bytes. If it is exceeded, the connection is
    /// closed with `Excess Flood`.
    pub max_waiting_input: usize,
    /// Maximum output buffered for a slow client, in bytes. If it is exceeded, the connection is closed with
    /// `SendQ exceeded`.
    pub max_waiting_output: usize,
}

impl Default for ConnectionLimits {
    fn default() -> Self {
        Self {
            max_connections: 10_000,
            max_connections_per_address: 128,
            registration: Span::from_secs(60),
            ping_after: Span::from_secs(45),
            pong_within: Span::from_secs(30),
            command_burst: 20,
            commands_per_second: 5,
            max_waiting_input: 16 * 1024,
            max_waiting_output: 1024 * 1024,
        }
    }
}
