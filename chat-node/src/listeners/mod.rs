//! Binds the node's listeners and accepts connections.
//!
//! All ports are bound first during startup, so that a port conflict is reported immediately. Until the node
//! can serve clients, they get "connection refused" and try another node instead of waiting.
//!
//! - Accepting: the acceptor thread (`acceptor.rs`), IRC connections (`tcp.rs`), and connection limits per
//!   node and per address (`admission.rs`).
//! - HTTP: request limits (`http.rs`), TLS handshakes (`https.rs`), the web client and the WebSocket
//!   handshake (`web.rs`), the client's files (`assets/mod.rs`), origin checks (`origin.rs`), and credentials
//!   without TLS (`plaintext.rs`).
//! - Proxies: `trusted_proxies.rs`, `proxy_protocol.rs`, `forwarded.rs`.

pub(crate) mod acceptor;
pub(crate) mod admission;
pub(crate) mod assets;
pub(crate) mod forwarded;
pub(crate) mod http;
pub(crate) mod https;
pub(crate) mod listen;
pub(crate) mod origin;
pub(crate) mod plaintext;
pub(crate) mod proxy_protocol;
pub(crate) mod rejection_sender;
pub(crate) mod tcp;
pub(crate) mod trusted_proxies;
pub(crate) mod web;

use std::{fmt, io, net::SocketAddr, sync::Arc};

use contract::config::Listeners;

use crate::{
    admin::Routes,
    certificates::{Certificate, Certificates},
    listeners::{
        listen::{ListenError, listen, reserve},
        trusted_proxies::TrustedProxies,
    },
};

/// The listeners for IRC and web clients.
pub(crate) struct ClientListeners {
    pub(crate) irc: Vec<IrcEndpoint>,
    pub(crate) web: Vec<WebEndpoint>,
    pub(crate) trusted_proxies: Arc<TrustedProxies>,
}

pub(crate) struct IrcEndpoint {
    pub(crate) listener: std::net::TcpListener,
    /// The listener's TLS certificate, or `None` for plaintext IRC.
    pub(crate) certificate: Option<Arc<Certificate>>,
}

pub(crate) struct WebEndpoint {
    pub(crate) listener: std::net::TcpListener,
    /// The listener's TLS certificate, or `None` for plain HTTP.
    pub(crate) certificate: Option<Arc<Certificate>>,
    pub(crate) allowed_origins: Vec<String>,
}

/// Listeners for probes, monitoring and the operator.
pub(crate) struct AdminListeners {
    pub(crate) admin: tokio::net::TcpListener,
    /// The routes that the admin port serves.
    pub(crate) admin_routes: Routes,
    pub(crate) control: Option<(tokio::net::TcpListener, Arc<Certificate>)>,
}

/// The listener for connections from other chat nodes.
pub(crate) struct PeerEndpoint {
    pub(crate) listener: std::net::TcpListener,
    /// The listener's TLS certificate, or `None` if peer connections are not encrypted.
    pub(crate) certificate: Option<Arc<Certificate>>,
    /// Whether a node that has a certificate also communicates with nodes that do not use TLS.
    pub(crate) allows_plaintext: bool,
}

/// The bound address of each listener, as shown in the "ready" log line.
#[derive(Clone, Copy)]
pub(crate) struct ListenerAddresses {
    pub(crate) irc: DisplayAddress,
    pub(crate) ircs: DisplayAddress,
    pub(crate) web: DisplayAddress,
    pub(crate) webs: DisplayAddress,
    pub(crate) admin: DisplayAddress,
    pub(crate) control: DisplayAddress,
    pub(crate) peer: DisplayAddress,
}

#[derive(Clone, Copy)]
pub(crate) struct DisplayAddress(Option<SocketAddr>);

impl DisplayAddress {
    pub(crate) fn port(self) -> Option<u16> {
        self.0.map(|address| address.port())
    }
}

impl fmt::Display for DisplayAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(address) => address.fmt(f),
            None => f.write_str("off"),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum BindError {
    #[error(transparent)]
    Listen(#[from] ListenError),
    #[error("cannot set up a listener: {0}")]
    System(#[from] io::Error),
}

/// Binds all configured listeners. Must be called within a Tokio runtime.
pub(crate) fn bind(
    listeners: &Listeners,
    certificates: &Certificates,
) -> Result<(ClientListeners, AdminListeners, Option<PeerEndpoint>, ListenerAddresses), BindError> {
    let Listeners {
        irc,
        ircs,
        web,
        webs,
        allow_plaintext_passwords: _,
        admin,
        allow_unauthenticated_admin,
        backups_on_admin: _,
        control,
        peer,
        trusted_proxies,
    } = listeners;
    let with_address = |listener: Result<std::net::TcpListener, ListenError>| -> Result<_, BindError> {
        let listener = listener?;
        let address = listener.local_addr()?;
        Ok((listener, address))
    };
    let reserve_port = |key, address| with_address(reserve(key, address));
    let open = |key, address| with_address(listen(key, address));
    let certificate = |certificate: &Option<Arc<Certificate>>| {
        Arc::clone(certificate.as_ref().expect("every TLS listener has a loaded certificate"))
    };
    let mut addresses = ListenerAddresses {
        irc: DisplayAddress(None),
        ircs: DisplayAddress(None),
        web: DisplayAddress(None),
        webs: DisplayAddress(None),
        admin: DisplayAddress(None),
        control: DisplayAddress(None),
        peer: DisplayAddress(None),
    };
    let trusted_proxies = Arc::new(TrustedProxies::new(trusted_proxies.clone()));
    let mut listeners = ClientListeners { irc: Vec::new(), web: Vec::new(), trusted_proxies };
    if let Some(irc) = irc {
        let (listener, address) = reserve_port("listeners.irc.address", irc.address)?;
        addresses.irc = DisplayAddress(Some(address));
        listeners.irc.push(IrcEndpoint { listener, certificate: None });
    }
    if let Some(ircs) = ircs {
        let (listener, address) = reserve_port("listeners.ircs.address", ircs.address)?;
        addresses.ircs = DisplayAddress(Some(address));
        listeners.irc.push(IrcEndpoint { listener, certificate: Some(certificate(&certificates.ircs)) });
    }
    if let Some(web) = web {
        let (listener, address) = reserve_port("listeners.web.address", web.address)?;
        addresses.web = DisplayAddress(Some(address));
        let allowed_origins = web.allowed_origins.clone();
        listeners.web.push(WebEndpoint { listener, certificate: None, allowed_origins });
    }
    if let Some(webs) = webs {
        let (listener, address) = reserve_port("listeners.webs.address", webs.address)?;
        addresses.webs = DisplayAddress(Some(address));
        let allowed_origins = webs.allowed_origins.clone();
        let certificate = Some(certificate(&certificates.webs));
        listeners.web.push(WebEndpoint { listener, certificate, allowed_origins });
    }
    let (listener, address) = open("listeners.admin", *admin)?;
    addresses.admin = DisplayAddress(Some(address));
    let mut admin_listeners = AdminListeners {
        admin: tokio::net::TcpListener::from_std(listener)?,
        admin_routes: if *allow_unauthenticated_admin { Routes::All } else { Routes::LocalChanges },
        control: None,
    };
    if let Some(control) = control {
        let (listener, address) = open("listeners.control.address", control.address)?;
        addresses.control = DisplayAddress(Some(address));
        admin_listeners.admin_routes = Routes::Probes;
        let listener = tokio::net::TcpListener::from_std(listener)?;
        admin_listeners.control = Some((listener, certificate(&certificates.control)));
    }
    let peer = match peer {
        None => None,
        Some(peer) => {
            let (listener, address) = open("listeners.peer.address", peer.address)?;
            addresses.peer = DisplayAddress(Some(address));
            Some(PeerEndpoint {
                listener,
                certificate: certificates.peer.clone(),
                allows_plaintext: peer.allow_unauthenticated,
            })
        }
    };
    Ok((listeners, admin_listeners, peer, addresses))
}
