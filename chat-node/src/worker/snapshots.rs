//! The thread that writes snapshots, and between them compacts, copies and verifies history. A worker takes the snapshot, which
//! is cheap because unchanged data is shared. This thread encodes it and waits for the disk.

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

/// Interval at which the thread looks for damage to repair, and for snapshots that nobody has asked for.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Interval between sweeps that do not help: the disk is full, or no other node can repair the damage.
const SWEEP_AGAIN_AFTER: Duration = Duration::from_secs(30);

const FIRST_VERIFICATION: Duration = Duration::from_secs(5);
const VERIFY_EVERY: Duration = Duration::from_hours(24);
const VERIFIED_BYTES_PER_MS: u64 = 4 << 10;
/// A copy of history shares disks and connections with the log.
const COPIED_BYTES_PER_SECOND: u64 = 32 << 20;

/// Takes a snapshot of all of a worker's replicas.
pub(crate) fn of_room(worker: &Worker) -> RoomSnapshot {
    let channels = worker.channels().iter().map(ChannelShard::snapshot).collect();
    RoomSnapshot { directory: worker.directory().snapshot(), channels }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// The log has asked, or the node stops.
    Log,
    /// The worker has many messages in memory. A snapshot of another node does as well.
    Tail,
}

struct Job {
    pending: PendingSnapshot,
    cause: Cause,
    /// Dropped with the job.
    _turn: Option<Turn>,
}

/// Tells a worker when the thread is done with its snapshot.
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

/// The snapshots of one worker. It takes the next one only when the last is written: one that waits would keep events in
/// memory which the worker has dropped, and requests for the same shard would each be written.
#[derive(Default)]
pub(crate) struct SnapshotRequests {
    /// The shards that the log has asked for, in order.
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

    /// Whether a request waits for the worker, or a snapshot has ended since it last took one.
    pub(crate) fn needs_attention(&self) -> bool {
        (self.was_writing || !self.wanted.is_empty()) && !self.is_writing()
    }

    /// Takes a snapshot that the log wants, or else one of the shard that is `due`.
    pub(crate) fn take_next(
        &mut self,
        queue: &SnapshotQueue,
        (worker, waker): (&Worker, &Waker),
        due: impl FnOnce() -> Option<ShardId>,
    ) {
        let wanted = self.wanted.pop_front().map(|shard| (shard, Cause::Log));
        let next = wanted.or_else(|| Some((due()?, Cause::Tail)));
        self.was_writing = next.is_some();
        if let Some((shard, cause)) = next {
            self.is_writing.store(true, Ordering::Release);
            let turn = Turn { is_writing: Arc::clone(&self.is_writing), worker: waker.clone() };
            queue.send(worker, shard, cause, Some(turn));
        }
    }
}

/// The workers' end of the thread, which ends with the last clone.
#[derive(Clone)]
pub(crate) struct SnapshotQueue {
    sender: mpsc::Sender<Job>,
    wanted_sweeps: Arc<Mutex<BTreeSet<ShardId>>>,
    is_stopping: Arc<AtomicBool>,
}

impl SnapshotQueue {
    /// For a worker that stops, and so cannot wait for its turn.
    pub(crate) fn push_last(&self, worker: &Worker, shard: ShardId) {
        self.send(worker, shard, Cause::Log, None);
    }

    fn send(&self, worker: &Worker, shard: ShardId, cause: Cause, turn: Option<Turn>) {
        if let Some(pending) = PendingSnapshot::of(worker.directory(), worker.channels(), shard) {
            // The thread ends only after the workers.
            let _ = self.sender.send(Job { pending, cause, _turn: turn });
        }
    }

    /// From now on the thread only writes the snapshots that the log wants.
    pub(crate) fn stop_soon(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// The shards that need an entry, so that they can get a snapshot.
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
    /// While history is being copied.
    copy_at: Option<Instant>,
    /// The shards that still wait after their last sweep.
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
                (is_compacting, self.look_at) = (false, Instant::now() + LOOK_EVERY);
                (self.verify_at, self.copy_at) = (self.look_at, None);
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

    /// Returns the time until the next step.
    fn verify(&mut self) -> Duration {
        if !self.log.writes_snapshots() {
            return FIRST_VERIFICATION;
        }
        let bytes = self.verifier.step(&self.store);
        bytes.map_or(VERIFY_EVERY, |bytes| Duration::from_millis(bytes / VERIFIED_BYTES_PER_MS))
    }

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
        if cause == Cause::Tail
            && !self.log.writes_snapshots()
            && self.store.reload(shard).is_ok_and(|newest| newest.through > pending.stored_through())
        {
            self.store.keep_recent();
            return;
        }
        // Asked first, since preparing the snapshot may already satisfy the need.
        let was_awaited = self.writer.has_result(shard);
        let new = match self.writer.prepare(pending) {
            Ok(Some(new)) => new,
            Ok(None) => return,
            Err(error) => return tracing::warn!(shard = shard.0, %error, "cannot write a snapshot"),
        };
        let answer = self.log.save_snapshot(new).blocking_recv().unwrap_or(Err(SnapshotError::Stopped));
        if answer.is_ok() && was_awaited {
            self.swept_at.remove(&shard);
        }
        self.writer.saved(shard, &answer);
        match answer {
            Ok(saved) => {
                tracing::debug!(shard = shard.0, index = saved.meta.index.0, "snapshot written");
                self.store.keep_recent();
            }
            // Another node has written a snapshot meanwhile.
            Err(SnapshotError::UnknownChunk { .. }) => {}
            // The node is to become a voter, and its next snapshot keeps that history.
            Err(SnapshotError::DropsNeededHistory { .. }) => _ = self.swept_at.remove(&shard),
            // The previous snapshot remains valid, and the log will request another one.
            Err(error) => tracing::warn!(shard = shard.0, %error, "cannot write a snapshot"),
        }
    }
}
