//! Tracks the peers whose logs conflict with this member's logs, and whether this member has diverged.

use std::{
    collections::{BTreeMap, BTreeSet},
    io, mem,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use chat_entry::ids::MemberId;
use chat_log::{disk::Disk, identity::ClusterId};
use tokio::sync::Notify;

use super::LogConflict;
use crate::network::messages::LogSummary;

pub(crate) struct DivergenceTracker {
    disk: Arc<dyn Disk>,
    /// Name of the empty file that records the divergence. The name contains the cluster ID and the member ID, so
    /// the file has no effect after an unsafe recovery, or on a new member.
    marker_file: String,
    has_diverged: AtomicBool,
    state: Mutex<State>,
    scheduled_notify: Notify,
}

#[derive(Default)]
struct State {
    /// The peers with which logs must be compared.
    scheduled: BTreeSet<u64>,
    /// For each conflicting peer, the conflicting shards, each with its voters according to that peer.
    conflicts: BTreeMap<u64, BTreeMap<u16, BTreeSet<u64>>>,
}

impl DivergenceTracker {
    pub(crate) fn load(disk: Arc<dyn Disk>, cluster: ClusterId, member: MemberId) -> io::Result<Self> {
        let marker_file = format!("diverged-{cluster}-{:016x}", member.0);
        let has_diverged = AtomicBool::new(disk.list()?.iter().any(|file| file.name == marker_file));
        Ok(Self { disk, marker_file, has_diverged, state: Mutex::default(), scheduled_notify: Notify::new() })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn has_diverged(&self) -> bool {
        self.has_diverged.load(Ordering::Relaxed)
    }

    /// Excludes this member from the cluster, also after a restart.
    pub(super) fn mark_diverged(&self) {
        if self.has_diverged.swap(true, Ordering::Relaxed) {
            return;
        }
        if let Err(error) = self.disk.create(&self.marker_file).and_then(|_| self.disk.sync_dir()) {
            tracing::warn!(%error, "cannot create {}: the next start compares the logs again", self.marker_file);
        }
    }

    /// Returns whether this member must not replicate with `peer`, because their logs conflict.
    pub(crate) fn is_in_conflict_with(&self, peer: MemberId) -> bool {
        self.has_diverged() || self.state().conflicts.contains_key(&peer.0)
    }

    pub(crate) fn has_conflicts(&self) -> bool {
        !self.state().conflicts.is_empty()
    }

    pub(super) fn schedule(&self, peers: impl IntoIterator<Item = u64>) {
        self.state().scheduled.extend(peers);
        self.scheduled_notify.notify_one();
    }

    pub(super) async fn wait_until_scheduled(&self) {
        while self.state().scheduled.is_empty() {
            self.scheduled_notify.notified().await;
        }
    }

    /// Returns the peers with which to compare logs now. While there is a conflict, these include all `members`.
    pub(super) fn take_scheduled(&self, members: &BTreeSet<u64>) -> BTreeSet<u64> {
        let mut state = self.state();
        let scheduled = mem::take(&mut state.scheduled);
        if state.conflicts.is_empty() { scheduled } else { &scheduled | members }
    }

    pub(super) fn report_rejection(&self, leader: MemberId) {
        if !self.state().scheduled.contains(&leader.0) {
            tracing::warn!(%leader, "rejected a leader that lacks entries that this member has committed");
            self.schedule([leader.0]);
        }
    }

    /// Records the result of a comparison. After a conflict, schedules comparisons with the peer and its voters.
    pub(super) fn record_comparison(
        &self,
        peer: u64,
        logs: &[LogSummary],
        conflicting_shards: &BTreeSet<u16>,
    ) {
        if conflicting_shards.is_empty() {
            return self.forget(peer);
        }
        let with_voters = |shard: &u16| Some((*shard, logs.get(usize::from(*shard))?.voters.clone()));
        let shards: BTreeMap<_, _> = conflicting_shards.iter().filter_map(with_voters).collect();
        self.schedule(shards.values().flatten().copied().chain([peer]));
        if self.state().conflicts.insert(peer, shards).is_none() {
            tracing::error!(member = %MemberId(peer), shards = ?conflicting_shards, "{LogConflict}");
        }
    }

    pub(super) fn forget(&self, peer: u64) {
        self.state().conflicts.remove(&peer);
    }

    /// Returns whether the peers that conflict with this member in `shard` are a majority of its voters.
    ///
    /// The two sides may disagree about the voters. The peers' view counts only if they outnumber this member and its
    /// `agreeing_peers`. Otherwise, one old disk from the time when the room had a single node would stop all members.
    pub(super) fn is_outvoted(&self, shard: u16, own_voters: &BTreeSet<u64>, agreeing_peers: usize) -> bool {
        let state = self.state();
        let opponents: BTreeMap<_, _> =
            state.conflicts.iter().filter_map(|(peer, shards)| Some((*peer, shards.get(&shard)?))).collect();
        let are_majority_of = |voters: &BTreeSet<u64>| {
            2 * voters.iter().filter(|voter| opponents.contains_key(voter)).count() > voters.len()
        };
        let is_outnumbered = opponents.len() > agreeing_peers + 1;
        are_majority_of(own_voters) || (is_outnumbered && opponents.values().copied().any(are_majority_of))
    }
}
