//! Startup after an unsafe recovery was requested: the member continues the room as a new cluster
//! with the data that it holds. The request is persisted before; a start that is interrupted is
//! completed by the next one.

use std::collections::{BTreeMap, BTreeSet};

use chat_entry::{
    entry::{Entry as ShardEntry, Proposal},
    ids::{Index, ShardId},
};
use chat_log::{
    shared::store::{Snapshots, StoredEntry},
    snapshot::{SnapshotError, SnapshotStore},
    wal::{Batch as WalBatch, Space},
};
use openraft::EntryPayload;

use super::{DataDir, DataDirError};
use crate::{
    group_log::InMemoryLog,
    record::{Record, log_id, term},
    types::{Batch, Entry, LogId, Membership, Payload, PeerNode},
};

/// Finds a consistent cut: given the newest snapshots of the shards and the entries behind them in
/// order, returns the last entry to keep of each shard. The shards' logs lost their ends
/// independently, so their remaining entries may refer to lost ones. Returns the reason if there is
/// no such cut.
pub type ConsistentCut = dyn Fn(Snapshots, &[StoredEntry]) -> Result<Vec<Index>, String> + Send + Sync;

impl DataDir {
    /// Carries out the persisted unsafe recovery, if there is one: makes this member the only voter
    /// of every group, and commits all entries of its logs, whether they were committed or not. A
    /// new lineage separates the lost entries from those that take their places.
    pub fn apply_unsafe_recovery(
        &mut self,
        me: &PeerNode,
        consistent_cut: &ConsistentCut,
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
            payload: ShardEntry::encode_proposals(&[Proposal::begins_lineage(lineage)]).into(),
        };
        let recovery_entries = [
            EntryPayload::Normal(new_lineage),
            EntryPayload::Membership(membership.expect("the one voter is a node of it")),
        ];
        if self.logs.iter().all(|log| count_written(log, &recovery_entries) == 0)
            && let Err(reason) = self.truncate_to_consistent_cut(consistent_cut)?
        {
            tracing::error!(
                reason,
                "this member cannot recover the room and stays as it was. Start the unsafe recovery on another \
                 member"
            );
            self.identity.successor = None;
            return Ok(self.identity.write(&*self.disk)?);
        }
        let mut batch = WalBatch::default();
        let mut logs = self.logs.clone();
        for (group, log) in (0..).zip(&mut logs) {
            // An earlier attempt may have written some of them already.
            for payload in &recovery_entries[count_written(log, &recovery_entries)..] {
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
        self.write(&mut batch, Space::Ordinary)?;
        self.logs = logs;
        self.identity.successor = None;
        self.persist_cluster_id(successor)?;
        tracing::warn!(
            %successor,
            "unsafe recovery finished: this member is the only voter, and the room continues with its data"
        );
        Ok(())
    }

    /// Drops entries that are not part of the consistent cut. The inner error is the reason why
    /// there is no such cut.
    fn truncate_to_consistent_cut(
        &mut self,
        consistent_cut: &ConsistentCut,
    ) -> Result<Result<(), String>, DataDirError> {
        let shards = self.identity.shards;
        let entries = (0..=shards).flat_map(|group| self.uncovered_entries(group)).map(|(_, entry)| entry);
        let snapshots = load_snapshots(&self.store, shards)?;
        let ends = match consistent_cut(snapshots, &entries.collect::<Vec<_>>()) {
            Ok(ends) => ends,
            Err(reason) => return Ok(Err(reason)),
        };
        let mut batch = WalBatch::default();
        let mut kept = Vec::new();
        for (group, end) in (0..=shards).zip(ends) {
            let dropped: Vec<_> =
                self.uncovered_entries(group).filter(|(_, entry)| entry.index > end).collect();
            let Some((first, _)) = dropped.first() else { continue };
            tracing::warn!(shard = group, entries = dropped.len(), "dropped entries that refer to lost ones");
            let log = &self.logs[usize::from(group)];
            let before = log.entries.iter().map(|entry| entry.log_id).take_while(|id| id.index < first.index);
            let last = before.last().or(log.purged);
            Record::Truncate(last).write(group, &mut batch);
            kept.push((group, last));
        }
        self.write(&mut batch, Space::Ordinary)?;
        for (group, last) in kept {
            self.logs[usize::from(group)].truncate(last);
        }
        Ok(Ok(()))
    }

    /// Entries of a shard that no snapshot covers, with their log ids.
    fn uncovered_entries(&self, group: u16) -> impl Iterator<Item = (LogId, StoredEntry)> + '_ {
        let snapshot = self.snapshots[usize::from(group)].as_ref();
        let covered = snapshot.map(|(_, place)| place.last.index);
        let mut index = snapshot.map_or(Index(0), |(snapshot, _)| snapshot.meta.index);
        let behind = self.logs[usize::from(group)]
            .entries
            .iter()
            .filter(move |entry| covered.is_none_or(|covered| entry.log_id.index > covered));
        behind.filter_map(move |entry| {
            let EntryPayload::Normal(Batch { time_ms, payload }) = &entry.payload else { return None };
            index = Index(index.0 + 1);
            let stored =
                StoredEntry { shard: ShardId(group), index, time_ms: *time_ms, payload: payload.to_vec() };
            Some((entry.log_id, stored))
        })
    }
}

/// How many of the recovery entries are at the end of the log already.
fn count_written(log: &InMemoryLog, recovery_entries: &[Payload]) -> usize {
    let ends_with = |count: &usize| {
        let last = log.entries.iter().rev().take(*count).map(|entry| &entry.payload);
        log.entries.len() >= *count && last.eq(recovery_entries[..*count].iter().rev())
    };
    (1..=recovery_entries.len()).rev().find(ends_with).unwrap_or(0)
}

/// Loads the newest snapshot of each shard, with the chunks that a start needs.
pub fn load_snapshots(store: &SnapshotStore, shards: u16) -> Result<Snapshots, SnapshotError> {
    let mut snapshots = Snapshots::default();
    for shard in (0..=shards).map(ShardId) {
        let Some(loaded) = store.load(shard)? else { continue };
        let snapshot = loaded.snapshot;
        let chunks = chat_log::snapshot::chunks_for_start(&snapshot.chunks)
            .iter()
            .map(|chunk| store.read_chunk(shard, chunk))
            .collect::<Result<_, _>>()?;
        snapshots.of.insert(shard, (snapshot, chunks));
    }
    Ok(snapshots)
}
