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

/// Measures the commit latency of one worker's chat messages.
///
/// Relies on each shard committing the messages in the order in which they were sent.
#[derive(Debug, Default)]
pub(crate) struct CommitLatency {
    in_flight: BTreeMap<ShardId, VecDeque<(Origin, Instant)>>,
    pub(crate) durations: DurationHistogram,
}

impl CommitLatency {
    /// Starts timing `request` if it is a chat message. `received_at` is when the message was read from the
    /// socket.
    pub(crate) fn on_sent(&mut self, shard: ShardId, request: &Request, received_at: Instant) {
        if let (Some(origin), Command::Channel(ChannelCommand::Message { .. })) =
            (request.origin, &request.command)
        {
            self.in_flight.entry(shard).or_default().push_back((origin, received_at));
        }
    }

    /// Records the latency of this worker's messages in a committed entry.
    pub(crate) fn on_committed(&mut self, shard: ShardId, entry: &Entry, now: Instant) {
        let Some(waiting) = self.in_flight.get_mut(&shard) else { return };
        for proposal in &entry.proposals {
            let Some((origin, received_at)) = waiting.front() else { return };
            if proposal.origin == Some(*origin) {
                self.durations.observe(now.saturating_duration_since(*received_at));
                waiting.pop_front();
            }
        }
    }

    /// Stops timing a request that the log rejected.
    pub(crate) fn on_rejected(&mut self, shard: ShardId, origin: Option<Origin>) {
        if let (Some(waiting), Some(origin)) = (self.in_flight.get_mut(&shard), origin) {
            waiting.retain(|(pending, _)| *pending != origin);
        }
    }
}
