//! Detects accounts and addresses that write more than their [share](HistoryShare) of the history limits.
//!
//! Each writer has a leaky bucket for the shard, and one for each conversation that it writes to. A bucket
//! holds one share and drains in an hour. A message that overflows any of its buckets belongs to a *burst*.

use std::net::IpAddr;

use chat_entry::{conversation::Lane, history_share::HistoryShare, ids::fnv1a};
use chat_protocol::name::network_of;
use serde::{Deserialize, Serialize};

use crate::{
    command::Message,
    ids::{AccountNumber, ChannelId, PersonId},
    shared_map::SharedMap,
};

/// Time in which a full bucket drains, in microseconds.
const WINDOW_US: u64 = 3_600_000_000;
/// Maximum level of a bucket. A writer who keeps exceeding its share stays in its burst, and leaves the burst
/// at most an hour after it has stopped.
const MAX_LEVEL_US: u64 = 2 * WINDOW_US;
/// Interval at which empty buckets are removed.
const CLEANUP_INTERVAL_US: u64 = 5_000_000;

/// Minimum share of a shard. It keeps a person's normal writing out of bursts in a very small history.
pub(super) const MIN_SHARD_BYTES: u64 = 64 << 10;
/// Minimum share of a conversation in bytes. It exceeds the largest message.
const MIN_CONVERSATION_BYTES: u64 = 32 << 10;
/// Minimum share of a conversation in messages. It keeps a lively exchange out of bursts if `maxMessages` is
/// low.
const MIN_CONVERSATION_MESSAGES: u64 = 50;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct WriterShares {
    pub(super) share: HistoryShare,
    /// The time at which each bucket will be empty, in Unix microseconds. This is the representation of the
    /// generic cell rate algorithm (GCRA).
    empty_at_us: SharedMap<(Writer, Scope), u64>,
    next_cleanup_us: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Writer {
    Account(AccountNumber),
    /// A hash of the sender's IPv4 address or IPv6 /64 network.
    Address(u64),
}

/// The part of history whose share a bucket measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Scope {
    Shard,
    Channel(ChannelId, Lane),
    /// The direct messages to one recipient. The sender is not part of the scope, because a guest gets a new
    /// ID by reconnecting.
    Recipient(PersonId, Lane),
}

/// The limits that a new message counts against.
#[derive(Clone, Copy)]
pub(super) struct ShareLimits {
    pub(super) shard_bytes: u64,
    /// The conversation's scope, or `None` if the message cannot displace other users' messages there.
    pub(super) conversation_scope: Option<Scope>,
    pub(super) conversation_bytes: u64,
    pub(super) conversation_messages: u64,
}

impl WriterShares {
    /// Counts a message of `bytes` against the shares of its account and address, and returns whether the
    /// message exceeds one of them.
    pub(super) fn charge_message(
        &mut self,
        message: &Message,
        bytes: u64,
        limits: ShareLimits,
        now_ms: u64,
    ) -> bool {
        if self.share.is_unlimited() {
            return false;
        }
        let now_us = now_ms.saturating_mul(1_000);
        let cost_us = |amount: u64, limit: u64, min_share: u64| {
            amount.saturating_mul(WINDOW_US) / self.share.of(limit).max(min_share)
        };
        let shard_cost_us = cost_us(bytes, limits.shard_bytes, MIN_SHARD_BYTES);
        let conversation_cost_us = cost_us(bytes, limits.conversation_bytes, MIN_CONVERSATION_BYTES)
            .max(cost_us(1, limits.conversation_messages, MIN_CONVERSATION_MESSAGES));

        let account = message.author().map(|author| Writer::Account(author.number));
        let mut is_burst = false;
        for writer in account.into_iter().chain([Writer::Address(address_hash(&message.prefix))]) {
            is_burst |= self.fill((writer, Scope::Shard), shard_cost_us, now_us);
            if let Some(scope) = limits.conversation_scope {
                is_burst |= self.fill((writer, scope), conversation_cost_us, now_us);
            }
        }
        is_burst
    }

    /// Adds `cost_us` to a bucket, and returns whether the bucket overflows.
    fn fill(&mut self, bucket: (Writer, Scope), cost_us: u64, now_us: u64) -> bool {
        let empty_at_us = self.empty_at_us.get_or_default(&bucket);
        let level_us = empty_at_us.saturating_sub(now_us).saturating_add(cost_us).min(MAX_LEVEL_US);
        *empty_at_us = now_us.saturating_add(level_us);
        level_us > WINDOW_US
    }

    /// Changes the share. All buckets start empty, so that raising the share ends a burst immediately.
    pub(super) fn set_share(&mut self, share: HistoryShare) {
        *self = Self { share, ..Self::default() };
    }

    pub(super) fn remove_empty_buckets(&mut self, now_ms: u64) {
        let now_us = now_ms.saturating_mul(1_000);
        if now_us >= self.next_cleanup_us {
            self.empty_at_us.retain(|_, empty_at_us| *empty_at_us > now_us);
            self.next_cleanup_us = now_us.saturating_add(CLEANUP_INTERVAL_US);
        }
    }
}

/// Returns a hash of the host in a `nick!user@host` prefix. An IPv6 address is reduced to its /64 network.
/// A hidden host is hashed as it is, because it is already derived from that network.
pub(super) fn address_hash(prefix: &str) -> u64 {
    let host = prefix.rsplit_once('@').map_or(prefix, |(_, host)| host);
    let ipv6 = host.contains(':').then(|| host.parse().ok()).flatten();
    match ipv6.map(network_of) {
        Some(IpAddr::V6(network)) => fnv1a(&network.octets()),
        _ => fnv1a(host.as_bytes()),
    }
}
