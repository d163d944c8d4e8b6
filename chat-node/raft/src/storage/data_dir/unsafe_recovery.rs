//! Performs a requested unsafe recovery at startup: the member continues the room as a new cluster, with the
//! data that it has.
//!
//! The request is persisted before the restart. If the recovery is interrupted, the next start completes it.

use std::collections::{BTreeMap, BTreeSet};

use chat_entry::{
    entry::{Entry as ShardEntry, Proposal},
    ids::{Index, ShardId},
};
use chat_log::{
    cause::Cause,
    shared::store::{Snapshots, StoredEntry},
    snapshot::{SnapshotError, SnapshotStore},
    wal::{Batch as WalBatch, SpacePolicy},
};
use openraft::EntryPayload;

use super::{DataDir, DataDirError};
use crate::{
    storage::{
        group_log::InMemoryLog,
        record::{Record, log_id, term},
    },
    types::{Batch, Entry, LogId, Membership, Payload, PeerNode},
};

/// A function that returns the last entry to keep in each shard, so that the logs are consistent with each
/// other.
///
/// Each shard's log may have lost a different number of its newest entries, so a remaining entry may depend
/// on a lost entry of another shard. The arguments are the latest snapshots and the entries that follow them,
/// in order. The error explains why no consistent cut exists.
pub type FindConsistentCut = dyn Fn(Snapshots, &[StoredEntry]) -> Result<Vec<Index>, Cause> + Send + Sync;

impl DataDir {
    /// Performs a pending unsafe recovery (a forced restart after losing the quorum). Does nothing if none
    /// was requested.
    ///
    /// Makes this member the only voter of every Raft group, and marks all remaining entries as committed.
    /// Also starts a new log generation, so that new entries are not mistaken for lost entries with the same
    /// index.
    pub fn apply_unsafe_recovery(
        &mut self,
        me: &PeerNode,
        consistent_cut: &FindConsistentCut,
    ) -> Result<(), DataDirError> {
        let Some(successor) = self.identity.successor else { return Ok(()) };
        let member = self.identity.member.0;
        let membership = Membership::new(
            vec![BTreeSet::from([member])],
            BTreeMap::from([(member, PeerNode { leaving: false, ..me.clone() })]),
        );
        let lineage = successor.lineage();
        let new_lineage = Batch {
            time_ms: u64::from(lineage.0) * 1000,
            payload: ShardEntry::encode_proposals(&[Proposal::begin_lineage(lineage)]).into(),
        };
        let recovery_entries = [
            EntryPayload::Normal(new_lineage),
            EntryPayload::Membership(membership.expect("the one voter is a node of it")),
        ];
        let is_first_attempt =
            self.logs.iter().all(|log| count_written_recovery_entries(log, &recovery_entries) == 0);
        if is_first_attempt && let Err(reason) = self.truncate_to_consistent_cut(consistent_cut)? {
            tracing::error!(
                %reason,
                "cannot recover the room from this member, whose data is unchanged. Start the unsafe recovery on \
                 another member"
            );
            self.identity.successor = None;
            return Ok(self.identity.write(&*self.disk)?);
        }
        let mut batch = WalBatch::default();
        let mut logs = self.logs.clone();
        for (group, log) in (0..).zip(&mut logs) {
            // An interrupted attempt may already have written some of the recovery entries.
            for payload in &recovery_entries[count_written_recovery_entries(log, &recovery_entries)..] {
                let last = log.last();
                let next = log_id(last.as_ref().map_or(0, term), last.map_or(0, |last| last.index + 1));
                let entry = Entry { log_id: next, payload: payload.clone() };
                Record::Entry(entry.clone()).write(group, &mut batch);
                log.push(entry);
            }
            log.committed = log.last();
            if let Some(committed) = log.committed {
                Record::Committed(committed).write(group, &mut batch);
            }
        }
        self.write(&mut batch, SpacePolicy::Ordinary)?;
        self.logs = logs;
        self.identity.successor = None;
        self.persist_cluster_id(successor)?;
        tracing::warn!(
            %successor,
            "unsafe recovery finished: this member is the only voter, and the room continues with its data"
        );
        Ok(())
    }

    /// Truncates the shards' logs so that no remaining entry depends on an entry that another shard has lost.
    ///
    /// The outer error is a storage failure. The inner error explains why the logs cannot be made consistent.
    fn truncate_to_consistent_cut(
        &mut self,
        consistent_cut: &FindConsistentCut,
    ) -> Result<Result<(), Cause>, DataDirError> {
        let shards = self.identity.shards;
        let last_indexes = match self.find_consistent_cut(consistent_cut)? {
            Ok(last_indexes) => last_indexes,
            Err(reason) => return Ok(Err(reason)),
        };
        let mut batch = WalBatch::default();
        let mut truncations = Vec::new();
        for (group, last_index) in (0..=shards).zip(last_indexes) {
            let dropped: Vec<_> =
                self.entries_after_snapshot(group).filter(|(_, entry)| entry.index > last_index).collect();
            let Some((first_dropped, _)) = dropped.first() else { continue };
            tracing::warn!(
                shard = group,
                entries = dropped.len(),
                "dropped log entries that refer to lost entries"
            );
            let log = &self.logs[usize::from(group)];
            let retained =
                log.entries.iter().map(|entry| entry.log_id).take_while(|id| id.index < first_dropped.index);
            let last_retained = retained.last().or(log.purged);
            Record::Truncate(last_retained).write(group, &mut batch);
            truncations.push((group, last_retained));
        }
        self.write(&mut batch, SpacePolicy::Ordinary)?;
        for (group, last_retained) in truncations {
            self.logs[usize::from(group)].truncate(last_retained);
        }
        Ok(Ok(()))
    }

    /// Calls `consistent_cut` with the snapshots and entries of all shards. The outer error is a storage failure.
    pub(super) fn find_consistent_cut(
        &self,
        consistent_cut: &FindConsistentCut,
    ) -> Result<Result<Vec<Index>, Cause>, DataDirError> {
        let shards = self.identity.shards;
        let entries =
            (0..=shards).flat_map(|group| self.entries_after_snapshot(group)).map(|(_, entry)| entry);
        Ok(consistent_cut(load_snapshots(&self.store, shards)?, &entries.collect::<Vec<_>>()))
    }

    /// Returns the entries that follow the group's latest snapshot, with their Raft log IDs. Skips Raft's own
    /// entries, such as membership changes.
    fn entries_after_snapshot(&self, group: u16) -> impl Iterator<Item = (LogId, StoredEntry)> + '_ {
        let snapshot = self.snapshots[usize::from(group)].as_ref();
        let covered = snapshot.map(|(_, place)| place.last.index);
        let mut index = snapshot.map_or(Index(0), |(snapshot, _)| snapshot.meta.index);
        let after_snapshot = self.logs[usize::from(group)]
            .entries
            .iter()
            .filter(move |entry| covered.is_none_or(|covered| entry.log_id.index > covered));
        after_snapshot.filter_map(move |entry| {
            let EntryPayload::Normal(Batch { time_ms, payload }) = &entry.payload else { return None };
            index = Index(index.0 + 1);
            let stored =
                StoredEntry { shard: ShardId(group), index, time_ms: *time_ms, payload: payload.to_vec() };
            Some((entry.log_id, stored))
        })
    }
}

/// Returns how many of `recovery_entries` an earlier, interrupted recovery has already appended to `log`.
fn count_written_recovery_entries(log: &InMemoryLog, recovery_entries: &[Payload]) -> usize {
    let ends_with = |count: &usize| {
        let last = log.entries.iter().rev().take(*count).map(|entry| &entry.payload);
        log.entries.len() >= *count && last.eq(recovery_entries[..*count].iter().rev())
    };
    (1..=recovery_entries.len()).rev().find(ends_with).unwrap_or(0)
}

/// Loads the latest snapshot of each shard, including the data chunks that a node needs in order to start.
pub fn load_snapshots(store: &SnapshotStore, shards: u16) -> Result<Snapshots, SnapshotError> {
    let mut snapshots = Snapshots::default();
    for shard in (0..=shards).map(ShardId) {
        let Some(loaded) = store.load(shard)? else { continue };
        let snapshot = loaded.snapshot;
        let chunks = chat_log::snapshot::chunks_needed_at_startup(&snapshot.chunks)
            .iter()
            .map(|chunk| store.read_chunk(shard, chunk))
            .collect::<Result<_, _>>()?;
        snapshots.by_shard.insert(shard, (snapshot, chunks));
    }
    Ok(snapshots)
}
