//! The network between the nodes. Connections keep their order and lose nothing, but may be slow,
//! stall or break.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    net::{Ipv4Addr, SocketAddr},
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard},
    task::{Context, Poll, Waker},
};

use bytes::{Buf, Bytes, BytesMut};
use chat_raft::peers::{Listener, Net, Stream};
use futures::{FutureExt, future::BoxFuture};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::oneshot,
};

use crate::rng::Rng;

/// Most bytes that are in transit on a connection.
const WINDOW_BYTES: usize = 256 << 10;

/// The simulated network. A clone is another handle to the same network.
#[derive(Clone)]
pub(crate) struct SimNetwork {
    state: Arc<Mutex<State>>,
}

struct State {
    now_ms: u64,
    rng: Rng,
    /// Longest time that a packet is in transit.
    latency_ms: u64,
    hosts: Vec<Host>,
    /// Blocked directions, from one host to another, until a time.
    cuts: BTreeMap<(usize, usize), u64>,
    dials: Vec<Dial>,
    connections: BTreeMap<u64, Connection>,
    next_connection: u64,
    /// Number of turns so far, over all processes.
    turn: u64,
}

#[derive(Default)]
struct Host {
    /// The host has power.
    up: bool,
    open: bool,
    backlog: VecDeque<(Socket, SocketAddr)>,
    acceptor: Option<Waker>,
}

struct Dial {
    from: usize,
    to: usize,
    arrives_ms: u64,
    answer: oneshot::Sender<io::Result<Socket>>,
}

/// A connection. Side 0 opened it, side 1 accepted it.
struct Connection {
    hosts: [usize; 2],
    /// From each side to the other.
    directions: [Direction; 2],
    /// For each side, whether its process has closed the connection or is gone.
    closed: [bool; 2],
}

#[derive(Default)]
struct Direction {
    /// Packets that were sent and have not arrived, in order.
    in_transit: VecDeque<Sent>,
    in_transit_bytes: usize,
    arrived: BytesMut,
    end: Option<End>,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

struct Sent {
    arrives_ms: u64,
    /// Turn in which the packet was sent.
    turn: u64,
    packet: Packet,
}

enum Packet {
    Bytes(Bytes),
    End(End),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Closed,
    Reset,
}

pub(crate) fn address(host: usize) -> SocketAddr {
    let last = u8::try_from(host + 1).expect("a room has fewer nodes");
    (Ipv4Addr::new(10, 0, 0, last), 7000).into()
}

fn host_at(address: SocketAddr) -> Option<usize> {
    match address {
        SocketAddr::V4(address) => usize::from(address.ip().octets()[3]).checked_sub(1),
        SocketAddr::V6(_) => None,
    }
}

impl SimNetwork {
    pub(crate) fn new(hosts: usize, latency_ms: u64, rng: Rng) -> Self {
        let state = State {
            now_ms: 0,
            rng,
            latency_ms,
            hosts: (0..hosts).map(|_| Host::default()).collect(),
            cuts: BTreeMap::new(),
            dials: Vec::new(),
            connections: BTreeMap::new(),
            next_connection: 0,
            turn: 0,
        };
        Self { state: Arc::new(Mutex::new(state)) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics while it holds the network")
    }

    /// The network as a host sees it.
    pub(crate) fn at(&self, host: usize) -> HostNetwork {
        HostNetwork { host, network: self.clone() }
    }

    /// Switches the power of a host. Without it, the host does not even say that its connections
    /// are gone.
    pub(crate) fn power(&self, host: usize, up: bool) {
        self.state().hosts[host].up = up;
    }

    /// Closes the connections of a host's process that is about to be dropped. The runtime would
    /// close them in an order that depends on what ran before in this program.
    pub(crate) fn end_process(&self, host: usize) {
        let backlog = {
            let mut state = self.state();
            let ends = |(id, connection): (&u64, &Connection)| {
                connection.hosts.iter().position(|end| *end == host).map(|side| (*id, side))
            };
            let own: Vec<_> = state.connections.iter().filter_map(ends).collect();
            own.into_iter().for_each(|(connection, side)| state.close_side(connection, side));
            state.hosts[host].open = false;
            state.hosts[host].acceptor = None;
            std::mem::take(&mut state.hosts[host].backlog)
        };
        // Dropping a socket takes the lock.
        drop(backlog);
    }

    /// Begins the turn of the next process.
    pub(crate) fn begin_turn(&self) {
        self.state().turn += 1;
    }

    /// Drops what a host sent in this turn, because it lost its power in it.
    pub(crate) fn undo_turn(&self, host: usize) {
        let mut state = self.state();
        let turn = state.turn;
        for Connection { hosts, directions, .. } in state.connections.values_mut() {
            for (from, direction) in hosts.iter().zip(directions) {
                if *from == host {
                    direction.in_transit.retain(|sent| sent.turn != turn);
                    direction.in_transit_bytes = direction.in_transit.iter().map(Sent::bytes).sum();
                }
            }
        }
    }

    /// Blocks one direction between two hosts until then.
    pub(crate) fn cut(&self, from: usize, to: usize, until_ms: u64) {
        if from != to {
            let mut state = self.state();
            let until = state.cuts.entry((from, to)).or_default();
            *until = until_ms.max(*until);
        }
    }

    /// Whether a request to the process on a host would be answered.
    pub(crate) fn reaches(&self, from: usize, to: usize) -> bool {
        let state = self.state();
        let is_cut = [(from, to), (to, from)].iter().any(|direction| state.cuts.contains_key(direction));
        state.hosts[to].up && state.hosts[to].open && !is_cut
    }

    /// Ends the cuts between these hosts.
    pub(crate) fn connect(&self, hosts: &[usize]) {
        self.state().cuts.retain(|(from, to), _| !hosts.contains(from) || !hosts.contains(to));
    }

    pub(crate) fn heal(&self) {
        self.state().cuts.clear();
    }

    /// Breaks one of the connections. Both sides notice.
    pub(crate) fn reset_one(&self) {
        let mut wake = Vec::new();
        {
            let mut state = self.state();
            let all: Vec<u64> = state.connections.keys().copied().collect();
            if all.is_empty() {
                return;
            }
            let one = *state.rng.pick(&all);
            for direction in state.connections.get_mut(&one).into_iter().flat_map(|one| &mut one.directions) {
                direction.reset(&mut wake);
            }
        }
        wake.into_iter().for_each(Waker::wake);
    }

    /// Delivers the packets that have arrived by now.
    pub(crate) fn deliver(&self, now_ms: u64) {
        let mut wake = Vec::new();
        // Dropping a socket takes the lock.
        let mut unwanted = Vec::new();
        {
            let mut state = self.state();
            state.now_ms = now_ms;
            state.cuts.retain(|_, until| *until > now_ms);
            for dial in state.due_dials() {
                let State { hosts, connections, next_connection, .. } = &mut *state;
                let host = &mut hosts[dial.to];
                let answer = if host.open {
                    let connection = *next_connection;
                    *next_connection += 1;
                    connections.insert(connection, Connection::new([dial.from, dial.to]));
                    let [caller, called] =
                        [0, 1].map(|side| Socket { network: self.clone(), connection, side });
                    host.backlog.push_back((called, address(dial.from)));
                    wake.extend(host.acceptor.take());
                    Ok(caller)
                } else {
                    Err(io::ErrorKind::ConnectionRefused.into())
                };
                unwanted.extend(dial.answer.send(answer).err());
            }
            state.deliver_due(&mut wake);
        }
        drop(unwanted);
        wake.into_iter().for_each(Waker::wake);
    }
}

impl State {
    fn arrival(&mut self) -> u64 {
        let most = self.latency_ms;
        self.now_ms + self.rng.below(most + 1)
    }

    /// Takes the connection attempts that get through now. The others are retried.
    fn due_dials(&mut self) -> Vec<Dial> {
        let (due, later) = std::mem::take(&mut self.dials).into_iter().partition(|dial: &Dial| {
            let cut = [(dial.from, dial.to), (dial.to, dial.from)]
                .iter()
                .any(|direction| self.cuts.contains_key(direction));
            dial.arrives_ms <= self.now_ms && !cut && self.hosts[dial.to].up
        });
        self.dials = later;
        self.dials.retain(|dial| !dial.answer.is_closed());
        due
    }

    fn deliver_due(&mut self, wake: &mut Vec<Waker>) {
        for Connection { hosts, directions, closed } in self.connections.values_mut() {
            for from in [0, 1] {
                let to = 1 - from;
                if self.cuts.contains_key(&(hosts[from], hosts[to])) || !self.hosts[hosts[to]].up {
                    continue;
                }
                let mut delivered = false;
                while let Some(sent) =
                    directions[from].in_transit.pop_front_if(|sent| sent.arrives_ms <= self.now_ms)
                {
                    directions[from].arrives(sent.packet, wake);
                    delivered = true;
                }
                // The operating system answers packets to a process that is gone with a reset.
                if delivered && closed[to] && !self.cuts.contains_key(&(hosts[to], hosts[from])) {
                    directions[to].reset(wake);
                }
            }
        }
        self.connections.retain(|_, connection| connection.closed != [true, true]);
    }

    fn close_side(&mut self, id: u64, side: usize) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        if std::mem::replace(&mut connection.closed[side], true) {
            return;
        }
        // Operating systems do the same: closing a connection with unread data resets it.
        let unread = !connection.directions[1 - side].arrived.is_empty();
        self.send(id, side, Packet::End(if unread { End::Reset } else { End::Closed }));
    }

    fn send(&mut self, connection: u64, side: usize, packet: Packet) {
        let (arrival, turn) = (self.arrival(), self.turn);
        let Some(connection) = self.connections.get_mut(&connection) else { return };
        if !self.hosts[connection.hosts[side]].up {
            return;
        }
        let direction = &mut connection.directions[side];
        if let Packet::Bytes(bytes) = &packet {
            direction.in_transit_bytes += bytes.len();
        }
        let after = direction.in_transit.back().map_or(0, |sent| sent.arrives_ms);
        direction.in_transit.push_back(Sent { arrives_ms: arrival.max(after), turn, packet });
    }
}

impl Sent {
    fn bytes(&self) -> usize {
        match &self.packet {
            Packet::Bytes(bytes) => bytes.len(),
            Packet::End(_) => 0,
        }
    }
}

impl Connection {
    fn new(hosts: [usize; 2]) -> Self {
        Self { hosts, directions: Default::default(), closed: [false; 2] }
    }
}

impl Direction {
    fn arrives(&mut self, packet: Packet, wake: &mut Vec<Waker>) {
        match packet {
            Packet::Bytes(bytes) => {
                self.in_transit_bytes -= bytes.len();
                self.arrived.extend_from_slice(&bytes);
            }
            Packet::End(end) => self.end = self.end.or(Some(end)),
        }
        wake.extend(self.reader.take());
        wake.extend(self.writer.take());
    }

    fn reset(&mut self, wake: &mut Vec<Waker>) {
        self.in_transit.clear();
        self.arrived.clear();
        self.end = Some(End::Reset);
        wake.extend(self.reader.take());
        wake.extend(self.writer.take());
    }
}

/// The network as one host sees it.
pub(crate) struct HostNetwork {
    host: usize,
    network: SimNetwork,
}

impl Net for HostNetwork {
    /// Resolves `node-N:7000`.
    fn resolve(&self, name: &str) -> BoxFuture<'static, io::Result<Vec<SocketAddr>>> {
        let host = name.strip_prefix("node-").and_then(|rest| rest.strip_suffix(":7000"));
        let found = host.and_then(|host| host.parse().ok()).map(|host| vec![address(host)]);
        async move { found.ok_or_else(|| io::ErrorKind::NotFound.into()) }.boxed()
    }

    fn connect(&self, to: SocketAddr) -> BoxFuture<'static, io::Result<Stream>> {
        let (answer, connected) = oneshot::channel();
        let mut state = self.network.state();
        let arrives_ms = state.arrival();
        if let Some(to) = host_at(to) {
            state.dials.push(Dial { from: self.host, to, arrives_ms, answer });
        }
        async move {
            let socket = connected.await.unwrap_or_else(|_| Err(io::ErrorKind::HostUnreachable.into()))?;
            Ok(Box::new(socket) as Stream)
        }
        .boxed()
    }
}

impl Listener for HostNetwork {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Stream, SocketAddr)>> {
        std::future::poll_fn(|context| {
            let host = &mut self.network.state().hosts[self.host];
            host.open = true;
            if let Some((socket, from)) = host.backlog.pop_front() {
                return Poll::Ready(Ok((Box::new(socket) as Stream, from)));
            }
            host.acceptor = Some(context.waker().clone());
            Poll::Pending
        })
        .boxed()
    }
}

/// One side's end of a connection.
struct Socket {
    network: SimNetwork,
    connection: u64,
    side: usize,
}

fn broken() -> io::Error {
    io::ErrorKind::ConnectionReset.into()
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = self.network.state();
        let Some(connection) = state.connections.get_mut(&self.connection) else {
            return Poll::Ready(Err(broken()));
        };
        let direction = &mut connection.directions[1 - self.side];
        if direction.end == Some(End::Reset) {
            return Poll::Ready(Err(broken()));
        }
        if direction.arrived.is_empty() {
            if direction.end.is_some() {
                return Poll::Ready(Ok(()));
            }
            direction.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        let taken = direction.arrived.len().min(out.remaining());
        out.put_slice(&direction.arrived[..taken]);
        direction.arrived.advance(taken);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut state = self.network.state();
        let Some(connection) = state.connections.get_mut(&self.connection) else {
            return Poll::Ready(Err(broken()));
        };
        if connection.directions[1 - self.side].end == Some(End::Reset) {
            return Poll::Ready(Err(broken()));
        }
        let direction = &mut connection.directions[self.side];
        if direction.in_transit_bytes >= WINDOW_BYTES {
            direction.writer = Some(context.waker().clone());
            return Poll::Pending;
        }
        let taken = bytes.len().min(WINDOW_BYTES);
        state.send(self.connection, self.side, Packet::Bytes(Bytes::copy_from_slice(&bytes[..taken])));
        Poll::Ready(Ok(taken))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.network.state().send(self.connection, self.side, Packet::End(End::Closed));
        Poll::Ready(Ok(()))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.network.state().close_side(self.connection, self.side);
    }
}
