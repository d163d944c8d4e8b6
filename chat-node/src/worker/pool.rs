//! The handle through which other threads assign connections to workers, send commands and read statistics.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    time::Duration,
};

use chat_backup::archive::RoomSnapshot;
use chat_session::{
    FileCommandError, FileCommandResult, Framing, HashedPassword, Now, VerifiedToken, Worker,
};
use chat_state::{access::FileTime, command::FileCommand};
use rustls::ServerConnection;
use tokio::sync::oneshot;

use crate::{
    accounts::managed_accounts::AccountsScan,
    listeners::{admission::Permit, trusted_proxies::Client},
    worker::{
        file_commands::FileRequest, hook_posts::HookRequest, snapshots, stats::WorkerStats,
        waker::WorkerWaker,
    },
};

/// Timeout for committing a change to the file list. It is long enough to cover a leader election.
pub(crate) const FILE_COMMIT_TIMEOUT: Duration = Duration::from_secs(15);

/// An accepted client connection that has not been registered with a worker yet.
#[derive(Debug)]
pub(crate) struct IncomingConnection {
    pub(crate) stream: std::net::TcpStream,
    /// The TLS state, or `None` for a plaintext connection. The handshake may still be in progress.
    pub(crate) tls: Option<Box<ServerConnection>>,
    pub(crate) client: Client,
    /// Whether the peer is a trusted gateway, which may report the real address of the client behind it.
    pub(crate) is_gateway: bool,
    pub(crate) framing: Framing,
    /// Bytes that were already read from the client after the WebSocket handshake.
    pub(crate) received: Vec<u8>,
    pub(crate) permit: Permit,
}

/// A command that another thread sends to a worker.
#[derive(Debug)]
pub(crate) enum WorkerCommand {
    Connect(IncomingConnection),
    /// Disconnects all clients gradually before shutdown, at most `per_second` clients per second.
    Drain {
        per_second: u32,
    },
    /// Notifies the worker that all nodes are about to stop (hibernation), so the next `Drain` has no other
    /// node to send clients to.
    Hibernate,
    /// Starts or stops sending clients away because the node has stalled.
    SetShedding(Option<chat_session::ShedClients>),
    /// Makes the room write a snapshot of every shard.
    ForceSnapshots,
    /// Moves clients that can resume their session to other nodes, until at most `keep` such clients remain.
    /// Moves at most `per_second` clients per second.
    MoveClients {
        keep: usize,
        per_second: u32,
    },
    /// Delivers the result of verifying a client's sign-in token.
    TokenVerified(VerifiedToken),
    /// Delivers the result of hashing a client's password.
    PasswordHashed(HashedPassword),
    /// Delivers the result of a client's history query.
    HistoryRead(chat_session::HistoryJobResult),
    Searched(chat_session::SearchJobResult),
    UnreadCounted(chat_session::UnreadJobResult),
    MemoryPressure(chat_session::MemoryPressure),
    StorageUsage(contract::storage::StorageUsage, contract::storage::SpaceLevel),
    /// Posts the message of an incoming webhook.
    PostHookMessage(HookRequest),
    /// Applies a reloaded configuration file.
    Reconfigure(Arc<contract::config::NodeConfig>, FileTime),
    /// Delivers a new scan of the files of managed accounts.
    AccountsScanned(Arc<AccountsScan>),
    /// Proposes a change to the list of uploaded files.
    ProposeFileCommand(FileRequest),
    Call(WorkerCall),
    /// Flushes pending output, closes all connections and stops the worker.
    Stop,
}

/// A short function that runs on a worker's thread. See [`WorkerPool::call`].
pub(crate) struct WorkerCall(pub(super) Box<WorkerFunction>);

type WorkerFunction = dyn FnOnce(&mut Worker, Now) + Send;

impl fmt::Debug for WorkerCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WorkerCall")
    }
}

/// A handle for sending commands to one worker and reading its statistics.
///
/// The channel can be unbounded: permits limit the number of queued connections and HTTP requests, and
/// other commands are rare.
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

    /// Assigns a connection to the worker with the fewest connections. Ties are broken round-robin.
    ///
    /// One `SO_REUSEPORT` listener per worker would assign by hash instead. That spreads a small number of
    /// connections unevenly, and the imbalance persists.
    pub(crate) fn assign(&self, incoming: IncomingConnection) {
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
            // Sending only fails if the worker has already stopped.
            let _ = worker.send(command());
        }
    }

    /// Passes a hook's message to the first worker, so that messages are posted in the order of their arrival.
    pub(crate) fn post_hook_message(&self, request: HookRequest) {
        // If the worker has stopped, dropping the request closes its reply channel.
        let _ = self.workers[0].send(WorkerCommand::PostHookMessage(request));
    }

    /// Returns a consistent snapshot of all shards, or `None` if the first worker has stopped.
    ///
    /// The snapshot is consistent because a worker applies an entry only after the entries that it depends
    /// on.
    pub(crate) async fn snapshot(&self) -> Option<RoomSnapshot> {
        self.call(|worker, _| snapshots::capture_room_snapshot(worker)).await
    }

    /// Runs `function` on the first worker and returns its result, or `None` if that worker has stopped. The
    /// worker's clients wait meanwhile, so the function must be fast.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        function: impl FnOnce(&mut Worker, Now) -> T + Send + 'static,
    ) -> Option<T> {
        let (reply, result) = oneshot::channel();
        // Sending fails if the caller has stopped waiting.
        let call = WorkerCall(Box::new(move |worker, now| _ = reply.send(function(worker, now))));
        self.workers[0].send(WorkerCommand::Call(call)).ok()?;
        result.await.ok()
    }

    /// Proposes a change to the list of uploaded files, and waits until it is applied.
    pub(crate) async fn commit_file_command(&self, command: FileCommand) -> FileCommandResult {
        let (reply, result) = oneshot::channel();
        // If the worker has stopped, dropping the request closes its reply channel.
        let _ = self.workers[0].send(WorkerCommand::ProposeFileCommand(FileRequest { command, reply }));
        let Ok(Ok(result)) = tokio::time::timeout(FILE_COMMIT_TIMEOUT, result).await else {
            return Err(FileCommandError::Unavailable("the room's log did not respond in time".to_owned()));
        };
        result
    }

    /// Tells the workers to move clients to other nodes until at most `keep` movable clients remain.
    ///
    /// `keep` and `per_second` are split evenly between the workers, since they have similar numbers of
    /// clients.
    pub(crate) fn move_clients(&self, keep: u32, per_second: u32) {
        let count = u32::try_from(self.workers.len()).expect("fewer workers than connections");
        for (n, worker) in (0..).zip(&self.workers) {
            let keep = (keep / count + u32::from(n < keep % count)) as usize;
            let _ = worker.send(WorkerCommand::MoveClients { keep, per_second: per_second.div_ceil(count) });
        }
    }

    /// Returns the number of clients that can move to another node without losing messages.
    ///
    /// Returns `None` during a connection surge, for example after another node has failed. No clients are
    /// moved during a surge.
    pub(crate) fn movable_client_count(&self) -> Option<u32> {
        let stats = || self.workers.iter().map(|worker| &worker.stats);
        let is_crowd = stats().any(|stats| stats.is_connection_surge.load(Ordering::Relaxed));
        (!is_crowd).then(|| stats().map(|stats| stats.movable_clients.load(Ordering::Relaxed)).sum())
    }

    pub(crate) fn deliveries_per_second(&self) -> u32 {
        self.workers.iter().map(|worker| worker.stats.deliveries_per_second.load(Ordering::Relaxed)).sum()
    }

    /// Returns the CPU usage of the whole process, in millicores.
    pub(crate) fn cpu_millicores(&self) -> u32 {
        self.workers.iter().map(|worker| worker.stats.cpu_millicores.load(Ordering::Relaxed)).sum()
    }

    /// Returns how long a new connection would wait in the queue of the busiest worker.
    pub(crate) fn expected_wait(&self) -> Duration {
        let waits = self.workers.iter().map(|worker| worker.stats.queue_wait_ms.load(Ordering::Relaxed));
        Duration::from_millis(waits.max().unwrap_or_default())
    }

    /// Returns the number of new connections that are queued for login.
    pub(crate) fn queued_connection_count(&self) -> u32 {
        self.workers.iter().map(|worker| worker.stats.queued_connections.load(Ordering::Relaxed)).sum()
    }

    /// Returns the highest event loop lag of any worker, in milliseconds.
    pub(crate) fn max_loop_lag_ms(&self) -> u32 {
        self.workers
            .iter()
            .map(|worker| worker.stats.loop_lag_ms.load(Ordering::Relaxed))
            .max()
            .unwrap_or_default()
    }

    pub(crate) fn connections(&self) -> u32 {
        self.workers.iter().map(|worker| worker.stats.connections()).sum()
    }
}

impl WorkerHandle {
    /// Sends a command to the worker and wakes it.
    ///
    /// Returns `Err` if the worker has stopped. The command is then dropped, which closes any connection that
    /// it contains.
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
        handles[0].stats.tcp_connections.store(2, Ordering::Relaxed);
        let worker_pool = WorkerPool::new(handles);
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("bound");
        let admission = Admission::new(10, 10);
        for _ in 0..4 {
            worker_pool.assign(IncomingConnection {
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
