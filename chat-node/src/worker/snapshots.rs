//! The thread that writes snapshots. Between snapshots, it compacts, copies and verifies history.
//!
//! A worker captures the state, which is cheap because unchanged data is shared. This thread encodes the
//! state and waits for the disk.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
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

use crate::memory::{budget::has_memory_limit, reserve::MemoryReserve};

/// Interval between checks for damaged chunks and for shards that need a forced snapshot.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(2);
/// Delay before retrying a forced snapshot if the shard still needs one, for example because the disk is full
/// or a chunk cannot be repaired.
const FORCED_SNAPSHOT_BACKOFF: Duration = Duration::from_secs(30);

/// Upper bound on the pause after a compaction step. The pause is proportional to the step's duration, which
/// may include a long wait for an unreachable store.
const MAX_COMPACTION_PAUSE: Duration = Duration::from_secs(5);

const INITIAL_VERIFICATION_DELAY: Duration = Duration::from_secs(5);
const VERIFICATION_INTERVAL: Duration = Duration::from_hours(24);
const VERIFIED_BYTES_PER_MS: u64 = 4 << 10;
/// Rate limit for copying history from another node. It leaves disk and network bandwidth for the log.
const MAX_COPY_BYTES_PER_SECOND: u64 = 32 << 20;

/// Captures a snapshot of all shards from a worker's state.
pub(crate) fn capture_room_snapshot(worker: &Worker) -> RoomSnapshot {
    let channels = worker.channels().iter().map(ChannelShard::snapshot).collect();
    RoomSnapshot { directory: worker.directory().snapshot(), channels }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SnapshotTrigger {
    /// The log requested the snapshot, or the node is shutting down.
    Log,
    /// The worker holds too many messages in memory that are not yet stored in chunks. The snapshot is
    /// skipped if another node has already stored them.
    UnstoredMessages,
    /// The memory reserve needs the size of the state, because another node writes the snapshots. Nothing is written.
    Measurement,
}

struct SnapshotJob {
    pending: PendingSnapshot,
    cause: SnapshotTrigger,
    /// Notifies the worker when this job is dropped. `None` for the final snapshots at shutdown.
    _completion_guard: Option<CompletionGuard>,
}

/// A guard that wakes a worker on drop, to signal that its snapshot job has finished.
struct CompletionGuard {
    is_writing: Arc<AtomicBool>,
    worker: Waker,
}

impl Drop for CompletionGuard {
    fn drop(&mut self) {
        self.is_writing.store(false, Ordering::Release);
        self.worker.wake_by_ref();
    }
}

/// The pending snapshot requests of one worker.
///
/// A worker captures one snapshot at a time, after the previous one is written. Capturing earlier would keep
/// old events in memory while the snapshot waits in the queue. Repeated requests for a shard are merged in
/// the meantime.
#[derive(Default)]
pub(crate) struct SnapshotRequests {
    /// The shards for which the log has requested a snapshot, in request order.
    requested_shards: VecDeque<ShardId>,
    is_writing: Arc<AtomicBool>,
    was_writing: bool,
}

impl SnapshotRequests {
    pub(crate) fn add(&mut self, shard: ShardId) {
        if !self.requested_shards.contains(&shard) {
            self.requested_shards.push_back(shard);
        }
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.is_writing.load(Ordering::Acquire)
    }

    /// Returns whether the worker should call [`Self::start_next_snapshot`].
    ///
    /// Returns `false` while a snapshot is being written. Otherwise returns `true` if a request is pending or
    /// the previous snapshot has just finished.
    pub(crate) fn is_ready_for_next(&self) -> bool {
        (self.was_writing || !self.requested_shards.is_empty()) && !self.is_writing()
    }

    /// Captures the next snapshot, if one is needed, and sends it to `queue`.
    ///
    /// Shards for which the log requested a snapshot come first. If there are none, `due_shard` is called to
    /// choose a shard. If it returns none, a shard for which `is_own` holds may be measured instead.
    pub(crate) fn start_next_snapshot(
        &mut self,
        queue: &SnapshotQueue,
        (worker, waker): (&Worker, &Waker),
        is_own: impl Fn(ShardId) -> bool,
        due_shard: impl FnOnce() -> Option<ShardId>,
    ) {
        let wanted = self.requested_shards.pop_front().map(|shard| (shard, SnapshotTrigger::Log));
        let next = wanted.or_else(|| Some((due_shard()?, SnapshotTrigger::UnstoredMessages)));
        let next =
            next.or_else(|| Some((queue.shard_to_measure(worker, is_own)?, SnapshotTrigger::Measurement)));
        self.was_writing = next.is_some();
        if let Some((shard, cause)) = next {
            self.is_writing.store(true, Ordering::Release);
            let guard = CompletionGuard { is_writing: Arc::clone(&self.is_writing), worker: waker.clone() };
            queue.send(worker, shard, cause, Some(guard));
        }
    }
}

/// The handle through which workers send jobs to the snapshot thread. The thread stops when the last clone is
/// dropped.
#[derive(Clone)]
pub(crate) struct SnapshotQueue {
    sender: mpsc::Sender<SnapshotJob>,
    log: Arc<dyn Log>,
    reserve: Arc<MemoryReserve>,
    forced_snapshots: Arc<Mutex<BTreeSet<ShardId>>>,
    is_stopping: Arc<AtomicBool>,
    /// The capacity of the disk or store. It is 0 until the first measurement, which keeps merges small.
    capacity_bytes: Arc<AtomicU64>,
}

impl SnapshotQueue {
    pub(crate) fn set_capacity(&self, bytes: Option<u64>) {
        self.capacity_bytes.store(bytes.unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Queues the last snapshot of `shard` before shutdown. Does not wait for the worker's previous snapshot
    /// to finish.
    pub(crate) fn queue_final_snapshot(&self, worker: &Worker, shard: ShardId) {
        self.send(worker, shard, SnapshotTrigger::Log, None);
    }

    /// Returns a shard whose size is outdated in the memory reserve, and that no snapshot of this node will measure.
    fn shard_to_measure(&self, worker: &Worker, is_own: impl Fn(ShardId) -> bool) -> Option<ShardId> {
        if !has_memory_limit() || self.log.is_snapshot_writer() {
            return None;
        }
        let channels = worker.channels().iter().map(|shard| (shard.shard(), shard.position()));
        let mut shards = channels.chain([(ShardId::DIRECTORY, worker.directory().position())]);
        shards
            .find(|(shard, position)| is_own(*shard) && self.reserve.is_outdated(*shard, *position))
            .map(|(shard, _)| shard)
    }

    fn send(&self, worker: &Worker, shard: ShardId, cause: SnapshotTrigger, guard: Option<CompletionGuard>) {
        if let Some(pending) = PendingSnapshot::capture(worker.directory(), worker.channels(), shard) {
            // Sending cannot fail, because the thread outlives the workers.
            let _ = self.sender.send(SnapshotJob { pending, cause, _completion_guard: guard });
        }
    }

    /// Tells the snapshot thread to stop its background work. It then writes only final snapshots and those
    /// that the log requests.
    pub(crate) fn begin_shutdown(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Returns and clears the set of shards that need a snapshot even without new entries, for example to
    /// finish a compaction.
    ///
    /// The caller must trigger each snapshot by appending a log entry to the shard.
    pub(crate) fn take_forced_snapshots(&self) -> BTreeSet<ShardId> {
        std::mem::take(&mut self.forced_snapshots.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

pub(crate) fn start(
    log: Arc<dyn Log>,
    store: Arc<SegmentStore>,
    writer: SnapshotWriter,
    reserve: Arc<MemoryReserve>,
) -> io::Result<(SnapshotQueue, JoinHandle<()>)> {
    let (sender, pending) = mpsc::channel();
    let queue = SnapshotQueue {
        sender,
        log: Arc::clone(&log),
        reserve: Arc::clone(&reserve),
        forced_snapshots: Arc::default(),
        is_stopping: Arc::default(),
        capacity_bytes: Arc::default(),
    };
    let now = Instant::now();
    let thread = SnapshotThread {
        log,
        store,
        writer,
        reserve,
        forced_snapshots: Arc::clone(&queue.forced_snapshots),
        is_stopping: Arc::clone(&queue.is_stopping),
        capacity_bytes: Arc::clone(&queue.capacity_bytes),
        verifier: Verifier::default(),
        next_verification_at: now + INITIAL_VERIFICATION_DELAY,
        next_maintenance_at: now,
        next_copy_at: None,
        last_forced_at: BTreeMap::new(),
    };
    Ok((queue, std::thread::Builder::new().name("snapshots".to_owned()).spawn(move || thread.run(&pending))?))
}

struct SnapshotThread {
    log: Arc<dyn Log>,
    store: Arc<SegmentStore>,
    writer: SnapshotWriter,
    reserve: Arc<MemoryReserve>,
    forced_snapshots: Arc<Mutex<BTreeSet<ShardId>>>,
    is_stopping: Arc<AtomicBool>,
    capacity_bytes: Arc<AtomicU64>,
    verifier: Verifier,
    next_verification_at: Instant,
    next_maintenance_at: Instant,
    /// When to copy the next chunk of history from another node, or `None` if no copy is in progress.
    next_copy_at: Option<Instant>,
    /// When a snapshot was last forced, for each shard that still needs one. Used to delay retries by
    /// [`FORCED_SNAPSHOT_BACKOFF`].
    last_forced_at: BTreeMap<ShardId, Instant>,
}

impl SnapshotThread {
    fn run(mut self, queue: &mpsc::Receiver<SnapshotJob>) {
        // When to run the next step of a compaction, or `None` if the last attempt found nothing to do.
        let mut next_compaction_at: Option<Instant> = None;
        loop {
            self.writer.set_capacity(self.capacity_bytes.load(Ordering::Relaxed));
            let next = self
                .next_copy_at
                .unwrap_or(self.next_maintenance_at)
                .min(self.next_maintenance_at)
                .min(self.next_verification_at);
            let next = next_compaction_at.map_or(next, |at| at.min(next));
            match queue.recv_timeout(next.saturating_duration_since(Instant::now())) {
                Ok(job) if job.cause != SnapshotTrigger::Log && self.is_stopping.load(Ordering::Relaxed) => {}
                Ok(job) => self.run_job(&job),
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => return,
            }
            if self.is_stopping.load(Ordering::Relaxed) {
                next_compaction_at = None;
                self.next_maintenance_at = Instant::now() + MAINTENANCE_INTERVAL;
                self.next_verification_at = self.next_maintenance_at;
                self.next_copy_at = None;
                continue;
            }
            if next_compaction_at.is_none_or(|at| at <= Instant::now()) {
                next_compaction_at = self.step_compaction();
            }
            let now = Instant::now();
            if now >= self.next_verification_at {
                self.next_verification_at = now + self.verify_next_chunk();
            }
            if now >= self.next_copy_at.unwrap_or(self.next_maintenance_at) {
                let pause = |bytes| Duration::from_micros(bytes * 1_000_000 / MAX_COPY_BYTES_PER_SECOND);
                self.next_copy_at = self.writer.copy_next_chunk().map(|bytes| now + pause(bytes));
            }
            if now >= self.next_maintenance_at {
                self.run_maintenance();
                self.next_maintenance_at = Instant::now() + MAINTENANCE_INTERVAL;
            }
        }
    }

    /// Runs one step of a compaction, and returns when the next step may run. Returns `None` if there was
    /// nothing to do.
    fn step_compaction(&mut self) -> Option<Instant> {
        let start = Instant::now();
        let has_run = self.log.is_snapshot_writer() && self.writer.step_compaction();
        let pause = self.writer.compaction_pause(start.elapsed()).min(MAX_COMPACTION_PAUSE);
        has_run.then(|| Instant::now() + pause)
    }

    /// Verifies the next chunk of history, and returns the delay until the next verification step.
    fn verify_next_chunk(&mut self) -> Duration {
        if !self.log.is_snapshot_writer() {
            return INITIAL_VERIFICATION_DELAY;
        }
        let bytes = self.verifier.step(&self.store);
        bytes.map_or(VERIFICATION_INTERVAL, |bytes| Duration::from_millis(bytes / VERIFIED_BYTES_PER_MS))
    }

    /// Runs the periodic maintenance: verifies chunks that may be damaged, refreshes the cache of recent
    /// history, and forces snapshots where needed.
    fn run_maintenance(&mut self) {
        Verifier::verify_suspects(&self.store);
        self.store.refresh_damage_marks();
        self.store.cache_recent_chunks();
        if self.log.is_snapshot_writer() {
            let mut waiting = self.writer.shards_needing_snapshot();
            self.last_forced_at
                .retain(|shard, at| waiting.contains(shard) && at.elapsed() < FORCED_SNAPSHOT_BACKOFF);
            waiting.retain(|shard| !self.last_forced_at.contains_key(shard));
            self.last_forced_at.extend(waiting.iter().map(|shard| (*shard, Instant::now())));
            self.forced_snapshots.lock().unwrap_or_else(PoisonError::into_inner).extend(waiting);
        }
    }

    fn run_job(&mut self, job: &SnapshotJob) {
        let (meta, reserve) = (job.pending.meta, Arc::clone(&self.reserve));
        if job.cause == SnapshotTrigger::Measurement {
            reserve.record_shard(meta.shard, meta.position, self.writer.measure(&job.pending));
        } else {
            reserve.use_for_snapshot(meta.shard, || self.write_snapshot(&job.pending, job.cause));
        }
    }

    fn write_snapshot(&mut self, pending: &PendingSnapshot, cause: SnapshotTrigger) {
        let shard = pending.meta.shard;
        let is_optional = cause == SnapshotTrigger::UnstoredMessages && !self.log.is_snapshot_writer();
        let is_stored_by_other_node =
            || self.store.reload(shard).is_ok_and(|latest| latest.through > pending.stored_through());
        if is_optional && is_stored_by_other_node() {
            self.store.cache_recent_chunks();
            return;
        }
        // Check this first, because preparing the snapshot may already clear the condition.
        let was_awaited = self.writer.is_waiting_for_snapshot(shard);
        let new = match self.writer.prepare(pending) {
            Ok(Some(new)) => new,
            Ok(None) => return,
            Err(error) => return warn_snapshot_failed(shard, &error),
        };
        self.reserve.record_shard(shard, pending.meta.position, new.state.len());
        let result = self.log.save_snapshot(new).blocking_recv().unwrap_or(Err(SnapshotError::Stopped));
        if result.is_ok() && was_awaited {
            self.last_forced_at.remove(&shard);
        }
        self.writer.finish_save(shard, &result);
        match result {
            Ok(saved) => {
                tracing::debug!(shard = shard.0, index = saved.meta.index.0, "snapshot written");
                self.store.cache_recent_chunks();
            }
            // Another node has written a snapshot meanwhile.
            Err(SnapshotError::UnknownChunk { .. }) => {}
            // The node is about to become a voter, so its next snapshot will retain that history.
            Err(SnapshotError::DropsNeededHistory { .. }) => _ = self.last_forced_at.remove(&shard),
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
