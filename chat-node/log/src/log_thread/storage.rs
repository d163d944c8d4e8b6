//! The storage thread: commits requests and delivers entries to subscribers.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use chat_entry::ids::{Index, ShardId};

use super::{
    LocalLogOptions, OnFatal, Shared,
    queue::{Dequeued, QueueItem},
};
use crate::{
    cause::Cause,
    clock::Clock,
    committer::{CommitResult, Committer, PendingRequest},
    log::{CommittedBatch, Delivery, RejectReason, SubscribeError},
    subscriber::{self, CATCH_UP_BYTES, Sender, Subscriber, SubscriberId},
    wal::Cursor,
};

pub(super) struct Storage {
    shared: Arc<Shared>,
    committer: Committer,
    clock: Arc<dyn Clock>,
    options: LocalLogOptions,
    on_fatal: OnFatal,
    subscribers: BTreeMap<SubscriberId, Subscription>,
    next_subscriber: u64,
    /// Whether a mark record must be written because entries were committed since the last one. A mark record
    /// tells crash recovery that all earlier WAL records were fsynced.
    needs_mark: bool,
    next_probe: Duration,
    /// The most recent snapshot request for compaction. Used to avoid sending the same request twice.
    requested_snapshot: Option<SnapshotRequest>,
}

/// The shard for which a snapshot was requested, and the state of the log at that time.
#[derive(PartialEq, Eq)]
struct SnapshotRequest {
    shard: ShardId,
    /// Index of the shard's latest snapshot.
    snapshot_index: Index,
    /// Sequence number of the oldest WAL segment.
    oldest_segment: u64,
    segment_count: usize,
}

struct Subscription {
    sender: Sender,
    progress: Progress,
}

enum Progress {
    /// The subscriber is up to date and receives each commit immediately.
    Live,
    /// The subscriber is catching up from disk. `cursor` is the next WAL position to read. `after` holds, for
    /// each shard, the index of the last entry that the subscriber does not need.
    Behind { cursor: Cursor, after: BTreeMap<ShardId, Index> },
}

impl Storage {
    pub(super) fn new(
        shared: Arc<Shared>,
        committer: Committer,
        clock: Arc<dyn Clock>,
        options: LocalLogOptions,
        on_fatal: OnFatal,
    ) -> Self {
        Self {
            shared,
            committer,
            clock,
            options,
            on_fatal,
            subscribers: BTreeMap::new(),
            next_subscriber: 1,
            needs_mark: false,
            next_probe: Duration::ZERO,
            requested_snapshot: None,
        }
    }

    pub(super) fn run(mut self) {
        if let Err(cause) = self.event_loop() {
            self.shared.queue.close_and_clear();
            self.shared.status().fatal = Some(cause.clone());
            for subscription in self.subscribers.values() {
                // A subscriber that was dropped needs no message.
                let _ = subscription.sender.send(Delivery::Fatal(cause.clone()), 0);
            }
            (self.on_fatal)(cause);
        }
    }

    fn event_loop(&mut self) -> Result<(), Cause> {
        self.request_snapshot_for_compaction();
        let mut busy = false;
        loop {
            let timeout = if busy { Some(Duration::ZERO) } else { self.idle_timeout() };
            let Dequeued { items, closed } = self.shared.queue.dequeue(self.options.max_batch_bytes, timeout);
            let quiet = items.is_empty();
            self.process_items(items)?;
            self.probe_space()?;
            busy = self.catch_up()?;
            if closed || (quiet && !busy && self.needs_mark) {
                self.run_disk_operation(|committer| committer.log_mut().write_mark())?;
                self.needs_mark = false;
            }
            if closed {
                return Ok(());
            }
        }
    }

    /// Returns how long to wait on an empty queue before the next timer is due, or `None` if no timer is
    /// pending.
    fn idle_timeout(&self) -> Option<Duration> {
        let probe =
            self.committer.is_read_only().then(|| self.next_probe.saturating_sub(self.clock.monotonic()));
        let mark = self.needs_mark.then_some(self.options.idle_mark_delay);
        [probe, mark].into_iter().flatten().min()
    }

    fn process_items(&mut self, items: Vec<QueueItem>) -> Result<(), Cause> {
        let mut pending = Vec::new();
        for item in items {
            match item {
                QueueItem::Append { from, shard, requests, .. } => {
                    pending.extend(requests.into_iter().map(|request| PendingRequest {
                        from,
                        shard,
                        request,
                    }));
                }
                QueueItem::SetIncarnation(incarnation) => {
                    self.commit(std::mem::take(&mut pending))?;
                    self.committer.set_incarnation(incarnation);
                }
                QueueItem::Subscribe { from, reply } => {
                    self.commit(std::mem::take(&mut pending))?;
                    // If the caller has gone, the subscriber is dropped with the reply.
                    let _ = reply.send(self.subscribe(&from));
                    self.retain_unread_segments()?;
                }
                QueueItem::Compact { saved, reply } => {
                    self.commit(std::mem::take(&mut pending))?;
                    let (shard, index) = (saved.meta.shard, saved.meta.index);
                    self.run_disk_operation(|committer| committer.log_mut().compact(shard, index))?;
                    self.refresh_status();
                    let _ = reply.send(Ok(saved));
                    self.request_snapshot_for_compaction();
                }
            }
        }
        self.commit(pending)
    }

    fn commit(&mut self, pending: Vec<PendingRequest>) -> Result<(), Cause> {
        if pending.is_empty() {
            return Ok(());
        }
        let cursor = self.committer.log().end();
        let segments = self.committer.log().segment_count();
        let now_ms = self.clock.now_ms();
        let result = self.run_disk_operation(|committer| committer.commit(pending, now_ms))?;
        let CommitResult { committed, rejected, new_read_only } = result;
        if let Some(read_only) = new_read_only {
            self.announce_read_only(read_only);
        }
        for (pending, reason) in rejected {
            self.reject(pending, reason);
        }
        if let Some(batch) = committed {
            self.needs_mark = true;
            self.record_commit(&batch);
            self.deliver(&batch, cursor);
            self.request_snapshots_after_deletion(&batch);
            if self.committer.log().segment_count() != segments {
                self.refresh_status();
                self.request_snapshot_for_compaction();
            }
        }
        Ok(())
    }

    /// Runs a disk operation, and publishes its start time in the log status so that the watchdog can detect
    /// a stall.
    fn run_disk_operation<T, E: Into<Cause>>(
        &mut self,
        run: impl FnOnce(&mut Committer) -> Result<T, E>,
    ) -> Result<T, Cause> {
        let since = u64::try_from(self.clock.monotonic().as_millis()).unwrap_or(u64::MAX);
        self.shared.status().disk_busy_since_ms = Some(since);
        let result = run(&mut self.committer);
        self.shared.status().disk_busy_since_ms = None;
        self.shared.unfilled_bytes.store(self.committer.log().unfilled_bytes(), Ordering::Relaxed);
        result.map_err(Into::into)
    }

    /// Sends entries from disk to each lagging subscriber, as far as its buffer allows. Returns `true` if
    /// more entries can be sent immediately.
    fn catch_up(&mut self) -> Result<bool, Cause> {
        let mut more = false;
        let mut any_behind = false;
        for subscription in self.subscribers.values_mut() {
            let Progress::Behind { cursor, after } = &mut subscription.progress else { continue };
            any_behind = true;
            if subscription.sender.backlog_bytes() > self.options.subscriber_buffer_bytes
                && subscription.sender.notify_when_drained()
            {
                continue;
            }
            let mut entries = self.committer.log().entries(*cursor, std::mem::take(after));
            let mut batch = Vec::new();
            let mut bytes = 0;
            let mut struct_bytes = 0;
            let mut ended = true;
            while let Some(entry) = entries.next() {
                let (shard, entry) = entry?;
                struct_bytes += size_of_val(&*entry) + size_of_val(entry.proposals.as_slice());
                // The encoded size stands in for the heap memory of the commands, such as message text.
                bytes = struct_bytes + entries.encoded_bytes();
                batch.push((shard, entry));
                if bytes >= CATCH_UP_BYTES {
                    ended = false;
                    break;
                }
            }
            let (next, read) = entries.cursor();
            *cursor = next.unwrap_or(*cursor);
            after.clone_from(read);
            if !batch.is_empty() {
                // A subscriber that was dropped is removed below.
                let _ = subscription.sender.send(Delivery::Committed(batch.into()), bytes);
            }
            if ended {
                subscription.progress = Progress::Live;
            } else {
                more = true;
            }
        }
        if any_behind {
            self.subscribers.retain(|_, subscription| !subscription.sender.is_closed());
            self.retain_unread_segments()?;
        }
        Ok(more)
    }

    /// Prevents the removal of WAL segments that lagging subscribers have not read yet.
    fn retain_unread_segments(&mut self) -> Result<(), Cause> {
        let cursors = self.subscribers.values().filter_map(|subscription| match &subscription.progress {
            Progress::Behind { cursor, .. } => Some(*cursor),
            Progress::Live => None,
        });
        let oldest = cursors.min();
        self.run_disk_operation(|committer| committer.log_mut().retain_from(oldest))
    }

    fn subscribe(&mut self, from: &BTreeMap<ShardId, Index>) -> Result<Subscriber, SubscribeError> {
        let (cursor, after) = self.committer.log().cursor_for(from)?;
        let id = SubscriberId(self.next_subscriber);
        self.next_subscriber += 1;
        let shared = Arc::clone(&self.shared);
        let (sender, subscriber) = subscriber::channel(id, move || shared.queue.notify_subscriber_drained());
        if self.committer.is_read_only() {
            let _ = sender.send(Delivery::ReadOnly(Some(RejectReason::DiskFull)), 0);
        }
        self.subscribers.insert(id, Subscription { sender, progress: Progress::Behind { cursor, after } });
        Ok(subscriber)
    }

    fn deliver(&mut self, batch: &CommittedBatch, cursor: Cursor) {
        let bytes = self.committer.log().last_batch_bytes();
        let mut gone = Vec::new();
        for (id, subscription) in &mut self.subscribers {
            if matches!(subscription.progress, Progress::Behind { .. }) {
                continue;
            }
            if subscription.sender.backlog_bytes() > self.options.subscriber_buffer_bytes {
                let after = last_indexes_before(batch, &self.committer);
                subscription.progress = Progress::Behind { cursor, after };
            } else if subscription.sender.send(Delivery::Committed(Arc::clone(batch)), bytes).is_err() {
                gone.push(*id);
            }
        }
        for id in gone {
            self.subscribers.remove(&id);
        }
    }

    fn reject(&self, pending: PendingRequest, reason: RejectReason) {
        let PendingRequest { from, shard, request } = pending;
        if let Some(subscription) = self.subscribers.get(&from) {
            let weight = request.estimated_bytes();
            // If the subscriber was dropped, its sessions ended with it.
            let _ = subscription.sender.send(Delivery::Rejected { shard, request, reason }, weight);
        }
    }

    fn announce_read_only(&mut self, read_only: bool) {
        self.next_probe = self.clock.monotonic() + self.options.space_probe_interval;
        let reason = read_only.then_some(RejectReason::DiskFull);
        self.shared.status().read_only = reason;
        self.broadcast(&Delivery::ReadOnly(reason));
    }

    fn probe_space(&mut self) -> Result<(), Cause> {
        if !self.committer.is_read_only() || self.clock.monotonic() < self.next_probe {
            return Ok(());
        }
        self.next_probe = self.clock.monotonic() + self.options.space_probe_interval;
        if let Some(read_only) = self.run_disk_operation(Committer::probe_space)? {
            self.announce_read_only(read_only);
            self.refresh_status();
        }
        Ok(())
    }

    /// Requests a snapshot of the shard that prevents the oldest WAL segment from being removed.
    ///
    /// The request is repeated only after the set of WAL segments or that shard's snapshot has changed.
    fn request_snapshot_for_compaction(&mut self) {
        let log = self.committer.log();
        let Some(shard) = log.compaction_blocked_by() else { return };
        let covered = self.shared.status().shards.get(&shard).map_or(Index(0), |status| status.snapshot);
        let requested_snapshot = Some(SnapshotRequest {
            shard,
            snapshot_index: covered,
            oldest_segment: log.oldest_segment(),
            segment_count: log.segment_count(),
        });
        if self.requested_snapshot != requested_snapshot {
            self.requested_snapshot = requested_snapshot;
            self.broadcast(&Delivery::SnapshotWanted { shard });
        }
    }

    /// Requests a snapshot of each shard in which `batch` may have deleted message history, because only a
    /// new snapshot frees the disk space.
    fn request_snapshots_after_deletion(&self, batch: &CommittedBatch) {
        for (shard, entry) in batch.iter() {
            let makes_space = || entry.proposals.iter().any(|proposal| proposal.command.may_free_space());
            if entry.forces_snapshot() || (self.committer.is_read_only() && makes_space()) {
                self.broadcast(&Delivery::SnapshotWanted { shard: *shard });
            }
        }
    }

    fn broadcast(&self, delivery: &Delivery) {
        for subscription in self.subscribers.values() {
            let _ = subscription.sender.send(delivery.clone(), 0);
        }
    }

    fn record_commit(&self, batch: &CommittedBatch) {
        let mut status = self.shared.status();
        status.commits += 1;
        for (shard, entry) in batch.iter() {
            status.proposals += entry.proposals.len() as u64;
            let of_shard = status.shards.entry(*shard).or_default();
            of_shard.last = entry.index;
        }
    }

    fn refresh_status(&self) {
        let log = self.committer.log();
        let mut status = self.shared.status();
        status.shards = log.status();
        status.bytes = log.bytes();
        status.compaction_blocked_by = log.compaction_blocked_by();
    }
}

/// Returns the index that each shard's last entry had before `batch` was committed.
fn last_indexes_before(batch: &CommittedBatch, committer: &Committer) -> BTreeMap<ShardId, Index> {
    let mut after: BTreeMap<_, _> =
        committer.log().status().into_iter().map(|(shard, status)| (shard, status.last)).collect();
    for (shard, entry) in batch.iter().rev() {
        after.insert(*shard, Index(entry.index.0 - 1));
    }
    after
}
