//! Establishes outbound connections: resolves names, tries each address, and performs the TLS and protocol
//! handshakes.

use std::{
    collections::BTreeSet,
    future::Future,
    io,
    net::SocketAddr,
    sync::{Arc, Mutex, OnceLock, PoisonError},
    time::Duration,
};

use bytes::BytesMut;
use chat_entry::ids::MemberId;
use chat_log::cause::Cause;
use futures::{StreamExt, stream::FuturesUnordered};
use rustls::pki_types::InvalidDnsNameError;
use tokio::{sync::watch, time};

use super::{
    CallError, PeerIdentity, PeerOptions, Tls,
    frame::{self, FrameError, FrameKind},
    hello::Hello,
    net::{Net, Stream},
    stream,
};

/// Maximum number of resolved addresses that are tried per host name.
const MAX_RESOLVED_ADDRESSES: usize = 16;
/// Maximum time to wait for "connection refused" when probing whether a peer's process has exited.
const PROBE_TIMEOUT: Duration = Duration::from_millis(100);
/// Initial delay between the connection attempts that check whether a peer's process has exited.
///
/// Several attempts are needed because an exiting process closes its sockets one by one, and may briefly
/// still accept connections.
const INITIAL_PROBE_DELAY: Duration = Duration::from_millis(1);

/// Opens connections to other nodes, using this node's identity, TLS configuration and timeouts.
#[derive(Clone)]
pub(super) struct Dialer {
    pub(super) me: Arc<PeerIdentity>,
    pub(super) net: Arc<dyn Net>,
    pub(super) tls: Option<Tls>,
    pub(super) options: Arc<PeerOptions>,
    pub(super) cluster: watch::Receiver<Option<u64>>,
    /// The error to report if a newer Raft cluster has replaced this node's cluster. It is set when a
    /// peer first reports the replacement.
    pub(super) superseded_reason: Arc<OnceLock<Cause>>,
    /// The peers that reported belonging to a newer Raft cluster, which replaced this node's cluster in a
    /// recovery from quorum loss.
    pub(super) superseded_by: Arc<Mutex<BTreeSet<MemberId>>>,
}

/// A connection between two nodes that has completed the handshake.
pub(super) struct EstablishedConnection {
    pub(super) stream: Stream,
    /// Bytes that were read after the peer's `Hello` frame and have not been processed yet.
    pub(super) received: BytesMut,
    pub(super) ours: Hello,
    pub(super) theirs: Hello,
    pub(super) cluster: watch::Receiver<Option<u64>>,
}

/// The reason why no node was reached.
#[derive(Debug, thiserror::Error)]
pub(super) enum DialError {
    #[error("member {member} has no known address")]
    UnknownMember { member: MemberId },
    #[error("the DNS lookup timed out")]
    DnsTimeout,
    #[error("timed out while connecting")]
    Timeout,
    #[error("this is the address of this node itself")]
    OwnAddress,
    #[error("the member has no address")]
    NoAddress,
    #[error("{address}: {cause}")]
    AtAddress { address: String, cause: Cause },
    #[error("{}", .0.iter().map(Cause::to_string).collect::<Vec<_>>().join("; "))]
    AllAddresses(Vec<Cause>),
}

/// The reason why a connection failed before both nodes had sent a hello.
#[derive(Debug, thiserror::Error)]
pub(super) enum HandshakeError {
    #[error("{name:?} is not a valid certificate name: {error}")]
    InvalidServerName { name: &'static str, error: InvalidDnsNameError },
    #[error("the connection was closed before the hello (the node may have too many connections)")]
    ClosedBeforeHello,
    #[error("the TLS handshake failed: {error}")]
    Tls { error: io::Error },
    #[error("the handshake timed out")]
    AcceptTimeout,
}

impl Dialer {
    /// Connects to the first of `addresses` that responds. Returns the connection and that address.
    ///
    /// The next address is tried when an attempt fails or is slow. If `expected_member` is `None`, any node
    /// except this one is accepted.
    pub(super) async fn connect(
        &self,
        addresses: Vec<String>,
        expected_member: Option<MemberId>,
    ) -> Result<(EstablishedConnection, String), CallError> {
        let attempts = addresses.into_iter().map(|address| async move {
            let sockets = self.resolve(&address).await.map_err(|error| vec![error])?;
            self.connect_any(sockets, expected_member).await.map(|established| (established, address))
        });
        let reached = race_staggered(attempts, self.options.connection_attempt_delay).await;
        reached.map_err(|failures: Vec<Vec<CallError>>| combine_errors(failures.concat()))
    }

    pub(super) async fn connect_any(
        &self,
        sockets: Vec<SocketAddr>,
        expected_member: Option<MemberId>,
    ) -> Result<EstablishedConnection, Vec<CallError>> {
        let attempts = sockets.into_iter().take(MAX_RESOLVED_ADDRESSES).map(|socket| async move {
            self.connect_one(socket, expected_member)
                .await
                .map_err(|error| error.with_address(&socket.to_string()))
        });
        race_staggered(attempts, self.options.connection_attempt_delay).await
    }

    /// Returns whether connecting to `address` fails with "connection refused".
    pub(super) async fn is_connection_refused(&self, address: &str) -> bool {
        let sockets = self.resolve(address).await.unwrap_or_default();
        let Some(socket) = sockets.into_iter().next() else { return false };
        let refused = async {
            let mut delay = INITIAL_PROBE_DELAY;
            loop {
                match self.net.connect(socket).await {
                    Ok(_) => time::sleep(delay).await,
                    Err(error) => return error.kind() == io::ErrorKind::ConnectionRefused,
                }
                delay *= 2;
            }
        };
        time::timeout(PROBE_TIMEOUT, refused).await.unwrap_or(false)
    }

    pub(super) async fn resolve(&self, address: &str) -> Result<Vec<SocketAddr>, CallError> {
        if let Ok(socket) = address.parse() {
            return Ok(vec![socket]);
        }
        let failed = |why: Cause| Err(CallError::Unreachable(why).with_address(address));
        match time::timeout(self.options.dial_timeout, self.net.resolve(address)).await {
            Ok(Ok(sockets)) => Ok(sockets),
            Ok(Err(error)) => failed(error.into()),
            Err(_) => failed(DialError::DnsTimeout.into()),
        }
    }

    async fn connect_one(
        &self,
        socket: SocketAddr,
        expected_member: Option<MemberId>,
    ) -> Result<EstablishedConnection, CallError> {
        let tls = self.tls.as_ref();
        let rejection = match self.connect_with(socket, tls, expected_member).await {
            Err(error @ CallError::Refused(_)) if tls.is_some_and(|tls| tls.allows_plaintext) => error,
            result => return result,
        };
        match self.connect_with(socket, None, expected_member).await {
            Ok(established) => {
                let name = &established.theirs.name;
                tracing::warn!(name, error = %rejection, "connected to another node without TLS");
                Ok(established)
            }
            Err(error) => Err(combine_errors(vec![rejection, error])),
        }
    }

    async fn connect_with(
        &self,
        socket: SocketAddr,
        tls: Option<&Tls>,
        expected_member: Option<MemberId>,
    ) -> Result<EstablishedConnection, CallError> {
        let handshake = async {
            let connected = self.net.connect(socket).await;
            let stream = connected.map_err(|error| CallError::Unreachable(error.into()))?;
            let stream = stream::connect_tls(stream, tls).await?;
            self.handshake(stream, expected_member).await
        };
        let in_time = time::timeout(self.options.dial_timeout, handshake).await;
        in_time.unwrap_or_else(|_| Err(CallError::Unreachable(DialError::Timeout.into())))
    }

    /// Checks whether the peer belongs to a newer Raft cluster that has replaced this node's cluster. If so,
    /// records the peer's ID and the `rejection`.
    ///
    /// `ours` and `theirs` are the handshake messages of this node and the peer.
    pub(super) fn record_if_superseded(&self, ours: &Hello, theirs: &Hello, rejection: &Cause) {
        if ours.is_superseded_by(theirs) {
            self.superseded_reason.get_or_init(|| rejection.clone());
            self.superseded_by.lock().unwrap_or_else(PoisonError::into_inner).insert(theirs.member);
        }
    }

    async fn handshake(
        &self,
        mut stream: Stream,
        expected_member: Option<MemberId>,
    ) -> Result<EstablishedConnection, CallError> {
        let mut cluster = self.cluster.clone();
        let ours = Hello::new(&self.me, *cluster.borrow_and_update(), expected_member);
        stream::write_frame(&mut stream, FrameKind::Hello, &ours.encode()).await?;
        let mut received = BytesMut::new();
        let frame = stream::read_first_frame(&mut stream, &mut received).await?;
        let theirs = match frame.kind {
            FrameKind::Hello => Hello::decode(&frame.body).map_err(Cause::from),
            FrameKind::Goodbye => return Err(CallError::Refused(frame::decode_reason(&frame.body))),
            other => Err(FrameError::NotAHello(other).into()),
        };
        let rejection = match theirs {
            Ok(theirs) if expected_member.is_none() && theirs.member == self.me.member => {
                return Err(CallError::Unreachable(DialError::OwnAddress.into()));
            }
            Ok(theirs) => match ours.rejection_reason(&theirs) {
                None => return Ok(EstablishedConnection { stream, received, ours, theirs, cluster }),
                Some(mismatch) => {
                    let rejection = Cause::from(mismatch);
                    self.record_if_superseded(&ours, &theirs, &rejection);
                    rejection
                }
            },
            Err(rejection) => rejection,
        };
        stream::write_frame(&mut stream, FrameKind::Goodbye, rejection.to_string().as_bytes()).await?;
        Err(CallError::Refused(rejection))
    }
}

/// Runs `attempts` concurrently with staggered starts. Returns the first success, or all errors.
///
/// The next attempt starts when an attempt fails, or after `stagger`. The remaining attempts are dropped on
/// success.
async fn race_staggered<T, E, F>(attempts: impl Iterator<Item = F>, stagger: Duration) -> Result<T, Vec<E>>
where
    F: Future<Output = Result<T, E>>,
{
    let mut waiting = attempts.peekable();
    let mut running = FuturesUnordered::new();
    let mut failures = Vec::new();
    loop {
        running.extend(waiting.next());
        if running.is_empty() {
            return Err(failures);
        }
        tokio::select! {
            biased;
            Some(result) = running.next() => match result {
                Ok(reached) => return Ok(reached),
                Err(failure) => failures.push(failure),
            },
            () = time::sleep(stagger), if waiting.peek().is_some() => {}
        }
    }
}

/// Combines the errors from all addresses into one error. `Refused` takes precedence over `Unreachable`,
/// because it is more informative.
fn combine_errors(failures: Vec<CallError>) -> CallError {
    let refused = failures.iter().any(|failure| matches!(failure, CallError::Refused(_)));
    let causes: Vec<_> = failures.into_iter().map(CallError::into_cause).collect();
    let reason =
        if causes.is_empty() { DialError::NoAddress } else { DialError::AllAddresses(causes) }.into();
    if refused { CallError::Refused(reason) } else { CallError::Unreachable(reason) }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::net::TcpListener;

    use super::*;
    use crate::network::peers::{Peers, serve};

    fn cause(message: &str) -> Cause {
        io::Error::other(message).into()
    }

    async fn listen() -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("bound");
        let address = listener.local_addr().expect("an address");
        (listener, address)
    }

    fn peers(member: u64) -> Peers {
        let me = PeerIdentity {
            room: "chat/main".into(),
            member: MemberId(member),
            name: format!("node-{member}"),
            advertised_address: format!("node-{member}.invalid:7000"),
        };
        // Use a long timeout, so that no test fails on a slow host.
        let dial_timeout = Duration::from_secs(120);
        Peers::new(me, None, PeerOptions { dial_timeout, ..PeerOptions::default() })
    }

    #[tokio::test]
    async fn own_and_dead_addresses_of_a_name_are_skipped() {
        let (ours, first) = listen().await;
        let second = harness::reserve();
        let (other, third) = listen().await;
        let one = peers(1);
        tokio::spawn(serve(ours, one.clone(), |_, body| async { body }));
        tokio::spawn(serve(other, peers(2), |_, body| async { body }));

        let reached = one.dialer().connect_any(vec![first, second, third], None).await;
        assert_eq!(reached.map(|established| established.theirs.member), Ok(MemberId(2)));

        let failures = one
            .dialer()
            .connect_any(vec![first, second], None)
            .await
            .map(|_| ())
            .expect_err("no node answers");
        assert!(
            failures.contains(&CallError::Unreachable(cause(&format!(
                "{first}: this is the address of this node itself"
            )))),
            "{failures:?}"
        );
        assert_eq!(failures.len(), 2);
    }

    #[test]
    fn a_refusal_takes_precedence_over_unreachable() {
        let unreachable = CallError::Unreachable(cause("a:1: refused"));
        let other = CallError::Refused(cause("b:1: another room"));
        assert_eq!(combine_errors(vec![unreachable.clone()]), unreachable);
        assert_eq!(
            combine_errors(vec![unreachable, other]),
            CallError::Refused(cause("a:1: refused; b:1: another room"))
        );
        assert_eq!(combine_errors(Vec::new()), CallError::Unreachable(cause("the member has no address")));
    }
}
