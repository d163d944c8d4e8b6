//! A model of the external store that holds the log. The store can restart, its connections can break, and
//! its disk lags behind its memory.

mod connections;

use std::{collections::BTreeMap, sync::Arc};

use chat_entry::planted_bug;
use chat_log::{
    shared::store::{Extent, Snapshots, StoredEntry},
    snapshot::{ChunkRef, NewSnapshot, Snapshot},
};
use chat_state::{
    entry::{Entry, Proposal},
    hint::Hint,
    ids::{Incarnation, Index, Lineage, ShardId},
};

use self::connections::Connection;
use super::{
    chunks::StoredChunks,
    data::{Change, SavedSnapshot, ShardLog, StoreData},
    hints::Hints,
};
use crate::{
    env::Env,
    reference_replica::ReferenceReplica,
    violation::{Checker, Violation},
};

/// A simulated external store that holds the log for all chat nodes.
pub(crate) struct Store {
    /// The data in the store's memory, including unflushed changes.
    in_memory: StoreData,
    /// The data that has been flushed to the store's disk.
    on_disk: StoreData,
    /// Changes that have not been flushed to disk yet, oldest first.
    unflushed: Vec<Change>,
    /// Replies that are held back until the next flush, each with its connection ID.
    held_replies: Vec<(u64, Reply)>,
    /// ID of the current store process. It increases with each restart.
    process_id: u64,
    started_ms: u64,
    /// Time at which the restarting store will accept connections again, or `None` while the store is
    /// running.
    starts_at_ms: Option<u64>,
    connections: BTreeMap<u64, Connection>,
    next_connection: u64,
    /// The latest network partition between each chat node and the store, keyed by node index.
    partitions: BTreeMap<usize, Partition>,
    pub(super) slow_until_ms: u64,
    pub(super) full: bool,
    /// Offset of the store's wall clock from the chat nodes' wall clock.
    clock_offset_ms: i64,
    /// Whether the store replies before flushing to disk, so that a restart may lose acknowledged writes.
    is_lossy: bool,
    losses: u64,
    has_lost_snapshot: bool,
    chunks: Arc<StoredChunks>,
    pub(crate) hints: Hints,
}

/// A period during which a chat node cannot reach the store.
struct Partition {
    since_ms: u64,
    until_ms: u64,
}

/// Identifies a connection to the store, and the store process that accepted the connection. The process
/// changes with each restart.
#[derive(Clone, Copy)]
pub(super) struct ConnectionHandle {
    pub(super) id: u64,
    pub(super) process_id: u64,
}

/// The data that a chat node reads from the store at startup. Each vector is indexed by shard ID.
pub(super) struct StartupData {
    pub(super) extents: Vec<Extent>,
    pub(super) last_entries: Vec<Option<Arc<StoredEntry>>>,
    pub(super) snapshots: Snapshots,
    pub(super) lineages: Vec<u32>,
}

/// A request that a chat node sends to the store.
pub(super) enum Request {
    Append { shard: ShardId, lineage: u32, payload: Arc<[u8]>, hint: Hint },
    Save { lineage: u32, new: Box<NewSnapshot> },
    Heartbeat { me: Incarnation, take_over_from: Option<String>, expired_peers: Vec<Incarnation> },
    Leave(Incarnation),
}

#[derive(Clone, Debug)]
pub(super) enum Reply {
    Appended(Index),
    Saved(Snapshot),
    Nodes {
        leader: String,
        counts: BTreeMap<Incarnation, u64>,
    },
    Left,
    OtherLineage,
    Full,
    /// The store rejected this shard's snapshot, because the snapshot refers to a data chunk that the store
    /// does not have.
    UnknownChunk(ShardId),
    /// The store rejected the snapshot for the given reason.
    SnapshotRefused(&'static str),
}

/// An operation of the simulated store that the scheduler can choose to run.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StoreWork {
    /// Executes the next request on the connection with this ID.
    Execute(u64),
    Flush,
    Start,
}

impl Store {
    pub(crate) fn new(shards: u16, is_lossy: bool) -> Self {
        let process_id = 1;
        Self {
            in_memory: StoreData::new(shards, process_id),
            on_disk: StoreData::new(shards, process_id),
            unflushed: Vec::new(),
            held_replies: Vec::new(),
            process_id,
            started_ms: 0,
            starts_at_ms: None,
            connections: BTreeMap::new(),
            next_connection: 0,
            partitions: BTreeMap::new(),
            slow_until_ms: 0,
            full: false,
            clock_offset_ms: 0,
            is_lossy,
            losses: 0,
            has_lost_snapshot: false,
            chunks: Arc::default(),
            hints: Hints::default(),
        }
    }

    /// Returns a handle to the store's data chunks. First refreshes the handle's snapshots to those that chat
    /// nodes can currently read.
    pub(crate) fn chunks(&self) -> Arc<StoredChunks> {
        let data = if self.is_lossy { &self.in_memory } else { &self.on_disk };
        let saved = data.shards().filter_map(|shard| Some((shard, data.shard_log(shard).saved.clone()?)));
        self.chunks.contents().snapshots = saved.collect();
        Arc::clone(&self.chunks)
    }

    /// Returns the raw bytes of every log entry, snapshot and data chunk in the store, as
    /// `(shard name, bytes)` pairs.
    pub(crate) fn contents(&self) -> Vec<(String, Vec<u8>)> {
        let of = |shard| {
            self.in_memory
                .shard_log(shard)
                .contents()
                .map(move |bytes| (format!("shard {shard}"), bytes.to_vec()))
        };
        self.in_memory.shards().flat_map(of).collect()
    }

    /// Returns whether a restart has ever lost acknowledged entries.
    pub(crate) fn has_lost_entries(&self) -> bool {
        self.losses > 0
    }

    /// Returns whether a restart has ever lost message history, by losing either log entries or a snapshot.
    pub(crate) fn has_lost_history(&self) -> bool {
        self.has_lost_entries() || self.has_lost_snapshot
    }

    pub(crate) fn is_up(&self) -> bool {
        self.starts_at_ms.is_none()
    }

    pub(crate) fn is_quiet(&self) -> bool {
        self.is_up() && self.connections.values().all(|connection| !connection.is_orphaned)
    }

    /// Appends the operations that the store is ready to perform to `out`, as `(weight, operation)` pairs for
    /// the random scheduler.
    pub(crate) fn collect_ready_work(&self, now_ms: u64, out: &mut Vec<(u64, StoreWork)>) {
        if let Some(at) = self.starts_at_ms {
            if at <= now_ms {
                out.push((20, StoreWork::Start));
            }
            return;
        }
        if !self.unflushed.is_empty() || !self.held_replies.is_empty() {
            out.push((if self.is_lossy { 2 } else { 30 }, StoreWork::Flush));
        }
        if self.slow_until_ms > now_ms {
            return;
        }
        for (id, connection) in &self.connections {
            let is_deliverable = connection.is_orphaned || !self.is_partitioned(connection.slot, now_ms);
            if !connection.requests.is_empty() && is_deliverable {
                out.push((if connection.is_orphaned { 3 } else { 30 }, StoreWork::Execute(*id)));
            }
        }
    }

    pub(crate) fn next_due_ms(&self) -> impl Iterator<Item = u64> + '_ {
        let cuts = self.partitions.values().map(|partition| partition.until_ms);
        cuts.chain(self.starts_at_ms).chain([self.slow_until_ms])
    }

    pub(crate) fn run_work(
        &mut self,
        work: StoreWork,
        env: &mut Env,
        reference: &mut ReferenceReplica,
    ) -> Result<(), Violation> {
        match work {
            StoreWork::Start => {
                self.starts_at_ms = None;
                self.started_ms = env.now_ms();
                env.trace_event(format_args!("the store is up: process {}", self.process_id));
                Ok(())
            }
            StoreWork::Flush => self.flush(env, reference),
            StoreWork::Execute(id) => {
                let Some(connection) = self.connections.get_mut(&id) else { return Ok(()) };
                let late = connection.is_orphaned;
                let Some(request) = connection.requests.pop_front() else { return Ok(()) };
                if connection.requests.is_empty() && late {
                    self.connections.remove(&id);
                }
                let reply = self.execute(&request, env, reference)?;
                env.trace_event(format_args!(
                    "store: {} of {id}{}",
                    describe_reply(&reply),
                    if late { ", late" } else { "" }
                ));
                self.held_replies.push((id, reply));
                if self.is_lossy {
                    self.send_held_replies();
                }
                Ok(())
            }
        }
    }

    fn execute(
        &mut self,
        request: &Request,
        env: &mut Env,
        reference: &mut ReferenceReplica,
    ) -> Result<Reply, Violation> {
        match request {
            Request::Append { shard, lineage, payload, hint } => {
                let head = self.in_memory.shard_log(*shard);
                if head.lineage != *lineage && !planted_bug!(AppendWithoutLineage) {
                    return Ok(Reply::OtherLineage);
                }
                if self.full {
                    return Ok(Reply::Full);
                }
                let entry = self.new_entry(*shard, payload.to_vec(), env);
                let index = entry.index;
                self.hints.check_wakes_recipients(payload, hint, reference)?;
                self.hints.send(hint, env);
                self.apply_change(Change::Append(entry), env, reference)?;
                Ok(Reply::Appended(index))
            }
            Request::Save { lineage, new } => {
                if self.full {
                    return Ok(Reply::Full);
                }
                match accept_snapshot(self.in_memory.shard_log(new.meta.shard), *lineage, new, &self.chunks) {
                    Ok(saved) => {
                        let without_state = Snapshot { state: Vec::new(), ..saved.snapshot.clone() };
                        let (shard, saved) = (new.meta.shard, Arc::new(saved));
                        self.apply_change(Change::Save { shard, saved }, env, reference)?;
                        Ok(Reply::Saved(without_state))
                    }
                    Err(reply) => Ok(reply),
                }
            }
            Request::Heartbeat { me, take_over_from, expired_peers } => {
                if self.full {
                    return Ok(Reply::Full);
                }
                let leader = self.in_memory.leader.map_or_else(String::new, |leader| leader.0.to_string());
                let becomes_leader = take_over_from.as_ref() == Some(&leader);
                let expired_peers = expired_peers.clone();
                self.apply_change(
                    Change::Heartbeat { me: *me, becomes_leader, expired_peers },
                    env,
                    reference,
                )?;
                let leader = self.in_memory.leader.map_or_else(String::new, |leader| leader.0.to_string());
                Ok(Reply::Nodes { leader, counts: self.in_memory.heartbeat_counts.clone() })
            }
            Request::Leave(me) => {
                self.apply_change(Change::Leave(*me), env, reference)?;
                Ok(Reply::Left)
            }
        }
    }

    fn new_entry(&self, shard: ShardId, payload: Vec<u8>, env: &Env) -> Arc<StoredEntry> {
        let index = Index(self.in_memory.shard_log(shard).last.0 + 1);
        let time_ms = env.now().unix_ms.saturating_add_signed(self.clock_offset_ms);
        Arc::new(StoredEntry { shard, index, time_ms, payload })
    }

    fn apply_change(
        &mut self,
        effect: Change,
        env: &mut Env,
        reference: &mut ReferenceReplica,
    ) -> Result<(), Violation> {
        self.in_memory.apply(&effect);
        if self.is_lossy {
            commit_to_reference(&effect, env, reference)?;
        }
        self.unflushed.push(effect);
        Ok(())
    }

    /// Writes all pending changes to disk, and sends the replies that were waiting for the flush.
    ///
    /// This also commits the entries, unless the store is configured to acknowledge writes before flushing
    /// them.
    fn flush(&mut self, env: &mut Env, reference: &mut ReferenceReplica) -> Result<(), Violation> {
        for effect in self.unflushed.drain(..) {
            self.on_disk.apply(&effect);
            if !self.is_lossy {
                commit_to_reference(&effect, env, reference)?;
            }
        }
        self.send_held_replies();
        Ok(())
    }

    fn send_held_replies(&mut self) {
        for (id, reply) in self.held_replies.drain(..) {
            if let Some(connection) = self.connections.get_mut(&id) {
                connection.replies.push_back(reply);
            }
        }
    }

    /// Returns the data that is visible to chat nodes.
    ///
    /// Flushes first, so that nodes see only durable data. A store that is configured to lose acknowledged
    /// writes skips the flush.
    fn visible_data(
        &mut self,
        env: &mut Env,
        reference: &mut ReferenceReplica,
    ) -> Result<&StoreData, Violation> {
        if !self.is_lossy {
            self.flush(env, reference)?;
        }
        Ok(&self.in_memory)
    }

    /// Returns the data that a chat node needs to start.
    pub(super) fn read_startup_data(
        &mut self,
        env: &mut Env,
        reference: &mut ReferenceReplica,
    ) -> Result<StartupData, Violation> {
        let data = self.visible_data(env, reference)?;
        let mut snapshots = Snapshots::default();
        for shard in data.shards() {
            if let Some(saved) = &data.shard_log(shard).saved {
                let needed = chat_log::snapshot::chunks_needed_at_startup(&saved.snapshot.chunks).len();
                snapshots.by_shard.insert(shard, (saved.snapshot.clone(), saved.chunks[..needed].to_vec()));
            }
        }
        let lineages = data.shards().map(|shard| data.shard_log(shard).lineage).collect();
        let last_entries = data
            .shards()
            .map(|shard| data.shard_log(shard).entry(data.shard_log(shard).last).cloned())
            .collect();
        Ok(StartupData { extents: data.extents(), last_entries, snapshots, lineages })
    }

    pub(super) fn entries_after(
        &mut self,
        shard: ShardId,
        after: Index,
        limit: usize,
        env: &mut Env,
        reference: &mut ReferenceReplica,
    ) -> Result<Vec<StoredEntry>, Violation> {
        Ok(self.visible_data(env, reference)?.shard_log(shard).entries_after(after, limit))
    }

    pub(super) fn entry_at(
        &mut self,
        shard: ShardId,
        index: Index,
        env: &mut Env,
        reference: &mut ReferenceReplica,
    ) -> Result<Option<Arc<StoredEntry>>, Violation> {
        Ok(self.visible_data(env, reference)?.shard_log(shard).entry(index).cloned())
    }

    /// Returns the shard's lineage: an epoch number that increases whenever log entries may have been lost.
    ///
    /// The first call after a restart of the store or a cold start begins a new epoch, which requires a write.
    /// Returns `None` if the store is too full for that write.
    pub(super) fn ensure_lineage(
        &mut self,
        shard: ShardId,
        env: &mut Env,
        reference: &mut ReferenceReplica,
    ) -> Result<Option<u32>, Violation> {
        let head = self.in_memory.shard_log(shard);
        if head.process_id == self.process_id || planted_bug!(LineageReused) {
            let lineage = head.lineage;
            self.visible_data(env, reference)?;
            return Ok(Some(lineage));
        }
        if self.full {
            return Ok(None);
        }
        let now_ms = env.now().unix_ms.saturating_add_signed(self.clock_offset_ms);
        let Lineage(lineage) = Lineage(head.lineage).next(now_ms);
        let entry =
            self.new_entry(shard, Entry::encode_proposals(&[Proposal::begin_lineage(Lineage(lineage))]), env);
        self.apply_change(Change::Lineage { entry, process_id: self.process_id, lineage }, env, reference)?;
        self.visible_data(env, reference)?;
        Ok(Some(lineage))
    }

    /// Returns the index of the shard's last entry.
    pub(super) fn last_index(&self, shard: ShardId) -> Index {
        self.in_memory.shard_log(shard).last
    }

    /// Returns whether the entry that follows `after` has been removed by log compaction.
    pub(super) fn is_compacted_after(&self, shard: ShardId, after: Index) -> bool {
        after.0 + 1 < self.in_memory.shard_log(shard).first().0
    }

    pub(super) fn process_id(&self) -> u64 {
        self.process_id
    }

    pub(crate) fn is_partitioned(&self, slot: usize, now_ms: u64) -> bool {
        self.partitions.get(&slot).is_some_and(|partition| partition.until_ms > now_ms)
    }

    /// Returns how long the node with index `slot` has been unable to reach the store, in milliseconds.
    /// Returns 0 if the node is not partitioned.
    pub(super) fn partitioned_for_ms(&self, slot: usize, now_ms: u64) -> u64 {
        let active = self.partitions.get(&slot).filter(|partition| partition.until_ms > now_ms);
        active.map_or(0, |partition| now_ms - partition.since_ms)
    }

    pub(crate) fn partition_from_store(&mut self, slot: usize, now_ms: u64, until_ms: u64) {
        self.partitions.insert(slot, Partition { since_ms: now_ms, until_ms });
    }

    pub(crate) fn slow_down(&mut self, until_ms: u64) {
        self.slow_until_ms = until_ms;
    }

    pub(crate) fn set_full(&mut self, full: bool) {
        self.full = full;
    }

    pub(crate) fn is_full(&self) -> bool {
        self.full
    }

    pub(crate) fn set_clock_offset(&mut self, ms: i64) {
        self.clock_offset_ms = ms;
    }

    /// Removes all network partitions, and makes the store neither slow nor full.
    pub(crate) fn heal(&mut self) {
        self.partitions.clear();
        self.slow_until_ms = 0;
        self.full = false;
    }

    /// Crashes the store and schedules its restart for `starts_at_ms`. The flushed data and a random prefix
    /// of the unflushed changes survive.
    ///
    /// If the crash lost entries that a node may already have read, returns the number of entries that
    /// remain. Otherwise returns `None`.
    pub(crate) fn restart(
        &mut self,
        starts_at_ms: u64,
        env: &mut Env,
        reference: &mut ReferenceReplica,
    ) -> Result<Option<usize>, Violation> {
        let kept = env.rng.index(self.unflushed.len() + 1);
        let lost = self.unflushed.len() - kept;
        self.has_lost_snapshot |= self.is_lossy
            && self.unflushed[kept..].iter().any(|effect| matches!(effect, Change::Save { .. }));
        for effect in self.unflushed.drain(..).take(kept) {
            self.on_disk.apply(&effect);
            if !self.is_lossy {
                commit_to_reference(&effect, env, reference)?;
            }
        }
        let before = self.in_memory.appended_count;
        self.in_memory = self.on_disk.clone();
        self.held_replies.clear();
        for connection in self.connections.values_mut() {
            connection.requests.clear();
            connection.is_open = false;
            let read = env.rng.index(connection.replies.len() + 1);
            connection.replies.truncate(read);
        }
        self.connections.retain(|_, connection| !connection.is_orphaned);
        self.process_id += 1;
        // A lineage is derived from the time in seconds, so two store processes must not start within the
        // same second.
        self.starts_at_ms = Some(starts_at_ms.max(self.started_ms + 1_000));
        let gone = before - self.in_memory.appended_count;
        env.trace_event(format_args!("the store ends and loses {lost} commands and {gone} entries"));
        if self.is_lossy && gone > 0 {
            self.losses += 1;
            return Ok(Some(self.in_memory.appended_count));
        }
        Ok(None)
    }
}

/// Applies the log entry in `change` to the reference replica, the model against which nodes are checked.
/// Does nothing if `change` contains no entry.
fn commit_to_reference(
    change: &Change,
    env: &mut Env,
    reference: &mut ReferenceReplica,
) -> Result<(), Violation> {
    let (Change::Append(stored) | Change::Lineage { entry: stored, .. }) = change else { return Ok(()) };
    let StoredEntry { shard, index, time_ms, payload } = &**stored;
    let entry = Entry::decode_proposals(*index, *time_ms, payload).map_err(|error| {
        Violation::new(Checker::Recovery, format!("cannot decode entry {index} of shard {shard}: {error}"))
    })?;
    for proposal in &entry.proposals {
        env.trace_event(format_args!("{shard}/{index}: {:?} {:?}", proposal.producer, proposal.command));
    }
    reference.apply(*shard, &Arc::new(entry))
}

/// Validates a new snapshot with the same rules as the real store, and returns it together with its data
/// chunks.
///
/// The snapshot must belong to the log's current epoch (`lineage`), be newer than the stored snapshot, and
/// not be ahead of the log. Every chunk that it refers to must exist.
fn accept_snapshot(
    head: &ShardLog,
    lineage: u32,
    new: &NewSnapshot,
    stored: &StoredChunks,
) -> Result<SavedSnapshot, Reply> {
    if head.lineage != lineage {
        return Err(Reply::SnapshotRefused("of another lineage"));
    }
    let present = head.saved.as_ref().map_or(Index(0), |saved| saved.snapshot.meta.index);
    if present >= new.meta.index {
        return Err(Reply::SnapshotRefused("not newer"));
    }
    if head.last < new.meta.index {
        return Err(Reply::SnapshotRefused("ahead of the log"));
    }
    let mut chunks: Vec<(ChunkRef, Vec<u8>)> = Vec::new();
    for chunk in &new.kept_chunks {
        let listed = head.saved.as_ref().and_then(|saved| saved.chunk(chunk).cloned());
        let known = listed.or_else(|| stored.contents().uploads.get(&(new.meta.shard, *chunk)).cloned());
        chunks.push((*chunk, known.ok_or(Reply::UnknownChunk(new.meta.shard))?));
    }
    stored
        .contents()
        .uploads
        .retain(|(shard, chunk), _| *shard != new.meta.shard || !new.kept_chunks.contains(chunk));
    chunks.extend(new.new_chunks.iter().map(|chunk| (chunk.to_ref(), chunk.bytes.clone())));
    chunks.sort();
    let (refs, bytes) = chunks.into_iter().unzip();
    let snapshot =
        Snapshot { meta: new.meta, state: new.state.clone(), chunks: refs, log_metadata: Vec::new() };
    Ok(SavedSnapshot { snapshot, chunks: bytes })
}

fn describe_reply(reply: &Reply) -> String {
    match reply {
        Reply::Saved(snapshot) => {
            format!("saved shard {} at {}", snapshot.meta.shard, snapshot.meta.index)
        }
        reply => format!("{reply:?}"),
    }
}
