//! A node's side of the shared log, and the state of its connections to the store.

mod reader;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use chat_log::{
    log::{Leadership, Reason, Request},
    shared::{
        leader_election::LeaderElection,
        log::{CatchUpRead, SharedLog},
        log_thread::SharedOptions,
        store::{StoreError, StoredEntry},
    },
    subscriber::{Subscriber, SubscriberId},
};
use chat_session::Worker;
use chat_state::ids::{Incarnation, Index, ShardId};

use super::{
    mutated,
    store::{Reply, Request as StoreRequest, Store},
};
use crate::{
    env::Env,
    node::Stop,
    plan::Plan,
    reference::ReferenceReplica,
    snapshot_writer::{LatestSnapshots, SnapshotCoverage, take_snapshot},
    violation::{Checker, Violation},
};

/// A command that takes longer is abandoned.
const ANSWER_WITHIN_MS: u64 = 3_000;
/// The reader waits this long for new entries before it notices that it is cut off.
const READ_WITHIN_MS: u64 = 4_000;
const RETRY_MS: u64 = 250;
const HEARTBEAT_MS: u64 = 1_000;
/// Most entries of a shard that one read returns.
const MAX_READ: usize = 16;

pub(crate) struct StoreNodeLog {
    slot: usize,
    started_ms: u64,
    log: SharedLog,
    leader_election: LeaderElection,
    /// The connection for everything but reading, and the store's process that it leads to.
    writer: Option<(u64, u64)>,
    /// The process whose history has been compared with the node's.
    verified: Option<u64>,
    lineages: Vec<u32>,
    /// Raised when the reader has to compare the histories again.
    epoch: u64,
    /// Commands without a reply, by connection.
    calls: BTreeMap<u64, VecDeque<Call>>,
    reader: ReaderState,
    /// The reader receives no entries until then, and no error.
    pub(crate) reader_stuck_until_ms: u64,
    /// The last entry of each shard that was read, and its contents once they are known.
    after: Vec<(Index, Option<Arc<StoredEntry>>)>,
    /// Reads for lagging workers, each with the earliest time for it.
    wanted: Vec<(u64, CatchUpRead)>,
    next_heartbeat_ms: u64,
    newest: SnapshotCoverage,
    /// Shards whose last snapshot named chunks that the store does not have.
    unknown_chunks: BTreeSet<ShardId>,
    /// Number of snapshots that the store accepted from this node.
    pub(crate) saved: u64,
}

struct Call {
    what: CallKind,
    sent_ms: u64,
    timed_out: bool,
}

#[derive(Clone, Copy, Debug)]
enum CallKind {
    Append { shard: ShardId, number: u64 },
    Heartbeat(Incarnation),
    Save(ShardId),
}

/// State of the reader's connection.
enum ReaderState {
    None {
        retry_ms: u64,
    },
    /// The histories must be compared, and then lineages be opened from this shard on.
    New {
        run: u64,
        epoch: u64,
        compared: bool,
        next: u16,
    },
    Ready {
        run: u64,
        epoch: u64,
    },
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum SharedWork {
    Append,
    /// Receives a reply from a connection, or notices its end.
    Answer(u64),
    /// Abandons commands that took too long.
    Timeout(u64),
    Heartbeat,
    Read,
    Fetch(usize),
}

impl StoreNodeLog {
    /// Starts from what the store holds. The store must be reachable.
    pub(crate) fn open(
        slot: usize,
        plan: &Plan,
        env: &mut Env,
        store: &mut Store,
        reference: &mut ReferenceReplica,
    ) -> Result<(Self, LatestSnapshots), Stop> {
        let (extents, ends, snapshots, lineages) = store.open(env, reference)?;
        let latest = LatestSnapshots::of_store(snapshots, plan.shards);
        let now = env.now_ms();
        env.note(format_args!("node {slot} starts at {extents:?}"));
        let options = SharedOptions {
            append_bytes: plan.append_bytes,
            subscriber_buffer_bytes: plan.subscriber_buffer_bytes,
            snapshot_bytes: plan.snapshot_bytes,
            ..SharedOptions::default()
        };
        let store_log = Self {
            slot,
            started_ms: now,
            after: extents.iter().map(|extent| extent.last).zip(ends).collect(),
            log: SharedLog::new(extents, options),
            leader_election: LeaderElection::default(),
            writer: store.connect(slot, now),
            verified: None,
            lineages,
            epoch: 0,
            calls: BTreeMap::new(),
            reader: ReaderState::None { retry_ms: now },
            reader_stuck_until_ms: 0,
            wanted: Vec::new(),
            next_heartbeat_ms: now,
            newest: latest.newest(),
            unknown_chunks: BTreeSet::new(),
            saved: 0,
        };
        Ok((store_log, latest))
    }

    pub(crate) fn subscribe(
        &mut self,
        latest: &LatestSnapshots,
        reference: &ReferenceReplica,
    ) -> Result<Subscriber, Violation> {
        let subscriber = self.log.subscribe(&latest.follow_from(), || {});
        let subscriber = subscriber.map_err(|error| {
            let ends: Vec<_> = reference.shards().map(|shard| reference.last(shard)).collect();
            Violation::new(
                Checker::Recovery,
                format!(
                    "a node cannot follow the log from its snapshots: {error}; the shards end at {ends:?}"
                ),
            )
        })?;
        self.find_lagging_workers();
        Ok(subscriber)
    }

    pub(crate) fn leadership(&self) -> Leadership {
        self.log.leadership()
    }

    pub(crate) fn set_incarnation(&mut self, incarnation: Incarnation) {
        self.log.set_incarnation(incarnation);
        self.next_heartbeat_ms = 0;
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.log.is_idle()
    }

    /// Whether the node has read everything and waits for nothing.
    pub(crate) fn is_quiet(&self, store: &Store) -> bool {
        let read = (0..).map(ShardId).zip(self.log.read_to()).all(|(shard, read)| read == store.last(shard));
        read && self.log.is_idle()
            && self.wanted.is_empty()
            && matches!(self.reader, ReaderState::Ready { .. })
    }

    pub(crate) fn has_read_beyond(&self, reference: &ReferenceReplica) -> bool {
        (0..).map(ShardId).zip(self.log.read_to()).any(|(shard, read)| read > reference.last(shard))
    }

    pub(crate) fn take(&mut self, from: SubscriberId, waiting: BTreeMap<ShardId, Vec<Request>>) {
        for (shard, requests) in waiting {
            self.log.enqueue(from, shard, requests);
        }
    }

    /// Looks for workers that lag behind, and queues reads for them.
    pub(crate) fn find_lagging_workers(&mut self) {
        let wanted = self.log.catch_up_reads();
        self.wanted.extend(wanted.into_iter().map(|wanted| (0, wanted)));
    }

    fn since_start(&self, now_ms: u64) -> Duration {
        Duration::from_millis(now_ms - self.started_ms)
    }

    fn is_heartbeat_in_flight(&self) -> bool {
        self.calls
            .values()
            .flatten()
            .any(|call| matches!(call.what, CallKind::Heartbeat(_)) && !call.timed_out)
    }

    pub(crate) fn possible(&self, now_ms: u64, store: &Store, out: &mut Vec<(u64, SharedWork)>) {
        if self.log.can_append(self.since_start(now_ms)) {
            out.push((30, SharedWork::Append));
        }
        let cut = store.is_cut(self.slot, now_ms);
        for (connection, calls) in &self.calls {
            if !cut && store.has_reply_or_end(*connection) {
                out.push((30, SharedWork::Answer(*connection)));
            }
            if calls.iter().any(|call| !call.timed_out && call.sent_ms + ANSWER_WITHIN_MS <= now_ms) {
                out.push((20, SharedWork::Timeout(*connection)));
            }
        }
        let due = self.next_heartbeat_ms <= now_ms
            || self.log.next_heartbeat_at().is_some_and(|at| at <= self.since_start(now_ms));
        if self.log.incarnation().is_some() && due && !self.is_heartbeat_in_flight() {
            out.push((20, SharedWork::Heartbeat));
        }
        let reads = match &self.reader {
            ReaderState::None { retry_ms } => *retry_ms <= now_ms,
            _ if cut => store.cut_for_ms(self.slot, now_ms) > READ_WITHIN_MS,
            ReaderState::New { .. } => true,
            ReaderState::Ready { run, epoch } => {
                let behind = |(shard, (after, _)): (u16, &(Index, _))| *after != store.last(ShardId(shard));
                let has_entries = self.reader_stuck_until_ms <= now_ms && (0..).zip(&self.after).any(behind);
                *run != store.run() || *epoch != self.epoch || has_entries
            }
        };
        if reads {
            out.push((20, SharedWork::Read));
        }
        for (at, (not_before, _)) in self.wanted.iter().enumerate() {
            if *not_before <= now_ms {
                out.push((20, SharedWork::Fetch(at)));
            }
        }
    }

    /// Earliest time at which a step becomes possible that is not possible now.
    pub(crate) fn next_due_ms(&self, now_ms: u64) -> Option<u64> {
        let started = self.started_ms;
        let tries = [self.log.next_append_at(), self.log.next_heartbeat_at()].into_iter().flatten();
        let tries = tries.map(|at| started + u64::try_from(at.as_millis()).unwrap_or(u64::MAX));
        let calls = self.calls.values().flatten().map(|call| call.sent_ms + ANSWER_WITHIN_MS);
        let retry = match &self.reader {
            ReaderState::None { retry_ms } => Some(*retry_ms),
            _ => None,
        };
        let wanted = self.wanted.iter().map(|(at, _)| *at);
        let all = calls
            .chain(tries)
            .chain(retry)
            .chain(wanted)
            .chain([self.next_heartbeat_ms, self.reader_stuck_until_ms]);
        all.filter(|at| *at > now_ms).min()
    }

    pub(crate) fn work(
        &mut self,
        work: SharedWork,
        env: &mut Env,
        store: &mut Store,
        reference: &mut ReferenceReplica,
    ) -> Result<(), Stop> {
        match work {
            SharedWork::Append => self.append(env, store),
            SharedWork::Answer(connection) => self.answer(connection, env, store),
            SharedWork::Timeout(connection) => self.time_out(connection, env, store),
            SharedWork::Heartbeat => self.heartbeat(env, store),
            SharedWork::Read => self.read(env, store, reference),
            SharedWork::Fetch(at) => self.fetch(at, env, store, reference),
        }?;
        self.find_lagging_workers();
        Ok(())
    }

    /// The connection for commands. Connects if there is none.
    fn writer(&mut self, store: &mut Store, now_ms: u64) -> Result<(u64, u64), StoreError> {
        if self.writer.is_none() {
            self.writer = store.connect(self.slot, now_ms);
        }
        self.writer.ok_or_else(unreachable)
    }

    /// The connection for commands, if it leads to the process whose history has been compared with
    /// the node's.
    fn verified_writer(&mut self, env: &mut Env, store: &mut Store) -> Result<u64, StoreError> {
        let (connection, run) = self.writer(store, env.now_ms())?;
        if self.verified == Some(run) || mutated::appends_without_lineage() {
            return Ok(connection);
        }
        if self.verified.is_some() {
            self.drop_writer(env, store);
        }
        Err(StoreError::Unavailable("its history is still being compared with the node's".to_owned()))
    }

    fn call(
        &mut self,
        connection: u64,
        what: CallKind,
        request: StoreRequest,
        store: &mut Store,
        now_ms: u64,
    ) {
        store.send(connection, request);
        let call = Call { what, sent_ms: now_ms, timed_out: false };
        self.calls.entry(connection).or_default().push_back(call);
    }

    fn append(&mut self, env: &mut Env, store: &mut Store) -> Result<(), Stop> {
        let now = env.now_ms();
        for append in self.log.next_appends(self.since_start(now)) {
            let (shard, number) = (append.shard, append.number);
            env.note(format_args!("node {} appends {number} to shard {shard}", self.slot));
            match self.verified_writer(env, store) {
                Ok(connection) => {
                    let lineage = self.lineages[usize::from(shard.0)];
                    let request = StoreRequest::Append { shard, lineage, payload: append.payload };
                    self.call(connection, CallKind::Append { shard, number }, request, store, now);
                }
                Err(error) => {
                    self.handle_result(CallKind::Append { shard, number }, Err(error), env, store)?;
                }
            }
        }
        Ok(())
    }

    fn heartbeat(&mut self, env: &mut Env, store: &mut Store) -> Result<(), Stop> {
        let now = env.now_ms();
        self.next_heartbeat_ms = now + HEARTBEAT_MS;
        self.log.heartbeat_started();
        let Some(me) = self.log.incarnation() else { return Ok(()) };
        match self.verified_writer(env, store) {
            Ok(connection) => {
                let heartbeat_request = self.leader_election.heartbeat_request(me, self.since_start(now));
                let request = StoreRequest::Heartbeat {
                    me,
                    from: heartbeat_request.take_over_from,
                    over: heartbeat_request.expired_peers,
                };
                self.call(connection, CallKind::Heartbeat(me), request, store, now);
                Ok(())
            }
            Err(error) => self.handle_result(CallKind::Heartbeat(me), Err(error), env, store),
        }
    }

    /// Sends a snapshot of a worker's replica to the store.
    pub(crate) fn save(&mut self, worker: &Worker, shard: ShardId, env: &mut Env, store: &mut Store) {
        // The real writer waits for each answer, which says what the next snapshot can build on.
        let is_saving =
            |call: &Call| !call.timed_out && matches!(call.what, CallKind::Save(of) if of == shard);
        if self.calls.values().flatten().any(is_saving) {
            return;
        }
        let Some(new) = take_snapshot(worker, shard, &self.newest) else { return };
        let now = env.now_ms();
        if self.log.check_snapshot(&new).is_err() {
            return;
        }
        if let Ok((connection, _)) = self.writer(store, now) {
            let lineage = self.lineages[usize::from(shard.0)];
            self.call(
                connection,
                CallKind::Save(shard),
                StoreRequest::Save { lineage, new: Box::new(new) },
                store,
                now,
            );
        }
    }

    fn answer(&mut self, connection: u64, env: &mut Env, store: &mut Store) -> Result<(), Stop> {
        let reply = store.receive(connection);
        let over = reply.is_none();
        if over {
            self.drop_writer(env, store);
        }
        while let Some(call) = self.calls.get_mut(&connection).and_then(VecDeque::pop_front) {
            if !call.timed_out {
                let result = reply.clone().ok_or_else(broken_off);
                self.handle_result(call.what, result, env, store)?;
            }
            if !over {
                break;
            }
        }
        self.close_if_unused(connection, env, store);
        Ok(())
    }

    fn time_out(&mut self, connection: u64, env: &mut Env, store: &mut Store) -> Result<(), Stop> {
        let now = env.now_ms();
        let mut late = Vec::new();
        for call in self.calls.get_mut(&connection).into_iter().flatten() {
            if !call.timed_out && call.sent_ms + ANSWER_WITHIN_MS <= now {
                call.timed_out = true;
                late.push(call.what);
            }
        }
        if late.iter().any(|what| !matches!(what, CallKind::Save(_))) {
            self.drop_writer(env, store);
        }
        for what in late {
            self.handle_result(
                what,
                Err(StoreError::Unavailable("the command took too long".to_owned())),
                env,
                store,
            )?;
        }
        self.close_if_unused(connection, env, store);
        Ok(())
    }

    /// Closes a connection that is no longer used and on which no reply is expected.
    fn close_if_unused(&mut self, connection: u64, env: &mut Env, store: &mut Store) {
        let waits = self.calls.get(&connection).is_some_and(|calls| calls.iter().any(|call| !call.timed_out));
        let in_use = self.writer.is_some_and(|(writer, _)| writer == connection);
        if !waits && !in_use {
            self.calls.remove(&connection);
            store.leave(connection, &mut env.rng);
        }
    }

    fn drop_writer(&mut self, env: &mut Env, store: &mut Store) {
        if let Some((connection, _)) = self.writer.take() {
            self.close_if_unused(connection, env, store);
        }
    }

    /// Handles the result of a command.
    fn handle_result(
        &mut self,
        what: CallKind,
        result: Result<Reply, StoreError>,
        env: &mut Env,
        store: &mut Store,
    ) -> Result<(), Stop> {
        let now = self.since_start(env.now_ms());
        env.note(format_args!("node {}: {what:?} {}", self.slot, result.is_ok()));
        let result = match result {
            Ok(Reply::OtherLineage) => {
                self.verified = None;
                self.drop_writer(env, store);
                self.epoch += 1;
                Err(StoreError::Unavailable("another lineage".to_owned()))
            }
            Ok(Reply::Full) => Err(StoreError::Refused(Reason::StoreFull, "full".to_owned())),
            Ok(reply) => Ok(reply),
            Err(error) => Err(error),
        };
        let done = match what {
            CallKind::Append { shard, number } => {
                let index = result.map(|reply| match reply {
                    Reply::Appended(index) => index,
                    reply => panic!("unexpected reply to an append: {reply:?}"),
                });
                self.log.on_append_outcome(shard, number, &index, now)
            }
            CallKind::Heartbeat(me) => {
                let heartbeat_result = result.map(|reply| match reply {
                    Reply::Nodes { leader, counts } => {
                        self.leader_election.on_heartbeat_reply(me, &leader, &counts, now)
                    }
                    reply => panic!("unexpected reply to a heartbeat: {reply:?}"),
                });
                self.log.on_heartbeat(heartbeat_result, now)
            }
            CallKind::Save(_) => {
                match result {
                    Ok(Reply::Saved(saved)) => {
                        self.saved += 1;
                        self.unknown_chunks.remove(&saved.meta.shard);
                        self.newest.insert(saved.meta.shard, (saved.meta.index, saved.chunks.clone()));
                        self.log.on_snapshot_saved(&saved);
                    }
                    Ok(Reply::UnknownChunk(shard)) => {
                        env.note(format_args!(
                            "no snapshot of shard {shard}: the store does not have one of its chunks"
                        ));
                        // The real snapshot writer does the same: the next snapshot has the whole
                        // history.
                        self.newest.remove(&shard);
                        if !self.unknown_chunks.insert(shard) {
                            let what = format!("node {} cannot save a snapshot of shard {shard}", self.slot);
                            return Err(Stop::Broken(Violation::new(Checker::Liveness, what)));
                        }
                    }
                    Ok(Reply::SnapshotRefused(why)) => env.note(format_args!("no snapshot: it is {why}")),
                    Ok(reply) => env.note(format_args!("no snapshot: {reply:?}")),
                    Err(error) => env.note(format_args!("no snapshot: {error}")),
                }
                Ok(())
            }
        };
        done.map_err(|reason| self.stop_reason(reason, store))
    }

    /// Reason for the node's end. Ending is right only if the store lacks something that the node
    /// has or needs.
    fn stop_reason(&self, reason: String, store: &Store) -> Stop {
        let behind = |shard: u16, after: Index| after < store.first(ShardId(shard));
        let trimmed = (0..).zip(self.log.read_to()).any(|(shard, read)| behind(shard, read))
            || self.wanted.iter().any(|(_, wanted)| behind(wanted.shard.0, wanted.after));
        if trimmed || store.has_lost() {
            return Stop::Ended(reason);
        }
        let what = format!("node {} ends although the store lacks nothing: {reason}", self.slot);
        Stop::Broken(Violation::new(Checker::Recovery, what))
    }

    /// Announces an orderly shutdown of the node to the store.
    pub(crate) fn announce_shutdown(&mut self, env: &mut Env, store: &mut Store) {
        if let (Some(me), Ok(connection)) = (self.log.incarnation(), self.verified_writer(env, store)) {
            store.send(connection, StoreRequest::Leave(me));
        }
    }
}

fn unreachable() -> StoreError {
    StoreError::Unavailable("the store cannot be reached".to_owned())
}

fn broken_off() -> StoreError {
    StoreError::Unavailable("the connection is gone".to_owned())
}
