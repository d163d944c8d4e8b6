//! Keeps the managed accounts in the log in sync with the account files that this node has read.

use chat_features::Feature;
use chat_state::{
    command::{Command, Credentials, DirectoryCommand},
    directory::Directory,
    ids::ShardId,
};

use crate::{
    background_jobs::requests::{Job, JobRequests},
    room::{RoomView, managed_entries::ManagedEntries},
};

/// Time within which every node is expected to see a changed Secret or ConfigMap: twice the kubelet's default delay.
const SECRET_PROPAGATION_MS: u64 = 180_000;

/// Maximum number of account changes that are proposed per tick. Limits the memory used by queued requests.
const MAX_CHANGES_PER_RUN: usize = 10_000;

/// An account name, and the credentials to propose for it. `None` locks the account.
type AccountChange = (String, Option<Credentials>);

#[derive(Default)]
pub(super) struct ManagedAccounts {
    /// The configured accounts. `None` while the account files are unreadable.
    entries: Option<ManagedEntries>,
    /// The settings under which `entries` is synchronised, or `None` before the first run.
    ///
    /// An account is synchronised again only if these settings change. Otherwise this node could undo the changes of
    /// a node that has read newer account files.
    sync_settings: Option<SyncSettings>,
    /// When this node first saw accounts that are locked in the log although they are still configured, in
    /// monotonic milliseconds.
    stale_locks_since_ms: Option<u64>,
}

/// The room settings that affect how configured accounts are written to the log.
#[derive(Clone, Copy, PartialEq, Eq)]
struct SyncSettings {
    max_nick_length: u16,
    has_grace_period: bool,
}

impl ManagedAccounts {
    pub(super) fn new(entries: Option<ManagedEntries>) -> Self {
        Self { entries, ..Self::default() }
    }

    /// Returns whether an account with this case-folded name is configured, or `None` if the account files
    /// are unreadable.
    pub(super) fn has_entry(&self, name: &str) -> Option<bool> {
        Some(self.entries.as_ref()?.get(name).is_some())
    }

    pub(super) fn run(&mut self, room: &RoomView, leads: bool, job_requests: &mut JobRequests<'_>) {
        let directory = room.replicas.directory();
        let Some(entries) = &self.entries else { return };
        let settings = SyncSettings {
            max_nick_length: directory.settings().limits.nick_length,
            has_grace_period: directory.level().supports(Feature::GracePeriod),
        };
        if self.sync_settings.replace(settings).is_some_and(|previous| previous != settings) {
            entries.restart_sync();
        }
        entries.retry_blocked(directory);
        let changes = if entries.all_synced().is_reached(directory) {
            self.accounts_to_unlock(directory, leads, job_requests.now.monotonic_ms)
        } else {
            advance_sync(entries, room)
        };
        for (account, credentials) in changes {
            let job = Job::ManageAccount(account.clone());
            let command = DirectoryCommand::ManageAccount { account, credentials };
            job_requests.request_once(job, ShardId::DIRECTORY, Command::Directory(command));
        }
    }

    /// Returns the accounts that are locked in the log although this node's configuration still lists them.
    ///
    /// Such a lock remains if another node locked the account and stopped before it could unlock it. The
    /// result is empty unless this node is the leader and such locks have persisted for
    /// [`SECRET_PROPAGATION_MS`].
    fn accounts_to_unlock(
        &mut self,
        directory: &Directory,
        is_leader: bool,
        now_ms: u64,
    ) -> Vec<AccountChange> {
        let locked = directory
            .pending_account_deletions()
            .filter(|(_, aside)| is_leader && aside.account.is_managed());
        let entries = locked.filter_map(|(name, _)| self.entries.as_ref()?.get(name));
        let entries = entries.filter(|entry| !entry.is_blocked(directory));
        let usable: Vec<_> =
            entries.filter_map(|entry| Some((entry.name.to_string(), Some(entry.credentials()?)))).collect();
        let since_ms = self.stale_locks_since_ms.unwrap_or(now_ms);
        self.stale_locks_since_ms = (!usable.is_empty()).then_some(since_ms);
        if now_ms.saturating_sub(since_ms) >= SECRET_PROPAGATION_MS { usable } else { Vec::new() }
    }
}

/// Marks the entries that the log reflects, and returns up to [`MAX_CHANGES_PER_RUN`] accounts that must still be
/// locked, created or updated. Locks come first, because they revoke access.
///
/// A full room gets no new accounts, except those of server operators.
fn advance_sync(entries: &ManagedEntries, room: &RoomView) -> Vec<AccountChange> {
    let (directory, is_full) = (room.replicas.directory(), room.room_full_reason().is_some());
    let must_wait_for_memory =
        |name: &str| is_full && directory.account(name).is_none() && !room.is_listed_as_server_operator(name);
    let mut changes = Vec::new();
    if !entries.removed_accounts_locked().is_reached(directory) {
        changes = required_locks(entries, directory);
        if changes.is_empty() {
            entries.removed_accounts_locked().set(directory);
        }
    }
    let mut has_waiting_entries = false;
    for entry in entries.usable().filter(|entry| !entry.synced.is_reached(directory)) {
        if changes.len() >= MAX_CHANGES_PER_RUN {
            break;
        }
        let is_blocked = entry.is_blocked(directory);
        if is_blocked {
            entries.mark_blocked(entry);
        }
        if is_blocked || !can_change(&entry.name, directory) {
            entry.synced.set(directory);
            continue;
        }
        match entry.credentials() {
            None => has_waiting_entries = true,
            Some(credentials) if directory.is_managed_with_credentials(&entry.name, &credentials) => {
                entry.synced.set(directory);
            }
            Some(_) if must_wait_for_memory(&entry.name) => has_waiting_entries = true,
            Some(credentials) => changes.push((entry.name.to_string(), Some(credentials))),
        }
    }
    if changes.is_empty() && !has_waiting_entries {
        entries.all_synced().set(directory);
    }
    changes
}

/// Returns the changes that lock managed accounts which are not in `entries`, at most [`MAX_CHANGES_PER_RUN`].
fn required_locks(entries: &ManagedEntries, directory: &Directory) -> Vec<AccountChange> {
    let has_grace = directory.level().supports(Feature::GracePeriod);
    let is_locked = |name: &str| {
        if has_grace { directory.is_managed_account_removed(name) } else { directory.is_locked(name) }
    };
    // Without a grace period, `None` would delete the account, so lock it with empty credentials instead.
    let lock = (!has_grace).then(Credentials::default);
    directory
        .accounts()
        .filter(|account| account.is_managed() && entries.get(&account.name).is_none())
        .filter(|account| !is_locked(&account.name) && can_change(&account.name, directory))
        .map(|account| (account.name.to_string(), lock.clone()))
        .take(MAX_CHANGES_PER_RUN)
        .collect()
}

/// Returns whether the log accepts a change to an account with this name.
fn can_change(name: &str, directory: &Directory) -> bool {
    name.len() <= usize::from(directory.settings().limits.nick_length)
        || (directory.level().supports(Feature::GracePeriod) && directory.is_or_was_managed(name))
}
