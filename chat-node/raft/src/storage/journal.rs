//! The thread that writes the write-ahead log, using group commit. All records that a node's groups submit
//! during one fsync form the next batch, which is written with a single fsync.
//!
//! Requests are written in the order of submission. A vote or an entry that Raft has submitted cannot be withdrawn, so
//! on a full disk it goes into the log's reserve, whose use `reserve.rs` limits. If the reserve is too small, the
//! writer waits, as it does for a slow disk. Only purges of entries that a snapshot covers may overtake waiting
//! requests, because they free space.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use chat_log::{
    clock::Clock,
    disk::DirectoryLock,
    log_thread::OnFatal,
    wal::{AppendError, Batch, SpacePolicy, Wal, WalError},
};
use futures::FutureExt;
use tokio::{
    sync::mpsc::{self, UnboundedReceiver, UnboundedSender},
    time,
};

use crate::{
    node::threads::Threads,
    storage::{
        record::{Record, log_id, raft_index, wal_index},
        reserve::Reserve,
    },
    types::LogId,
};

/// Target size of a write batch, in bytes. No more requests are added once a batch reaches this size.
const TARGET_BATCH_BYTES: usize = 4 << 20;

/// Interval between checks for free space while the disk is full.
const FULL_DISK_RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Minimum interval between checks for low disk space.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Idle time after which the writer flushes the pending Raft commit indexes, and marks the end of the log for
/// crash recovery.
const IDLE_FLUSH_DELAY: Duration = Duration::from_millis(200);

/// A request to write records of one Raft group to the write-ahead log.
pub struct WriteRequest {
    pub group: u16,
    pub records: Vec<Record>,
    /// Callback that is invoked when all records have been flushed, or the write has failed. `None` if no
    /// caller waits for the write.
    pub on_written: Option<OnWritten>,
}

pub type OnWritten = Box<dyn FnOnce(io::Result<()>) + Send>;

/// An ordered queue of writes to the write-ahead log.
pub trait Journal: Send + Sync {
    fn submit(&self, request: WriteRequest);

    /// Queues a request without waking the writer thread. The request is written after the next call to
    /// [`Self::submit`] or [`Self::submit_deferred`].
    fn defer(&self, request: WriteRequest);

    fn submit_deferred(&self);
}

/// The state of the disk, which the writer thread shares with the rest of the node.
#[derive(Debug)]
pub struct DiskHealth {
    /// Start time of the write in progress, in milliseconds on the monotonic clock.
    ///
    /// Stored as the time plus 1, so that 0 can mean "no write in progress".
    busy_since_ms: AtomicU64,
    /// The time at which the disk became full, encoded like `busy_since_ms`.
    full_since_ms: AtomicU64,
    unused_bytes: AtomicU64,
    reserve_bytes: AtomicU64,
    unfilled_bytes: AtomicU64,
    bytes: AtomicU64,
    /// ID of the Raft group that still needs the oldest log file, which therefore cannot be deleted.
    ///
    /// Stored as the ID plus 1, so that 0 can mean "none".
    compaction_blocked_by: AtomicU64,
}

impl DiskHealth {
    fn from_wal(wal: &Wal) -> Self {
        let disk_health = Self {
            busy_since_ms: AtomicU64::new(0),
            full_since_ms: AtomicU64::new(0),
            unused_bytes: AtomicU64::new(0),
            reserve_bytes: AtomicU64::new(0),
            unfilled_bytes: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
            compaction_blocked_by: AtomicU64::new(0),
        };
        disk_health.update(wal);
        disk_health
    }

    fn update(&self, wal: &Wal) {
        self.unused_bytes.store(wal.unused_bytes(), Ordering::Relaxed);
        self.reserve_bytes.store(wal.reserve_bytes(), Ordering::Relaxed);
        self.unfilled_bytes.store(wal.unfilled_bytes(), Ordering::Relaxed);
        self.bytes.store(wal.bytes(), Ordering::Relaxed);
        self.compaction_blocked_by.store(
            wal.compaction_blocking_group().map_or(0, |group| u64::from(group) + 1),
            Ordering::Relaxed,
        );
    }

    /// Returns the start time of the write in progress, in monotonic milliseconds, or `None` if there is
    /// none.
    pub fn busy_since_ms(&self) -> Option<u64> {
        self.busy_since_ms.load(Ordering::Relaxed).checked_sub(1)
    }

    /// Returns whether the log has no space left, apart from its reserve.
    pub fn is_full(&self) -> bool {
        self.full_since_ms().is_some()
    }

    /// Returns when the disk became full, in monotonic milliseconds, or `None` if it has space.
    pub fn full_since_ms(&self) -> Option<u64> {
        self.full_since_ms.load(Ordering::Relaxed).checked_sub(1)
    }

    /// Returns the state of the log's reserve, or `None` if the disk is not full.
    pub(crate) fn reserve_if_full(&self) -> Option<Reserve> {
        self.is_full().then(|| Reserve {
            total_bytes: self.reserve_bytes.load(Ordering::Relaxed),
            unused_bytes: self.unused_bytes.load(Ordering::Relaxed),
        })
    }

    /// Returns the total size of the write-ahead log's files, in bytes.
    pub fn wal_bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns the space that the write-ahead log has preallocated, but not filled.
    pub fn unfilled_wal_bytes(&self) -> u64 {
        self.unfilled_bytes.load(Ordering::Relaxed)
    }

    /// Returns the Raft group that must take a snapshot before old log files can be deleted, if any.
    pub fn compaction_blocked_by(&self) -> Option<u16> {
        self.compaction_blocked_by
            .load(Ordering::Relaxed)
            .checked_sub(1)
            .and_then(|group| u16::try_from(group).ok())
    }
}

/// The write-ahead log, together with the lock on its data directory.
pub struct LockedWal {
    pub wal: Wal,
    pub lock: Box<dyn DirectoryLock>,
}

/// A handle to the writer thread. Dropping it stops the thread after all submitted requests have been
/// written.
pub struct JournalWriter {
    queue: Option<UnboundedSender<Vec<WriteRequest>>>,
    deferred: Mutex<Vec<WriteRequest>>,
    disk_health: Arc<DiskHealth>,
    /// A guard that joins the writer thread when it is dropped.
    thread_guard: Option<Box<dyn Send + Sync>>,
}

impl JournalWriter {
    pub fn start(
        opened: LockedWal,
        threads: &dyn Threads,
        clock: Arc<dyn Clock>,
        on_fatal: OnFatal,
    ) -> io::Result<Self> {
        let (queue, receiver) = mpsc::unbounded_channel();
        let LockedWal { wal, lock } = opened;
        let disk_health = Arc::new(DiskHealth::from_wal(&wal));
        let writer = Writer {
            wal,
            queue: WriteQueue { receiver, peeked: VecDeque::new() },
            clock,
            disk_health: Arc::clone(&disk_health),
            batch: Batch::default(),
            pending_commits: BTreeMap::new(),
            needs_end_marker: false,
            next_space_check: Duration::ZERO,
        };
        let writing = async move {
            if let Err(reason) = writer.run().await {
                on_fatal(reason.into());
            }
            // Hold the lock on the data directory until the last write has finished.
            drop(lock);
        };
        let writer = threads.spawn_writer(writing.boxed())?;
        Ok(Self { queue: Some(queue), deferred: Mutex::default(), disk_health, thread_guard: Some(writer) })
    }

    pub fn disk_health(&self) -> Arc<DiskHealth> {
        Arc::clone(&self.disk_health)
    }

    fn deferred(&self) -> MutexGuard<'_, Vec<WriteRequest>> {
        self.deferred.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Journal for JournalWriter {
    fn submit(&self, request: WriteRequest) {
        self.defer(request);
        self.submit_deferred();
    }

    fn defer(&self, request: WriteRequest) {
        self.deferred().push(request);
    }

    fn submit_deferred(&self) {
        let queue = self.queue.as_ref().expect("the queue is only closed on drop");
        // Send the requests as one message, so that they share an fsync.
        let mut deferred = self.deferred();
        if !deferred.is_empty()
            && let Err(mpsc::error::SendError(requests)) = queue.send(std::mem::take(&mut *deferred))
        {
            for done in requests.into_iter().filter_map(|request| request.on_written) {
                done(Err(io::Error::other("the writer of the write-ahead log has stopped")));
            }
        }
    }
}

impl Drop for JournalWriter {
    fn drop(&mut self) {
        self.submit_deferred();
        // Closes the queue first, then waits for the writer.
        self.queue = None;
        self.thread_guard = None;
    }
}

/// The writer's FIFO queue of submitted write requests.
struct WriteQueue {
    receiver: UnboundedReceiver<Vec<WriteRequest>>,
    /// Requests that have been received from the channel but not yet processed.
    peeked: VecDeque<WriteRequest>,
}

impl WriteQueue {
    async fn next(&mut self) -> Option<WriteRequest> {
        if self.peeked.is_empty() {
            self.peeked.extend(self.receiver.recv().await?);
        }
        self.peeked.pop_front()
    }

    fn try_next(&mut self) -> Option<WriteRequest> {
        self.peek_all();
        self.peeked.pop_front()
    }

    /// Returns all waiting requests without removing them from the queue.
    fn peek_all(&mut self) -> &VecDeque<WriteRequest> {
        self.peeked.extend(std::iter::from_fn(|| self.receiver.try_recv().ok()).flatten());
        &self.peeked
    }
}

struct Writer {
    wal: Wal,
    queue: WriteQueue,
    clock: Arc<dyn Clock>,
    disk_health: Arc<DiskHealth>,
    batch: Batch,
    /// The latest committed log ID of each Raft group that has not been written to disk yet.
    ///
    /// These IDs only speed up restarts, so writing them can wait.
    pending_commits: BTreeMap<u16, LogId>,
    /// Whether records have been written since the last end marker, which tells crash recovery that all
    /// earlier records were fsynced.
    needs_end_marker: bool,
    /// When free disk space is checked next, on the monotonic clock.
    next_space_check: Duration,
}

impl Writer {
    /// Writes requests in batches until the queue is closed or a write fails.
    async fn run(mut self) -> Result<(), WalError> {
        loop {
            self.check_space()?;
            // Keep polling while the disk is full, because a snapshot can free space without a write by this
            // thread.
            let is_idle =
                !self.needs_end_marker && self.pending_commits.is_empty() && !self.disk_health.is_full();
            let first = if is_idle {
                self.queue.next().await
            } else if let Ok(next) = time::timeout(IDLE_FLUSH_DELAY, self.queue.next()).await {
                next
            } else {
                self.flush_idle()?;
                continue;
            };
            match first {
                Some(first) => self.write_batch(first).await?,
                None if is_idle => return Ok(()),
                None => return self.flush_idle(),
            }
        }
    }

    /// Returns the current time as [`DiskHealth`] stores it.
    fn encoded_now_ms(&self) -> u64 {
        u64::try_from(self.clock.monotonic().as_millis() + 1).unwrap_or(u64::MAX)
    }

    fn record_write_start(&self) {
        self.disk_health.busy_since_ms.store(self.encoded_now_ms(), Ordering::Relaxed);
    }

    fn record_full(&self) {
        if !self.disk_health.is_full() {
            self.disk_health.full_since_ms.store(self.encoded_now_ms(), Ordering::Relaxed);
            tracing::warn!(
                "the disk is full: this node cannot store anything until there is space. Free some \
                 space, or give the node a larger volume"
            );
        }
    }

    fn record_free_space(&self) {
        if self.disk_health.full_since_ms.swap(0, Ordering::Relaxed) != 0 {
            tracing::info!("the disk has free space again");
        }
    }

    fn check_space(&mut self) -> Result<(), WalError> {
        let now = self.clock.monotonic();
        if now < self.next_space_check {
            return Ok(());
        }
        self.next_space_check = now + SPACE_CHECK_INTERVAL;
        // After a restart, only the use of the reserve shows that the disk was full.
        if self.disk_health.is_full() || self.wal.unused_bytes() < self.wal.reserve_bytes() {
            match self.wal.probe_space(0) {
                Ok(()) => {
                    self.disk_health.update(&self.wal);
                    self.record_free_space();
                }
                Err(AppendError::Full) => self.record_full(),
                Err(AppendError::Fatal(error)) => return Err(error),
            }
        }
        Ok(())
    }

    /// Writes `first` and the requests queued after it as one batch, with a single fsync.
    async fn write_batch(&mut self, first: WriteRequest) -> Result<(), WalError> {
        self.batch.clear();
        let mut done = Vec::new();
        let mut purged = BTreeMap::new();
        let mut truncated = BTreeSet::new();
        let mut next = Some(first);
        while let Some(WriteRequest { group, records, on_written: on_done }) = next {
            for record in &records {
                match record {
                    Record::Committed(log_id) => {
                        self.pending_commits.insert(group, *log_id);
                        continue;
                    }
                    Record::Purge(upto) => merge_purge(&mut purged, group, *upto),
                    Record::Truncate(_) => {
                        truncated.insert(group);
                    }
                    _ => {}
                }
                record.write(group, &mut self.batch);
            }
            done.extend(on_done);
            next = if self.batch.len() < TARGET_BATCH_BYTES { self.queue.try_next() } else { None };
        }
        if self.batch.is_empty() {
            // The requests contained only commit positions, which need not be flushed.
            done.into_iter().for_each(|done| done(Ok(())));
            return Ok(());
        }
        for (group, log_id) in std::mem::take(&mut self.pending_commits) {
            Record::Committed(log_id).write(group, &mut self.batch);
        }
        match self.append_batch(&truncated, &purged).await.and_then(|()| self.compact_purged(&purged)) {
            Ok(()) => {
                self.needs_end_marker = true;
                self.disk_health.update(&self.wal);
                done.into_iter().for_each(|done| done(Ok(())));
                Ok(())
            }
            Err(error) => {
                done.into_iter().for_each(|done| done(Err(io::Error::other(error.to_string()))));
                Err(error)
            }
        }
    }

    /// Appends the current batch to the write-ahead log, retrying for as long as even the reserve has no space.
    ///
    /// `truncated` and `purged` list the Raft groups whose logs the batch truncates or purges. They determine
    /// which entries can be purged to free space between retries.
    async fn append_batch(
        &mut self,
        truncated: &BTreeSet<u16>,
        purged: &BTreeMap<u16, LogId>,
    ) -> Result<(), WalError> {
        self.record_write_start();
        let mut space = SpacePolicy::Ordinary;
        loop {
            match self.wal.append(&mut self.batch, space) {
                Ok(()) => break,
                Err(AppendError::Fatal(error)) => return Err(error),
                Err(AppendError::Full) if space == SpacePolicy::Ordinary => {
                    self.record_full();
                    space = SpacePolicy::AllowReserved;
                }
                Err(AppendError::Full) => {
                    time::sleep(FULL_DISK_RETRY_INTERVAL).await;
                    self.purge_out_of_order(truncated.clone(), purged.clone())?;
                    if let Err(AppendError::Fatal(error)) = self.wal.probe_space(self.batch.len() as u64) {
                        return Err(error);
                    }
                    space = SpacePolicy::Ordinary;
                }
            }
        }
        self.disk_health.busy_since_ms.store(0, Ordering::Relaxed);
        if space == SpacePolicy::Ordinary {
            self.record_free_space();
        }
        Ok(())
    }

    /// Frees space on a full disk by running queued log purges ahead of the other queued writes.
    ///
    /// This is the only way to recover if the log itself filled the disk. Only entries that are already on
    /// disk are purged. Raft groups with a pending truncation are skipped, because their entries may still
    /// change.
    fn purge_out_of_order(
        &mut self,
        mut truncated: BTreeSet<u16>,
        mut purges: BTreeMap<u16, LogId>,
    ) -> Result<(), WalError> {
        purges.retain(|group, _| !truncated.contains(group));
        for WriteRequest { group, records, .. } in self.queue.peek_all() {
            for record in records {
                match record {
                    Record::Truncate(_) => {
                        truncated.insert(*group);
                    }
                    Record::Purge(upto) if !truncated.contains(group) => {
                        merge_purge(&mut purges, *group, *upto);
                    }
                    _ => {}
                }
            }
        }
        for (group, upto) in purges {
            let Some(known) = self.wal.group(group) else { continue };
            let index = wal_index(upto.index).min(known.last);
            if index <= known.compacted {
                continue;
            }
            let upto = if index < known.last { upto } else { log_id(known.last_term, raft_index(index)) };
            let mut batch = Batch::default();
            Record::Purge(upto).write(group, &mut batch);
            match self.wal.append(&mut batch, SpacePolicy::AllowReserved) {
                Ok(()) => self.wal.compact(group, index)?,
                Err(AppendError::Full) => {}
                Err(AppendError::Fatal(error)) => return Err(error),
            }
        }
        // Another group may be the one that blocks compaction now.
        self.disk_health.update(&self.wal);
        Ok(())
    }

    fn compact_purged(&mut self, purged: &BTreeMap<u16, LogId>) -> Result<(), WalError> {
        purged.iter().try_for_each(|(group, upto)| self.wal.compact(*group, wal_index(upto.index)))
    }

    /// Writes the pending Raft commit indexes, and an end marker that tells crash recovery that all earlier
    /// records were fsynced.
    ///
    /// Called when the writer has been idle for [`IDLE_FLUSH_DELAY`].
    fn flush_idle(&mut self) -> Result<(), WalError> {
        self.batch.clear();
        for (group, log_id) in std::mem::take(&mut self.pending_commits) {
            Record::Committed(log_id).write(group, &mut self.batch);
        }
        self.needs_end_marker = false;
        self.record_write_start();
        // Both writes are optional, so they are skipped if the disk is full.
        for result in [self.wal.append(&mut self.batch, SpacePolicy::Ordinary), self.wal.write_mark()] {
            if let Err(AppendError::Fatal(error)) = result {
                return Err(error);
            }
        }
        self.disk_health.busy_since_ms.store(0, Ordering::Relaxed);
        self.disk_health.update(&self.wal);
        Ok(())
    }
}

/// Adds a purge to `purges`, keeping only the highest log ID for each group.
fn merge_purge(purges: &mut BTreeMap<u16, LogId>, group: u16, upto: LogId) {
    let newest = purges.entry(group).or_insert(upto);
    *newest = (*newest).max(upto);
}
