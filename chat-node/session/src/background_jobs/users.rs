//! Jobs about users who have left, and about accounts.

use std::{collections::BTreeMap, sync::Arc};

use chat_protocol::casemap;
use chat_state::{
    command::{ChannelCommand, Command, Credentials, DirectoryCommand},
    directory::{Accounts, Closing, Directory},
    ids::{ShardId, UserId},
};

use crate::{
    background_jobs::requests::{Job, JobRequests},
    worker::Worker,
};

/// The accounts to create or change, and without credentials those to delete.
pub(crate) fn account_changes(
    directory: &Directory,
    wanted: &BTreeMap<String, Credentials>,
) -> Vec<(String, Option<Credentials>)> {
    let is_wanted = |name: &str| wanted.keys().any(|wanted| casemap::same(wanted, name));
    let changed = wanted.iter().filter(|(name, credentials)| !directory.is_managed_with(name, credentials));
    let removed = directory.accounts().filter(|account| account.is_managed() && !is_wanted(&account.name));
    changed
        .map(|(name, credentials)| (name.clone(), Some(credentials.clone())))
        .chain(removed.map(|account| (account.name.to_string(), None)))
        .collect()
}

/// Closes a user: every shard that the user could reach forgets it, then its nick is released.
pub(crate) fn close(worker: &Worker, user: UserId, closing: &Closing, job_requests: &mut JobRequests<'_>) {
    let mut forgotten = Vec::new();
    for shard in &closing.user.reach {
        match worker.replicas.shard(*shard).forgotten(user) {
            Some(mark) => forgotten.push((*shard, mark.at)),
            None => {
                let (prefix, reason) = (Arc::clone(&closing.user.prefix), closing.reason.clone());
                let has_account = worker.replicas.directory().account_of_former(user).is_some();
                let command = if has_account && worker.replicas.shard(*shard).level() >= Accounts::SINCE {
                    ChannelCommand::ForgetSignedIn { user, closing: closing.at, prefix, reason }
                } else {
                    ChannelCommand::Forget { user, closing: closing.at, prefix, reason }
                };
                job_requests.once(Job::Forget(user, *shard), *shard, Command::Channel(command));
            }
        }
    }
    if forgotten.len() == closing.user.reach.len() {
        let command = Command::Directory(DirectoryCommand::ReleaseNick { user, forgotten });
        job_requests.once(Job::ReleaseNick(user), ShardId::DIRECTORY, command);
    }
}

/// Removes what the users of deleted accounts wrote.
pub(crate) fn erase_messages(worker: &Worker, job_requests: &mut JobRequests<'_>) {
    let users = worker.replicas.directory().to_erase();
    if users.is_empty() {
        return;
    }
    let mut is_done = true;
    for shard in worker.replicas.channels().iter().filter(|shard| shard.has_messages_of(users)) {
        is_done = false;
        let command = ChannelCommand::Erase { users: users.clone() };
        job_requests.once(Job::Erase(shard.shard()), shard.shard(), Command::Channel(command));
    }
    if is_done {
        let command = DirectoryCommand::Erased { users: users.clone() };
        job_requests.once(Job::Erase(ShardId::DIRECTORY), ShardId::DIRECTORY, Command::Directory(command));
    }
}
