//! The log of a single node, on its host's disk.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use chat_history::RecoveryPoint;
use chat_log::{
    committer::{CommitResult, Committer, PendingRequest},
    identity::Identity,
    local::{CommitError, LocalLog, LocalOptions, OpenError},
    log::{Reason, Request},
    subscriber::SubscriberId,
    wal::WalError,
};
use chat_state::{
    entry::Entry,
    ids::{Lineage, MemberId, ShardId},
};

use crate::{
    backup::Backup,
    env::Env,
    faulty_disk::FaultyDisk,
    history::NodeHistory,
    node::Stop,
    plan::Plan,
    recovery::check_recovered,
    reference::ReferenceReplica,
    sim_worker::{Item, SimWorker},
    snapshot_writer::SnapshotWriter,
    violation::{Checker, Violation},
};

const PROBE_MS: u64 = 1_000;
pub(crate) const LINEAGE: Lineage = Lineage(1);

/// A host, and the requests that were being committed on it when the process ended.
#[derive(Default)]
pub(crate) struct LocalHost {
    pub(crate) faulty_disk: FaultyDisk,
    pub(crate) backup: Option<Backup>,
    in_flight: Vec<PendingRequest>,
}

pub(crate) struct LocalNodeLog {
    committer: Committer,
    /// Requests that wait for the log.
    queue: VecDeque<PendingRequest>,
    pub(crate) snapshot_writer: SnapshotWriter,
    next_probe_ms: u64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum LocalWork {
    Commit,
    Probe,
    Trim,
}

/// Result of opening the log.
pub(crate) struct OpenedLog {
    pub(crate) log: LocalNodeLog,
    pub(crate) member: MemberId,
    pub(crate) latest: RecoveryPoint,
    pub(crate) entries: Vec<(ShardId, Arc<Entry>)>,
}

impl LocalNodeLog {
    pub(crate) fn open(
        plan: &Plan,
        env: &mut Env,
        host: &mut LocalHost,
        reference: &mut ReferenceReplica,
    ) -> Result<OpenedLog, Stop> {
        let faulty_disk = &host.faulty_disk;
        let opening = |error: &OpenError| match error {
            // A full disk: the node starts again and again until there is space.
            OpenError::Wal(WalError::NoSpace { .. }) if faulty_disk.is_full() => Stop::Fault,
            error => failing(faulty_disk, &error.to_string()),
        };
        let (mut log, mut recovered) =
            LocalLog::open(faulty_disk.disk(), &options(plan)).map_err(|error| opening(&error))?;
        env.note(format_args!("opened: {:?}", recovered.report));
        let latest = RecoveryPoint::new(&mut recovered, log.snapshots().clone());
        let mut entries: Vec<_> =
            recovered.entries.collect::<Result<_, _>>().map_err(|error| opening(&error))?;
        check_recovered(reference, &latest, &entries, &host.in_flight)?;
        let begun = log.begin_lineages(env.now().unix_ms).map_err(|error| match error {
            CommitError::Full if faulty_disk.is_full() => Stop::Fault,
            error => failing(faulty_disk, &error.to_string()),
        })?;
        for (shard, entry) in &begun {
            reference.apply(*shard, entry)?;
        }
        entries.extend(begun);
        let member = log.identity().member;
        let history =
            NodeHistory::open(Arc::new(log.snapshots().clone()), &latest, Arc::new(chat_history::NoReplicas));
        let history = history.map_err(|error| failing(faulty_disk, &error.to_string()))?;
        let snapshot_writer = SnapshotWriter::new(history, log.snapshots().clone());
        let log = Self {
            committer: Committer::new(log),
            queue: VecDeque::new(),
            snapshot_writer,
            next_probe_ms: 0,
        };
        Ok(OpenedLog { log, member, latest, entries })
    }

    pub(crate) fn set_incarnation(&mut self, incarnation: chat_state::ids::Incarnation) {
        self.committer.set_incarnation(incarnation);
    }

    pub(crate) fn is_quiet(&self) -> bool {
        self.queue.is_empty() && !self.snapshot_writer.has_trims()
    }

    pub(crate) fn possible(&self, now_ms: u64, out: &mut Vec<(u64, LocalWork)>) {
        if !self.queue.is_empty() {
            out.push((30, LocalWork::Commit));
        }
        if self.snapshot_writer.has_trims() {
            out.push((5, LocalWork::Trim));
        }
        if self.committer.read_only() && now_ms >= self.next_probe_ms {
            out.push((20, LocalWork::Probe));
        }
    }

    /// Queues the requests of a worker, shard by shard in random order.
    pub(crate) fn take(
        &mut self,
        worker: usize,
        mut waiting: BTreeMap<ShardId, Vec<Request>>,
        env: &mut Env,
    ) {
        let from = SubscriberId(worker as u64);
        while !waiting.is_empty() {
            let shards: Vec<ShardId> = waiting.keys().copied().collect();
            let shard = *env.rng.pick(&shards);
            for request in waiting.remove(&shard).unwrap_or_default() {
                self.queue.push_back(PendingRequest { from, shard, request });
            }
        }
    }

    pub(crate) fn work(
        &mut self,
        work: LocalWork,
        plan: &Plan,
        env: &mut Env,
        host: &mut LocalHost,
        reference: &mut ReferenceReplica,
        sim_workers: &mut [SimWorker],
    ) -> Result<(), Stop> {
        match work {
            LocalWork::Commit => return self.commit(plan, env, host, reference, sim_workers),
            LocalWork::Probe => {
                self.next_probe_ms = env.now_ms() + PROBE_MS;
                let probed = self.committer.probe();
                announce(
                    sim_workers,
                    probed.map_err(|error| failing(&host.faulty_disk, &error.to_string()))?,
                );
            }
            LocalWork::Trim => {
                let result = self.snapshot_writer.trim(self.committer.log_mut());
                result.map_err(|error| failing(&host.faulty_disk, &error.to_string()))?;
            }
        }
        Ok(())
    }

    fn commit(
        &mut self,
        plan: &Plan,
        env: &mut Env,
        host: &mut LocalHost,
        reference: &mut ReferenceReplica,
        sim_workers: &mut [SimWorker],
    ) -> Result<(), Stop> {
        let wanted = usize::try_from(env.rng.between(1, plan.batch)).unwrap_or(1);
        let requests: Vec<PendingRequest> = self.queue.drain(..wanted.min(self.queue.len())).collect();
        host.in_flight.clone_from(&requests);
        let count = requests.len();
        let turn = self.committer.commit(requests, env.now().unix_ms);
        let CommitResult { committed, refused, read_only } =
            turn.map_err(|error| failing(&host.faulty_disk, &error.to_string()))?;
        host.in_flight.clear();
        env.note(format_args!("commit of {count}, {} refused", refused.len()));
        announce(sim_workers, read_only);
        for (pending, reason) in refused {
            let worker = usize::try_from(pending.from.0).expect("every subscriber is a worker");
            sim_workers[worker].push(pending.shard, Item::Refused(pending.request, reason));
        }
        for (shard, entry) in committed.iter().flat_map(|batch| batch.iter()) {
            for proposal in &entry.proposals {
                env.note(format_args!("{shard}/{}: {:?}", entry.index, proposal.command));
            }
            reference.apply(*shard, entry)?;
            for sim_worker in &mut *sim_workers {
                sim_worker.push(*shard, Item::Entry(Arc::clone(entry)));
            }
        }
        Ok(())
    }
}

impl LocalHost {
    /// Notes that the log was opened: what was being committed has been recovered or is lost.
    pub(crate) fn started(&mut self) {
        self.in_flight.clear();
        self.backup = None;
    }
}

fn announce(sim_workers: &mut [SimWorker], read_only: Option<bool>) {
    if let Some(read_only) = read_only {
        for sim_worker in sim_workers {
            sim_worker.read_only.push_back(read_only.then_some(Reason::DiskFull));
        }
    }
}

fn failing(faulty_disk: &FaultyDisk, error: &str) -> Stop {
    if faulty_disk.excuses_failure() {
        return Stop::Fault;
    }
    Stop::Broken(Violation::new(
        Checker::Recovery,
        format!("the log failed without an injected fault: {error}"),
    ))
}

pub(crate) fn options(plan: &Plan) -> LocalOptions {
    let identity = Identity {
        member: MemberId(0x5eed),
        room: "simulated".to_owned(),
        shards: plan.shards,
        lineage: LINEAGE,
        cluster: None,
        successor: None,
    };
    LocalOptions {
        segment_bytes: plan.segment_bytes,
        disk_reserve_bytes: 8 << 10,
        essential_reserve_bytes: 2 << 10,
        ..LocalOptions::new(identity)
    }
}
