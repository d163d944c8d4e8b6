//! The acceptor thread: accepts connections on all client ports, serves HTTP requests, and passes IRC
//! connections to the workers.
//!
//! It also enforces the connection limits, which apply across all workers.

use std::{
    io,
    net::IpAddr,
    sync::{Arc, Mutex, PoisonError},
    thread::JoinHandle,
};

use contract::config::NodeConfig;
use hyper::{
    Request, Response, StatusCode, body::Incoming as RequestBody, header::HeaderMap, upgrade::OnUpgrade,
};
use hyper_util::rt::TokioIo;
use rustls::ServerConnection;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    sync::oneshot,
    sync::watch,
};
use tokio_rustls::server::TlsStream;

use crate::{
    accounts::identity_provider::{IdentityProvider, sign_in},
    certificates::Certificate,
    listeners::{
        ClientListeners, IrcEndpoint, WebEndpoint,
        admission::{Admission, Permit, Refusal},
        forwarded::{self, ForwardedError},
        http::{self, Body},
        https,
        listen::{self, AcceptBackoff},
        origin::Origins,
        refusal_sender::RefusalSender,
        tcp::{self, IrcContext},
        trusted_proxies::{Client, TrustedProxies},
        web::{self, Answer, RoomInfo},
    },
    worker::pool::{Incoming, WorkerPool},
};

/// Handle to the thread that accepts client connections. Dropping it closes the listeners and stops the
/// thread.
pub(crate) struct Acceptor {
    _open: oneshot::Sender<()>,
    _thread: JoinHandle<()>,
}

impl Acceptor {
    pub(crate) fn open(
        listeners: ClientListeners,
        admission: &Arc<Admission>,
        worker_pool: &Arc<WorkerPool>,
        config: &watch::Receiver<Arc<NodeConfig>>,
        identity_provider: Option<&Arc<IdentityProvider>>,
    ) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (open, closed) = oneshot::channel();
        {
            let _entered = runtime.enter();
            for IrcEndpoint { listener, certificate } in listeners.irc {
                listen::open(&listener)?;
                let listener = TcpListener::from_std(listener)?;
                let context = IrcContext {
                    certificate,
                    trusted_proxies: Arc::clone(&listeners.trusted_proxies),
                    worker_pool: Arc::clone(worker_pool),
                    refusal_sender: RefusalSender::new(),
                };
                runtime.spawn(tcp::accept(listener, Arc::clone(admission), Arc::new(context)));
            }
            for WebEndpoint { listener, certificate, allowed_origins } in listeners.web {
                listen::open(&listener)?;
                let listener = TcpListener::from_std(listener)?;
                let context = WebContext {
                    certificate,
                    allowed_origins,
                    config: config.clone(),
                    identity_provider: identity_provider.cloned(),
                    trusted_proxies: Arc::clone(&listeners.trusted_proxies),
                    worker_pool: Arc::clone(worker_pool),
                    refusal_sender: RefusalSender::new(),
                    handshakes: https::Queue::new(),
                };
                runtime.spawn(accept_web(listener, Arc::clone(admission), Arc::new(context)));
            }
        }
        let thread = std::thread::Builder::new().name("acceptor".to_owned()).spawn(move || {
            // An error means that the sender was dropped, which is the signal to stop.
            let _: Result<(), _> = runtime.block_on(closed);
        })?;
        Ok(Self { _open: open, _thread: thread })
    }
}

/// Data shared by the connections of one web listener.
struct WebContext {
    certificate: Option<Arc<Certificate>>,
    allowed_origins: Vec<String>,
    config: watch::Receiver<Arc<NodeConfig>>,
    identity_provider: Option<Arc<IdentityProvider>>,
    trusted_proxies: Arc<TrustedProxies>,
    worker_pool: Arc<WorkerPool>,
    refusal_sender: RefusalSender,
    handshakes: https::Queue,
}

async fn accept_web(listener: TcpListener, admission: Arc<Admission>, web: Arc<WebContext>) {
    let mut backoff = AcceptBackoff::new();
    loop {
        let Some((stream, peer)) = backoff.after(listener.accept().await).await else { continue };
        match admission.admit(web.worker_pool.expected_wait()) {
            Ok(permit) => {
                tokio::spawn(handle_connection(stream, peer.ip(), permit, Arc::clone(&web)));
            }
            Err(refusal) => web.refuse(stream, refusal),
        }
    }
}

impl WebContext {
    fn refuse(&self, stream: TcpStream, refusal: Refusal) {
        // On a TLS listener, sending the reason would require a handshake, which is too expensive for a full
        // node.
        if self.certificate.is_none() {
            self.refusal_sender.send_and_close(stream, unavailable(refusal));
        }
    }

    /// Returns the client that sent a request. If `peer` is a trusted proxy, the client is taken from the
    /// forwarding headers.
    fn client_of(&self, headers: &HeaderMap, peer: Client) -> Result<Client, ForwardedError> {
        if self.trusted_proxies.contains(peer.address) {
            forwarded::client(headers, peer, &self.trusted_proxies)
        } else {
            Ok(peer)
        }
    }
}

fn unavailable(refusal: Refusal) -> String {
    let text = refusal.text();
    format!(
        "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nRetry-After: {}\r\n\
         Content-Type: text/plain\r\nContent-Length: {}\r\n\r\n{text}\n",
        refusal.retry_after_seconds(),
        text.len() + 1
    )
}

async fn handle_connection(mut stream: TcpStream, peer: IpAddr, mut permit: Permit, web: Arc<WebContext>) {
    let Some(peer) = web.trusted_proxies.client_of(&mut stream, peer).await else { return };
    if let Err(refusal) = web.trusted_proxies.count(&mut permit, peer) {
        return web.refuse(stream, refusal);
    }
    match &web.certificate {
        None => serve(stream, peer, permit, &web).await,
        Some(certificate) => {
            let config = certificate.config();
            let handshake = https::handshake(stream, config, &web.refusal_sender);
            if let Some(stream) = web.handshakes.take_turn(handshake).await {
                serve(stream, Client { secure: true, ..peer }, permit, &web).await;
            }
        }
    }
}

/// An HTTP connection that can be split into its socket and TLS state for a WebSocket upgrade.
trait Connection: AsyncRead + AsyncWrite + Unpin + Send + 'static {
    fn into_parts(self) -> (TcpStream, Option<Box<ServerConnection>>);
}

impl Connection for TcpStream {
    fn into_parts(self) -> (TcpStream, Option<Box<ServerConnection>>) {
        (self, None)
    }
}

impl Connection for TlsStream<TcpStream> {
    fn into_parts(self) -> (TcpStream, Option<Box<ServerConnection>>) {
        let (stream, tls) = self.into_inner();
        (stream, Some(Box::new(tls)))
    }
}

/// Serves one HTTP connection. If the connection is upgraded, the WebSocket takes over `permit`.
async fn serve<C: Connection>(connection: C, peer: Client, permit: Permit, web: &WebContext) {
    let permit = Mutex::new(Some(permit));
    http::serve(connection, |request| respond::<C>(request, peer, &permit, web)).await;
}

async fn respond<C: Connection>(
    mut request: Request<RequestBody>,
    peer: Client,
    permit: &Mutex<Option<Permit>>,
    web: &WebContext,
) -> Response<Body> {
    let client = match web.client_of(request.headers(), peer) {
        Ok(client) => client,
        Err(error) => {
            web.trusted_proxies.warn(peer.address, &error);
            return http::last_text(StatusCode::BAD_REQUEST, format!("{error}\n"));
        }
    };
    if let Some(provider) = web.identity_provider.as_ref().filter(|_| request.uri().path() == sign_in::PATH) {
        let mut response = sign_in::answer(request, provider).await;
        web::protect(&mut response);
        return response;
    }
    let provider = web.identity_provider.as_ref().map(|provider| provider.host());
    let room_info = || RoomInfo::of(&web.config.borrow(), provider);
    let origins =
        Origins { allowed: &web.allowed_origins, is_proxied: web.trusted_proxies.contains(peer.address) };
    let (response, framing) = match web::answer(&request, origins, room_info) {
        Answer::Respond(response) => return response,
        Answer::Upgrade(response, framing) => (response, framing),
    };
    let permit = permit.lock().unwrap_or_else(PoisonError::into_inner).take();
    let Some(mut permit) = permit else { return response };
    if let Err(refusal) = web.trusted_proxies.count(&mut permit, client) {
        return http::last_text(StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", refusal.text()));
    }
    let upgrade = hyper::upgrade::on(&mut request);
    let worker_pool = Arc::clone(&web.worker_pool);
    tokio::spawn(async move {
        match finish_upgrade::<C>(upgrade).await {
            Ok(Upgraded { stream, tls, received }) => {
                worker_pool.assign(Incoming {
                    stream,
                    tls,
                    client,
                    is_gateway: false,
                    framing,
                    received,
                    permit,
                });
            }
            Err(error) => tracing::debug!(%error, "a WebSocket closed during its handshake"),
        }
    });
    response
}

/// A connection that has been upgraded to WebSocket, with any bytes already received after the upgrade
/// request.
struct Upgraded {
    stream: std::net::TcpStream,
    tls: Option<Box<ServerConnection>>,
    received: Vec<u8>,
}

async fn finish_upgrade<C: Connection>(upgrade: OnUpgrade) -> io::Result<Upgraded> {
    let upgraded = upgrade.await.map_err(io::Error::other)?;
    let parts = upgraded
        .downcast::<TokioIo<C>>()
        .map_err(|_| io::Error::other("the upgraded connection is not the one that was accepted"))?;
    let (stream, tls) = parts.io.into_inner().into_parts();
    Ok(Upgraded { stream: tcp::prepare(stream)?, tls, received: parts.read_buf.to_vec() })
}
