//! The storage quota of each client address, which limits how fast one address can add data to the room's
//! state. Message history has limits of its own.
//!
//! The limits per account and per channel multiply: an address could register thousands of accounts, each
//! with dozens of channels that have full ban lists. Every command that adds such data is therefore charged to one
//! quota. The quota is a token bucket that holds one day's allowance. Each worker has its own buckets, which
//! are not stored.

use std::{collections::HashMap, net::IpAddr};

use chat_protocol::name::network_of;
use contract::config::ConnectionLimits;

use crate::rate_limits::token_bucket::TokenBucket;

/// The capacity of a bucket. A token is one microsecond's share of the daily quota.
const DAY_US: u64 = 86_400_000_000;

/// Daily quota in bytes for each connection that an address may have.
///
/// A new user who registers an account and sets 100 read markers and preferences uses about 50 KiB.
const DAILY_BYTES_PER_CONNECTION: u64 = 64 << 10;

/// Minimum number of buckets that triggers the removal of full buckets.
const MIN_CLEANUP_BUCKETS: usize = 1_024;

/// Data that a command adds to the room's state.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StoredItem<'a> {
    Account,
    Channel,
    ChannelRegistration,
    /// A ban, a ban exception or an invite exception, with its mask.
    ChannelMask(&'a str),
    AccessEntry,
    Invitation,
    /// A `SILENCE`, `MUTE`, `NOTIFY` or `ACCEPT` entry, with its mask or name.
    Preference(&'a str),
    /// A new read marker, with its target.
    ReadMarker(&'a str),
    /// The link from a guest's messages to the account that the guest signs in to.
    FormerGuest,
    /// A device token of the account that all guests share.
    GuestDevice,
    /// A new push subscription, with its endpoint.
    PushSubscription(&'a str),
}

impl StoredItem<'_> {
    /// Returns the bytes that are charged for the item: an estimate of its memory, unless noted otherwise.
    fn cost_bytes(self) -> u64 {
        match self {
            // Includes the data that is not charged separately: the account's channel list, devices,
            // certificates and mailbox.
            Self::Account => 32 << 10,
            // The room has a limited number of these for all users, so one address must take them slowly.
            Self::ChannelRegistration | Self::GuestDevice => 16 << 10,
            // Includes the topic.
            Self::Channel => 2 << 10,
            // The mask of a ban is stored twice.
            Self::ChannelMask(mask) => 256 + 2 * mask.len() as u64,
            Self::AccessEntry | Self::Invitation | Self::FormerGuest => 256,
            Self::Preference(text) => 64 + text.len() as u64,
            Self::PushSubscription(endpoint) => 512 + endpoint.len() as u64,
            Self::ReadMarker(target) => 8 + target.len() as u64,
        }
    }
}

/// The token buckets of the addresses that have recently stored data through this worker.
#[derive(Debug, Default)]
pub(crate) struct StorageQuotas {
    /// The buckets, keyed by IPv4 address, IPv6 network or host name.
    buckets: HashMap<String, Bucket>,
    /// The number of buckets that triggers the next removal of full buckets.
    cleanup_at_len: usize,
}

#[derive(Debug)]
struct Bucket {
    tokens: TokenBucket,
    /// Whether a rejection has been logged since the bucket was last full.
    is_logged: bool,
}

impl Bucket {
    /// Refills the bucket, and returns whether it is full.
    fn refill(&mut self, now_ms: u64) -> bool {
        self.tokens.refill(1_000, DAY_US, now_ms);
        self.tokens.has(DAY_US)
    }
}

impl StorageQuotas {
    /// Charges `item` to the quota of `host`. If the quota is used up, returns a message for the user.
    pub(crate) fn charge(
        &mut self,
        host: &str,
        item: StoredItem<'_>,
        limits: &ConnectionLimits,
        now_ms: u64,
    ) -> Result<(), String> {
        let daily_bytes = daily_quota_bytes(limits);
        if self.try_charge(host, item.cost_bytes(), daily_bytes, now_ms) {
            return Ok(());
        }
        let daily_mib = daily_bytes >> 20;
        Err(format!(
            "Your address has used up its storage quota of {daily_mib} MiB per day, please try again later"
        ))
    }

    /// Takes `bytes` from the bucket of `host`. Returns `false`, and takes nothing, if it has too few.
    fn try_charge(&mut self, host: &str, bytes: u64, daily_bytes: u64, now_ms: u64) -> bool {
        let address = match host.parse::<IpAddr>().map(network_of) {
            Ok(network) if network.is_loopback() => return true,
            Ok(network) => network.to_string(),
            Err(_) => host.to_owned(),
        };
        if self.buckets.len() >= self.cleanup_at_len {
            self.buckets.retain(|_, bucket| !bucket.refill(now_ms));
            self.cleanup_at_len = (2 * self.buckets.len()).max(MIN_CLEANUP_BUCKETS);
        }
        let full = Bucket { tokens: TokenBucket::new(DAY_US, now_ms), is_logged: false };
        let bucket = self.buckets.entry(address).or_insert(full);
        if bucket.refill(now_ms) {
            bucket.is_logged = false;
        }
        if bucket.tokens.try_take(bytes * DAY_US / daily_bytes) {
            return true;
        }
        if !std::mem::replace(&mut bucket.is_logged, true) {
            tracing::warn!(
                address = host,
                daily_bytes,
                "a client address has used up its storage quota; if many users share the address, raise \
                 maxConnectionsPerAddress"
            );
        }
        false
    }
}

/// Returns the daily quota of an address in bytes. It grows with the number of connections that an address
/// may have, but a connection limit below the default does not lower it.
fn daily_quota_bytes(limits: &ConnectionLimits) -> u64 {
    let default_connections = ConnectionLimits::default().max_connections_per_address;
    u64::from(limits.max_connections_per_address.max(default_connections)) * DAILY_BYTES_PER_CONNECTION
}
