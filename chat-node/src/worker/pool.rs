//! The worker pool, as other threads see it: assigns connections and broadcasts commands.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    time::Duration,
};

use chat_backup::archive::RoomSnapshot;
use chat_session::{Framing, HashedPassword, VerifiedToken};
use rustls::ServerConnection;
use tokio::sync::oneshot;

use crate::{
    listeners::{admission::Permit, trusted_proxies::Client},
    worker::{stats::WorkerStats, waker::WorkerWaker},
};

/// A client connection that is to be assigned to a worker.
#[derive(Debug)]
pub(crate) struct Incoming {
    pub(crate) stream: std::net::TcpStream,
    /// The TLS state; its handshake may not be complete.
    pub(crate) tls: Option<Box<ServerConnection>>,
    pub(crate) client: Client,
    /// Whether it is a trusted proxy, which may name the client behind it.
    pub(crate) is_gateway: bool,
    pub(crate) framing: Framing,
    /// Bytes received after the WebSocket handshake.
    pub(crate) received: Vec<u8>,
    pub(crate) permit: Permit,
}

/// Commands for a worker.
#[derive(Debug)]
pub(crate) enum WorkerCommand {
    Connect(Incoming),
    /// Drain clients, at most `per_second` each second.
    Drain {
        per_second: u32,
    },
    /// The drain that follows is that of all nodes.
    Hibernate,
    /// Send clients that can resume to other nodes, at most `per_second` each second, until no more
    /// than `keep` of them are left.
    MoveClients {
        keep: usize,
        per_second: u32,
    },
    /// A token of one of the worker's clients was verified.
    TokenVerified(VerifiedToken),
    /// A password of one of the worker's clients was hashed.
    PasswordHashed(HashedPassword),
    /// History was read for one of the worker's clients.
    HistoryRead(chat_session::ReadHistory),
    Searched(chat_session::Searched),
    MemoryPressure(chat_session::MemoryPressure),
    /// The configuration file has changed.
    Reconfigure(Arc<contract::config::NodeConfig>),
    /// Answer with the state of all shards.
    Snapshot(oneshot::Sender<RoomSnapshot>),
    /// Write pending output, close all connections and end.
    Stop,
}

/// Handle of one worker. The channel needs no bound: permits limit the connections in it, and other
/// commands are rare.
#[derive(Debug)]
pub(crate) struct WorkerHandle {
    pub(crate) commands: mpsc::Sender<WorkerCommand>,
    pub(crate) worker_waker: Arc<WorkerWaker>,
    pub(crate) stats: Arc<WorkerStats>,
}

#[derive(Debug)]
pub(crate) struct WorkerPool {
    workers: Vec<WorkerHandle>,
    next: AtomicUsize,
}

impl WorkerPool {
    pub(crate) fn new(workers: Vec<WorkerHandle>) -> Arc<Self> {
        assert!(!workers.is_empty(), "the configuration asks for at least one worker");
        Arc::new(Self { workers, next: AtomicUsize::new(0) })
    }

    pub(crate) fn workers(&self) -> &[WorkerHandle] {
        &self.workers
    }

    /// Assigns the connection to the worker with the fewest connections, in turn if several have
    /// equally few. (With `SO_REUSEPORT` and one listener per worker, a hash would decide: few
    /// connections would be spread quite unevenly, and permanently.)
    pub(crate) fn assign(&self, incoming: Incoming) {
        let first = self.next.fetch_add(1, Ordering::Relaxed);
        let count = self.workers.len();
        let worker = (0..count)
            .map(|offset| &self.workers[(first + offset) % count])
            .min_by_key(|worker| worker.stats.connections())
            .expect("there is at least one worker");
        let open = worker.stats.connection_gauge(incoming.framing);
        open.fetch_add(1, Ordering::Relaxed);
        if worker.send(WorkerCommand::Connect(incoming)).is_err() {
            open.fetch_sub(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn broadcast(&self, command: impl Fn() -> WorkerCommand) {
        for worker in &self.workers {
            // A worker that has ended needs no command.
            let _ = worker.send(command());
        }
    }

    /// The state of all shards at one moment. They belong together, since a worker applies no entry before those
    /// that it refers to. `None` if the worker has ended.
    pub(crate) async fn snapshot(&self) -> Option<RoomSnapshot> {
        let (answer, snapshot) = oneshot::channel();
        self.workers[0].send(WorkerCommand::Snapshot(answer)).ok()?;
        snapshot.await.ok()
    }

    /// Divides a request to move clients among the workers, which have equally many.
    pub(crate) fn move_clients(&self, keep: u32, per_second: u32) {
        let count = u32::try_from(self.workers.len()).expect("fewer workers than connections");
        for (n, worker) in (0..).zip(&self.workers) {
            let keep = (keep / count + u32::from(n < keep % count)) as usize;
            let _ = worker.send(WorkerCommand::MoveClients { keep, per_second: per_second.div_ceil(count) });
        }
    }

    /// Clients that can move to another node without losing anything. `None` while a crowd connects, such as
    /// that of a lost node: whoever is connected then stays.
    pub(crate) fn movable(&self) -> Option<u32> {
        let stats = || self.workers.iter().map(|worker| &worker.stats);
        let is_crowd = stats().any(|stats| stats.is_crowd.load(Ordering::Relaxed));
        (!is_crowd).then(|| stats().map(|stats| stats.movable.load(Ordering::Relaxed)).sum())
    }

    pub(crate) fn deliveries_per_second(&self) -> u32 {
        self.workers.iter().map(|worker| worker.stats.deliveries_per_second.load(Ordering::Relaxed)).sum()
    }

    /// CPU of the whole process.
    pub(crate) fn cpu_millicores(&self) -> u32 {
        self.workers.iter().map(|worker| worker.stats.cpu_millicores.load(Ordering::Relaxed)).sum()
    }

    /// How long a client that connects now would wait for its turn.
    pub(crate) fn expected_wait(&self) -> Duration {
        let waits = self.workers.iter().map(|worker| worker.stats.newcomers_wait_ms.load(Ordering::Relaxed));
        Duration::from_millis(waits.max().unwrap_or_default())
    }

    /// Connections whose clients wait for their turn to log in.
    pub(crate) fn newcomers(&self) -> u32 {
        self.workers.iter().map(|worker| worker.stats.newcomers.load(Ordering::Relaxed)).sum()
    }

    /// How late the busiest worker is.
    pub(crate) fn late_ms(&self) -> u32 {
        self.workers
            .iter()
            .map(|worker| worker.stats.late_ms.load(Ordering::Relaxed))
            .max()
            .unwrap_or_default()
    }

    pub(crate) fn connections(&self) -> u32 {
        self.workers.iter().map(|worker| worker.stats.connections()).sum()
    }
}

impl WorkerHandle {
    /// Returns `Err` if the worker has ended. The command is then dropped, and a connection in it
    /// closed.
    fn send(&self, command: WorkerCommand) -> Result<(), ()> {
        self.commands.send(command).map_err(drop)?;
        self.worker_waker.notify();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;
    use crate::{listeners::admission::Admission, worker::WorkerInbox};

    #[test]
    fn a_connection_goes_to_the_worker_with_the_fewest() {
        let (inboxes, handles): (Vec<_>, Vec<_>) =
            (0..2).map(|_| WorkerInbox::new().expect("an epoll instance")).unzip();
        handles[0].stats.tcp.store(2, Ordering::Relaxed);
        let worker_pool = WorkerPool::new(handles);
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("bound");
        let admission = Admission::new(10, 10);
        for _ in 0..4 {
            worker_pool.assign(Incoming {
                is_gateway: false,
                stream: TcpStream::connect(address).expect("connected"),
                tls: None,
                client: Client { address: address.ip(), secure: false },
                framing: Framing::WebSocketText,
                received: Vec::new(),
                permit: admission.admit(Duration::ZERO).expect("room"),
            });
        }
        let counts: Vec<_> = worker_pool.workers().iter().map(|worker| worker.stats.connections()).collect();
        assert_eq!(counts, [3, 3]);
        drop(inboxes);
    }
}
