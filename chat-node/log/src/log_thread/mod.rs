//! Runs the local log on a storage thread, which commits requests and delivers entries to subscribers. A
//! second thread writes snapshots.
//!
//! Only one fsync runs at a time, and requests that arrive meanwhile form the next batch (group commit). An
//! append only pushes to a queue under a short lock. A commit sends one message to each subscriber.

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering},
        mpsc::{self, SyncSender, TrySendError},
    },
    thread::JoinHandle,
    time::Duration,
};

use chat_entry::ids::{Incarnation, Index, ShardId};
use tokio::sync::oneshot;

use crate::{
    cause::Cause,
    clock::Clock,
    committer::Committer,
    local::LocalLog,
    log::{
        AppendError, Durability, Leadership, Log, LogStatus, RejectReason, Request, StorageUsage,
        SubscribeError,
    },
    log_thread::{
        queue::{Queue, QueueItem},
        storage::Storage,
    },
    snapshot::{NewSnapshot, Snapshot, SnapshotError, SnapshotStore},
    subscriber::{Subscriber, SubscriberId},
};

mod queue;
mod storage;

/// Maximum number of snapshots waiting to be written.
const MAX_QUEUED_SNAPSHOTS: usize = 8;

/// Limits and intervals of a [`LocalLogHandle`].
#[derive(Clone, Debug)]
pub struct LocalLogOptions {
    /// Maximum number of requests in the append queue.
    pub max_queued_requests: usize,
    pub max_queued_bytes: usize,
    /// Maximum total size of the requests in one batch, in bytes.
    pub max_batch_bytes: usize,
    /// Maximum size of the entries buffered for a subscriber, in bytes. A subscriber that lags further
    /// catches up from disk.
    pub subscriber_buffer_bytes: usize,
    /// How long the log must be idle before a marker record is appended. During recovery, the marker proves
    /// that all earlier records were fsynced.
    pub idle_mark_delay: Duration,
    /// Interval between checks for free space while the disk is full.
    pub space_probe_interval: Duration,
}

impl Default for LocalLogOptions {
    fn default() -> Self {
        Self {
            max_queued_requests: 64 << 10,
            max_queued_bytes: 16 << 20,
            max_batch_bytes: 4 << 20,
            subscriber_buffer_bytes: 8 << 20,
            idle_mark_delay: Duration::from_millis(200),
            space_probe_interval: Duration::from_secs(1),
        }
    }
}

/// Callback that the storage thread calls once, with an error message, if the log fails.
pub type OnFatal = Box<dyn FnOnce(Cause) + Send>;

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

/// State shared by the handle, the storage thread and the snapshot thread.
struct Shared {
    queue: Queue,
    status: Mutex<LogStatus>,
    /// The value of [`LocalLog::unfilled_bytes`] after the latest disk operation.
    unfilled_bytes: AtomicU64,
}

impl Shared {
    fn status(&self) -> MutexGuard<'_, LogStatus> {
        self.status.lock().expect("no thread panics while it holds the status")
    }
}

impl LocalLogHandle {
    /// Starts the storage thread and the snapshot thread.
    ///
    /// The caller must apply the recovered entries beforehand, or read them through a subscription.
    pub fn start(
        log: LocalLog,
        clock: Arc<dyn Clock>,
        options: &LocalLogOptions,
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
            queue: Queue::new(options.max_queued_requests, options.max_queued_bytes),
            status: Mutex::new(status),
            unfilled_bytes: AtomicU64::new(log.unfilled_bytes()),
        });
        let storage =
            Storage::new(Arc::clone(&shared), Committer::new(log), clock, options.clone(), on_fatal);
        let storage = std::thread::Builder::new().name("storage".to_owned()).spawn(move || storage.run())?;
        let (jobs, receiver) = mpsc::sync_channel(MAX_QUEUED_SNAPSHOTS);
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

    /// Returns the store from which snapshots and chunks are read.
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

    fn storage_usage(&self) -> Option<StorageUsage> {
        self.store.measure_usage(self.shared.unfilled_bytes.load(Ordering::Relaxed)).ok()
    }

    /// Subscribes to the log, blocking until the storage thread responds.
    ///
    /// On a healthy disk this takes at most one fsync. Call it before the workers start.
    fn subscribe(&self, from: BTreeMap<ShardId, Index>) -> Result<Subscriber, SubscribeError> {
        let (reply, result) = mpsc::sync_channel(1);
        if !self.shared.queue.push(QueueItem::Subscribe { from, reply }) {
            return Err(SubscribeError::Stopped);
        }
        result.recv().unwrap_or(Err(SubscribeError::Stopped))
    }

    fn append(&self, from: SubscriberId, shard: ShardId, requests: Vec<Request>) -> Result<(), AppendError> {
        let bytes = requests.iter().map(Request::estimated_bytes).sum();
        self.shared.queue.enqueue(from, shard, requests, bytes)
    }

    fn set_incarnation(&self, incarnation: Incarnation) {
        // If the log has stopped, no request will need the incarnation.
        self.shared.queue.push(QueueItem::SetIncarnation(incarnation));
    }

    fn save_snapshot(&self, snapshot: NewSnapshot) -> oneshot::Receiver<Result<Snapshot, SnapshotError>> {
        let (reply, result) = oneshot::channel();
        let threads = self.threads.lock().expect("no thread panics while it stops the log");
        let rejected = match &threads.snapshots {
            None => Some((reply, SnapshotError::Stopped)),
            Some(jobs) => match jobs.try_send((snapshot, reply)) {
                Ok(()) => None,
                Err(TrySendError::Full((_, reply))) => Some((reply, SnapshotError::Busy)),
                Err(TrySendError::Disconnected((_, reply))) => Some((reply, SnapshotError::Stopped)),
            },
        };
        if let Some((reply, error)) = rejected {
            // The caller may have dropped the receiver.
            let _ = reply.send(Err(error));
        }
        result
    }

    fn leadership(&self) -> Leadership {
        Leadership::SINGLE_NODE
    }

    fn read_only(&self) -> Option<RejectReason> {
        self.shared.status().read_only
    }

    fn status(&self) -> LogStatus {
        let mut status = self.shared.status().clone();
        status.queued_requests = self.shared.queue.request_count();
        status
    }

    fn stop(&self) {
        let Threads { snapshots, running } =
            std::mem::take(&mut *self.threads.lock().expect("no thread panics while it stops the log"));
        drop(snapshots);
        let mut running = running.into_iter();
        if let Some(writer) = running.next() {
            // Join the snapshot thread first, because it passes its last snapshot to the storage thread.
            let _ = writer.join();
        }
        self.shared.queue.close();
        for thread in running {
            // A panic was printed where it happened, and there is nothing left to save.
            let _ = thread.join();
        }
    }
}

/// Runs the snapshot thread, which writes snapshots while the storage thread keeps committing.
fn write_snapshots(store: &SnapshotStore, shared: &Shared, jobs: &mpsc::Receiver<SnapshotJob>) {
    for (snapshot, reply) in jobs {
        let (shard, given) = (snapshot.meta.shard, snapshot.meta.index);
        let last = shared.status().shards.get(&shard).map_or(Index(0), |status| status.last);
        let saved = if given > last {
            Err(SnapshotError::BeyondEnd { shard, given, last })
        } else {
            store.save(&snapshot)
        };
        match saved {
            Ok(saved) => {
                // If the log has stopped, the reply channel is dropped with the item, which notifies the
                // caller.
                shared.queue.push(QueueItem::Compact { saved, reply });
            }
            Err(error) => {
                let _ = reply.send(Err(error));
            }
        }
    }
}

#[cfg(test)]
mod tests;
