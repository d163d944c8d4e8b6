//! Limits of client connections, with their defaults. The key `limits` of the configuration file.

use serde::{Deserialize, Serialize};

use super::duration::Span;

/// Connection limits of this node; they are not part of the log.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct ConnectionLimits {
    /// Maximum number of client connections. Up to a tenth more are accepted from clients that resume.
    pub max_connections: u32,
    /// Maximum number of connections from one client address; loopback is exempt.
    pub max_connections_per_address: u32,
    /// Time limit for IRC registration. A client whose nick is taken has a minute to choose another.
    pub registration: Span,
    /// The server sends PING after this time without a line from the client, or without one to it.
    /// Many proxies close a connection after 60 seconds in which the server sent nothing.
    pub ping_after: Span,
    /// Time limit for answering a PING.
    pub pong_within: Span,
    /// Rate limit: commands that a client may send in a burst.
    pub command_burst: u32,
    /// Rate limit: commands per second after the burst.
    pub commands_per_second: u32,
    /// Input buffered for a client that exceeds its rate, in bytes; above that the connection is
    /// closed with `Excess Flood`.
    pub max_waiting_input: usize,
    /// Output buffered for a client that reads slowly, in bytes; above that the connection is
    /// closed with `SendQ exceeded`.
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
