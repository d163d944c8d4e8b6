//! The log of a single-node room, which is stored on the node's local disk.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use chat_history::RecoveryPoint;
use chat_log::{
    committer::{CommitResult, Committer, PendingRequest},
    identity::Identity,
    local::{CommitError, LocalLog, LocalOptions, OpenError},
    log::{RejectReason, Request},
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
    node::ExitCause,
    plan::Plan,
    recovery::check_recovered_entries,
    reference_replica::ReferenceReplica,
    sim_worker::{InboxItem, SimWorker},
    snapshot_writer::SnapshotWriter,
    violation::{Checker, Violation},
};

const PROBE_INTERVAL_MS: u64 = 1_000;
pub(crate) const LINEAGE: Lineage = Lineage(1);

/// The simulated host of a single-node room.
///
/// Holds the state that outlives a crash of the node: the disk, the backup, and the requests whose commit was
/// in progress.
#[derive(Default)]
pub(crate) struct LocalHost {
    pub(crate) faulty_disk: FaultyDisk,
    pub(crate) backup: Option<Backup>,
    in_flight: Vec<PendingRequest>,
}

pub(crate) struct LocalNodeLog {
    committer: Committer,
    /// Requests that are waiting to be committed.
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

/// A newly opened local log, together with the snapshots and entries recovered from disk.
pub(crate) struct OpenedLog {
    pub(crate) log: LocalNodeLog,
    pub(crate) member: MemberId,
    pub(crate) recovery_point: RecoveryPoint,
    pub(crate) entries: Vec<(ShardId, Arc<Entry>)>,
}

impl LocalNodeLog {
    pub(crate) fn open(
        plan: &Plan,
        env: &mut Env,
        host: &mut LocalHost,
        reference: &mut ReferenceReplica,
    ) -> Result<OpenedLog, ExitCause> {
        let faulty_disk = &host.faulty_disk;
        let to_stop = |error: &OpenError| match error {
            // On a full disk, the node restarts repeatedly until space is freed.
            OpenError::Wal(WalError::NoSpace { .. }) if faulty_disk.is_full() => ExitCause::Fault,
            error => classify_log_error(faulty_disk, &error.to_string()),
        };
        let (mut log, mut recovered) =
            LocalLog::open(faulty_disk.disk(), &local_options(plan)).map_err(|error| to_stop(&error))?;
        env.trace_event(format_args!("opened: {:?}", recovered.report));
        let recovery_point = RecoveryPoint::new(&mut recovered, log.snapshots().clone());
        let mut entries: Vec<_> =
            recovered.entries.collect::<Result<_, _>>().map_err(|error| to_stop(&error))?;
        check_recovered_entries(reference, &recovery_point, &entries, &host.in_flight)?;
        let begun = log.start_new_lineages(env.now().unix_ms).map_err(|error| match error {
            CommitError::Full if faulty_disk.is_full() => ExitCause::Fault,
            error => classify_log_error(faulty_disk, &error.to_string()),
        })?;
        for (shard, entry) in &begun {
            reference.apply(*shard, entry)?;
        }
        entries.extend(begun);
        let member = log.identity().member;
        let history = NodeHistory::open(
            Arc::new(log.snapshots().clone()),
            &recovery_point,
            Arc::new(chat_history::NoReplicas),
        );
        let history = history.map_err(|error| classify_log_error(faulty_disk, &error.to_string()))?;
        let snapshot_writer = SnapshotWriter::new(history, log.snapshots().clone());
        let log = Self {
            committer: Committer::new(log),
            queue: VecDeque::new(),
            snapshot_writer,
            next_probe_ms: 0,
        };
        Ok(OpenedLog { log, member, recovery_point, entries })
    }

    pub(crate) fn set_incarnation(&mut self, incarnation: chat_state::ids::Incarnation) {
        self.committer.set_incarnation(incarnation);
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.queue.is_empty() && !self.snapshot_writer.has_trims()
    }

    pub(crate) fn add_possible_work(&self, now_ms: u64, out: &mut Vec<(u64, LocalWork)>) {
        if !self.queue.is_empty() {
            out.push((30, LocalWork::Commit));
        }
        if self.snapshot_writer.has_trims() {
            out.push((5, LocalWork::Trim));
        }
        if self.committer.is_read_only() && now_ms >= self.next_probe_ms {
            out.push((20, LocalWork::Probe));
        }
    }

    /// Adds a worker's requests to the commit queue. The shards are queued in random order, but the requests
    /// of each shard keep their order.
    pub(crate) fn enqueue_requests(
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

    pub(crate) fn perform_work(
        &mut self,
        work: LocalWork,
        plan: &Plan,
        env: &mut Env,
        host: &mut LocalHost,
        reference: &mut ReferenceReplica,
        sim_workers: &mut [SimWorker],
    ) -> Result<(), ExitCause> {
        match work {
            LocalWork::Commit => return self.commit(plan, env, host, reference, sim_workers),
            LocalWork::Probe => {
                self.next_probe_ms = env.now_ms() + PROBE_INTERVAL_MS;
                let probed = self.committer.probe_space();
                announce_read_only(
                    sim_workers,
                    probed.map_err(|error| classify_log_error(&host.faulty_disk, &error.to_string()))?,
                );
            }
            LocalWork::Trim => {
                let result = self.snapshot_writer.trim(self.committer.log_mut());
                result.map_err(|error| classify_log_error(&host.faulty_disk, &error.to_string()))?;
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
    ) -> Result<(), ExitCause> {
        let wanted = usize::try_from(env.rng.between(1, plan.max_batch_requests)).unwrap_or(1);
        let requests: Vec<PendingRequest> = self.queue.drain(..wanted.min(self.queue.len())).collect();
        host.in_flight.clone_from(&requests);
        let count = requests.len();
        let result = self.committer.commit(requests, env.now().unix_ms);
        let CommitResult { committed, rejected, new_read_only } =
            result.map_err(|error| classify_log_error(&host.faulty_disk, &error.to_string()))?;
        host.in_flight.clear();
        env.trace_event(format_args!("commit of {count}, {} refused", rejected.len()));
        announce_read_only(sim_workers, new_read_only);
        for (pending, reason) in rejected {
            let worker = usize::try_from(pending.from.0).expect("every subscriber is a worker");
            sim_workers[worker].push(pending.shard, InboxItem::Refused(pending.request, reason));
        }
        for (shard, entry) in committed.iter().flat_map(|batch| batch.iter()) {
            for proposal in &entry.proposals {
                env.trace_event(format_args!("{shard}/{}: {:?}", entry.index, proposal.command));
            }
            reference.apply(*shard, entry)?;
            for sim_worker in &mut *sim_workers {
                sim_worker.push(*shard, InboxItem::Entry(Arc::clone(entry)));
            }
        }
        Ok(())
    }
}

impl LocalHost {
    /// Discards the in-flight requests and the backup once the node has opened its log.
    ///
    /// The requests are no longer needed, because recovery has either restored or lost each of them.
    pub(crate) fn on_log_opened(&mut self) {
        self.in_flight.clear();
        self.backup = None;
    }
}

fn announce_read_only(sim_workers: &mut [SimWorker], read_only: Option<bool>) {
    if let Some(read_only) = read_only {
        for sim_worker in sim_workers {
            sim_worker.read_only.push_back(read_only.then_some(RejectReason::DiskFull));
        }
    }
}

fn classify_log_error(faulty_disk: &FaultyDisk, error: &str) -> ExitCause {
    if faulty_disk.is_failure_expected() {
        return ExitCause::Fault;
    }
    ExitCause::Violation(Violation::new(
        Checker::Recovery,
        format!("the log failed without an injected fault: {error}"),
    ))
}

pub(crate) fn local_options(plan: &Plan) -> LocalOptions {
    let identity = Identity {
        member: MemberId(0x5eed),
        room: "simulated".to_owned(),
        shards: plan.channel_shards,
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
