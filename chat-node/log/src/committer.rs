//! Group commit for the local log: assigns sequence numbers to a batch of requests, commits them together,
//! and returns the rejected ones.
//!
//! [`crate::log_thread`] runs the committer on the storage thread. The simulation calls it directly.

use std::collections::BTreeMap;

use chat_entry::{
    entry::Proposal,
    ids::{Incarnation, ShardId},
};

use crate::{
    local::{CommitError, LocalLog},
    log::{CommittedBatch, RejectReason, Request},
    producer_sequence::{NO_STAMP, NotRegistered, Producer},
    subscriber::SubscriberId,
    wal::{SpacePolicy, WalError},
};

/// Maximum size of a request. It is far larger than any IRC line needs, and far smaller than a WAL segment.
pub const MAX_REQUEST_BYTES: usize = 1 << 20;

/// A request and the subscriber that appended it.
#[derive(Clone, Debug, PartialEq)]
pub struct PendingRequest {
    pub from: SubscriberId,
    pub shard: ShardId,
    pub request: Request,
}

/// The outcome of committing a batch. Each request is either committed or rejected.
#[derive(Debug, Default)]
pub struct CommitResult {
    pub committed: Option<CommittedBatch>,
    pub rejected: Vec<(PendingRequest, RejectReason)>,
    /// The log's new read-only state, or `None` if the state did not change.
    pub new_read_only: Option<bool>,
}

pub struct Committer {
    log: LocalLog,
    producer: Producer,
    read_only: bool,
}

impl Committer {
    pub fn new(log: LocalLog) -> Self {
        Self { log, producer: Producer::new(), read_only: false }
    }

    pub fn log(&self) -> &LocalLog {
        &self.log
    }

    pub fn log_mut(&mut self) -> &mut LocalLog {
        &mut self.log
    }

    pub fn is_read_only(&self) -> bool {
        self.read_only
    }

    /// Sets the node's incarnation: the ID that the running process was assigned when it registered with the
    /// cluster.
    pub fn set_incarnation(&mut self, incarnation: Incarnation) {
        // A local log knows the outcome of all requests when `commit` returns.
        let in_flight = self.producer.set_incarnation(incarnation);
        assert!(in_flight.is_empty(), "a local log has no requests in flight between two batches");
    }

    /// Commits the requests in order. An error is fatal and leaves the outcome of all requests unknown.
    pub fn commit(&mut self, requests: Vec<PendingRequest>, now_ms: u64) -> Result<CommitResult, WalError> {
        let mut result = CommitResult::default();
        let requests = self.reject_invalid(requests, &mut result);
        if !self.read_only {
            let Some(uncommitted) = self.try_commit(requests, SpacePolicy::Ordinary, now_ms, &mut result)?
            else {
                return Ok(result);
            };
            self.read_only = true;
            result.new_read_only = Some(true);
            return self.commit_essential(uncommitted, now_ms, result);
        }
        self.commit_essential(requests, now_ms, result)
    }

    /// Checks whether a read-only log has disk space again. Called periodically while the log is read-only.
    ///
    /// Returns the new read-only state, `Some(false)`, if the log became writable, and `None` if nothing
    /// changed.
    pub fn probe_space(&mut self) -> Result<Option<bool>, WalError> {
        if !self.read_only {
            return Ok(None);
        }
        match self.log.probe_space() {
            Ok(()) => {
                self.read_only = false;
                Ok(Some(false))
            }
            Err(CommitError::Full) => Ok(None),
            Err(CommitError::Fatal(error)) => Err(error),
        }
    }

    /// Rejects requests that are too large or address an unknown shard, and returns the valid requests.
    fn reject_invalid(
        &self,
        requests: Vec<PendingRequest>,
        result: &mut CommitResult,
    ) -> Vec<PendingRequest> {
        let shards = self.log.identity().shards;
        let mut valid = Vec::with_capacity(requests.len());
        for pending in requests {
            if pending.shard.0 > shards {
                result.rejected.push((pending, RejectReason::NoSuchShard));
            } else if pending.request.estimated_bytes() > MAX_REQUEST_BYTES {
                result.rejected.push((pending, RejectReason::TooLarge));
            } else {
                valid.push(pending);
            }
        }
        valid
    }

    /// Commits requests while the disk is full.
    ///
    /// Essential requests, such as those that close sessions or free space, are written to reserved space.
    /// All other requests are rejected.
    fn commit_essential(
        &mut self,
        requests: Vec<PendingRequest>,
        now_ms: u64,
        mut result: CommitResult,
    ) -> Result<CommitResult, WalError> {
        let (essential, others): (Vec<_>, Vec<_>) =
            requests.into_iter().partition(|pending| pending.request.command.is_essential());
        result.rejected.extend(others.into_iter().map(|pending| (pending, RejectReason::DiskFull)));
        if let Some(uncommitted) =
            self.try_commit(essential, SpacePolicy::AllowReserved, now_ms, &mut result)?
        {
            result.rejected.extend(uncommitted.into_iter().map(|pending| (pending, RejectReason::DiskFull)));
        }
        Ok(result)
    }

    /// Tries once to commit the requests. Returns `None` on success, or the uncommitted requests if the disk
    /// is full.
    fn try_commit(
        &mut self,
        requests: Vec<PendingRequest>,
        space: SpacePolicy,
        now_ms: u64,
        result: &mut CommitResult,
    ) -> Result<Option<Vec<PendingRequest>>, WalError> {
        let mut batches: BTreeMap<ShardId, Vec<Proposal>> = BTreeMap::new();
        let mut registrations = Vec::new();
        for PendingRequest { from, shard, request } in requests {
            match self.producer.stamp(shard, from, request) {
                Ok(proposal) => {
                    if proposal.producer == NO_STAMP {
                        registrations.push(PendingRequest {
                            from,
                            shard,
                            request: into_request(proposal.clone()),
                        });
                    }
                    batches.entry(shard).or_default().push(proposal);
                }
                Err(NotRegistered(request)) => {
                    let request = *request;
                    result
                        .rejected
                        .push((PendingRequest { from, shard, request }, RejectReason::NotRegistered));
                }
            }
        }
        if batches.is_empty() {
            return Ok(None);
        }
        let shards: Vec<_> = batches.keys().copied().collect();
        match self.log.commit(batches.into_iter().collect(), space, now_ms) {
            Ok(entries) => {
                for (shard, entry) in &entries {
                    if let Some(last) = entry.proposals.iter().rfind(|proposal| proposal.producer != NO_STAMP)
                    {
                        self.producer.mark_committed(*shard, last.producer);
                    }
                }
                result.committed = Some(entries.into());
                Ok(None)
            }
            Err(CommitError::Full) => {
                // Nothing else is in flight, so the whole stream can be rolled back.
                let mut uncommitted = registrations;
                for shard in shards {
                    uncommitted.extend(self.producer.roll_back(shard, 1).into_iter().map(|open| {
                        PendingRequest { from: open.from, shard, request: into_request(open.proposal) }
                    }));
                }
                Ok(Some(uncommitted))
            }
            Err(CommitError::Fatal(error)) => Err(error),
        }
    }
}

pub(crate) fn into_request(proposal: Proposal) -> Request {
    let Proposal { origin, directory_position, command, .. } = proposal;
    Request { origin, directory_position, command }
}
