//! A new lineage at each start of a member that votes alone.
//!
//! Nobody can tell such a member that its disk was restored from a backup. It would number new
//! events like the lost ones, and clients that had seen those would be told that they missed
//! nothing.

use chat_entry::{
    entry::{Entry as ShardEntry, MAX_LINEAGE_BYTES, Proposal, lineage_begun},
    ids::{Index, Lineage},
};
use chat_log::wal::{Batch as WalBatch, Space};
use openraft::EntryPayload;

use super::{DataDir, DataDirError};
use crate::{
    record::{Record, log_id, term},
    types::{Batch, Entry, Vote},
};

impl DataDir {
    /// Begins a new lineage of every shard in which this member is the only voter.
    ///
    /// Writes what the member would write if it was elected and ended after its first entry. Nobody
    /// else can be elected: every membership that may follow needs this member's vote first. After
    /// an error, the data directory has to be opened again.
    pub fn begin_lineages(&mut self, now_ms: u64) -> Result<(), DataDirError> {
        let member = self.identity.member.0;
        let mut batch = WalBatch::default();
        for group in 0..=self.identity.shards {
            let newest = self.memberships(group).next();
            if !newest.is_some_and(|membership| membership.voter_ids().eq([member])) {
                continue;
            }
            let proposal = Proposal::begins_lineage(self.last_lineage(group).next(now_ms));
            let payload = ShardEntry::encode_proposals(&[proposal]).into();
            let log = &mut self.logs[usize::from(group)];
            let last = log.last();
            let voted = log.vote.map_or(0, |vote| vote.leader_id.term);
            // Learners may hold entries of the last term that this disk does not have.
            let next_term = voted.max(last.as_ref().map_or(0, term)) + 1;
            let vote = Vote::new_committed(next_term, member);
            let log_id = log_id(next_term, last.map_or(0, |last| last.index + 1));
            let entry = Entry { log_id, payload: EntryPayload::Normal(Batch { time_ms: now_ms, payload }) };
            Record::Vote(vote).write(group, &mut batch);
            Record::Entry(entry.clone()).write(group, &mut batch);
            log.vote = Some(vote);
            log.push(entry);
        }
        // The node must start on a full disk too, where it waits for space.
        self.write(&mut batch, Space::Reserved)
    }

    fn last_lineage(&self, group: u16) -> Lineage {
        let begun = |entry: &Entry| match &entry.payload {
            EntryPayload::Normal(batch) if batch.payload.len() <= MAX_LINEAGE_BYTES => {
                let decoded = ShardEntry::decode_proposals(Index(0), 0, &batch.payload).ok()?;
                lineage_begun(&decoded.proposals)
            }
            _ => None,
        };
        let snapshot = self.snapshots[usize::from(group)].as_ref();
        let stored = snapshot.map_or(self.identity.lineage, |(snapshot, _)| snapshot.meta.lineage);
        self.logs[usize::from(group)].entries.iter().filter_map(begun).fold(stored, Lineage::max)
    }
}
