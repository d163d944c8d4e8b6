//! The proxies that are trusted to name the clients behind them.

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
    admission::{Permit, Refusal},
    proxy_protocol,
};

/// Time between two warnings about the same proxy. What a proxy sends may come from its clients,
/// who must not be able to fill the log.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of proxies whose last warning is remembered.
const MAX_WARNED: usize = 1_000;

/// The client at the other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Client {
    pub(crate) address: IpAddr,
    /// Whether the client uses TLS, to this node or to a proxy.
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

    /// Finds out who is at the other end of a new connection from this address. Returns `None` if
    /// a trusted proxy sent an invalid header.
    pub(crate) async fn client_of(&self, stream: &mut TcpStream, peer: IpAddr) -> Option<Client> {
        let peer = peer.to_canonical();
        let direct = Client { address: peer, secure: false };
        if !self.contains(peer) {
            return Some(direct);
        }
        match proxy_protocol::read_header(stream).await {
            Ok(client) => Some(client.unwrap_or(direct)),
            Err(error) => {
                self.warn(peer, &error);
                None
            }
        }
    }

    /// Counts a connection for its client's address. That of a proxy stands for many clients, so it
    /// is exempt.
    pub(crate) fn count(&self, permit: &mut Permit, client: Client) -> Result<(), Refusal> {
        if self.contains(client.address) { Ok(()) } else { permit.count_for(client.address) }
    }

    /// Logs why a connection of this proxy was closed.
    pub(crate) fn warn(&self, proxy: IpAddr, error: &dyn Display) {
        let now = Instant::now();
        let mut warned = self.warned.lock().unwrap_or_else(PoisonError::into_inner);
        if warned.get(&proxy).is_some_and(|last| now.duration_since(*last) < WARNING_INTERVAL) {
            return;
        }
        if warned.len() >= MAX_WARNED {
            warned.clear();
        }
        warned.insert(proxy, now);
        // The text may quote the client.
        let reason = error.to_string().escape_debug().to_string();
        tracing::warn!(
            %proxy,
            reason,
            "closed a connection of a trusted proxy, because it does not name a client correctly: correct the \
             proxy, or remove it from listeners.trustedProxies"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_are_those_of_the_canonical_address() {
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
