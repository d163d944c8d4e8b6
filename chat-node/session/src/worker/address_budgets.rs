//! The rate limit that all connections from one address share.
//!
//! The limit of a connection does not bound an address, which may have many connections and gets a new burst
//! with each one. This limit is a leaky bucket per address and worker. It counts *work units* instead of
//! commands, so that many users behind one address can all send ordinary commands. One unit is about the cost
//! of processing one character.

use std::{
    collections::{BTreeMap, VecDeque},
    net::IpAddr,
};

use chat_protocol::name::split_status_target;
use chat_state::ids::{ChannelId, UserId};
use contract::config::ConnectionLimits;

use crate::{
    connection::{pending_commands::PendingKind, rate_limit::BYTES_PER_COMMAND},
    replicas::Replicas,
    types::ConnectionId,
    worker::Worker,
};

/// Work units per command. This much work takes a worker 1 to 2 ms. The manual calls it one unit of an address's
/// budget.
const WORK_PER_COMMAND: usize = 1 << 19;
/// Work units charged for each byte that is written to the log.
const LOG_BYTE_COST: usize = WORK_PER_COMMAND / BYTES_PER_COMMAND;
/// Work units charged for each channel member who is sent a line.
const RECIPIENT_COST: usize = 128;
/// An address gets the rate limit of one connection for each this many connections that it may open.
const CONNECTIONS_PER_ALLOWANCE: u32 = 8;

/// The work that each address has recently caused.
#[derive(Debug, Default)]
pub(crate) struct AddressBudgets {
    /// An address is removed as soon as its bucket is empty, which takes a few seconds.
    buckets: BTreeMap<IpAddr, Bucket>,
    drained_at_ms: u64,
}

#[derive(Debug, Default)]
struct Bucket {
    work: u64,
    /// The connections whose next command is delayed because the bucket is full, in the order of their turns.
    waiting: VecDeque<ConnectionId>,
    is_logged: bool,
}

/// Converts a connection's allowance of `commands` into the work units that an address is allowed.
fn address_allowance(commands: u32, limits: &ConnectionLimits) -> u64 {
    let shares = limits.max_connections_per_address.div_ceil(CONNECTIONS_PER_ALLOWANCE);
    (u64::from(commands) * u64::from(shares)).saturating_mul(WORK_PER_COMMAND as u64)
}

impl Worker {
    /// Charges `work` units to the address of a connection.
    pub(crate) fn charge_address(&mut self, id: ConnectionId, work: usize) {
        let Some(address) = self.connections.get(id).limited_address else { return };
        let bucket = self.address_budgets.buckets.entry(address).or_default();
        bucket.work = bucket.work.saturating_add(work as u64);
    }

    /// Charges the address of a connection for the request that it has just queued for the log: for the
    /// request's size, and for its recipients.
    pub(crate) fn charge_last_request(&mut self, id: ConnectionId, user: UserId, kind: &PendingKind) {
        if self.connections.get(id).limited_address.is_some() {
            let bytes = self.outbox.requests.last().map_or(0, |(_, request)| request.estimated_bytes());
            let recipients = self.replicas.estimate_recipients(user, kind);
            self.charge_address(id, bytes.saturating_mul(LOG_BYTE_COST) + recipients * RECIPIENT_COST);
        }
    }

    /// Returns whether the connection's next command must wait for the rate limit of its address. If so, the
    /// connection is queued for its turn.
    ///
    /// The accounts of server operators, and clients that are still registering, never wait. An operator can
    /// therefore send `OPER` and stop a flood that comes from their own address.
    pub(crate) fn delay_for_address(&mut self, id: ConnectionId) -> bool {
        let connection = self.connections.get(id);
        let (Some(address), Some(identity)) = (connection.limited_address, connection.identity()) else {
            return false;
        };
        if !self.is_address_over_limit(address) || self.is_or_may_become_server_operator(identity.user) {
            return false;
        }
        let bucket = self.address_budgets.buckets.entry(address).or_default();
        if !std::mem::replace(&mut bucket.is_logged, true) {
            tracing::info!(
                %address,
                "delaying the commands of an address that has reached its rate limit. If this is not a flood, \
                 raise commandBurst and commandsPerSecond, or maxConnectionsPerAddress"
            );
        }
        let connection = self.connections.get_mut(id);
        // The client may not be the cause, so a full input queue pauses reading instead of disconnecting it.
        connection.is_throttled = false;
        if !std::mem::replace(&mut connection.waits_for_address, true) {
            bucket.waiting.push_back(id);
        }
        true
    }

    fn is_address_over_limit(&self, address: IpAddr) -> bool {
        let capacity = address_allowance(self.config.limits.command_burst, &self.config.limits);
        self.address_budgets.buckets.get(&address).is_some_and(|bucket| bucket.work >= capacity)
    }

    /// Drains the buckets, and runs the delayed commands for which there is capacity again.
    pub(crate) fn tick_address_budgets(&mut self) {
        let (budgets, limits) = (&mut self.address_budgets, &self.config.limits);
        let elapsed_ms = self.now.monotonic_ms.saturating_sub(budgets.drained_at_ms);
        budgets.drained_at_ms = self.now.monotonic_ms;
        let drained =
            (address_allowance(limits.commands_per_second, limits) / 1_000).saturating_mul(elapsed_ms);
        let mut delayed = Vec::new();
        budgets.buckets.retain(|address, bucket| {
            bucket.work = bucket.work.saturating_sub(drained);
            if !bucket.waiting.is_empty() {
                delayed.push(*address);
            }
            bucket.work > 0 || !bucket.waiting.is_empty()
        });
        for address in delayed {
            while !self.is_address_over_limit(address)
                && let Some(bucket) = self.address_budgets.buckets.get_mut(&address)
                && let Some(id) = bucket.waiting.pop_front()
            {
                if let Some(connection) = self.connections.find_mut(id) {
                    connection.waits_for_address = false;
                    self.run_queued_input(id);
                }
            }
        }
    }
}

impl Replicas {
    /// Estimates how many channel members are sent a line if the command `kind` of `user` succeeds.
    fn estimate_recipients(&self, user: UserId, kind: &PendingKind) -> usize {
        let member_count =
            |id: ChannelId| self.shard(id.shard).channel(id).map_or(0, |channel| channel.members.len());
        match kind {
            PendingKind::Message { target: name, .. }
            | PendingKind::Redact { target: name, .. }
            | PendingKind::Join { name, .. }
            | PendingKind::Part { name }
            | PendingKind::Topic { name }
            | PendingKind::Kick { name, .. }
            | PendingKind::Invite { name, .. }
            | PendingKind::Mode { name } => {
                let (_, name) = split_status_target(name, "~&@%+");
                self.find_channel(name).map_or(0, |channel| member_count(channel.id))
            }
            PendingKind::Nick { .. } | PendingKind::Away | PendingKind::RealName => {
                self.channels_of(user).map(member_count).sum()
            }
            _ => 0,
        }
    }
}
