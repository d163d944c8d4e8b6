//! Default ports of a chat node.

/// Default port for IRC without TLS.
pub const IRC: u16 = 6667;
/// Default port for IRC over TLS.
pub const IRCS: u16 = 6697;
/// Default port for the web client and IRC over WebSocket, without TLS.
pub const WEB: u16 = 8080;
/// Default port for the web client and IRC over WebSocket, with TLS.
pub const WEBS: u16 = 8443;
/// Default port for health probes and metrics. It also serves the admin API unless the control listener is
/// configured.
pub const ADMIN: u16 = 9090;
/// Default port for the admin API over mutual TLS.
pub const CONTROL: u16 = 9443;
/// Default port for Raft traffic between the nodes of a room.
pub const PEER: u16 = 7000;
