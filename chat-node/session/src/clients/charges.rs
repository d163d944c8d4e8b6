//! Charges the cost of a command to the limits of the client's address.

use chat_protocol::name::split_status_target;
use chat_state::{channels::Channel, ids::UserId};

use crate::{
    clients::context::CommandContext,
    connection::{pending_commands::PendingKind, table::Connections},
    rate_limits::storage_quota::StoredItem,
    room::replicas::Replicas,
};

/// Work units charged for checking whether a user may read an archived channel.
const WORK_PER_SCANNED_ARCHIVE: usize = 192;

impl<Who> CommandContext<'_, Who> {
    /// Charges `item` to the storage quota of the client's address. If the quota is used up, returns a
    /// message for the user. Server operators are exempt.
    pub(crate) fn charge_storage_quota(&mut self, item: StoredItem<'_>) -> Result<(), String> {
        if self.connection().identity().is_some_and(|identity| self.room.is_server_operator(identity.user)) {
            return Ok(());
        }
        let host = &self.clients.connections.get(self.id).client_info.host;
        self.clients.storage_quotas.charge(host, item, &self.room.config.limits, self.room.now.monotonic_ms)
    }

    /// Charges `work` units to the rate limit of the client's address.
    pub(crate) fn charge_address(&mut self, work: usize) {
        if let Some(address) = self.connection().limited_address {
            self.clients.address_budgets.charge(address, work);
        }
    }

    /// Charges a scan of all archived channels to the rate limit of the client's address.
    pub(crate) fn charge_archive_scan(&mut self) {
        self.charge_address(self.room.replicas.archived_channel_count() * WORK_PER_SCANNED_ARCHIVE);
    }

    /// Charges the client's address for the proposal that it has just queued: for the size of the proposal, and for its
    /// recipients.
    pub(super) fn charge_last_proposal(&mut self, user: UserId, kind: &PendingKind) {
        let Some(address) = self.connection().limited_address else { return };
        let bytes = self.clients.proposals.last_request_bytes();
        let recipients = estimate_recipients(&self.room.replicas, &self.clients.connections, user, kind);
        self.clients.address_budgets.charge_proposal(address, bytes, recipients);
    }

    /// Like [`Self::charge_storage_quota`], but sends `FAIL <verb> QUOTA_EXCEEDED <subject>` and returns
    /// `false` if the quota is used up.
    pub(crate) fn check_storage_quota(&mut self, verb: &str, subject: &str, item: StoredItem<'_>) -> bool {
        let Err(text) = self.charge_storage_quota(item) else { return true };
        self.fail(verb, "QUOTA_EXCEEDED", &[subject], &text);
        false
    }
}

/// Estimates how many channel members are sent a line if the command `kind` of `user` succeeds.
fn estimate_recipients(
    replicas: &Replicas,
    connections: &Connections,
    user: UserId,
    kind: &PendingKind,
) -> usize {
    let presence_recipients = |channel| estimate_presence_recipients(connections, channel, user);
    let recipients_in_all_channels = |user| {
        let channels = replicas.channels_of(user).filter_map(|id| replicas.channel_by_id(id));
        channels.map(|channel| estimate_presence_recipients(connections, channel, user)).sum::<usize>()
    };
    match kind {
        PendingKind::Message { target: name, .. }
        | PendingKind::Redact { target: name, .. }
        | PendingKind::Topic { name }
        | PendingKind::Kick { name, .. }
        | PendingKind::Invite { name, .. }
        | PendingKind::Registration { name, .. }
        | PendingKind::Mode { name } => {
            let (_, name) = split_status_target(name, "~&@%+");
            replicas.find_channel(name).map_or(0, |channel| channel.members.len())
        }
        PendingKind::Join { name, .. } | PendingKind::Part { name } => {
            replicas.find_channel(name).map_or(0, presence_recipients)
        }
        PendingKind::Nick { .. } | PendingKind::Away => recipients_in_all_channels(user),
        // A display name changes for all users of the account.
        PendingKind::RealName => replicas
            .other_users_of_account(user)
            .into_iter()
            .chain([user])
            .map(recipients_in_all_channels)
            .sum(),
        _ => 0,
    }
}

/// Estimates how many members of `channel` are sent a presence update (such as JOIN) about `user`.
///
/// The share of clients that request the members of a large channel on demand is assumed to be the same on all workers.
fn estimate_presence_recipients(connections: &Connections, channel: &Channel, user: UserId) -> usize {
    if channel.hides_presence_of(user) {
        return 0;
    }
    let local = connections.subscriber_counts(channel.id);
    if channel.is_large() && local.all > 0 {
        channel.members.len() * local.with_live_lists / local.all
    } else {
        channel.members.len()
    }
}
