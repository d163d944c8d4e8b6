//! Measures the time from receiving a message to its commit.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Instant,
};

use chat_state::{
    command::{ChannelCommand, Command},
    entry::{Entry, Origin, Request},
    ids::ShardId,
};

use crate::worker::stats::DurationHistogram;

/// Messages of one worker that are in flight. Each shard commits them in the order in which they
/// were sent.
#[derive(Debug, Default)]
pub(crate) struct Latency {
    in_flight: BTreeMap<ShardId, VecDeque<(Origin, Instant)>>,
    pub(crate) durations: DurationHistogram,
}

impl Latency {
    /// A request is appended to the log; `read` is the time at which its line was read.
    pub(crate) fn sent(&mut self, shard: ShardId, request: &Request, read: Instant) {
        if let (Some(origin), Command::Channel(ChannelCommand::Message { .. })) =
            (request.origin, &request.command)
        {
            self.in_flight.entry(shard).or_default().push_back((origin, read));
        }
    }

    /// An entry was committed.
    pub(crate) fn committed(&mut self, shard: ShardId, entry: &Entry, now: Instant) {
        let Some(waiting) = self.in_flight.get_mut(&shard) else { return };
        for proposal in &entry.proposals {
            let Some((origin, read)) = waiting.front() else { return };
            if proposal.origin == Some(*origin) {
                self.durations.observe(now.saturating_duration_since(*read));
                waiting.pop_front();
            }
        }
    }

    /// The log refused a request.
    pub(crate) fn refused(&mut self, shard: ShardId, origin: Option<Origin>) {
        if let (Some(waiting), Some(origin)) = (self.in_flight.get_mut(&shard), origin) {
            waiting.retain(|(waits, _)| *waits != origin);
        }
    }
}
