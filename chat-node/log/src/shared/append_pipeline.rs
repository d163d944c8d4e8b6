//! Waiting requests and appends in flight to a shared store, shard by shard. Pure; the simulation
//! runs this code.
//!
//! A shard has at most one append in flight. Requests that arrive meanwhile wait and form the next
//! append. An append whose result is unknown is resent unchanged, before anything else of its
//! shard, until it is answered or read back. That keeps the node's stream in order; the state
//! machine drops duplicates.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use chat_entry::{
    command::Command,
    entry::{DecodeError, Entry, Proposal, Stamp},
    hint::Hint,
    ids::{Incarnation, Index, ShardId},
};

use crate::{
    committer::{MAX_REQUEST_BYTES, PendingRequest, request_of},
    log::Reason,
    producer_sequence::{NO_STAMP, NotRegistered, Producer},
};

/// Bytes after which an append wakes all nodes. A store keeps entries for two snapshots only, and in a flood those can
/// follow each other faster than a node's wait for a hint ends.
const MAX_UNHINTED_BYTES: usize = 128 << 10;

/// The node's appends to a shared log.
#[derive(Debug)]
pub struct AppendPipeline {
    producer: Producer,
    /// One per shard, the directory first.
    pipelines: Vec<ShardPipeline>,
    append_bytes: usize,
    next_number: u64,
    /// Why only essential requests are accepted now; `None` when all are.
    read_only_reason: Option<Reason>,
}

#[derive(Debug, Default)]
struct ShardPipeline {
    waiting: VecDeque<PendingRequest>,
    /// The nodes that the waiting requests wake; all, if there is no hint.
    hint: Option<Hint>,
    /// Bytes since the last append that woke all nodes.
    unhinted_bytes: usize,
    in_flight: Option<InFlightAppend>,
    /// Why this shard accepts only essential requests until its append in flight is committed.
    read_only_reason: Option<Reason>,
    /// The last entry that was read from the store.
    read: Index,
    /// Committed appends that were not read back yet: index, and the last stamp of the node's
    /// stream in each.
    committed: VecDeque<(Index, Stamp)>,
    #[cfg(feature = "mutations")]
    overtaken: Option<InFlightAppend>,
}

/// An append without a final answer.
#[derive(Debug)]
struct InFlightAppend {
    number: u64,
    payload: Arc<[u8]>,
    /// First sequence and last stamp in it; registrations have no stamp.
    stamps: Option<(u64, Stamp)>,
    registrations: Vec<PendingRequest>,
    /// Sent and not answered yet; otherwise it has to be resent.
    sent: bool,
    /// Since when the result of an attempt is unknown. A refusal of a later attempt says nothing
    /// about that one.
    in_doubt_since: Option<Duration>,
    /// The subscribers were notified that the outcome is unknown.
    reported_in_doubt: bool,
}

/// An append to send to the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Append {
    pub shard: ShardId,
    /// Identifies the append in the store's answer.
    pub number: u64,
    pub payload: Arc<[u8]>,
    pub hint: Hint,
}

/// The store's answer to an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOutcome {
    /// The append is the entry with this index.
    Committed(Index),
    /// The append is not in the log, and never will be.
    Refused(Reason),
    /// The outcome is unknown since this time.
    Unknown { at: Duration },
}

/// The store's log is not what it must be.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("shard {shard}: the store returned entry {found} instead of entry {expected}")]
    Gap { shard: ShardId, expected: Index, found: Index },
    #[error(
        "shard {shard}: entry {index} is not the one that this node appended: the store lost writes that it had \
         acknowledged. The node restarts from what the store has now"
    )]
    Lost { shard: ShardId, index: Index },
    #[error("shard {shard}, entry {index}: {source}")]
    Unreadable { shard: ShardId, index: Index, source: DecodeError },
}

impl AppendPipeline {
    /// `read` is the last entry of each shard that was already read from the store, the directory
    /// first.
    pub fn new(read: impl IntoIterator<Item = Index>, append_bytes: usize) -> Self {
        let pipelines =
            read.into_iter().map(|read| ShardPipeline { read, ..ShardPipeline::default() }).collect();
        Self { producer: Producer::new(), pipelines, append_bytes, next_number: 1, read_only_reason: None }
    }

    /// Sets the incarnation with which the node registered.
    pub fn set_incarnation(&mut self, incarnation: Incarnation) {
        let open = self.producer.set_incarnation(incarnation);
        assert!(open.is_empty(), "a process has one incarnation in a shared log");
    }

    pub fn incarnation(&self) -> Option<Incarnation> {
        self.producer.incarnation()
    }

    /// With a reason: accepts only essential requests from now on, and returns the others that were
    /// waiting. With `None`: accepts all requests again.
    pub fn set_read_only(&mut self, reason: Option<Reason>) -> Vec<(PendingRequest, Reason)> {
        self.read_only_reason = reason;
        let Some(reason) = reason else { return Vec::new() };
        self.pipelines.iter_mut().flat_map(|pipeline| pipeline.refuse_waiting(reason)).collect()
    }

    pub fn read_only_reason(&self) -> Option<Reason> {
        self.read_only_reason
    }

    /// The same for one shard, until its append in doubt is committed.
    pub fn set_shard_read_only(&mut self, shard: ShardId, reason: Reason) -> Vec<(PendingRequest, Reason)> {
        let pipeline = &mut self.pipelines[usize::from(shard.0)];
        pipeline.read_only_reason = Some(reason);
        pipeline.refuse_waiting(reason)
    }

    /// The reason of the first read-only shard; other shards may accept requests.
    pub fn shard_read_only_reason(&self) -> Option<Reason> {
        self.pipelines.iter().find_map(|pipeline| pipeline.read_only_reason)
    }

    /// Since when the outcome of a shard's append is unknown.
    pub fn in_doubt_since(&self, shard: ShardId) -> Option<Duration> {
        self.pipelines[usize::from(shard.0)].in_flight.as_ref()?.in_doubt_since
    }

    /// The requests of a shard's append whose outcome is unknown; each is returned only once, so
    /// that its subscriber is notified once.
    pub fn take_newly_in_doubt(&mut self, shard: ShardId) -> Vec<PendingRequest> {
        let in_flight = self.pipelines[usize::from(shard.0)].in_flight.as_mut();
        let Some(in_flight) =
            in_flight.filter(|in_flight| in_flight.in_doubt_since.is_some() && !in_flight.reported_in_doubt)
        else {
            return Vec::new();
        };
        in_flight.reported_in_doubt = true;
        let open = self.producer.resend(shard);
        open.map(|open| PendingRequest { from: open.from, shard, request: request_of(open.proposal.clone()) })
            .collect()
    }

    /// Adds the hint of the requests that are queued next.
    pub fn add_hint(&mut self, shard: ShardId, hint: Hint) {
        match self.pipelines.get_mut(usize::from(shard.0)) {
            Some(ShardPipeline { hint: Some(earlier), .. }) => earlier.merge(&hint),
            Some(pipeline) => pipeline.hint = Some(hint),
            None => {}
        }
    }

    /// Queues a request, or returns it with the reason for the refusal.
    pub fn enqueue(&mut self, pending: PendingRequest) -> Option<(PendingRequest, Reason)> {
        let Some(pipeline) = self.pipelines.get_mut(usize::from(pending.shard.0)) else {
            return Some((pending, Reason::NoSuchShard));
        };
        if pending.request.weight() > MAX_REQUEST_BYTES {
            return Some((pending, Reason::TooLarge));
        }
        if let Some(reason) = self.read_only_reason.or(pipeline.read_only_reason)
            && !pipeline.takes_while_read_only(&pending.request.command, reason)
        {
            return Some((pending, reason));
        }
        pipeline.waiting.push_back(pending);
        None
    }

    /// The next append of a shard, unless one is in flight. Adds requests that cannot be sent at
    /// all to `refused`.
    pub fn next_append(
        &mut self,
        shard: ShardId,
        refused: &mut Vec<(PendingRequest, Reason)>,
    ) -> Option<Append> {
        let pipeline = self.pipelines.get_mut(usize::from(shard.0))?;
        #[cfg(feature = "mutations")]
        if pipeline.in_flight.is_none() && pipeline.waiting.is_empty() {
            pipeline.in_flight = pipeline.overtaken.take();
        }
        match &mut pipeline.in_flight {
            Some(in_flight) if in_flight.sent => return None,
            Some(in_flight) => {
                in_flight.sent = true;
                return Some(Append {
                    shard,
                    number: in_flight.number,
                    payload: Arc::clone(&in_flight.payload),
                    // Readers may have moved since the first attempt.
                    hint: Hint::All,
                });
            }
            None => {}
        }
        let mut proposals = Vec::new();
        let mut registrations = Vec::new();
        let mut bytes = 0;
        while let Some(pending) = pipeline.waiting.front() {
            let weight = pending.request.weight();
            if bytes > 0 && bytes + weight > self.append_bytes {
                break;
            }
            let Some(PendingRequest { from, shard, request }) = pipeline.waiting.pop_front() else { break };
            match self.producer.stamp(shard, from, request) {
                Ok(proposal) => {
                    bytes += weight;
                    if proposal.producer == NO_STAMP {
                        registrations.push(PendingRequest {
                            from,
                            shard,
                            request: request_of(proposal.clone()),
                        });
                    }
                    proposals.push(proposal);
                }
                Err(NotRegistered(request)) => {
                    refused.push((PendingRequest { from, shard, request: *request }, Reason::NotRegistered));
                }
            }
        }
        if proposals.is_empty() {
            return None;
        }
        let number = self.next_number;
        self.next_number += 1;
        let payload: Arc<[u8]> = Entry::encode_proposals(&proposals).into();
        let stamps = stamps(&proposals);
        pipeline.in_flight = Some(InFlightAppend {
            number,
            payload: Arc::clone(&payload),
            stamps,
            registrations,
            sent: true,
            in_doubt_since: None,
            reported_in_doubt: false,
        });
        Some(Append { shard, number, hint: pipeline.take_hint(payload.len()), payload })
    }

    /// Handles the store's answer to an append, or the lack of one. Returns the refused requests.
    pub fn on_append_outcome(
        &mut self,
        shard: ShardId,
        number: u64,
        answer: AppendOutcome,
    ) -> Vec<(PendingRequest, Reason)> {
        let Some(pipeline) = self.pipelines.get_mut(usize::from(shard.0)) else { return Vec::new() };
        let Some(in_flight) = pipeline.in_flight.as_mut().filter(|in_flight| in_flight.number == number)
        else {
            // The append was already read back.
            return Vec::new();
        };
        match answer {
            AppendOutcome::Committed(index) => {
                if let Some((_, last)) = in_flight.stamps {
                    self.producer.mark_committed(shard, last);
                    if index > pipeline.read {
                        pipeline.committed.push_back((index, last));
                    }
                }
                pipeline.complete_in_flight();
                Vec::new()
            }
            AppendOutcome::Refused(reason) if in_flight.in_doubt_since.is_none() => {
                let Some(in_flight) = pipeline.in_flight.take() else { return Vec::new() };
                let mut back = in_flight.registrations;
                if let Some((first, _)) = in_flight.stamps {
                    back.extend(self.producer.roll_back(shard, first).into_iter().map(|open| {
                        PendingRequest { from: open.from, shard, request: request_of(open.proposal) }
                    }));
                }
                let (essential, others): (Vec<_>, Vec<_>) =
                    back.into_iter().partition(|pending| pending.request.command.is_essential());
                for pending in essential.into_iter().rev() {
                    pipeline.waiting.push_front(pending);
                    pipeline.hint = Some(Hint::All);
                }
                others.into_iter().map(|pending| (pending, reason)).collect()
            }
            AppendOutcome::Refused(_) => {
                in_flight.sent = false;
                Vec::new()
            }
            AppendOutcome::Unknown { at } => {
                in_flight.sent = false;
                in_flight.in_doubt_since.get_or_insert(at);
                #[cfg(feature = "mutations")]
                if chat_entry::known_bugs::is_active(chat_entry::known_bugs::Mutation::RetryOvertakes)
                    && !pipeline.waiting.is_empty()
                    && pipeline.overtaken.is_none()
                {
                    pipeline.overtaken = pipeline.in_flight.take();
                }
                Vec::new()
            }
        }
    }

    /// Handles an entry that was read from the store. Returns `None` if it was read before.
    pub fn read(
        &mut self,
        shard: ShardId,
        index: Index,
        time_ms: u64,
        payload: &[u8],
    ) -> Result<Option<Arc<Entry>>, ReadError> {
        let Some(pipeline) = self.pipelines.get_mut(usize::from(shard.0)) else { return Ok(None) };
        if index <= pipeline.read {
            return Ok(None);
        }
        let expected = Index(pipeline.read.0 + 1);
        if index != expected {
            return Err(ReadError::Gap { shard, expected, found: index });
        }
        let entry = Entry::decode_proposals(index, time_ms, payload)
            .map_err(|source| ReadError::Unreadable { shard, index, source })?;
        pipeline.read = index;
        while let Some((committed, stamp)) =
            pipeline.committed.front().copied().filter(|(committed, _)| *committed <= index)
        {
            pipeline.committed.pop_front();
            #[cfg(feature = "mutations")]
            if chat_entry::known_bugs::is_active(chat_entry::known_bugs::Mutation::LossUnnoticed) {
                continue;
            }
            if committed == index && entry.proposals.iter().all(|proposal| proposal.producer != stamp) {
                // This node's stream has a gap now, and the state machines would refuse everything
                // after it.
                return Err(ReadError::Lost { shard, index });
            }
        }
        let ours = |stamp: &Stamp| Some(stamp.incarnation) == self.producer.incarnation();
        if let Some(last) =
            entry.proposals.iter().rev().map(|proposal| proposal.producer).find(|stamp| ours(stamp))
        {
            self.producer.mark_committed(shard, last);
            // Requests that follow a registration in the same append were committed with it.
            if pipeline.in_flight.as_ref().is_some_and(|in_flight| {
                in_flight.stamps.is_some_and(|(_, newest_in_flight)| {
                    newest_in_flight.incarnation == last.incarnation
                        && newest_in_flight.sequence <= last.sequence
                })
            }) {
                pipeline.complete_in_flight();
            }
        }
        Ok(Some(Arc::new(entry)))
    }

    /// The last entry of a shard that was read.
    pub fn last_read(&self, shard: ShardId) -> Index {
        self.pipelines.get(usize::from(shard.0)).map_or(Index(0), |pipeline| pipeline.read)
    }

    pub fn shards(&self) -> impl Iterator<Item = ShardId> + use<> {
        let pipelines = u16::try_from(self.pipelines.len()).expect("a room has fewer than 2^16 shards");
        (0..pipelines).map(ShardId)
    }

    /// Whether no request is waiting or in flight.
    pub fn is_idle(&self) -> bool {
        self.pipelines.iter().all(|pipeline| pipeline.in_flight.is_none() && pipeline.waiting.is_empty())
    }

    pub fn waiting(&self) -> usize {
        self.pipelines.iter().map(|pipeline| pipeline.waiting.len()).sum()
    }
}

impl ShardPipeline {
    /// The hint for the next append. It stays for the requests that did not fit.
    fn take_hint(&mut self, bytes: usize) -> Hint {
        let hint = if self.waiting.is_empty() { self.hint.take() } else { self.hint.clone() };
        self.unhinted_bytes += bytes;
        let hint = hint.filter(|_| self.unhinted_bytes < MAX_UNHINTED_BYTES).unwrap_or(Hint::All);
        if hint == Hint::All {
            self.unhinted_bytes = 0;
        }
        hint
    }

    fn takes_while_read_only(&self, command: &Command, reason: Reason) -> bool {
        if !command.makes_space() {
            return command.is_essential();
        }
        // Background jobs repeat it until it is committed, which may take days.
        reason.is_lack_of_space() && !self.waiting.iter().any(|waiting| waiting.request.command.makes_space())
    }

    /// The append in flight is in the log.
    fn complete_in_flight(&mut self) {
        (self.in_flight, self.read_only_reason) = (None, None);
    }

    /// Removes all waiting requests except essential ones, and returns them.
    fn refuse_waiting(&mut self, reason: Reason) -> Vec<(PendingRequest, Reason)> {
        let waiting = std::mem::take(&mut self.waiting).into_iter();
        let (essential, others): (VecDeque<_>, VecDeque<_>) =
            waiting.partition(|pending| pending.request.command.is_essential());
        self.waiting = essential;
        others.into_iter().map(|pending| (pending, reason)).collect()
    }
}

fn stamps(proposals: &[Proposal]) -> Option<(u64, Stamp)> {
    let mut stamped = proposals.iter().map(|proposal| proposal.producer).filter(|stamp| *stamp != NO_STAMP);
    let first = stamped.next()?;
    Some((first.sequence, stamped.next_back().unwrap_or(first)))
}

#[cfg(test)]
mod tests;
