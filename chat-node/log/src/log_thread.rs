//! Runs the local log on a thread of its own: group commit, subscribers, and a second thread that
//! writes snapshots.
//!
//! One sync runs at a time; requests that arrive meanwhile form the next batch. A worker's append
//! is a push into a queue under a short lock; a commit is one message to each subscriber.

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc, Mutex, MutexGuard,
        mpsc::{self, SyncSender, TrySendError},
    },
    thread::JoinHandle,
    time::Duration,
};

use chat_entry::ids::{Incarnation, Index, ShardId};
use tokio::sync::oneshot;

use crate::{
    clock::Clock,
    committer::Committer,
    local::LocalLog,
    log::{AppendError, Durability, Leadership, Log, LogStatus, Request, SubscribeError},
    log_thread::{
        queue::{Item, Queue},
        storage::Storage,
    },
    snapshot::{NewSnapshot, Snapshot, SnapshotError, SnapshotStore},
    subscriber::{Subscriber, SubscriberId},
};

mod queue;
mod storage;

/// Snapshots that may wait to be written.
const SNAPSHOT_QUEUE: usize = 8;

/// Limits and intervals of a [`LocalLogHandle`].
#[derive(Clone, Debug)]
pub struct HandleOptions {
    /// Requests that may wait for the log.
    pub queue_requests: usize,
    pub queue_bytes: usize,
    /// Bytes of requests in one batch.
    pub batch_bytes: usize,
    /// Bytes of entries buffered for a subscriber; it gets the rest from the disk.
    pub subscriber_buffer_bytes: usize,
    /// Idle time after which a mark is written at the end of the log.
    pub mark_after: Duration,
    /// Interval of the checks for free space while the disk is full.
    pub probe_every: Duration,
}

impl Default for HandleOptions {
    fn default() -> Self {
        Self {
            queue_requests: 64 << 10,
            queue_bytes: 16 << 20,
            batch_bytes: 4 << 20,
            subscriber_buffer_bytes: 8 << 20,
            mark_after: Duration::from_millis(200),
            probe_every: Duration::from_secs(1),
        }
    }
}

/// Called once, from the storage thread, when the log failed; the argument is a readable reason.
pub type OnFatal = Box<dyn FnOnce(&str) + Send>;

pub struct LocalLogHandle {
    shared: Arc<Shared>,
    threads: Mutex<Threads>,
    store: SnapshotStore,
}

#[derive(Default)]
struct Threads {
    snapshots: Option<SyncSender<SnapshotJob>>,
    running: Vec<JoinHandle<()>>,
}

type SnapshotJob = (NewSnapshot, oneshot::Sender<Result<Snapshot, SnapshotError>>);

/// State that the threads share.
struct Shared {
    queue: Queue,
    status: Mutex<LogStatus>,
}

impl Shared {
    fn status(&self) -> MutexGuard<'_, LogStatus> {
        self.status.lock().expect("no thread panics while it holds the status")
    }
}

impl LocalLogHandle {
    /// Starts the threads. The entries that were recovered on opening must be applied before, or be
    /// read through a subscription.
    pub fn start(
        log: LocalLog,
        clock: Arc<dyn Clock>,
        options: &HandleOptions,
        on_fatal: OnFatal,
    ) -> io::Result<Self> {
        let status = LogStatus {
            shards: log.status(),
            bytes: log.bytes(),
            compaction_blocked_by: log.compaction_blocked_by(),
            leadership: Leadership::SINGLE_NODE,
            ..LogStatus::default()
        };
        let store = log.snapshots().clone();
        let shared = Arc::new(Shared {
            queue: Queue::new(options.queue_requests, options.queue_bytes),
            status: Mutex::new(status),
        });
        let storage =
            Storage::new(Arc::clone(&shared), Committer::new(log), clock, options.clone(), on_fatal);
        let storage = std::thread::Builder::new().name("storage".to_owned()).spawn(move || storage.run())?;
        let (jobs, receiver) = mpsc::sync_channel(SNAPSHOT_QUEUE);
        let (writer_store, writer_shared) = (store.clone(), Arc::clone(&shared));
        let writer = std::thread::Builder::new()
            .name("snapshots".to_owned())
            .spawn(move || write_snapshots(&writer_store, &writer_shared, &receiver));
        let writer = match writer {
            Ok(writer) => writer,
            Err(error) => {
                shared.queue.close();
                let _ = storage.join();
                return Err(error);
            }
        };
        let threads = Threads { snapshots: Some(jobs), running: vec![writer, storage] };
        Ok(Self { shared, threads: Mutex::new(threads), store })
    }

    /// The store from which snapshots and chunks are read.
    pub fn snapshots(&self) -> &SnapshotStore {
        &self.store
    }
}

impl Drop for LocalLogHandle {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Log for LocalLogHandle {
    fn durability(&self) -> Durability {
        Durability::LocalFsync
    }

    /// Waits for the storage thread, which takes at most one sync on a healthy disk: call it before
    /// the workers run.
    fn subscribe(&self, from: BTreeMap<ShardId, Index>) -> Result<Subscriber, SubscribeError> {
        let (answer, result) = mpsc::sync_channel(1);
        if !self.shared.queue.push(Item::Subscribe { from, answer }) {
            return Err(SubscribeError::Stopped);
        }
        result.recv().unwrap_or(Err(SubscribeError::Stopped))
    }

    fn append(&self, from: SubscriberId, shard: ShardId, requests: Vec<Request>) -> Result<(), AppendError> {
        let bytes = requests.iter().map(Request::weight).sum();
        self.shared.queue.enqueue(from, shard, requests, bytes)
    }

    fn set_incarnation(&self, incarnation: Incarnation) {
        // If the log has stopped, no request will need the incarnation.
        self.shared.queue.push(Item::SetIncarnation(incarnation));
    }

    fn save_snapshot(&self, snapshot: NewSnapshot) -> oneshot::Receiver<Result<Snapshot, SnapshotError>> {
        let (answer, result) = oneshot::channel();
        let threads = self.threads.lock().expect("no thread panics while it stops the log");
        let refused = match &threads.snapshots {
            None => Some((answer, SnapshotError::Stopped)),
            Some(jobs) => match jobs.try_send((snapshot, answer)) {
                Ok(()) => None,
                Err(TrySendError::Full((_, answer))) => Some((answer, SnapshotError::Busy)),
                Err(TrySendError::Disconnected((_, answer))) => Some((answer, SnapshotError::Stopped)),
            },
        };
        if let Some((answer, error)) = refused {
            // The caller may have dropped the receiver.
            let _ = answer.send(Err(error));
        }
        result
    }

    fn leadership(&self) -> Leadership {
        Leadership::SINGLE_NODE
    }

    fn status(&self) -> LogStatus {
        let mut status = self.shared.status().clone();
        status.waiting = self.shared.queue.waiting();
        status
    }

    fn stop(&self) {
        let Threads { snapshots, running } =
            std::mem::take(&mut *self.threads.lock().expect("no thread panics while it stops the log"));
        drop(snapshots);
        let mut running = running.into_iter();
        if let Some(writer) = running.next() {
            // The writer first: it passes its last snapshot to the storage thread.
            let _ = writer.join();
        }
        self.shared.queue.close();
        for thread in running {
            // A panic was printed where it happened, and there is nothing left to save.
            let _ = thread.join();
        }
    }
}

/// The second thread: writes snapshots while the log keeps committing.
fn write_snapshots(store: &SnapshotStore, shared: &Shared, jobs: &mpsc::Receiver<SnapshotJob>) {
    for (snapshot, answer) in jobs {
        let (shard, given) = (snapshot.meta.shard, snapshot.meta.index);
        let last = shared.status().shards.get(&shard).map_or(Index(0), |status| status.last);
        let saved = if given > last {
            Err(SnapshotError::BeyondEnd { shard, given, last })
        } else {
            store.save(&snapshot)
        };
        match saved {
            Ok(saved) => {
                // If the log has stopped, `answer` is dropped with the item, which tells the
                // caller.
                shared.queue.push(Item::Compact { saved, answer });
            }
            Err(error) => {
                let _ = answer.send(Err(error));
            }
        }
    }
}

#[cfg(test)]
mod tests;
