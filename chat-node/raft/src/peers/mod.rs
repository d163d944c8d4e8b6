//! Connections between the nodes of a room. Each node dials the members that it calls, and answers
//! those that dial it. Requests and answers are opaque bytes here.
//!
//! Own code instead of gRPC, because `tonic` does not report when a connection is lost, which
//! starts a fast election here.
//!
//! - Calling: `address_book.rs`, `dial.rs`, `call_queue.rs`. Answering: `serve.rs`.
//! - Both sides: `stream.rs` (TLS), `hello.rs`, `frame.rs`, and `connection.rs`, which detects silence.
//! - `net.rs`: the host's network, or a simulated one.

mod address_book;
mod call_queue;
mod connection;
mod dial;
mod frame;
mod hello;
mod net;
mod serve;
mod stream;

use std::{
    collections::BTreeMap,
    future::Future,
    hash::{DefaultHasher, Hash, Hasher},
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, Weak},
    time::Duration,
};

use bytes::Bytes;
use chat_entry::ids::MemberId;
use chat_log::backoff::Backoff;
use tokio::{
    sync::{broadcast, watch},
    time::Instant,
};

use self::{
    address_book::AddressBook,
    call_queue::{CallQueue, ClientHandler, CloseOnDrop},
    connection::Ended,
    dial::Dialer,
};
pub use self::{
    net::{Listener, Net, ReadWrite, Stream, Tcp},
    serve::{Reply, serve},
};

/// Losses that are kept for a subscriber that lags behind.
const LOST_MEMBERS_KEPT: usize = 64;

/// The identity of a node, sent in the first frame of each connection by both sides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerIdentity {
    pub room: String,
    pub member: MemberId,
    pub name: String,
    /// `HOST:PORT` where other nodes reach it.
    pub advertise: String,
}

/// The current TLS configuration. Requested for each new connection, since the certificate files
/// may have changed.
#[derive(Clone)]
pub struct Tls {
    /// Must require client certificates.
    pub server: Arc<dyn Fn() -> Arc<rustls::ServerConfig> + Send + Sync>,
    pub client: Arc<dyn Fn() -> Arc<rustls::ClientConfig> + Send + Sync>,
    /// The name in the certificates of all nodes.
    pub name: &'static str,
}

/// Limits and timeouts of the connections.
#[derive(Clone, Debug)]
pub struct PeerOptions {
    /// Maximum number of accepted connections.
    pub connections_limit: usize,
    /// Maximum number of calls per connection that wait to be sent or answered, and of a
    /// connection's requests that are being answered.
    pub calls_limit: usize,
    /// Maximum number of bytes that wait to be sent on a connection, and of the bytes of its
    /// requests that are being answered.
    pub waiting_bytes_limit: usize,
    /// Time per address to connect, complete the TLS handshake and exchange hellos; also the time
    /// to resolve a name.
    pub dial_deadline: Duration,
    /// Delay after which the next address is tried in parallel.
    pub dial_stagger: Duration,
    /// A side that has written nothing for this long sends a ping.
    pub ping_interval: Duration,
    /// A connection on which nothing was received for this long is closed.
    pub silence_timeout: Duration,
    /// The delay after a failed attempt. It doubles with each further one, with jitter.
    pub backoff: Backoff,
}

impl Default for PeerOptions {
    fn default() -> Self {
        Self {
            connections_limit: 256,
            calls_limit: 8192,
            waiting_bytes_limit: frame::FRAME_LIMIT,
            dial_deadline: Duration::from_secs(2),
            dial_stagger: Duration::from_millis(250),
            ping_interval: Duration::from_secs(1),
            silence_timeout: Duration::from_secs(3),
            backoff: Backoff { first: Duration::from_millis(50), last: Duration::from_secs(1) },
        }
    }
}

/// Why a call has no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The request was not sent, or not processed. This is certain.
    #[error("unreachable: {0}")]
    Unreachable(String),
    /// It is unknown whether the request was carried out.
    #[error("the answer was lost: {0}")]
    Lost(String),
    /// It is unknown whether the request was carried out, or still will be.
    #[error("no answer in time")]
    TimedOut,
    /// The other side is another node than expected, belongs to another room, cluster or version,
    /// or has another certificate. The request was not sent; this is certain.
    #[error("refused: {0}")]
    Refused(String),
}

impl CallError {
    fn into_reason(self) -> String {
        match self {
            Self::Unreachable(reason) | Self::Lost(reason) | Self::Refused(reason) => reason,
            Self::TimedOut => self.to_string(),
        }
    }

    /// Prepends the address to the reason.
    fn at(self, address: &str) -> Self {
        match self {
            Self::Unreachable(reason) => Self::Unreachable(format!("{address}: {reason}")),
            Self::Lost(reason) => Self::Lost(format!("{address}: {reason}")),
            Self::Refused(reason) => Self::Refused(format!("{address}: {reason}")),
            Self::TimedOut => self,
        }
    }
}

/// This node's connections to the other nodes of the room. Cheap to clone; the connections that it
/// dialed are closed when the last clone is dropped. Must be used within a tokio runtime.
#[derive(Clone)]
pub struct Peers {
    shared: Arc<Shared>,
}

struct Shared {
    dialer: Dialer,
    cluster: watch::Sender<Option<u64>>,
    members: Mutex<Members>,
    lost_members: broadcast::Sender<MemberId>,
}

#[derive(Default)]
struct Members {
    address_book: AddressBook,
    call_queues: BTreeMap<MemberId, Arc<CallQueue>>,
}

impl Peers {
    pub fn new(me: PeerIdentity, tls: Option<Tls>, options: PeerOptions) -> Self {
        Self::with_net(Arc::new(Tcp), me, tls, options)
    }

    pub fn with_net(net: Arc<dyn Net>, me: PeerIdentity, tls: Option<Tls>, options: PeerOptions) -> Self {
        let (cluster, known) = watch::channel(None);
        let (me, options, superseded) = (Arc::new(me), Arc::new(options), Arc::default());
        let dialer =
            Dialer { me, net, tls, options, cluster: known, superseded, superseded_by: Arc::default() };
        let (lost_members, _) = broadcast::channel(LOST_MEMBERS_KEPT);
        Self { shared: Arc::new(Shared { dialer, cluster, members: Mutex::default(), lost_members }) }
    }

    /// Sets the id of the room's cluster. Both sides refuse connections to another cluster,
    /// including established ones. `None` (not known yet) matches any cluster.
    pub fn set_cluster(&self, id: Option<u64>) {
        self.shared.cluster.send_if_modified(|known| std::mem::replace(known, id) != id);
    }

    /// Why this node does not belong to the room any more, if another node has said so: the room
    /// continues as a new cluster, without this node's data.
    pub fn superseded(&self) -> Option<&str> {
        self.shared.dialer.superseded.get().map(String::as_str)
    }

    /// Whether this member has said that its cluster supersedes this node's.
    pub(crate) fn is_superseded_by(&self, member: MemberId) -> bool {
        self.shared.dialer.superseded_by.lock().is_ok_and(|members| members.contains(&member))
    }

    /// Sets the addresses of a member, in place of earlier ones. Each is `HOST:PORT`; a name is
    /// resolved for each attempt, and all its addresses are tried. They are tried in order, after
    /// those at which the member was observed.
    pub fn set_addresses(&self, member: MemberId, addresses: Vec<String>) {
        let mut members = self.shared.members();
        if members.address_book.set_addresses(member, addresses)
            && let Some(call_queue) = members.call_queues.get(&member)
        {
            call_queue.reset_backoff();
        }
    }

    /// Closes the connection to a member. Calls to it fail from then on.
    pub fn forget(&self, member: MemberId) {
        let mut members = self.shared.members();
        members.address_book.forget(member);
        if let Some(call_queue) = members.call_queues.remove(&member) {
            call_queue.close("this member was forgotten");
        }
    }

    /// Calls a member, and connects to it if needed. Calls share a connection, and none waits for
    /// the answer to another. Requests are sent in the order in which this function is called,
    /// whether the returned futures are polled or not; a request whose future is dropped before it
    /// was sent is not sent. `timeout` starts now.
    pub fn call(
        &self,
        to: MemberId,
        body: Bytes,
        timeout: Duration,
    ) -> impl Future<Output = Result<Bytes, CallError>> + Send + 'static + use<> {
        let call = self.shared.call_queue(to).and_then(|call_queue| {
            call_queue.call(body, || {
                tokio::spawn(stay_connected(Arc::downgrade(&self.shared), to, Arc::clone(&call_queue)));
            })
        });
        call_queue::outcome(call, timeout)
    }

    /// Calls the node at an address, for a node that does not know any member yet. Tries all
    /// addresses of a name and skips this node's own. Returns who answered.
    pub async fn ask(
        &self,
        address: &str,
        body: Bytes,
        timeout: Duration,
    ) -> Result<(MemberId, Bytes), CallError> {
        let deadline = Instant::now() + timeout;
        let dialer = self.dialer();
        let connecting = dialer.connect(vec![address.to_owned()], None);
        let (established, _) = tokio::time::timeout_at(deadline, connecting).await.unwrap_or_else(|_| {
            Err(CallError::Unreachable(format!("{address}: no node answered in time")))
        })?;
        let member = established.theirs.member;
        let call_queue = Arc::new(CallQueue::new(Arc::clone(&dialer.options), 0));
        // Closes the connection when this call ends, in whichever way.
        let guard = CloseOnDrop(Arc::clone(&call_queue));
        let call = guard.0.call(body, || {
            tokio::spawn(async move {
                let ended =
                    connection::drive(established, &mut ClientHandler(&call_queue), &dialer.options).await;
                call_queue.ended(&ended, Duration::ZERO);
            });
        });
        Ok((member, call?.until(deadline).await?))
    }

    /// An address for each node that a name stands for, such as that of a headless Service.
    pub(crate) async fn nodes_behind(&self, name: &str) -> Vec<String> {
        let sockets = self.shared.dialer.resolve(name).await.unwrap_or_default();
        sockets.iter().map(ToString::to_string).collect()
    }

    /// Members to which a connection, in either direction, was just lost by a reset or an end of
    /// stream, which happens at once when a process dies. A member that closes a connection on
    /// purpose says so, and is not reported. A member can be reported once per connection.
    pub fn lost_members(&self) -> broadcast::Receiver<MemberId> {
        self.shared.lost_members.subscribe()
    }

    /// Whether nothing listens at the member's address: its host answers, but its process is gone.
    pub async fn is_process_gone(&self, member: MemberId) -> bool {
        let address = self.shared.members().address_book.addresses(member).into_iter().next();
        match address {
            Some(address) => self.dialer().is_refused(&address).await,
            None => false,
        }
    }

    fn options(&self) -> &PeerOptions {
        &self.shared.dialer.options
    }

    fn dialer(&self) -> Dialer {
        self.shared.dialer.clone()
    }

    /// Records that a member has connected to this node.
    fn member_connected(&self, member: MemberId, advertise: &str, from: IpAddr) {
        let mut members = self.shared.members();
        members.address_book.record_inbound(member, advertise, from);
        if let Some(call_queue) = members.call_queues.get(&member) {
            call_queue.reset_backoff();
        }
    }

    fn report_lost(&self, member: MemberId) {
        self.shared.report_lost(member);
    }
}

impl Shared {
    fn call_queue(&self, to: MemberId) -> Result<Arc<CallQueue>, CallError> {
        let mut members = self.members();
        if let Some(call_queue) = members.call_queues.get(&to) {
            return Ok(Arc::clone(call_queue));
        }
        if members.address_book.addresses(to).is_empty() {
            return Err(CallError::Unreachable(format!("member {to} has no known address")));
        }
        let mut hasher = DefaultHasher::new();
        (self.dialer.me.member, to).hash(&mut hasher);
        let call_queue = Arc::new(CallQueue::new(Arc::clone(&self.dialer.options), hasher.finish()));
        members.call_queues.insert(to, Arc::clone(&call_queue));
        Ok(call_queue)
    }

    fn report_lost(&self, member: MemberId) {
        // Fails only if nobody is subscribed, which is fine.
        let _ = self.lost_members.send(member);
    }

    fn members(&self) -> MutexGuard<'_, Members> {
        self.members.lock().expect("nothing panics while it is held")
    }
}

/// Dials a member for the calls that wait, and serves them until the connection ends. Does not keep
/// `shared` alive.
async fn stay_connected(shared: Weak<Shared>, member: MemberId, call_queue: Arc<CallQueue>) {
    let Some((dialer, addresses)) = shared
        .upgrade()
        .map(|shared| (shared.dialer.clone(), shared.members().address_book.addresses(member)))
    else {
        call_queue.close("the node is shutting down");
        return;
    };
    let (established, address) = match dialer.connect(addresses, Some(member)).await {
        Ok(reached) => reached,
        Err(error) => {
            if call_queue.failed(error.clone()) {
                tracing::warn!(%member, %error, "cannot reach a member");
            }
            return;
        }
    };
    if call_queue.is_closed() {
        return;
    }
    let name = established.theirs.name.clone();
    tracing::info!(%member, name, address, "connected to a member");
    if let Some(shared) = shared.upgrade() {
        shared.members().address_book.record_connected(member, address);
    }
    let since = Instant::now();
    let ended = connection::drive(established, &mut ClientHandler(&call_queue), &dialer.options).await;
    call_queue.ended(&ended, since.elapsed());
    tracing::info!(%member, name, ?ended, "disconnected from a member");
    if let Ended::Lost(_) = ended
        && let Some(shared) = shared.upgrade()
    {
        shared.report_lost(member);
    }
}
