//! Keeps the managed accounts in the log in sync with the account files that this node has read.

use std::sync::Arc;

use chat_protocol::{Folded, casemap};
use chat_state::{
    command::{Command, Credentials, DirectoryCommand},
    deletions,
    directory::Directory,
    ids::ShardId,
};

use crate::background_jobs::requests::{Job, JobRequests};

/// Time within which every node is expected to see a changed Secret: twice the kubelet's default delay.
const SECRET_PROPAGATION_MS: u64 = 180_000;

/// Maximum number of account changes that are proposed per tick. Limits the memory used by queued requests.
const MAX_CHANGES_PER_RUN: usize = 10_000;

/// An account that administrators have configured.
pub struct ManagedEntry {
    pub name: Box<str>,
    /// `None` if the account's file could not be read. Such an account is left unchanged.
    pub credentials: Option<Credentials>,
}

/// The accounts that administrators have configured, sorted by case-folded name. Clones share the list.
#[derive(Clone, Default)]
pub struct ManagedEntries(Arc<Vec<ManagedEntry>>);

impl ManagedEntries {
    pub fn new(mut entries: Vec<ManagedEntry>) -> Self {
        entries.sort_by_cached_key(|entry| Folded::new(&entry.name));
        entries.shrink_to_fit();
        Self(Arc::new(entries))
    }

    /// Returns the entry of an account. `folded_name` must already be case-folded.
    pub fn get(&self, folded_name: &str) -> Option<&ManagedEntry> {
        let index = self.0.binary_search_by(|entry| (*casemap::fold(&entry.name)).cmp(folded_name));
        index.ok().map(|index| &self.0[index])
    }

    /// Returns the name and credentials of each account whose file could be read.
    pub fn usable(&self) -> impl Iterator<Item = (&str, &Credentials)> {
        self.0.iter().filter_map(|entry| Some((&*entry.name, entry.credentials.as_ref()?)))
    }
}

#[derive(Default)]
pub(super) struct ManagedAccounts {
    /// The configured accounts. `None` while the account files are unreadable.
    entries: Option<ManagedEntries>,
    /// The settings in effect when the log was last brought in sync with `entries`, or `None` if it has not
    /// been synced yet.
    ///
    /// The sync is repeated only if these settings change. Otherwise it could undo the changes of a node that
    /// has read newer account files.
    synced_with: Option<SyncSettings>,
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

    pub(super) fn run(&mut self, directory: &Directory, leads: bool, job_requests: &mut JobRequests<'_>) {
        let rules = SyncSettings {
            max_nick_length: directory.settings().limits.nick_length,
            has_grace_period: directory.level() >= deletions::SINCE,
        };
        let changes = if self.synced_with == Some(rules) {
            self.accounts_to_unlock(directory, leads, job_requests.now.monotonic_ms)
        } else {
            let changes = self.required_changes(directory);
            self.synced_with = changes.is_empty().then_some(rules);
            changes
        };
        for (account, credentials) in changes {
            let job = Job::ManageAccount(account.clone());
            let command = DirectoryCommand::ManageAccount { account, credentials };
            job_requests.request_once(job, ShardId::DIRECTORY, Command::Directory(command));
        }
    }

    /// Returns up to [`MAX_CHANGES_PER_RUN`] accounts that must be locked, created or updated for the log to
    /// match the configuration. Locks come first, because they revoke access.
    fn required_changes(&self, directory: &Directory) -> Vec<(String, Option<Credentials>)> {
        let Some(entries) = &self.entries else { return Vec::new() };
        let has_grace = directory.level() >= deletions::SINCE;
        // The log would reject a change to an account with any other name.
        let is_valid = |name: &str| {
            name.len() <= usize::from(directory.settings().limits.nick_length)
                || (has_grace && directory.is_or_was_managed(name))
        };
        let changed = entries
            .usable()
            .filter(|(name, credentials)| !directory.is_managed_with_credentials(name, credentials));
        let missing = directory
            .accounts()
            .filter(|account| account.is_managed() && entries.get(&casemap::fold(&account.name)).is_none());
        // Without a grace period, `None` would delete the account, so lock it with empty credentials instead.
        let lock = (!has_grace).then(Credentials::default);
        let unlocked = missing.filter(|account| {
            if has_grace {
                !directory.is_managed_account_removed(&account.name)
            } else {
                !directory.is_locked(&account.name)
            }
        });
        unlocked
            .map(|account| (account.name.to_string(), lock.clone()))
            .chain(changed.map(|(name, credentials)| (name.to_owned(), Some(credentials.clone()))))
            .filter(|(name, _)| is_valid(name))
            .take(MAX_CHANGES_PER_RUN)
            .collect()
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
    ) -> Vec<(String, Option<Credentials>)> {
        let locked = directory
            .pending_account_deletions()
            .filter(|(_, aside)| is_leader && aside.account.is_managed());
        let entries = locked.filter_map(|(name, _)| self.entries.as_ref()?.get(name));
        let usable: Vec<_> = entries
            .filter(|entry| entry.credentials.is_some())
            .map(|entry| (entry.name.to_string(), entry.credentials.clone()))
            .collect();
        let since_ms = self.stale_locks_since_ms.unwrap_or(now_ms);
        self.stale_locks_since_ms = (!usable.is_empty()).then_some(since_ms);
        if now_ms.saturating_sub(since_ms) >= SECRET_PROPAGATION_MS { usable } else { Vec::new() }
    }
}
