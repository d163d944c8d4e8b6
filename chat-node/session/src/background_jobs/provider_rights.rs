//! Keeps operator rights that come from the identity provider in sync with the sign-in rules.

use std::sync::Arc;

use chat_state::{
    channels::ChannelShard,
    command::{ChannelCommand, Command, DirectoryCommand, MemberPrefix, ProviderCommand},
    ids::ShardId,
};

use crate::{
    background_jobs::requests::{Job, JobRequests},
    worker::Worker,
};

pub(crate) fn follow_provider_rights(worker: &Worker, job_requests: &mut JobRequests<'_>) {
    let directory = worker.replicas.directory();
    for &user in directory.provider_operators().keys().filter(|user| worker.is_lapsed_operator(**user)) {
        let command = DirectoryCommand::Provider(ProviderCommand::EndServerOperator { user });
        job_requests.once(Job::EndServerOperator(user), ShardId::DIRECTORY, Command::Directory(command));
    }
    // Rooms without an identity provider skip the scan of all channel members.
    if worker.config.identity_provider.is_none() {
        return;
    }
    for channel in worker.replicas.channels().iter().flat_map(ChannelShard::channels) {
        for (&user, member) in channel.members.iter().filter(|(_, member)| member.has_lent_rank()) {
            let Some(found) = directory.user(user) else { continue };
            let account = directory.account_of(user);
            let set = account.is_some_and(|account| worker.is_declared_operator(account, &channel.name));
            if set != member.has(MemberPrefix::Operator) {
                let (nick, by) = (found.nick.clone(), Arc::from(&*worker.config.server_name));
                let command = ChannelCommand::LendRank { channel: channel.id, user, nick, set, by };
                job_requests.once(
                    Job::LendRank(channel.id, user),
                    channel.id.shard,
                    Command::Channel(command),
                );
            }
        }
    }
}
