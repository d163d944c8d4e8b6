//! Accepts IRC connections over TCP and TLS.

use std::{net::IpAddr, sync::Arc, time::Duration};

use chat_session::Framing;
use rustls::ServerConnection;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};

use crate::{
    certificates::Certificate,
    listeners::{
        admission::{Admission, Permit, RejectReason},
        listen::AcceptBackoff,
        rejection_sender::RejectionSender,
        trusted_proxies::{Client, TrustedProxies},
    },
    worker::pool::{IncomingConnection, WorkerPool},
};

/// Idle time before TCP keepalive probes start.
///
/// IRC `PING` detects dead clients. Keepalive covers connections that only the kernel still tracks, such as
/// lingering sockets.
const KEEPALIVE_TIME: Duration = Duration::from_secs(120);

/// Data shared by the connections of one IRC listener.
pub(crate) struct IrcContext {
    /// The listener's TLS certificate, or `None` for plaintext IRC. The worker threads perform the TLS
    /// handshakes.
    pub(crate) certificate: Option<Arc<Certificate>>,
    pub(crate) trusted_proxies: Arc<TrustedProxies>,
    pub(crate) worker_pool: Arc<WorkerPool>,
    pub(crate) refusal_sender: RejectionSender,
}

/// Accepts IRC connections and passes them to the workers, until the future is dropped.
pub(crate) async fn accept_irc(listener: TcpListener, admission: Arc<Admission>, irc: Arc<IrcContext>) {
    let mut backoff = AcceptBackoff::new();
    loop {
        let Some((stream, peer)) = backoff.handle_accept(listener.accept().await).await else { continue };
        match admission.admit(irc.worker_pool.expected_wait()) {
            Ok(permit) => {
                // Use a separate task, because a proxy may be slow to send its PROXY header.
                tokio::spawn(handle_connection(stream, peer.ip(), permit, Arc::clone(&irc)));
            }
            Err(refusal) => irc.reject(stream, refusal),
        }
    }
}

async fn handle_connection(mut stream: TcpStream, peer: IpAddr, mut permit: Permit, irc: Arc<IrcContext>) {
    let Some(client) = irc.trusted_proxies.identify_client(&mut stream, peer).await else { return };
    match irc.trusted_proxies.enforce_address_limit(&mut permit, client) {
        Ok(()) => irc.assign(stream, client, permit),
        Err(refusal) => irc.reject(stream, refusal),
    }
}

impl IrcContext {
    fn assign(&self, stream: TcpStream, client: Client, permit: Permit) {
        match configure_and_detach(stream) {
            Ok(stream) => self.worker_pool.assign(IncomingConnection {
                stream,
                tls: self.certificate.as_deref().map(new_tls_connection),
                is_gateway: self.trusted_proxies.contains(client.address),
                client: Client { secure: client.secure || self.certificate.is_some(), ..client },
                framing: Framing::Tcp,
                received: Vec::new(),
                permit,
            }),
            Err(error) => tracing::debug!(%error, "a connection closed immediately"),
        }
    }

    fn reject(&self, stream: TcpStream, refusal: RejectReason) {
        // On a TLS listener, sending the reason would require a handshake, which is too expensive for a full
        // node.
        if self.certificate.is_none() {
            self.refusal_sender.send_and_close(stream, format!("ERROR :{}\r\n", refusal.message()));
        }
    }
}

/// Creates the server-side TLS state for a new connection, before the handshake.
fn new_tls_connection(certificate: &Certificate) -> Box<ServerConnection> {
    let connection = ServerConnection::new(certificate.server_config());
    Box::new(connection.expect("the configuration was made from defaults that are valid"))
}

/// Enables `TCP_NODELAY` and keepalive on a client socket, and detaches it from the Tokio runtime.
pub(crate) fn configure_and_detach(stream: TcpStream) -> std::io::Result<std::net::TcpStream> {
    stream.set_nodelay(true)?;
    SockRef::from(&stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_TIME))?;
    stream.into_std()
}
