//! The logic of a shared log, without its thread and connections: what the node requests from the
//! store, how it handles the answers, and what it sends to its workers. Pure; the caller passes the
//! time. The simulation calls it directly; [`super::log_thread`] runs it on a
//! thread.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use chat_entry::{
    entry::Entry,
    hint::Hint,
    ids::{Incarnation, Index, ShardId},
};

use super::{
    append_pipeline::AppendPipeline,
    log_thread::SharedOptions,
    store::{Batch, Extent, Heartbeat, StoreError, StoredEntry},
    subscribers::Subscribers,
};
pub use super::{
    append_pipeline::{Append, AppendOutcome},
    subscribers::CatchUpRead,
};
use crate::{
    committer::PendingRequest,
    log::{CommittedBatch, Delivery, Leadership, LogStatus, Reason, Request, ShardLogStatus, SubscribeError},
    snapshot::{NewSnapshot, Snapshot, SnapshotError},
    subscriber::{Subscriber, SubscriberId},
};

pub struct SharedLog {
    append_pipeline: AppendPipeline,
    subscribers: Subscribers,
    extents: Vec<Extent>,
    /// Bytes of entries in each shard since the last snapshot request.
    bytes_since_snapshot: Vec<u64>,
    status: Arc<Mutex<LogStatus>>,
    options: SharedOptions,
    /// When each shard may append again after a failure: one may fail while the others do not.
    appends: Vec<Retry>,
    /// When an extra heartbeat is due, to find out whether an unreachable store answers again.
    heartbeat: Retry,
    /// Since when the store does not answer.
    unreachable_since: Option<Duration>,
    /// The shard whose snapshot was last requested to unblock compaction, and its newest snapshot
    /// at that time.
    snapshot_requested_for: Option<(ShardId, Index)>,
    /// When a snapshot was last requested to make space in a full store, and of which shard.
    space_requested_at: Option<Duration>,
    space_requested_of: usize,
}

/// Why the node has to end.
pub type Fatal = String;

impl SharedLog {
    /// `extents` is what the store held a moment ago.
    pub fn new(extents: Vec<Extent>, options: SharedOptions) -> Self {
        let status = LogStatus { shards: shard_status(&extents), ..LogStatus::default() };
        Self {
            append_pipeline: AppendPipeline::new(
                extents.iter().map(|extent| extent.last),
                options.append_bytes,
            ),
            subscribers: Subscribers::default(),
            bytes_since_snapshot: vec![0; extents.len()],
            appends: vec![Retry::default(); extents.len()],
            extents,
            status: Arc::new(Mutex::new(status)),
            options,
            heartbeat: Retry::default(),
            unreachable_since: None,
            snapshot_requested_for: None,
            space_requested_at: None,
            space_requested_of: 0,
        }
    }

    /// The status, which the log keeps up to date, for other threads.
    pub(super) fn shared_status(&self) -> Arc<Mutex<LogStatus>> {
        Arc::clone(&self.status)
    }

    pub fn leadership(&self) -> Leadership {
        locked(&self.status).leadership.clone()
    }

    pub fn incarnation(&self) -> Option<Incarnation> {
        self.append_pipeline.incarnation()
    }

    /// Sets the incarnation with which the node registered.
    pub fn set_incarnation(&mut self, incarnation: Incarnation) {
        self.append_pipeline.set_incarnation(incarnation);
    }

    /// Whether no request of this node is waiting or in flight.
    pub fn is_idle(&self) -> bool {
        self.append_pipeline.is_idle()
    }

    /// The last entry read of each shard, the directory first.
    fn read_to(&self) -> Vec<Index> {
        self.append_pipeline.shards().map(|shard| self.append_pipeline.last_read(shard)).collect()
    }

    /// Subscribes a worker from these entries on. `on_drained` is called when a worker that was too
    /// slow has read its buffer.
    pub fn subscribe(
        &mut self,
        from: &BTreeMap<ShardId, Index>,
        on_drained: impl Fn() + Send + Sync + 'static,
    ) -> Result<Subscriber, SubscribeError> {
        let append_pipeline = &self.append_pipeline;
        let subscriber = self.subscribers.subscribe(
            from,
            &self.extents,
            |shard| append_pipeline.last_read(shard),
            on_drained,
        )?;
        if let Some(reason) = self.append_pipeline.read_only_reason() {
            self.subscribers.send_to(subscriber.id(), Delivery::ReadOnly(Some(reason)), 0);
        }
        Ok(subscriber)
    }

    /// Queues requests of a worker.
    pub fn enqueue(&mut self, from: SubscriberId, shard: ShardId, requests: Vec<Request>, hint: Hint) {
        self.append_pipeline.add_hint(shard, hint);
        let refused: Vec<_> = requests
            .into_iter()
            .filter_map(|request| self.append_pipeline.enqueue(PendingRequest { from, shard, request }))
            .collect();
        self.send_refusals(refused);
    }

    /// The next append of every shard that has none in flight and is not backing off.
    pub fn next_appends(&mut self, now: Duration) -> Vec<Append> {
        if self.is_starting() {
            return Vec::new();
        }
        let mut next_appends = Vec::new();
        let mut refused = Vec::new();
        for (shard, retry) in self.append_pipeline.shards().zip(&mut self.appends) {
            if retry.is_due(now) {
                retry.at = None;
                next_appends.extend(self.append_pipeline.next_append(shard, &mut refused));
            }
        }
        self.send_refusals(refused);
        next_appends
    }

    /// A node registers only once its workers have caught up with the log: from then on the other
    /// nodes expect its heartbeats, and it can send none before it has read its own registration.
    fn is_starting(&self) -> bool {
        self.append_pipeline.incarnation().is_none() && self.subscribers.is_any_behind()
    }

    /// The earliest time at which a shard that is backing off may append again.
    pub fn next_append_at(&self) -> Option<Duration> {
        if self.is_starting() {
            return None;
        }
        self.appends.iter().filter_map(|retry| retry.at).min()
    }

    /// When a heartbeat is due ahead of the regular interval.
    pub fn next_heartbeat_at(&self) -> Option<Duration> {
        self.heartbeat.at
    }

    /// A heartbeat starts now, whether it was due or not.
    pub fn heartbeat_started(&mut self) {
        self.heartbeat.at = None;
    }

    /// Handles the store's answer to an append.
    pub fn on_append_outcome(
        &mut self,
        shard: ShardId,
        number: u64,
        result: &Result<Index, StoreError>,
        now: Duration,
    ) -> Result<(), Fatal> {
        let answer = match result {
            Ok(index) => AppendOutcome::Committed(*index),
            Err(StoreError::Fatal(reason)) => return Err(reason.clone()),
            Err(StoreError::Refused(reason, _)) => AppendOutcome::Refused(*reason),
            Err(StoreError::Unavailable(_)) => AppendOutcome::Unknown { at: now },
        };
        let refused = self.append_pipeline.on_append_outcome(shard, number, answer);
        self.send_refusals(refused);
        match result {
            Ok(_) => {
                self.appends[usize::from(shard.0)] = Retry::default();
                self.unreachable_since = None;
                self.publish_read_only();
            }
            Err(error) => self.append_failed(shard, error, now),
        }
        Ok(())
    }

    /// Handles the store's answer to a heartbeat. A heartbeat also finds out when a store that
    /// refused writes accepts them again.
    pub fn on_heartbeat(
        &mut self,
        result: Result<Heartbeat, StoreError>,
        now: Duration,
    ) -> Result<(), Fatal> {
        match result {
            Ok(heartbeat) => {
                if heartbeat.is_full {
                    self.enter_read_only(Reason::StoreFull, "the store has no space");
                } else {
                    self.leave_read_only();
                }
                locked(&self.status).leadership =
                    Leadership { leads: heartbeat.leads, alive: Some(Arc::new(heartbeat.alive)) };
                if heartbeat.is_full && heartbeat.leads {
                    self.make_space(now);
                }
            }
            Err(StoreError::Fatal(reason)) => return Err(reason),
            Err(error) => {
                // A node that cannot reach the store does not know whether it still leads.
                locked(&self.status).leadership.leads = false;
                self.failed(&error, now);
            }
        }
        Ok(())
    }

    /// Handles the entries that the reader returned.
    pub fn read(&mut self, read: Result<Batch, StoreError>, now: Duration) -> Result<(), Fatal> {
        match read {
            Ok(batch) => self.deliver_entries(&batch),
            Err(StoreError::Fatal(reason)) => Err(reason),
            Err(error) => {
                self.failed(&error, now);
                Ok(())
            }
        }
    }

    /// The reads from the store that workers need to catch up.
    pub fn catch_up_reads(&mut self) -> Vec<CatchUpRead> {
        let read = self.read_to();
        self.subscribers.catch_up_reads(&read, self.options.subscriber_buffer_bytes)
    }

    /// Handles the result of such a read.
    pub fn on_catch_up_read(
        &mut self,
        wanted: CatchUpRead,
        result: Result<Vec<StoredEntry>, StoreError>,
    ) -> Result<(), Fatal> {
        let stored = match result {
            Ok(stored) => stored,
            Err(StoreError::Fatal(reason)) => return Err(reason),
            Err(_) => {
                self.subscribers.on_catch_up_read(wanted, None);
                return Ok(());
            }
        };
        let mut batch = Vec::with_capacity(stored.len());
        let mut bytes = 0;
        // Later entries were not read yet by this node, and will be delivered once they are.
        let last = self.append_pipeline.last_read(wanted.shard);
        for (expected, StoredEntry { shard, index, time_ms, payload }) in (wanted.after.0 + 1..).zip(&stored)
        {
            if *index > last {
                break;
            }
            if index.0 != expected {
                return Err(format!(
                    "shard {shard}: the store returned entry {index} instead of entry {expected}: the missing entries were \
                     trimmed before this node read them"
                ));
            }
            let entry = Entry::decode_proposals(*index, *time_ms, payload)
                .map_err(|error| format!("shard {shard}, entry {index}: {error}"))?;
            bytes += payload.len();
            batch.push((*shard, Arc::new(entry)));
        }
        if batch.is_empty() {
            return Err(format!(
                "shard {}: the store has no entries after {}, but had entry {last} before",
                wanted.shard, wanted.after
            ));
        }
        self.subscribers.on_catch_up_read(wanted, Some((batch.into(), bytes)));
        Ok(())
    }

    /// Checks that a snapshot does not go beyond the entries that were read.
    pub fn check_snapshot(&self, snapshot: &NewSnapshot) -> Result<(), SnapshotError> {
        let (shard, given) = (snapshot.meta.shard, snapshot.meta.index);
        let last = self.append_pipeline.last_read(shard);
        if given > last { Err(SnapshotError::BeyondEnd { shard, given, last }) } else { Ok(()) }
    }

    /// Records that the store has saved a snapshot.
    pub fn on_snapshot_saved(&mut self, saved: &Snapshot) {
        let shard = saved.meta.shard;
        // Workers take snapshots of their own accord too, and under load entries follow each one. One that is due stays so.
        let since_snapshot = &mut self.bytes_since_snapshot[usize::from(shard.0)];
        if *since_snapshot < self.options.snapshot_bytes
            || saved.meta.index == self.append_pipeline.last_read(shard)
        {
            *since_snapshot = 0;
        }
        let extent = &mut self.extents[usize::from(shard.0)];
        // The store keeps the entries that the previous snapshot did not cover.
        extent.first = extent.first.max(Index(extent.snapshot.0 + 1));
        extent.snapshot = saved.meta.index;
        let mut status = locked(&self.status);
        let of_shard = status.shards.entry(shard).or_default();
        (of_shard.first, of_shard.snapshot) = (extent.first, extent.snapshot);
    }

    /// Records that the store has not saved a snapshot, so that it is requested again if it blocks
    /// compaction.
    pub fn on_snapshot_failed(&mut self) {
        self.snapshot_requested_for = None;
    }

    /// Notifies the workers that the node is ending.
    pub(super) fn fail(&self, reason: &Arc<str>) {
        locked(&self.status).fatal = Some(Arc::clone(reason));
        self.subscribers.broadcast(&Delivery::Fatal(Arc::clone(reason)));
    }

    fn deliver_entries(&mut self, Batch { entries, is_by_timer }: &Batch) -> Result<(), Fatal> {
        let before = self.read_to();
        let mut batch = Vec::with_capacity(entries.len());
        let (mut bytes, writes_snapshots) = (0, self.writes_snapshots());
        for stored in entries {
            let read = self.append_pipeline.read(stored.shard, stored.index, stored.time_ms, &stored.payload);
            if let Some(entry) = read.map_err(|error| error.to_string())? {
                bytes += stored.payload.len();
                let since_snapshot = &mut self.bytes_since_snapshot[usize::from(stored.shard.0)];
                *since_snapshot += stored.payload.len() as u64;
                // Removed messages take their space until the next snapshot.
                if entry.proposals.iter().any(|proposal| proposal.command.removes_history()) {
                    *since_snapshot = self.options.snapshot_bytes.max(*since_snapshot);
                }
                if entry.has_sweep() {
                    // A node that leads later need not repeat the leader's snapshot.
                    *since_snapshot = if writes_snapshots { self.options.snapshot_bytes } else { 0 };
                }
                batch.push((stored.shard, entry));
            }
        }
        if batch.is_empty() {
            return Ok(());
        }
        let batch: CommittedBatch = batch.into();
        {
            let mut status = locked(&self.status);
            status.commits += 1;
            for (shard, entry) in batch.iter() {
                status.proposals += entry.proposals.len() as u64;
                status.shards.entry(*shard).or_default().last = entry.index;
            }
            status.waiting = self.append_pipeline.waiting();
        }
        self.publish_read_only();
        if *is_by_timer {
            self.subscribers.broadcast(&Delivery::FoundByTimer);
        }
        self.subscribers.deliver(&batch, bytes, &before, self.options.subscriber_buffer_bytes);
        self.want_snapshots();
        Ok(())
    }

    /// Requests a snapshot of the shard that blocks compaction in the store, if there is one.
    pub(super) fn on_compaction_blocked(&mut self, shard: Option<ShardId>) {
        let Some(shard) = shard else { return };
        // Once for each snapshot: the store needs a moment to compact after it.
        let newest = self.extents.get(usize::from(shard.0)).map(|extent| (shard, extent.snapshot));
        // The store may be ahead of the workers, which would find nothing new.
        if newest.is_some_and(|(_, covered)| covered < self.append_pipeline.last_read(shard))
            && newest != self.snapshot_requested_for
        {
            self.snapshot_requested_for = newest;
            self.subscribers.broadcast(&Delivery::SnapshotWanted { shard });
        }
    }

    /// Requests a snapshot of the next shard that has entries behind its last one: the store can then
    /// remove them.
    fn make_space(&mut self, now: Duration) {
        if self.space_requested_at.is_some_and(|at| now < at + self.options.space_interval) {
            return;
        }
        let count = self.extents.len();
        let read = self.read_to();
        let is_behind = |shard: &usize| read[*shard] > self.extents[*shard].snapshot;
        let next = (1..=count).map(|step| (self.space_requested_of + step) % count).find(is_behind);
        let Some(shard) = next else { return };
        (self.space_requested_at, self.space_requested_of) = (Some(now), shard);
        let shard = ShardId(u16::try_from(shard).expect("shards are numbered by u16"));
        self.subscribers.broadcast(&Delivery::SnapshotWanted { shard });
    }

    fn writes_snapshots(&self) -> bool {
        self.options.snapshot_writers.include(&locked(&self.status).leadership)
    }

    /// Requests a snapshot of every shard that has grown enough. Where only the leader writes
    /// snapshots, the other nodes request none: the store would already have a newer one.
    fn want_snapshots(&mut self) {
        if !self.writes_snapshots() {
            return;
        }
        for (shard, bytes_since_snapshot) in (0..).map(ShardId).zip(&mut self.bytes_since_snapshot) {
            if *bytes_since_snapshot >= self.options.snapshot_bytes {
                *bytes_since_snapshot = 0;
                self.subscribers.broadcast(&Delivery::SnapshotWanted { shard });
            }
        }
    }

    /// Handles an append that was refused or not answered, which may concern this shard only. After
    /// a while the shard becomes read-only, and the subscribers are notified which of their
    /// requests are in doubt.
    fn append_failed(&mut self, shard: ShardId, error: &StoreError, now: Duration) {
        self.appends[usize::from(shard.0)].failed(now, &self.options);
        // A shared store refuses all shards alike; a full disk is that of the node that leads this
        // shard.
        if let StoreError::Refused(reason, detail) = error
            && *reason != Reason::DiskFull
        {
            self.enter_read_only(*reason, detail);
            // The memory that is left may be enough for the heartbeats, but not for this.
            if *reason == Reason::StoreFull {
                self.make_space(now);
            }
        }
        let Some(in_doubt_since) = self.append_pipeline.in_doubt_since(shard) else { return };
        let reason = match error {
            StoreError::Refused(reason, _) => *reason,
            _ if now.saturating_sub(in_doubt_since) >= self.options.unreachable_timeout => {
                self.options.unreachable_reason
            }
            _ => return,
        };
        let refused = self.append_pipeline.set_shard_read_only(shard, reason);
        self.send_refusals(refused);
        for PendingRequest { from, shard, request } in self.append_pipeline.take_newly_in_doubt(shard) {
            let weight = request.weight();
            self.subscribers.send_to(from, Delivery::InDoubt { shard, request }, weight);
        }
        self.publish_read_only();
    }

    /// Handles a store that refused or did not answer. After a while the log becomes read-only.
    fn failed(&mut self, error: &StoreError, now: Duration) {
        self.heartbeat.failed(now, &self.options);
        match error {
            StoreError::Refused(reason, detail) => self.enter_read_only(*reason, detail),
            StoreError::Unavailable(detail) => {
                let since = *self.unreachable_since.get_or_insert(now);
                if now.saturating_sub(since) >= self.options.unreachable_timeout {
                    self.enter_read_only(self.options.unreachable_reason, detail);
                }
            }
            StoreError::Fatal(_) => {}
        }
    }

    fn enter_read_only(&mut self, reason: Reason, detail: &str) {
        if self.append_pipeline.read_only_reason() == Some(reason) {
            return;
        }
        tracing::warn!(%reason, error = detail, "the log refuses new requests; reading still works");
        let refused = self.append_pipeline.set_read_only(Some(reason));
        self.publish_read_only();
        self.subscribers.broadcast(&Delivery::ReadOnly(Some(reason)));
        self.send_refusals(refused);
    }

    fn leave_read_only(&mut self) {
        (self.unreachable_since, self.heartbeat) = (None, Retry::default());
        if self.append_pipeline.read_only_reason().is_some() {
            tracing::info!("the log accepts requests again");
            self.append_pipeline.set_read_only(None);
            self.appends.iter_mut().for_each(|retry| retry.at = None);
            self.publish_read_only();
            self.subscribers.broadcast(&Delivery::ReadOnly(None));
        }
    }

    fn publish_read_only(&self) {
        let reason =
            self.append_pipeline.read_only_reason().or_else(|| self.append_pipeline.shard_read_only_reason());
        locked(&self.status).read_only = reason;
    }

    fn send_refusals(&self, refused: Vec<(PendingRequest, Reason)>) {
        for (PendingRequest { from, shard, request }, reason) in refused {
            let weight = request.weight();
            self.subscribers.send_to(from, Delivery::Refused { shard, request, reason }, weight);
        }
    }
}

/// When a failed operation may be retried.
#[derive(Clone, Copy, Debug, Default)]
struct Retry {
    at: Option<Duration>,
    failing_since: Option<Duration>,
}

impl Retry {
    /// Schedules a retry, unless one is already scheduled.
    fn failed(&mut self, now: Duration, options: &SharedOptions) {
        let since = *self.failing_since.get_or_insert(now);
        if self.is_due(now) {
            self.at = Some(now + options.backoff.proportional(now.saturating_sub(since)));
        }
    }

    fn is_due(&self, now: Duration) -> bool {
        self.at.is_none_or(|at| at <= now)
    }
}

pub(super) fn locked(status: &Mutex<LogStatus>) -> MutexGuard<'_, LogStatus> {
    status.lock().expect("no thread panics while it holds the status")
}

fn shard_status(extents: &[Extent]) -> BTreeMap<ShardId, ShardLogStatus> {
    (0..)
        .zip(extents)
        .map(|(shard, Extent { first, last, snapshot })| {
            (ShardId(shard), ShardLogStatus { first: *first, last: *last, snapshot: *snapshot })
        })
        .collect()
}

#[cfg(test)]
mod tests;
