//! Connects a simulated chat node to the store. It runs the log's real event loop on simulated time, and
//! models the node's connections.

mod reader;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io,
    sync::{Arc, OnceLock},
    time::Duration,
};

use chat_entry::planted_bug;
use chat_history::RecoveryPoint;
use chat_log::{
    cause::Cause,
    shared::{
        log_thread::{SharedLogHandle, SharedLogOptions},
        store::{StoreError, StoredEntry},
    },
    subscriber::Subscriber,
};
use chat_state::ids::{Index, Lineage, ShardId};
use tokio::{runtime::Runtime, task::JoinHandle};

use self::reader::HintWait;
use super::{
    client::{Command, PendingCalls, ResultSender, StoreClient},
    store::{ConnectionHandle, Reply, Request, StartupData, Store},
};
use crate::{
    env::Env,
    log_handle::{LogHandle, log_options},
    node::ExitCause,
    plan::Plan,
    reference_replica::ReferenceReplica,
    runtime,
    violation::{Checker, Violation},
};

/// Time after which a node stops waiting for the store's reply to a command.
const COMMAND_TIMEOUT_MS: u64 = 3_000;
/// Time after which a pending read fails if the node is partitioned from the store.
const READ_TIMEOUT_MS: u64 = 4_000;
/// Maximum number of entries that one read returns per shard.
const MAX_ENTRIES_PER_READ: usize = 16;

/// The log of one simulated chat node in a room that uses an external store.
pub(crate) struct StoreNodeLog {
    slot: usize,
    runtime: Runtime,
    /// Simulated time up to which the event loop has run.
    elapsed_ms: u64,
    log: Arc<SharedLogHandle<StoreClient>>,
    event_loop: JoinHandle<()>,
    /// The error message of the event loop, set if it fails fatally.
    fatal_error: Arc<OnceLock<String>>,
    pub(crate) handle: LogHandle,
    client: StoreClient,
    /// The connection for sending commands to the store, or `None` if it is not open. New log entries are
    /// read on a separate connection.
    command_connection: Option<ConnectionHandle>,
    /// ID of the store process that has passed the data loss check, if any. The check verifies that the store
    /// still has all entries that this node has read.
    verified_process_id: Option<u64>,
    lineages: Vec<u32>,
    /// Incremented to force the log reader to reconnect and check again whether the store has lost entries.
    verification_epoch: u64,
    /// Sent commands that have not received a reply yet, keyed by connection ID.
    in_flight: BTreeMap<u64, VecDeque<InFlightCommand>>,
    reader: ReaderState,
    hint_wait: Option<HintWait>,
    /// Whether the store had more entries than the last read returned. If so, the next read starts without
    /// waiting for a notification.
    has_unread_entries: bool,
    /// Time until which an injected fault stalls the task that reads new entries from the store. While
    /// stalled, its reads neither complete nor fail.
    pub(crate) reader_stuck_until_ms: u64,
    /// The node's read position in each shard, indexed by shard ID.
    cursors: Vec<ReadCursor>,
    /// Whether this node has requested entries that the store had already removed by compaction.
    has_missed_entries: bool,
    /// Shards for which the store rejected this node's latest snapshot, because the snapshot referenced a
    /// history chunk that was missing from the store.
    shards_with_unknown_chunks: BTreeSet<ShardId>,
}

/// A node's read position in one shard: the last entry that it has read.
struct ReadCursor {
    index: Index,
    /// The contents of the entry, or `None` if they are not known yet.
    entry: Option<Arc<StoredEntry>>,
}

/// A command that was sent to the store and is awaiting its reply.
struct InFlightCommand {
    /// The channel that passes the store's reply to the caller, or `None` if the command has timed out.
    reply_to: Option<ResultSender<Reply>>,
    sent_ms: u64,
    is_save: bool,
}

impl InFlightCommand {
    fn has_timed_out(&self, now_ms: u64) -> bool {
        self.reply_to.is_some() && self.sent_ms + COMMAND_TIMEOUT_MS <= now_ms
    }
}

/// The state of the connection on which a node reads new entries from the store.
enum ReaderState {
    Disconnected,
    /// The reader has just connected. It first checks that the store has not lost entries, and then fetches
    /// the generation number (lineage) of each shard's log.
    Initializing {
        process_id: u64,
        epoch: u64,
        is_verified: bool,
        next_shard: u16,
    },
    Ready {
        process_id: u64,
        epoch: u64,
    },
}

/// An I/O step between a node and the store. The simulation schedules these steps in random order.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StoreIoStep {
    /// Sends the log's queued commands to the store.
    Send,
    /// Receives the next reply on the connection with this ID, or detects that the connection has closed.
    Receive(u64),
    /// Fails the commands that have timed out on the connection with this ID.
    Timeout(u64),
    Read,
    Fetch(usize),
}

impl StoreNodeLog {
    /// Opens a node's log from the current contents of the store. The store must be reachable.
    pub(crate) fn open(
        slot: usize,
        plan: &Plan,
        env: &mut Env,
        store: &mut Store,
        reference: &mut ReferenceReplica,
    ) -> Result<(Self, RecoveryPoint), ExitCause> {
        store.end_lineage_if_cold_start();
        let StartupData { extents, last_entries, snapshots, lineages } =
            store.read_startup_data(env, reference)?;
        let latest = RecoveryPoint::from_store(snapshots, plan.channel_shards, Lineage::default());
        let history =
            crate::history::NodeHistory::open(store.chunks(), &latest, Arc::new(chat_history::NoReplicas));
        let history = history.map_err(|error| Violation::new(Checker::Recovery, error.to_string()))?;
        let now = env.now_ms();
        env.trace_event(format_args!("node {slot} starts at {extents:?}"));
        let cursors = extents
            .iter()
            .zip(last_entries)
            .map(|(extent, entry)| ReadCursor { index: extent.last, entry })
            .collect();
        let runtime = runtime::new_paused(&mut env.rng);
        let inside = runtime.enter();
        let client = StoreClient::new();
        let fatal_error = Arc::new(OnceLock::new());
        let reported = Arc::clone(&fatal_error);
        let on_fatal = Box::new(move |reason: Cause| drop(reported.set(reason.to_string())));
        let options = log_options(plan, &SharedLogOptions::default());
        let (log, event_loop) = SharedLogHandle::new(Arc::new(client.clone()), extents, options, on_fatal);
        let (log, event_loop) = (Arc::new(log), runtime.spawn(event_loop));
        drop(inside);
        let store_log = Self {
            slot,
            runtime,
            elapsed_ms: now,
            handle: LogHandle::new(slot, Arc::<SharedLogHandle<_>>::clone(&log), history),
            log,
            event_loop,
            fatal_error,
            client,
            command_connection: store.connect(slot, now),
            verified_process_id: None,
            lineages,
            verification_epoch: 0,
            in_flight: BTreeMap::new(),
            reader: ReaderState::Disconnected,
            hint_wait: None,
            has_unread_entries: false,
            reader_stuck_until_ms: 0,
            cursors,
            has_missed_entries: false,
            shards_with_unknown_chunks: BTreeSet::new(),
        };
        Ok((store_log, latest))
    }

    pub(crate) fn subscribe(
        &self,
        latest: &RecoveryPoint,
        reference: &ReferenceReplica,
    ) -> Result<Subscriber, Violation> {
        runtime::subscribe(&self.runtime, &self.log, latest.next_indexes()).map_err(|error| {
            let ends: Vec<_> = reference.shards().map(|shard| reference.last_index(shard)).collect();
            Violation::new(
                Checker::Recovery,
                format!(
                    "a node cannot follow the log from its snapshots: {error}; the shards end at {ends:?}"
                ),
            )
        })
    }

    /// Runs the log's event loop up to the current simulated time. Returns `true` if the loop has shut down
    /// cleanly, and `false` if it is still running.
    pub(crate) fn run_event_loop(&mut self, env: &mut Env, store: &Store) -> Result<bool, ExitCause> {
        let passed = Duration::from_millis(env.now_ms() - self.elapsed_ms);
        self.elapsed_ms = env.now_ms();
        self.runtime.block_on(async {
            // Fires the timers; the tasks that they wake run during the next turn.
            tokio::time::advance(passed).await;
            tokio::task::yield_now().await;
        });
        self.handle.poll_snapshot_results(env)?;
        self.check_hint_wait(env.now_ms(), store)?;
        match self.fatal_error.get().cloned() {
            None => Ok(self.event_loop.is_finished()),
            // A node may exit only if the store is missing entries that the node has read or needs.
            Some(reason) if self.has_missed_entries || store.has_lost_entries() => {
                Err(ExitCause::Exited(reason))
            }
            Some(reason) => {
                let what = format!(
                    "node {} exited although the store is not missing any entries: {reason}",
                    self.slot
                );
                Err(ExitCause::Violation(Violation::new(Checker::Recovery, what)))
            }
        }
    }

    fn read_indexes(&self) -> impl Iterator<Item = (ShardId, Index)> {
        (0..).map(ShardId).zip(self.cursors.iter().map(|cursor| cursor.index))
    }

    fn is_behind(&self, store: &Store) -> bool {
        self.read_indexes().any(|(shard, read)| read != store.last_index(shard))
    }

    /// Returns whether the node has read all entries in the store and has no outstanding work.
    pub(crate) fn is_idle(&self, store: &Store) -> bool {
        let waits = |calls: &PendingCalls| calls.pending_read.is_some() && calls.range_reads.is_empty();
        matches!(self.reader, ReaderState::Ready { .. })
            && !self.is_behind(store)
            && waits(&self.client.calls())
            && self.handle.is_idle()
    }

    pub(crate) fn has_read_beyond(&self, reference: &ReferenceReplica) -> bool {
        self.read_indexes().any(|(shard, read)| read > reference.last_index(shard))
    }

    /// Appends the I/O steps that are currently possible for this node to `out`. Each step is paired with its
    /// weight for random scheduling.
    pub(crate) fn collect_ready_work(&self, now_ms: u64, store: &Store, out: &mut Vec<(u64, StoreIoStep)>) {
        let pending = self.client.calls();
        if !pending.commands.is_empty() {
            out.push((30, StoreIoStep::Send));
        }
        let cut = store.is_partitioned(self.slot, now_ms);
        for (connection, calls) in &self.in_flight {
            if !cut && store.is_readable(*connection) {
                out.push((30, StoreIoStep::Receive(*connection)));
            }
            if calls.iter().any(|call| call.has_timed_out(now_ms)) {
                out.push((20, StoreIoStep::Timeout(*connection)));
            }
        }
        let can_read = match &self.reader {
            ReaderState::Disconnected => true,
            _ if cut => store.partitioned_for_ms(self.slot, now_ms) > READ_TIMEOUT_MS,
            ReaderState::Initializing { .. } => true,
            ReaderState::Ready { process_id, epoch } => {
                let is_woken = self.reader_stuck_until_ms <= now_ms && self.is_woken(now_ms, store);
                *process_id != store.process_id() || *epoch != self.verification_epoch || is_woken
            }
        };
        if can_read && pending.pending_read.is_some() {
            out.push((20, StoreIoStep::Read));
        }
        out.extend((0..pending.range_reads.len()).map(|at| (20, StoreIoStep::Fetch(at))));
    }

    pub(crate) fn run_work(
        &mut self,
        work: StoreIoStep,
        env: &mut Env,
        store: &mut Store,
        reference: &mut ReferenceReplica,
    ) -> Result<(), Violation> {
        match work {
            StoreIoStep::Send => self.send(env, store),
            StoreIoStep::Receive(connection) => self.receive_reply(connection, env, store)?,
            StoreIoStep::Timeout(connection) => self.time_out(connection, env, store),
            StoreIoStep::Read => self.read(env, store, reference)?,
            StoreIoStep::Fetch(at) => self.complete_range_read(at, env, store, reference)?,
        }
        Ok(())
    }

    /// Returns the connection for sending commands, and opens it if necessary.
    fn ensure_command_connection(
        &mut self,
        store: &mut Store,
        now_ms: u64,
    ) -> Result<ConnectionHandle, StoreError> {
        if self.command_connection.is_none() {
            self.command_connection = store.connect(self.slot, now_ms);
        }
        self.command_connection.ok_or_else(unreachable_error)
    }

    /// Returns the ID of the connection for sending commands.
    ///
    /// Fails until the node has verified that the connected store process still has all entries that the node
    /// has read.
    fn verified_connection_id(&mut self, env: &mut Env, store: &mut Store) -> Result<u64, StoreError> {
        let ConnectionHandle { id: connection, process_id } =
            self.ensure_command_connection(store, env.now_ms())?;
        if self.verified_process_id == Some(process_id) || planted_bug!(AppendWithoutLineage) {
            return Ok(connection);
        }
        if self.verified_process_id.is_some() {
            self.drop_command_connection(env, store);
        }
        Err(StoreError::Unavailable(
            io::Error::other("its history is still being compared with the node's").into(),
        ))
    }

    fn send(&mut self, env: &mut Env, store: &mut Store) {
        let commands = std::mem::take(&mut self.client.calls().commands);
        for (command, reply_to) in commands {
            let is_save = matches!(command, Command::Save(_));
            let connection = if is_save {
                self.ensure_command_connection(store, env.now_ms()).map(|writer| writer.id)
            } else {
                self.verified_connection_id(env, store)
            };
            match connection {
                Ok(connection) => {
                    store.send(connection, self.build_request(command));
                    let call = InFlightCommand { reply_to: Some(reply_to), sent_ms: env.now_ms(), is_save };
                    self.in_flight.entry(connection).or_default().push_back(call);
                }
                Err(error) => self.complete_call(reply_to, Err(error), env),
            }
        }
    }

    fn build_request(&self, command: Command) -> Request {
        let lineage = |shard: ShardId| self.lineages[usize::from(shard.0)];
        match command {
            Command::Append(shard, payload, hint) => {
                Request::Append { shard, lineage: lineage(shard), payload, hint }
            }
            Command::Save(new) => Request::Save { lineage: lineage(new.meta.shard), new },
            Command::Heartbeat(me, asked) => Request::Heartbeat {
                me,
                take_over_from: asked.take_over_from,
                expired_peers: asked.expired_peers,
            },
            Command::Leave(me) => Request::Leave(me),
        }
    }

    fn complete_call<T>(&self, reply_to: ResultSender<T>, result: Result<T, StoreError>, env: &mut Env) {
        if let Err(error) = &result {
            env.trace_event(format_args!("a call of node {} fails: {error}", self.slot));
        }
        // The receiver may be gone, because a log that is shutting down no longer waits for replies.
        let _ = reply_to.send(result);
    }

    fn receive_reply(&mut self, connection: u64, env: &mut Env, store: &mut Store) -> Result<(), Violation> {
        match store.receive(connection) {
            Some(reply) => {
                let call = self.in_flight.get_mut(&connection).and_then(VecDeque::pop_front);
                if let Some(reply_to) = call.and_then(|call| call.reply_to) {
                    self.handle_reply(&reply, env, store)?;
                    self.complete_call(reply_to, Ok(reply), env);
                }
            }
            None => {
                self.drop_command_connection(env, store);
                let calls = self.in_flight.remove(&connection).into_iter().flatten();
                for reply_to in calls.filter_map(|call| call.reply_to) {
                    self.complete_call(reply_to, Err(connection_lost_error()), env);
                }
            }
        }
        self.close_if_unused(connection, env, store);
        Ok(())
    }

    fn handle_reply(&mut self, reply: &Reply, env: &mut Env, store: &mut Store) -> Result<(), Violation> {
        match reply {
            Reply::OtherLineage => {
                self.verified_process_id = None;
                self.drop_command_connection(env, store);
                self.verification_epoch += 1;
            }
            Reply::Saved(saved) => drop(self.shards_with_unknown_chunks.remove(&saved.meta.shard)),
            // After one such rejection, the next snapshot must include the entire history. A second rejection
            // is a violation.
            Reply::UnknownChunk(shard) if !self.shards_with_unknown_chunks.insert(*shard) => {
                let what = format!("node {} cannot save a snapshot of shard {shard}", self.slot);
                return Err(Violation::new(Checker::Liveness, what));
            }
            _ => {}
        }
        Ok(())
    }

    fn time_out(&mut self, connection: u64, env: &mut Env, store: &mut Store) {
        let now = env.now_ms();
        let calls =
            self.in_flight.get_mut(&connection).into_iter().flatten().filter(|call| call.has_timed_out(now));
        let late: Vec<_> = calls.filter_map(|call| Some((call.reply_to.take()?, call.is_save))).collect();
        if late.iter().any(|(_, is_save)| !is_save) {
            self.drop_command_connection(env, store);
        }
        for (reply_to, _) in late {
            self.complete_call(
                reply_to,
                Err(StoreError::Unavailable(io::Error::other("the command took too long").into())),
                env,
            );
        }
        self.close_if_unused(connection, env, store);
    }

    /// Closes `connection` if it is no longer needed. It is needed while new commands are sent on it, or
    /// while a caller is waiting for a reply on it.
    fn close_if_unused(&mut self, connection: u64, env: &mut Env, store: &mut Store) {
        let waits = self
            .in_flight
            .get(&connection)
            .is_some_and(|calls| calls.iter().any(|call| call.reply_to.is_some()));
        let in_use = self.command_connection.is_some_and(|writer| writer.id == connection);
        if !waits && !in_use {
            self.in_flight.remove(&connection);
            store.close_connection(connection, &mut env.rng);
        }
    }

    fn drop_command_connection(&mut self, env: &mut Env, store: &mut Store) {
        if let Some(writer) = self.command_connection.take() {
            self.close_if_unused(writer.id, env, store);
        }
    }
}

fn unreachable_error() -> StoreError {
    StoreError::Unavailable(io::Error::other("the store cannot be reached").into())
}

fn connection_lost_error() -> StoreError {
    StoreError::Unavailable(io::Error::other("the connection is gone").into())
}
