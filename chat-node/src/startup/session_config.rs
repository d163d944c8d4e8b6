//! Derives the session layer's configuration from the node's configuration.

use std::num::NonZeroU16;

use chat_log::clock::{Clock, SystemClock};
use chat_protocol::UnixMillis;
use chat_session::{SessionConfig, StrictTransport};
use chat_state::access::FileTime;
use contract::{config::NodeConfig, duration::Span};

use crate::{listeners::ListenerAddresses, worker::password_hasher::PBKDF2_ITERATIONS};

/// `changed_at` is the time at which the configuration file last changed.
pub(crate) fn session_config(
    config: &NodeConfig,
    changed_at: FileTime,
    worker: u16,
    clock: &SystemClock,
) -> SessionConfig {
    let created = UnixMillis(clock.now_ms()).to_string();
    SessionConfig { worker, changed_at, created, ..SessionConfig::new(config, PBKDF2_ITERATIONS) }
}

/// Returns the IRCv3 Strict Transport Security (STS) policy to advertise to clients.
pub(crate) fn strict_transport(config: &NodeConfig, addresses: &ListenerAddresses) -> StrictTransport {
    // STS is opt-in, because clients that follow it permanently reject certificates that they cannot verify.
    let Some(ircs) = config.listeners.ircs.as_ref().filter(|ircs| ircs.sts_duration.is_some()) else {
        return StrictTransport::default();
    };
    StrictTransport {
        port: ircs.sts_port.map(NonZeroU16::get).or(addresses.ircs.port()),
        duration_s: ircs.sts_duration.map(Span::as_secs),
    }
}
