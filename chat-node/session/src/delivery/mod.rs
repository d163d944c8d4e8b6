//! Delivery: turns the events of applied entries into lines for this worker's connections, and replies to the
//! clients whose commands caused them.

mod accounts;
mod burst_log;
pub(crate) mod channels;
pub(crate) mod completion;
pub(crate) mod direct_messages;
pub(crate) mod erasures;
pub(crate) mod invitations;
mod member_lists;
pub(crate) mod preferences;
mod presence;
pub(crate) mod refusals;
pub(crate) mod sessions;
mod users;

use std::sync::Arc;

use chat_state::{
    entry::Proposal,
    event::Event,
    ids::{ChannelId, ShardId},
};

use crate::{
    connection::pending_commands::Requester,
    delivery::{burst_log::BurstLog, presence::MAX_BURST_LINES},
    rate_limits::token_bucket::TokenBucket,
};

/// The state that delivery keeps between events.
pub(crate) struct Delivery {
    /// Limits the presence updates (such as JOIN) that are sent in large channels. A token is one line.
    presence_lines: TokenBucket,
    /// The channels in which the user who was last removed from a shard had a rank.
    ranked_before_removal: Vec<ChannelId>,
    burst_log: BurstLog,
}

impl Default for Delivery {
    fn default() -> Self {
        Self {
            presence_lines: TokenBucket::new(MAX_BURST_LINES, 0),
            ranked_before_removal: Vec::new(),
            burst_log: BurstLog::default(),
        }
    }
}

/// A proposal that was applied, and the event that it caused.
#[derive(Clone, Copy)]
pub(crate) struct Applied<'a> {
    pub(crate) shard: ShardId,
    pub(crate) proposal: &'a Proposal,
    pub(crate) event: &'a Arc<Event>,
    /// The connection on this worker that waits for the outcome, if there is one.
    pub(crate) requester: Option<&'a Requester>,
}
