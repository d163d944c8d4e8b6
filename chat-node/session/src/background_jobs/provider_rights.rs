//! Keeps operator rights that come from the identity provider in sync with the sign-in rules.

use std::sync::Arc;

use chat_state::{
    channels::{ChannelShard, action::ServerAction},
    command::MemberRank,
};

use crate::{
    background_jobs::requests::{Job, JobRequests},
    room::RoomView,
};

pub(super) fn sync_provider_rights(room: &RoomView, job_requests: &mut JobRequests<'_>) {
    let directory = room.replicas.directory();
    // Rooms without an identity provider skip the scan of all channels.
    if room.config.identity_provider.is_none() {
        return;
    }
    for channel in room.replicas.channels().iter().flat_map(ChannelShard::channels) {
        for (user, member) in channel.members.with_provider_rank() {
            let Some(found) = directory.user(user) else { continue };
            let account = directory.account_of(user);
            let set =
                account.is_some_and(|account| room.is_configured_channel_operator(account, &channel.name));
            if set != member.has(MemberRank::Operator) {
                let by = &Arc::from(&*room.config.server_name);
                let action =
                    ServerAction::SetProviderRank { channel: channel.id, user, nick: &found.nick, set, by };
                job_requests.request_action(
                    Job::LendRank(channel.id, user),
                    room.replicas.shard(channel.id.shard),
                    action,
                );
            }
        }
    }
}
