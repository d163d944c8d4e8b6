//! Starts a new lineage whenever a member starts as the only voter of a shard.
//!
//! A lineage identifies the history of a log, and changes when entries may have been lost. No other voter can
//! tell a sole voter that its disk was restored from a backup. Without a new lineage, the member would reuse
//! the positions of lost events, and clients that had seen those events would be told that they missed
//! nothing.

use chat_entry::{
    entry::{Entry as ShardEntry, Proposal},
    ids::Lineage,
};
use chat_log::wal::{Batch as WalBatch, SpacePolicy};
use openraft::EntryPayload;

use super::{DataDir, DataDirError};
use crate::{
    storage::record::{Record, log_id, started_lineage, term},
    types::{Batch, Entry, Vote},
};

impl DataDir {
    /// Starts a new lineage (log generation) in every shard in which this member is the only voter.
    ///
    /// Writes the vote and the first entry directly, as if the member had won an election. This is safe
    /// because no other member can become the leader without this member's vote, even after a membership
    /// change.
    ///
    /// After an error, the data directory must be reopened.
    pub fn start_new_lineages(&mut self, now_ms: u64) -> Result<(), DataDirError> {
        let member = self.identity.member.0;
        let mut batch = WalBatch::default();
        for group in 0..=self.identity.shards {
            if !self.is_sole_voter(group) {
                continue;
            }
            let proposal = Proposal::begin_lineage(self.last_lineage(group).next(now_ms));
            let payload = ShardEntry::encode_proposals(&[proposal]).into();
            let log = &mut self.logs[usize::from(group)];
            let last = log.last();
            let voted_term = log.vote.map_or(0, |vote| vote.leader_id.term);
            // Learners may hold entries of the last term that this disk does not have.
            let next_term = voted_term.max(last.as_ref().map_or(0, term)) + 1;
            let vote = Vote::new_committed(next_term, member);
            let log_id = log_id(next_term, last.map_or(0, |last| last.index + 1));
            let entry = Entry { log_id, payload: EntryPayload::Normal(Batch { time_ms: now_ms, payload }) };
            Record::Vote(vote).write(group, &mut batch);
            Record::Entry(entry.clone()).write(group, &mut batch);
            log.vote = Some(vote);
            log.push(entry);
        }
        // Use the reserved space: the node must start even on a full disk, and then waits for free space.
        self.write(&mut batch, SpacePolicy::AllowReserved)
    }

    fn last_lineage(&self, group: u16) -> Lineage {
        let lineage_of = |entry: &Entry| match &entry.payload {
            EntryPayload::Normal(batch) => started_lineage(&batch.payload),
            _ => None,
        };
        let snapshot = self.snapshots[usize::from(group)].as_ref();
        let stored = snapshot.map_or(self.identity.lineage, |(snapshot, _)| snapshot.meta.lineage);
        self.logs[usize::from(group)].entries.iter().filter_map(lineage_of).fold(stored, Lineage::max)
    }
}
