//! The storage thread: commits requests and delivers entries to subscribers.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use chat_entry::ids::{Index, ShardId};

use super::{
    HandleOptions, OnFatal, Shared,
    queue::{Dequeued, Item},
};
use crate::{
    clock::Clock,
    committer::{CommitResult, Committer, PendingRequest},
    log::{CommittedBatch, Delivery, Reason, SubscribeError},
    subscriber::{self, CATCH_UP_BYTES, Sender, Subscriber, SubscriberId},
    wal::Cursor,
};

pub(super) struct Storage {
    shared: Arc<Shared>,
    committer: Committer,
    clock: Arc<dyn Clock>,
    options: HandleOptions,
    on_fatal: OnFatal,
    subscribers: BTreeMap<SubscriberId, Subscription>,
    next_subscriber: u64,
    /// Whether entries were committed since the last mark record, which proves to recovery that earlier
    /// records were fsynced.
    unmarked: bool,
    next_probe: Duration,
    /// The state of the log at the last snapshot request. The request is repeated only after that state changes.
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
    /// The subscriber is catching up from disk. Reading continues at `cursor` and skips each shard's entries
    /// up to its index in `after`.
    Behind { cursor: Cursor, after: BTreeMap<ShardId, Index> },
}

/// A fatal error that stops the storage thread.
struct Fatal(String);

impl<E: std::error::Error> From<E> for Fatal {
    fn from(error: E) -> Self {
        Self(error.to_string())
    }
}

impl Storage {
    pub(super) fn new(
        shared: Arc<Shared>,
        committer: Committer,
        clock: Arc<dyn Clock>,
        options: HandleOptions,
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
            unmarked: false,
            next_probe: Duration::ZERO,
            requested_snapshot: None,
        }
    }

    pub(super) fn run(mut self) {
        if let Err(Fatal(reason)) = self.event_loop() {
            self.shared.queue.abandon();
            let reason_text: Arc<str> = reason.as_str().into();
            self.shared.status().fatal = Some(Arc::clone(&reason_text));
            for subscription in self.subscribers.values() {
                // A subscriber that was dropped needs no message.
                let _ = subscription.sender.send(Delivery::Fatal(Arc::clone(&reason_text)), 0);
            }
            (self.on_fatal)(&reason);
        }
    }

    fn event_loop(&mut self) -> Result<(), Fatal> {
        self.want_snapshot();
        let mut busy = false;
        loop {
            let timeout = if busy { Some(Duration::ZERO) } else { self.timeout() };
            let Dequeued { items, closed } = self.shared.queue.take(self.options.batch_bytes, timeout);
            let quiet = items.is_empty();
            self.work(items)?;
            self.probe()?;
            busy = self.catch_up()?;
            if closed || (quiet && !busy && self.unmarked) {
                self.on_disk(|committer| committer.log_mut().mark())?;
                self.unmarked = false;
            }
            if closed {
                return Ok(());
            }
        }
    }

    /// Returns how long to wait on an empty queue before the next timer is due, or `None` if no timer is
    /// pending.
    fn timeout(&self) -> Option<Duration> {
        let probe =
            self.committer.read_only().then(|| self.next_probe.saturating_sub(self.clock.monotonic()));
        let mark = self.unmarked.then_some(self.options.mark_after);
        [probe, mark].into_iter().flatten().min()
    }

    fn work(&mut self, items: Vec<Item>) -> Result<(), Fatal> {
        let mut pending = Vec::new();
        for item in items {
            match item {
                Item::Append { from, shard, requests, .. } => {
                    pending.extend(requests.into_iter().map(|request| PendingRequest {
                        from,
                        shard,
                        request,
                    }));
                }
                Item::SetIncarnation(incarnation) => {
                    self.commit(std::mem::take(&mut pending))?;
                    self.committer.set_incarnation(incarnation);
                }
                Item::Subscribe { from, answer } => {
                    self.commit(std::mem::take(&mut pending))?;
                    // If the caller has gone, the subscriber is dropped with the reply.
                    let _ = answer.send(self.subscribe(&from));
                    self.retain_from()?;
                }
                Item::Compact { saved, answer } => {
                    self.commit(std::mem::take(&mut pending))?;
                    let (shard, index) = (saved.meta.shard, saved.meta.index);
                    self.on_disk(|committer| committer.log_mut().compact(shard, index))?;
                    self.refresh_status();
                    let _ = answer.send(Ok(saved));
                    self.want_snapshot();
                }
            }
        }
        self.commit(pending)
    }

    fn commit(&mut self, pending: Vec<PendingRequest>) -> Result<(), Fatal> {
        if pending.is_empty() {
            return Ok(());
        }
        let cursor = self.committer.log().end();
        let segments = self.committer.log().segments();
        let now_ms = self.clock.now_ms();
        let result = self.on_disk(|committer| committer.commit(pending, now_ms))?;
        let CommitResult { committed, refused, read_only } = result;
        if let Some(read_only) = read_only {
            self.announce(read_only);
        }
        for (pending, reason) in refused {
            self.refuse(pending, reason);
        }
        if let Some(batch) = committed {
            self.unmarked = true;
            self.record_commit(&batch);
            self.deliver(&batch, cursor);
            self.want_smaller_snapshots(&batch);
            if self.committer.log().segments() != segments {
                self.refresh_status();
                self.want_snapshot();
            }
        }
        Ok(())
    }

    /// Runs a disk operation, and publishes its start time in the log status so that the watchdog can detect
    /// a stall.
    fn on_disk<T, E: Into<Fatal>>(
        &mut self,
        run: impl FnOnce(&mut Committer) -> Result<T, E>,
    ) -> Result<T, Fatal> {
        let since = u64::try_from(self.clock.monotonic().as_millis()).unwrap_or(u64::MAX);
        self.shared.status().disk_busy_since_ms = Some(since);
        let result = run(&mut self.committer);
        self.shared.status().disk_busy_since_ms = None;
        result.map_err(Into::into)
    }

    /// Sends entries from disk to each lagging subscriber, as far as its buffer allows. Returns `true` if
    /// more entries can be sent immediately.
    fn catch_up(&mut self) -> Result<bool, Fatal> {
        let mut more = false;
        let mut any_behind = false;
        for subscription in self.subscribers.values_mut() {
            let Progress::Behind { cursor, after } = &mut subscription.progress else { continue };
            any_behind = true;
            if subscription.sender.backlog() > self.options.subscriber_buffer_bytes
                && subscription.sender.notify_when_drained()
            {
                continue;
            }
            let mut entries = self.committer.log().entries(*cursor, std::mem::take(after));
            let mut batch = Vec::new();
            let mut bytes = 0;
            let mut ended = true;
            for entry in entries.by_ref() {
                let (shard, entry) = entry?;
                bytes +=
                    size_of_val(&*entry) + entry.proposals.len() * size_of::<chat_entry::entry::Proposal>();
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
            self.retain_from()?;
        }
        Ok(more)
    }

    /// Protects the WAL segments that lagging subscribers have yet to read from removal.
    fn retain_from(&mut self) -> Result<(), Fatal> {
        let cursors = self.subscribers.values().filter_map(|subscription| match &subscription.progress {
            Progress::Behind { cursor, .. } => Some(*cursor),
            Progress::Live => None,
        });
        let oldest = cursors.min();
        self.on_disk(|committer| committer.log_mut().retain_from(oldest))
    }

    fn subscribe(&mut self, from: &BTreeMap<ShardId, Index>) -> Result<Subscriber, SubscribeError> {
        let (cursor, after) = self.committer.log().cursor_for(from)?;
        let id = SubscriberId(self.next_subscriber);
        self.next_subscriber += 1;
        let shared = Arc::clone(&self.shared);
        let (sender, subscriber) = subscriber::channel(id, move || shared.queue.drained());
        if self.committer.read_only() {
            let _ = sender.send(Delivery::ReadOnly(Some(Reason::DiskFull)), 0);
        }
        self.subscribers.insert(id, Subscription { sender, progress: Progress::Behind { cursor, after } });
        Ok(subscriber)
    }

    fn deliver(&mut self, batch: &CommittedBatch, cursor: Cursor) {
        let bytes = self.committer.log().batch_bytes();
        let mut gone = Vec::new();
        for (id, subscription) in &mut self.subscribers {
            if matches!(subscription.progress, Progress::Behind { .. }) {
                continue;
            }
            if subscription.sender.backlog() > self.options.subscriber_buffer_bytes {
                let after = after_before(batch, &self.committer);
                subscription.progress = Progress::Behind { cursor, after };
            } else if subscription.sender.send(Delivery::Committed(Arc::clone(batch)), bytes).is_err() {
                gone.push(*id);
            }
        }
        for id in gone {
            self.subscribers.remove(&id);
        }
    }

    fn refuse(&self, pending: PendingRequest, reason: Reason) {
        let PendingRequest { from, shard, request } = pending;
        if let Some(subscription) = self.subscribers.get(&from) {
            let weight = request.weight();
            // If the subscriber was dropped, its sessions ended with it.
            let _ = subscription.sender.send(Delivery::Refused { shard, request, reason }, weight);
        }
    }

    fn announce(&mut self, read_only: bool) {
        self.next_probe = self.clock.monotonic() + self.options.probe_every;
        let reason = read_only.then_some(Reason::DiskFull);
        self.shared.status().read_only = reason;
        self.broadcast(&Delivery::ReadOnly(reason));
    }

    fn probe(&mut self) -> Result<(), Fatal> {
        if !self.committer.read_only() || self.clock.monotonic() < self.next_probe {
            return Ok(());
        }
        self.next_probe = self.clock.monotonic() + self.options.probe_every;
        if let Some(read_only) = self.on_disk(Committer::probe)? {
            self.announce(read_only);
            self.refresh_status();
        }
        Ok(())
    }

    /// Asks the subscribers for the snapshot that would allow removing the oldest WAL segment. The request is
    /// not repeated until the log's segments or that shard's snapshot change.
    fn want_snapshot(&mut self) {
        let log = self.committer.log();
        let Some(shard) = log.compaction_blocked_by() else { return };
        let covered = self.shared.status().shards.get(&shard).map_or(Index(0), |status| status.snapshot);
        let requested_snapshot = Some(SnapshotRequest {
            shard,
            snapshot_index: covered,
            oldest_segment: log.oldest_segment(),
            segment_count: log.segments(),
        });
        if self.requested_snapshot != requested_snapshot {
            self.requested_snapshot = requested_snapshot;
            self.broadcast(&Delivery::SnapshotWanted { shard });
        }
    }

    /// Requests a snapshot of each shard in which `batch` may have deleted message history. The disk space is
    /// freed only by the next snapshot.
    fn want_smaller_snapshots(&self, batch: &CommittedBatch) {
        for (shard, entry) in batch.iter() {
            let makes_space = || entry.proposals.iter().any(|proposal| proposal.command.makes_space());
            if entry.has_sweep() || (self.committer.read_only() && makes_space()) {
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
fn after_before(batch: &CommittedBatch, committer: &Committer) -> BTreeMap<ShardId, Index> {
    let mut after: BTreeMap<_, _> =
        committer.log().status().into_iter().map(|(shard, status)| (shard, status.last)).collect();
    for (shard, entry) in batch.iter().rev() {
        after.insert(*shard, Index(entry.index.0 - 1));
    }
    after
}
