//! The acceptor thread: accepts connections on all client ports, serves HTTP requests, and passes IRC
//! connections to the workers.
//!
//! It also enforces the connection limits, which apply across all workers.

use std::{
    io,
    net::IpAddr,
    sync::{Arc, Mutex, PoisonError},
    thread::JoinHandle,
    time::Duration,
};

use chat_session::OPERATOR_RESERVE_TIMEOUT_MS;
use hyper::{
    Request, Response, StatusCode, body::Incoming as RequestBody, header::HeaderMap, upgrade::OnUpgrade,
};
use hyper_util::rt::TokioIo;
use rustls::ServerConnection;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    sync::oneshot,
    time::timeout,
};
use tokio_rustls::server::TlsStream;

use crate::{
    accounts::identity_provider::{IdentityProvider, sign_in},
    admin::shared_state::SharedState,
    certificates::Certificate,
    files, hooks,
    listeners::{
        ClientListeners, IrcEndpoint, WebEndpoint,
        admission::{Admission, Permit, RejectReason, Slot},
        forwarded::{self, ForwardedError},
        http::{self, Body},
        https,
        listen::{self, AcceptBackoff},
        origin::OriginPolicy,
        plaintext,
        rejection_sender::RejectionSender,
        tcp::{self, IrcContext},
        trusted_proxies::{Client, TrustedProxies},
        web::{self, RequestOutcome, RoomInfo},
    },
    worker::pool::IncomingConnection,
};

/// Maximum time for which the body of a rejected request is read, so that the client gets the response.
const REJECTED_BODY_TIMEOUT: Duration = Duration::from_secs(2);

/// Handle to the thread that accepts client connections. Dropping it closes the listeners and stops the
/// thread.
pub(crate) struct Acceptor {
    _shutdown: oneshot::Sender<()>,
    _thread: JoinHandle<()>,
}

impl Acceptor {
    pub(crate) fn start(
        listeners: ClientListeners,
        shared_state: &Arc<SharedState>,
        identity_provider: Option<&Arc<IdentityProvider>>,
    ) -> io::Result<Self> {
        let SharedState { admission, worker_pool, .. } = &**shared_state;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (open, closed) = oneshot::channel();
        {
            let _entered = runtime.enter();
            for IrcEndpoint { listener, certificate } in listeners.irc {
                listen::start_listening(&listener)?;
                let listener = TcpListener::from_std(listener)?;
                let context = IrcContext {
                    certificate,
                    trusted_proxies: Arc::clone(&listeners.trusted_proxies),
                    worker_pool: Arc::clone(worker_pool),
                    refusal_sender: RejectionSender::new(),
                };
                runtime.spawn(tcp::accept_irc(listener, Arc::clone(admission), Arc::new(context)));
            }
            for WebEndpoint { listener, certificate, allowed_origins } in listeners.web {
                listen::start_listening(&listener)?;
                let listener = TcpListener::from_std(listener)?;
                let context = WebContext {
                    certificate,
                    allowed_origins,
                    shared_state: Arc::clone(shared_state),
                    identity_provider: identity_provider.cloned(),
                    trusted_proxies: Arc::clone(&listeners.trusted_proxies),
                    refusal_sender: RejectionSender::new(),
                    handshakes: https::HandshakeLimiter::new(),
                };
                runtime.spawn(accept_web(listener, Arc::clone(admission), Arc::new(context)));
            }
        }
        // These tasks share an S3 connection pool with the request handlers, so they run on the same runtime.
        runtime.spawn(files::monitor::run(Arc::clone(shared_state)));
        runtime.spawn(files::claims::run(Arc::clone(shared_state)));
        runtime.spawn(files::cleanup::run(Arc::clone(shared_state)));
        let thread = std::thread::Builder::new().name("acceptor".to_owned()).spawn(move || {
            // An error means that the sender was dropped, which is the signal to stop.
            let _: Result<(), _> = runtime.block_on(closed);
        })?;
        Ok(Self { _shutdown: open, _thread: thread })
    }
}

/// Data shared by the connections of one web listener.
struct WebContext {
    certificate: Option<Arc<Certificate>>,
    allowed_origins: Vec<String>,
    shared_state: Arc<SharedState>,
    identity_provider: Option<Arc<IdentityProvider>>,
    trusted_proxies: Arc<TrustedProxies>,
    refusal_sender: RejectionSender,
    handshakes: https::HandshakeLimiter,
}

async fn accept_web(listener: TcpListener, admission: Arc<Admission>, web: Arc<WebContext>) {
    let mut backoff = AcceptBackoff::new();
    loop {
        let Some((stream, peer)) = backoff.handle_accept(listener.accept().await).await else { continue };
        match admission.admit_http(web.shared_state.worker_pool.expected_wait()) {
            // An operator may need to load the web client, but HTTP alone must not hold a slot for long. An
            // upgraded WebSocket outlives this task.
            Ok(permit) if permit.slot == Slot::Operator => {
                let connection = handle_connection(stream, peer.ip(), permit, Arc::clone(&web));
                tokio::spawn(timeout(Duration::from_millis(OPERATOR_RESERVE_TIMEOUT_MS), connection));
            }
            Ok(permit) => {
                tokio::spawn(handle_connection(stream, peer.ip(), permit, Arc::clone(&web)));
            }
            Err(refusal) => web.reject(stream, refusal),
        }
    }
}

impl WebContext {
    fn reject(&self, stream: TcpStream, refusal: RejectReason) {
        // On a TLS listener, sending the reason would require a handshake, which is too expensive for a full
        // node.
        if self.certificate.is_none() {
            self.refusal_sender.send_and_close(stream, service_unavailable_response(refusal));
        }
    }

    /// Returns the client that sent a request. If `peer` is a trusted proxy, the client is taken from the
    /// forwarding headers.
    fn identify_client(&self, headers: &HeaderMap, peer: Client) -> Result<Client, ForwardedError> {
        if self.trusted_proxies.contains(peer.address) {
            forwarded::identify_client(headers, peer, &self.trusted_proxies)
        } else {
            Ok(peer)
        }
    }
}

fn service_unavailable_response(refusal: RejectReason) -> String {
    let text = refusal.message();
    format!(
        "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nRetry-After: {}\r\n\
         Content-Type: text/plain\r\nContent-Length: {}\r\n\r\n{text}\n",
        refusal.retry_after_seconds(),
        text.len() + 1
    )
}

async fn handle_connection(mut stream: TcpStream, peer: IpAddr, mut permit: Permit, web: Arc<WebContext>) {
    let Some(peer) = web.trusted_proxies.identify_client(&mut stream, peer).await else { return };
    if let Err(refusal) = web.trusted_proxies.enforce_address_limit(&mut permit, peer) {
        return web.reject(stream, refusal);
    }
    match &web.certificate {
        None => serve(stream, peer, permit, &web).await,
        Some(certificate) => {
            let config = certificate.server_config();
            let handshake = https::handshake(stream, config, &web.refusal_sender);
            if let Some(stream) = web.handshakes.run(handshake).await {
                serve(stream, Client { secure: true, ..peer }, permit, &web).await;
            }
        }
    }
}

/// An HTTP connection that can be split into its socket and TLS state for a WebSocket upgrade.
trait UpgradableConnection: AsyncRead + AsyncWrite + Unpin + Send + 'static {
    fn into_parts(self) -> (TcpStream, Option<Box<ServerConnection>>);
}

impl UpgradableConnection for TcpStream {
    fn into_parts(self) -> (TcpStream, Option<Box<ServerConnection>>) {
        (self, None)
    }
}

impl UpgradableConnection for TlsStream<TcpStream> {
    fn into_parts(self) -> (TcpStream, Option<Box<ServerConnection>>) {
        let (stream, tls) = self.into_inner();
        (stream, Some(Box::new(tls)))
    }
}

/// Serves one HTTP connection. `permit` is its slot in the connection limit, and passes to the WebSocket if
/// the connection is upgraded.
async fn serve<C: UpgradableConnection>(connection: C, peer: Client, permit: Permit, web: &WebContext) {
    let permit = Mutex::new(Some(permit));
    let admission = &web.shared_state.admission;
    let handler = |request| async {
        let _in_progress = admission.track_http_request();
        let mut response = respond::<C>(request, peer, &permit, web).await;
        if admission.is_draining() && response.status() != StatusCode::SWITCHING_PROTOCOLS {
            // A proxy must not send its next request to a process that is about to exit.
            http::set_connection_close(&mut response);
        }
        response
    };
    // An ingress controller has a private address, and is often not listed as a trusted proxy.
    let may_be_proxy = web.trusted_proxies.contains(peer.address) || is_private(peer.address);
    let forwarded_timeout = if may_be_proxy { http::PROXY_IDLE_TIMEOUT } else { http::IDLE_TIMEOUT };
    http::serve(connection, forwarded_timeout, handler).await;
}

/// Returns whether an address belongs to this host or to a private network.
fn is_private(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => {
            // Some clusters give their pods addresses from 100.64.0.0/10 (RFC 6598).
            let is_shared = matches!(address.octets(), [100, 64..=127, ..]);
            address.is_private() || address.is_loopback() || is_shared
        }
        IpAddr::V6(address) => address.is_unique_local() || address.is_loopback(),
    }
}

async fn respond<C: UpgradableConnection>(
    mut request: Request<RequestBody>,
    peer: Client,
    permit: &Mutex<Option<Permit>>,
    web: &WebContext,
) -> Response<Body> {
    if request.uri().path() == contract::status::READYZ_PATH {
        return web::readiness_response(request.method(), &web.shared_state);
    }
    let client = match web.identify_client(request.headers(), peer) {
        Ok(client) => client,
        Err(error) => {
            web.trusted_proxies.warn_invalid_header(peer.address, &error);
            return http::closing_text_response(StatusCode::BAD_REQUEST, format!("{error}\n"));
        }
    };
    let rejection = plaintext::rejection(&request, client, &web.shared_state.config.borrow().listeners);
    if let Some(text) = rejection {
        http::discard_body(request.into_body(), REJECTED_BODY_TIMEOUT);
        let mut response = http::text_response(StatusCode::FORBIDDEN, format!("{text}.\n"));
        web::add_security_headers(&mut response);
        return response;
    }
    if request.uri().path().starts_with(contract::hooks::PATH_PREFIX) {
        let mut response = hooks::route::handle_request(request, client.address, &web.shared_state).await;
        web::add_security_headers(&mut response);
        return response;
    }
    if let Some(provider) = web.identity_provider.as_ref().filter(|_| request.uri().path() == sign_in::PATH) {
        let mut response = sign_in::handle_request(request, client.address, provider).await;
        web::add_security_headers(&mut response);
        return response;
    }
    let origins = OriginPolicy {
        allowed: &web.allowed_origins,
        is_proxied: web.trusted_proxies.contains(peer.address),
    };
    if files::route::subpath(request.uri().path()).is_some() {
        return files::route::handle_request(request, client, origins, &web.shared_state).await;
    }
    let provider = web.identity_provider.as_ref().map(|provider| provider.host());
    let room_info = || {
        let info = RoomInfo::from_config(&web.shared_state.config.borrow(), provider);
        if web.shared_state.state_summary().warnings.lacks_account_settings { info.closed() } else { info }
    };
    let (response, framing) = match web::handle_request(&request, origins, room_info) {
        RequestOutcome::Respond(response) => return response,
        RequestOutcome::Upgrade(response, framing) => (response, framing),
    };
    let permit = permit.lock().unwrap_or_else(PoisonError::into_inner).take();
    let Some(mut permit) = permit else { return response };
    let admitted = web.shared_state.admission.reject_if_draining();
    if let Err(refusal) =
        admitted.and_then(|()| web.trusted_proxies.enforce_address_limit(&mut permit, client))
    {
        return http::closing_text_response(
            StatusCode::SERVICE_UNAVAILABLE,
            format!("{}\n", refusal.message()),
        );
    }
    let upgrade = hyper::upgrade::on(&mut request);
    let worker_pool = Arc::clone(&web.shared_state.worker_pool);
    tokio::spawn(async move {
        match finish_upgrade::<C>(upgrade).await {
            Ok(UpgradedConnection { stream, tls, received }) => {
                worker_pool.assign(IncomingConnection {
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
struct UpgradedConnection {
    stream: std::net::TcpStream,
    tls: Option<Box<ServerConnection>>,
    received: Vec<u8>,
}

async fn finish_upgrade<C: UpgradableConnection>(upgrade: OnUpgrade) -> io::Result<UpgradedConnection> {
    let upgraded = upgrade.await.map_err(io::Error::other)?;
    let parts = upgraded
        .downcast::<TokioIo<C>>()
        .map_err(|_| io::Error::other("the upgraded connection is not the one that was accepted"))?;
    let (stream, tls) = parts.io.into_inner().into_parts();
    Ok(UpgradedConnection {
        stream: tcp::configure_and_detach(stream)?,
        tls,
        received: parts.read_buf.to_vec(),
    })
}
