//! The proxies that are trusted to report their clients' addresses.

use std::{
    collections::BTreeMap,
    fmt::Display,
    net::IpAddr,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use ipnet::IpNet;
use tokio::net::TcpStream;

use crate::listeners::{
    admission::{Permit, RejectReason},
    proxy_protocol,
};

/// Minimum interval between warnings about the same proxy, so that clients cannot flood the log by sending
/// invalid input.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of proxies tracked for rate-limiting warnings.
const MAX_WARNED_PROXIES: usize = 1_000;

/// The IP address and TLS status of a connected client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Client {
    pub(crate) address: IpAddr,
    /// Whether the client connected with TLS, either to this node or to a proxy.
    pub(crate) secure: bool,
}

#[derive(Debug)]
pub(crate) struct TrustedProxies {
    networks: Vec<IpNet>,
    warned: Mutex<BTreeMap<IpAddr, Instant>>,
}

impl TrustedProxies {
    pub(crate) fn new(networks: Vec<IpNet>) -> Self {
        Self { networks, warned: Mutex::default() }
    }

    pub(crate) fn contains(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.networks.iter().any(|network| network.contains(&address))
    }

    /// Identifies the client of a new connection from `peer`, reading the PROXY header if `peer` is a trusted
    /// proxy.
    ///
    /// Returns `None` if the header is invalid.
    pub(crate) async fn identify_client(&self, stream: &mut TcpStream, peer: IpAddr) -> Option<Client> {
        let peer = peer.to_canonical();
        let direct = Client { address: peer, secure: false };
        if !self.contains(peer) {
            return Some(direct);
        }
        match proxy_protocol::read_header(stream).await {
            Ok(client) => Some(client.unwrap_or(direct)),
            Err(error) => {
                self.warn_invalid_header(peer, &error);
                None
            }
        }
    }

    /// Counts a connection against the per-address connection limit of `client`.
    ///
    /// Trusted proxies are exempt, because one proxy address represents many clients.
    pub(crate) fn enforce_address_limit(
        &self,
        permit: &mut Permit,
        client: Client,
    ) -> Result<(), RejectReason> {
        if self.contains(client.address) { Ok(()) } else { permit.count_against_address(client.address) }
    }

    /// Logs a rate-limited warning that a connection from `proxy` was closed because of an invalid header.
    pub(crate) fn warn_invalid_header(&self, proxy: IpAddr, error: &dyn Display) {
        let now = Instant::now();
        let mut warned = self.warned.lock().unwrap_or_else(PoisonError::into_inner);
        if warned.get(&proxy).is_some_and(|last| now.duration_since(*last) < WARNING_INTERVAL) {
            return;
        }
        if warned.len() >= MAX_WARNED_PROXIES {
            warned.clear();
        }
        warned.insert(proxy, now);
        // Escape the error, because it may contain input from the client.
        let reason = error.to_string().escape_debug().to_string();
        tracing::warn!(
            %proxy,
            reason,
            "closed a connection from a trusted proxy that did not identify its client correctly: fix the proxy's \
             configuration, or remove it from listeners.trustedProxies"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_canonicalized_before_matching() {
        let networks = ["10.0.0.0/8", "2001:db8::/32"].map(|text| text.parse().expect("a network"));
        let proxies = TrustedProxies::new(networks.into());
        for (address, expected) in [
            ("10.1.2.3", true),
            ("::ffff:10.1.2.3", true),
            ("11.1.2.3", false),
            ("2001:db8::1", true),
            ("::1", false),
        ] {
            assert_eq!(proxies.contains(address.parse().expect("an address")), expected, "{address}");
        }
    }
}
