//! A node's side of the shared log: the real event loop on simulated time, and its connections to the store.

mod reader;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, OnceLock},
    time::Duration,
};

use chat_history::RecoveryPoint;
use chat_log::{
    shared::{
        log_thread::{SharedLogHandle, SharedOptions},
        store::{StoreError, StoredEntry},
    },
    subscriber::Subscriber,
};
use chat_state::ids::{Index, Lineage, ShardId};
use tokio::{runtime::Runtime, task::JoinHandle};

use self::reader::HintWait;
use super::{
    client::{Answer, Calls, Client, Command},
    mutated,
    store::{Reply, Request, Store},
};
use crate::{
    env::Env,
    log_handle::{LogHandle, options_of},
    node::Stop,
    plan::Plan,
    reference::ReferenceReplica,
    runtime,
    violation::{Checker, Violation},
};

/// A command that takes longer is abandoned.
const ANSWER_WITHIN_MS: u64 = 3_000;
/// The reader waits this long for new entries before it notices that it is cut off.
const READ_WITHIN_MS: u64 = 4_000;
/// Most entries of a shard that one read returns.
const MAX_READ: usize = 16;

pub(crate) struct StoreNodeLog {
    slot: usize,
    runtime: Runtime,
    /// Time up to which the process has run.
    elapsed_ms: u64,
    log: Arc<SharedLogHandle<Client>>,
    event_loop: JoinHandle<()>,
    /// Reason for which the event loop has failed.
    fatal: Arc<OnceLock<String>>,
    pub(crate) handle: LogHandle,
    client: Client,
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
    hint_wait: Option<HintWait>,
    /// The last read has left entries behind, so the next one waits for no hint.
    has_more: bool,
    /// The reader receives no entries until then, and no error.
    pub(crate) reader_stuck_until_ms: u64,
    /// The last entry of each shard that was read, and its contents once they are known.
    after: Vec<(Index, Option<Arc<StoredEntry>>)>,
    /// The store has removed entries that this node asked for.
    has_missed_entries: bool,
    /// Shards whose last snapshot named chunks that the store does not have.
    unknown_chunks: BTreeSet<ShardId>,
}

struct Call {
    /// `None` once the command has been abandoned.
    answer: Option<Answer<Reply>>,
    sent_ms: u64,
    is_save: bool,
}

impl Call {
    fn is_late(&self, now_ms: u64) -> bool {
        self.answer.is_some() && self.sent_ms + ANSWER_WITHIN_MS <= now_ms
    }
}

/// State of the reader's connection.
enum ReaderState {
    None,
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
    /// Sends the commands that the log has issued.
    Send,
    /// Receives a reply from a connection, or notices its end.
    Answer(u64),
    /// Abandons commands that took too long.
    Timeout(u64),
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
    ) -> Result<(Self, RecoveryPoint), Stop> {
        let (extents, ends, snapshots, lineages) = store.open(env, reference)?;
        let latest = RecoveryPoint::from_store(snapshots, plan.shards, Lineage::default());
        let history =
            crate::history::NodeHistory::open(store.chunks(), &latest, Arc::new(chat_history::NoReplicas));
        let history = history.map_err(|error| Violation::new(Checker::Recovery, error.to_string()))?;
        let now = env.now_ms();
        env.note(format_args!("node {slot} starts at {extents:?}"));
        let after = extents.iter().map(|extent| extent.last).zip(ends).collect();
        let runtime = runtime::paused(&mut env.rng);
        let inside = runtime.enter();
        let client = Client::new();
        let fatal = Arc::new(OnceLock::new());
        let reported = Arc::clone(&fatal);
        let on_fatal = Box::new(move |reason: &str| drop(reported.set(reason.to_owned())));
        let options = options_of(plan, &SharedOptions::default());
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
            fatal,
            client,
            writer: store.connect(slot, now),
            verified: None,
            lineages,
            epoch: 0,
            calls: BTreeMap::new(),
            reader: ReaderState::None,
            hint_wait: None,
            has_more: false,
            reader_stuck_until_ms: 0,
            after,
            has_missed_entries: false,
            unknown_chunks: BTreeSet::new(),
        };
        Ok((store_log, latest))
    }

    pub(crate) fn subscribe(
        &self,
        latest: &RecoveryPoint,
        reference: &ReferenceReplica,
    ) -> Result<Subscriber, Violation> {
        runtime::subscribe(&self.runtime, &self.log, latest.follow_from()).map_err(|error| {
            let ends: Vec<_> = reference.shards().map(|shard| reference.last(shard)).collect();
            Violation::new(
                Checker::Recovery,
                format!(
                    "a node cannot follow the log from its snapshots: {error}; the shards end at {ends:?}"
                ),
            )
        })
    }

    /// Lets the event loop do everything that is due. Returns whether it has stopped in good order.
    pub(crate) fn run(&mut self, env: &mut Env, store: &Store) -> Result<bool, Stop> {
        let passed = Duration::from_millis(env.now_ms() - self.elapsed_ms);
        self.elapsed_ms = env.now_ms();
        self.runtime.block_on(async {
            // Fires the timers; the tasks that they wake run during the next turn.
            tokio::time::advance(passed).await;
            tokio::task::yield_now().await;
        });
        self.handle.settle(env)?;
        self.follow_hint_wait(env.now_ms(), store)?;
        match self.fatal.get().cloned() {
            None => Ok(self.event_loop.is_finished()),
            // Ending is right only if the store lacks something that the node has or needs.
            Some(reason) if self.has_missed_entries || store.has_lost() => Err(Stop::Ended(reason)),
            Some(reason) => {
                let what = format!("node {} ends although the store lacks nothing: {reason}", self.slot);
                Err(Stop::Broken(Violation::new(Checker::Recovery, what)))
            }
        }
    }

    fn read_to(&self) -> impl Iterator<Item = (ShardId, Index)> {
        (0..).map(ShardId).zip(self.after.iter().map(|(index, _)| *index))
    }

    fn is_behind(&self, store: &Store) -> bool {
        self.read_to().any(|(shard, read)| read != store.last(shard))
    }

    /// Whether the node has read everything and waits for nothing.
    pub(crate) fn is_quiet(&self, store: &Store) -> bool {
        let waits = |calls: &Calls| calls.read.is_some() && calls.ranges.is_empty();
        matches!(self.reader, ReaderState::Ready { .. })
            && !self.is_behind(store)
            && waits(&self.client.calls())
            && self.handle.is_idle()
    }

    pub(crate) fn has_read_beyond(&self, reference: &ReferenceReplica) -> bool {
        self.read_to().any(|(shard, read)| read > reference.last(shard))
    }

    pub(crate) fn possible(&self, now_ms: u64, store: &Store, out: &mut Vec<(u64, SharedWork)>) {
        let asked = self.client.calls();
        if !asked.commands.is_empty() {
            out.push((30, SharedWork::Send));
        }
        let cut = store.is_cut(self.slot, now_ms);
        for (connection, calls) in &self.calls {
            if !cut && store.has_reply_or_end(*connection) {
                out.push((30, SharedWork::Answer(*connection)));
            }
            if calls.iter().any(|call| call.is_late(now_ms)) {
                out.push((20, SharedWork::Timeout(*connection)));
            }
        }
        let reads = match &self.reader {
            ReaderState::None => true,
            _ if cut => store.cut_for_ms(self.slot, now_ms) > READ_WITHIN_MS,
            ReaderState::New { .. } => true,
            ReaderState::Ready { run, epoch } => {
                let is_woken = self.reader_stuck_until_ms <= now_ms && self.is_woken(now_ms, store);
                *run != store.run() || *epoch != self.epoch || is_woken
            }
        };
        if reads && asked.read.is_some() {
            out.push((20, SharedWork::Read));
        }
        out.extend((0..asked.ranges.len()).map(|at| (20, SharedWork::Fetch(at))));
    }

    pub(crate) fn work(
        &mut self,
        work: SharedWork,
        env: &mut Env,
        store: &mut Store,
        reference: &mut ReferenceReplica,
    ) -> Result<(), Violation> {
        match work {
            SharedWork::Send => self.send(env, store),
            SharedWork::Answer(connection) => self.answer(connection, env, store)?,
            SharedWork::Timeout(connection) => self.time_out(connection, env, store),
            SharedWork::Read => self.read(env, store, reference)?,
            SharedWork::Fetch(at) => self.fetch(at, env, store, reference)?,
        }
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

    fn send(&mut self, env: &mut Env, store: &mut Store) {
        let commands = std::mem::take(&mut self.client.calls().commands);
        for (command, answer) in commands {
            let is_save = matches!(command, Command::Save(_));
            let connection = if is_save {
                self.writer(store, env.now_ms()).map(|(connection, _)| connection)
            } else {
                self.verified_writer(env, store)
            };
            match connection {
                Ok(connection) => {
                    store.send(connection, self.request(command));
                    let call = Call { answer: Some(answer), sent_ms: env.now_ms(), is_save };
                    self.calls.entry(connection).or_default().push_back(call);
                }
                Err(error) => self.reply(answer, Err(error), env),
            }
        }
    }

    fn request(&self, command: Command) -> Request {
        let lineage = |shard: ShardId| self.lineages[usize::from(shard.0)];
        match command {
            Command::Append(shard, payload, hint) => {
                Request::Append { shard, lineage: lineage(shard), payload, hint }
            }
            Command::Save(new) => Request::Save { lineage: lineage(new.meta.shard), new },
            Command::Heartbeat(me, asked) => {
                Request::Heartbeat { me, from: asked.take_over_from, over: asked.expired_peers }
            }
            Command::Leave(me) => Request::Leave(me),
        }
    }

    fn reply<T>(&self, answer: Answer<T>, result: Result<T, StoreError>, env: &mut Env) {
        if let Err(error) = &result {
            env.note(format_args!("a call of node {} fails: {error}", self.slot));
        }
        // A log that stops no longer waits for answers.
        let _ = answer.send(result);
    }

    fn answer(&mut self, connection: u64, env: &mut Env, store: &mut Store) -> Result<(), Violation> {
        match store.receive(connection) {
            Some(reply) => {
                let call = self.calls.get_mut(&connection).and_then(VecDeque::pop_front);
                if let Some(answer) = call.and_then(|call| call.answer) {
                    self.note_reply(&reply, env, store)?;
                    self.reply(answer, Ok(reply), env);
                }
            }
            None => {
                self.drop_writer(env, store);
                let calls = self.calls.remove(&connection).into_iter().flatten();
                calls
                    .filter_map(|call| call.answer)
                    .for_each(|answer| self.reply(answer, Err(broken_off()), env));
            }
        }
        self.close_if_unused(connection, env, store);
        Ok(())
    }

    fn note_reply(&mut self, reply: &Reply, env: &mut Env, store: &mut Store) -> Result<(), Violation> {
        match reply {
            Reply::OtherLineage => {
                self.verified = None;
                self.drop_writer(env, store);
                self.epoch += 1;
            }
            Reply::Saved(saved) => drop(self.unknown_chunks.remove(&saved.meta.shard)),
            // The snapshot after such a refusal must have the whole history.
            Reply::UnknownChunk(shard) if !self.unknown_chunks.insert(*shard) => {
                let what = format!("node {} cannot save a snapshot of shard {shard}", self.slot);
                return Err(Violation::new(Checker::Liveness, what));
            }
            _ => {}
        }
        Ok(())
    }

    fn time_out(&mut self, connection: u64, env: &mut Env, store: &mut Store) {
        let now = env.now_ms();
        let calls = self.calls.get_mut(&connection).into_iter().flatten().filter(|call| call.is_late(now));
        let late: Vec<_> = calls.filter_map(|call| Some((call.answer.take()?, call.is_save))).collect();
        if late.iter().any(|(_, is_save)| !is_save) {
            self.drop_writer(env, store);
        }
        for (answer, _) in late {
            self.reply(answer, Err(StoreError::Unavailable("the command took too long".to_owned())), env);
        }
        self.close_if_unused(connection, env, store);
    }

    /// Closes a connection that is no longer used and on which no reply is expected.
    fn close_if_unused(&mut self, connection: u64, env: &mut Env, store: &mut Store) {
        let waits =
            self.calls.get(&connection).is_some_and(|calls| calls.iter().any(|call| call.answer.is_some()));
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
}

fn unreachable() -> StoreError {
    StoreError::Unavailable("the store cannot be reached".to_owned())
}

fn broken_off() -> StoreError {
    StoreError::Unavailable("the connection is gone".to_owned())
}
