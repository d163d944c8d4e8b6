//! The thread that writes snapshots. Between snapshots, it compacts, copies and verifies history.
//!
//! A worker captures the state, which is cheap because unchanged data is shared. This thread encodes the
//! state and waits for the disk.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
    task::Waker,
    thread::JoinHandle,
    time::{Duration, Instant},
};

use chat_backup::archive::RoomSnapshot;
use chat_history::{PendingSnapshot, SegmentStore, SnapshotWriter, Verifier};
use chat_log::{log::Log, snapshot::SnapshotError};
use chat_session::Worker;
use chat_state::{channels::ChannelShard, ids::ShardId};

/// Interval between checks for damaged chunks and for shards that need an extra snapshot.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Delay before forcing another snapshot of a shard if the previous one did not help. This happens when the
/// disk is full or damage cannot be repaired.
const SWEEP_AGAIN_AFTER: Duration = Duration::from_secs(30);

const FIRST_VERIFICATION: Duration = Duration::from_secs(5);
const VERIFY_EVERY: Duration = Duration::from_hours(24);
const VERIFIED_BYTES_PER_MS: u64 = 4 << 10;
/// Rate limit for copying history from another node. The copy shares disks and connections with the log.
const COPIED_BYTES_PER_SECOND: u64 = 32 << 20;

/// Captures a snapshot of all shards from a worker's state.
pub(crate) fn of_room(worker: &Worker) -> RoomSnapshot {
    let channels = worker.channels().iter().map(ChannelShard::snapshot).collect();
    RoomSnapshot { directory: worker.directory().snapshot(), channels }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// The log requested the snapshot, or the node is shutting down.
    Log,
    /// The worker holds too many unstored messages in memory. The snapshot is skipped if another node has
    /// already stored them.
    Tail,
}

struct Job {
    pending: PendingSnapshot,
    cause: Cause,
    /// Notifies the worker when this job is dropped. `None` for the final snapshots at shutdown.
    _turn: Option<Turn>,
}

/// A guard that wakes a worker on drop, to signal that its snapshot job has finished.
struct Turn {
    is_writing: Arc<AtomicBool>,
    worker: Waker,
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.is_writing.store(false, Ordering::Release);
        self.worker.wake_by_ref();
    }
}

/// The pending snapshot requests of one worker.
///
/// A worker captures its next snapshot only after the previous one is written. A queued snapshot would pin
/// events in memory that the worker has already dropped. Waiting also lets repeated requests for a shard be
/// coalesced.
#[derive(Default)]
pub(crate) struct SnapshotRequests {
    /// The shards for which the log has requested a snapshot, in request order.
    wanted: VecDeque<ShardId>,
    is_writing: Arc<AtomicBool>,
    was_writing: bool,
}

impl SnapshotRequests {
    pub(crate) fn add(&mut self, shard: ShardId) {
        if !self.wanted.contains(&shard) {
            self.wanted.push_back(shard);
        }
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.is_writing.load(Ordering::Acquire)
    }

    /// Returns whether the worker should check for its next snapshot.
    ///
    /// This is the case when no snapshot is being written, and a request is pending or a snapshot has just
    /// finished.
    pub(crate) fn needs_attention(&self) -> bool {
        (self.was_writing || !self.wanted.is_empty()) && !self.is_writing()
    }

    /// Captures and queues the next snapshot, if any. Requests from the log take priority over the shard that
    /// `due_shard` returns.
    pub(crate) fn take_next(
        &mut self,
        queue: &SnapshotQueue,
        (worker, waker): (&Worker, &Waker),
        due_shard: impl FnOnce() -> Option<ShardId>,
    ) {
        let wanted = self.wanted.pop_front().map(|shard| (shard, Cause::Log));
        let next = wanted.or_else(|| Some((due_shard()?, Cause::Tail)));
        self.was_writing = next.is_some();
        if let Some((shard, cause)) = next {
            self.is_writing.store(true, Ordering::Release);
            let guard = Turn { is_writing: Arc::clone(&self.is_writing), worker: waker.clone() };
            queue.send(worker, shard, cause, Some(guard));
        }
    }
}

/// The handle through which workers send jobs to the snapshot thread. The thread stops when the last clone is
/// dropped.
#[derive(Clone)]
pub(crate) struct SnapshotQueue {
    sender: mpsc::Sender<Job>,
    wanted_sweeps: Arc<Mutex<BTreeSet<ShardId>>>,
    is_stopping: Arc<AtomicBool>,
}

impl SnapshotQueue {
    /// Queues a final snapshot of `shard` at shutdown, without waiting for the worker's previous snapshot to
    /// finish.
    pub(crate) fn push_last(&self, worker: &Worker, shard: ShardId) {
        self.send(worker, shard, Cause::Log, None);
    }

    fn send(&self, worker: &Worker, shard: ShardId, cause: Cause, guard: Option<Turn>) {
        if let Some(pending) = PendingSnapshot::of(worker.directory(), worker.channels(), shard) {
            // Sending cannot fail, because the thread outlives the workers.
            let _ = self.sender.send(Job { pending, cause, _turn: guard });
        }
    }

    /// Tells the snapshot thread to stop its background work. It then writes only final snapshots and those
    /// that the log requests.
    pub(crate) fn stop_soon(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Returns and clears the set of shards that need an extra snapshot. The caller must append a log entry
    /// to each shard to trigger the snapshot.
    pub(crate) fn take_wanted_sweeps(&self) -> BTreeSet<ShardId> {
        std::mem::take(&mut self.wanted_sweeps.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

pub(crate) fn start(
    log: Arc<dyn Log>,
    store: Arc<SegmentStore>,
    writer: SnapshotWriter,
) -> io::Result<(SnapshotQueue, JoinHandle<()>)> {
    let (sender, pending) = mpsc::channel();
    let queue = SnapshotQueue { sender, wanted_sweeps: Arc::default(), is_stopping: Arc::default() };
    let now = Instant::now();
    let thread = Thread {
        log,
        store,
        writer,
        wanted_sweeps: Arc::clone(&queue.wanted_sweeps),
        is_stopping: Arc::clone(&queue.is_stopping),
        verifier: Verifier::default(),
        verify_at: now + FIRST_VERIFICATION,
        look_at: now,
        copy_at: None,
        swept_at: BTreeMap::new(),
    };
    Ok((queue, std::thread::Builder::new().name("snapshots".to_owned()).spawn(move || thread.run(&pending))?))
}

struct Thread {
    log: Arc<dyn Log>,
    store: Arc<SegmentStore>,
    writer: SnapshotWriter,
    wanted_sweeps: Arc<Mutex<BTreeSet<ShardId>>>,
    is_stopping: Arc<AtomicBool>,
    verifier: Verifier,
    verify_at: Instant,
    look_at: Instant,
    /// When to copy the next chunk of history from another node, or `None` if no copy is in progress.
    copy_at: Option<Instant>,
    /// When a snapshot was last forced, for each shard that still needs one. Used for backoff.
    swept_at: BTreeMap<ShardId, Instant>,
}

impl Thread {
    fn run(mut self, queue: &mpsc::Receiver<Job>) {
        let mut is_compacting = false;
        loop {
            let next = self.copy_at.unwrap_or(self.look_at).min(self.look_at).min(self.verify_at);
            let wait = next.saturating_duration_since(Instant::now());
            match queue.recv_timeout(if is_compacting { Duration::ZERO } else { wait }) {
                Ok(Job { cause: Cause::Tail, .. }) if self.is_stopping.load(Ordering::Relaxed) => {}
                Ok(job) => self.write(&job.pending, job.cause),
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => return,
            }
            if self.is_stopping.load(Ordering::Relaxed) {
                is_compacting = false;
                self.look_at = Instant::now() + LOOK_EVERY;
                self.verify_at = self.look_at;
                self.copy_at = None;
                continue;
            }
            is_compacting = self.log.writes_snapshots() && self.writer.compact();
            let now = Instant::now();
            if now >= self.verify_at {
                self.verify_at = now + self.verify();
            }
            if now >= self.copy_at.unwrap_or(self.look_at) {
                let pause = |bytes| Duration::from_micros(bytes * 1_000_000 / COPIED_BYTES_PER_SECOND);
                self.copy_at = self.writer.copy().map(|bytes| now + pause(bytes));
            }
            if now >= self.look_at {
                self.look();
                self.look_at = Instant::now() + LOOK_EVERY;
            }
        }
    }

    /// Verifies the next chunk of history, and returns the delay until the next verification step.
    fn verify(&mut self) -> Duration {
        if !self.log.writes_snapshots() {
            return FIRST_VERIFICATION;
        }
        let bytes = self.verifier.step(&self.store);
        bytes.map_or(VERIFY_EVERY, |bytes| Duration::from_millis(bytes / VERIFIED_BYTES_PER_MS))
    }

    /// Verifies suspect chunks, refreshes the cache of recent history, and requests extra snapshots where
    /// needed.
    fn look(&mut self) {
        Verifier::verify_suspects(&self.store);
        self.store.keep_recent();
        if self.log.writes_snapshots() {
            let mut waiting = self.writer.waiting_shards();
            self.swept_at.retain(|shard, at| waiting.contains(shard) && at.elapsed() < SWEEP_AGAIN_AFTER);
            waiting.retain(|shard| !self.swept_at.contains_key(shard));
            self.swept_at.extend(waiting.iter().map(|shard| (*shard, Instant::now())));
            self.wanted_sweeps.lock().unwrap_or_else(PoisonError::into_inner).extend(waiting);
        }
    }

    fn write(&mut self, pending: &PendingSnapshot, cause: Cause) {
        let shard = pending.meta.shard;
        let is_optional = cause == Cause::Tail && !self.log.writes_snapshots();
        let is_stored_by_other_node =
            || self.store.reload(shard).is_ok_and(|latest| latest.through > pending.stored_through());
        if is_optional && is_stored_by_other_node() {
            self.store.keep_recent();
            return;
        }
        // Check this first, because preparing the snapshot may already clear the condition.
        let was_awaited = self.writer.has_result(shard);
        let new = match self.writer.prepare(pending) {
            Ok(Some(new)) => new,
            Ok(None) => return,
            Err(error) => return warn_snapshot_failed(shard, &error),
        };
        let result = self.log.save_snapshot(new).blocking_recv().unwrap_or(Err(SnapshotError::Stopped));
        if result.is_ok() && was_awaited {
            self.swept_at.remove(&shard);
        }
        self.writer.saved(shard, &result);
        match result {
            Ok(saved) => {
                tracing::debug!(shard = shard.0, index = saved.meta.index.0, "snapshot written");
                self.store.keep_recent();
            }
            // Another node has written a snapshot meanwhile.
            Err(SnapshotError::UnknownChunk { .. }) => {}
            // The node is about to become a voter, so its next snapshot will retain that history.
            Err(SnapshotError::DropsNeededHistory { .. }) => _ = self.swept_at.remove(&shard),
            // The previous snapshot remains valid, and the log will request another one.
            Err(error) => warn_snapshot_failed(shard, &error),
        }
    }
}

fn warn_snapshot_failed(shard: ShardId, error: &dyn std::fmt::Display) {
    tracing::warn!(
        shard = shard.0,
        %error,
        "cannot write a snapshot; the previous snapshot remains valid. If this persists, check that the disk \
         or store is reachable and has free space"
    );
}
