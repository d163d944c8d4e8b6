//! Checks of what the disks would hold if the power of all hosts failed now: a node can start from each, it has its
//! member's last vote, and a majority has each committed entry.
//!
//! Each check recovers a copy of a disk with the real code, so only some of the entries are checked.

use std::collections::{BTreeMap, BTreeSet};

use chat_log::{identity::Identity, wal::WalOptions};
use chat_raft::{
    data_dir::{DataDir, unsafe_recovery::load_snapshots},
    node::Node,
    types::{LogId, Membership, Vote},
};
use chat_state::ids::{MemberId, ShardId};
use openraft::async_runtime::WatchReceiver;

use super::{SimHost, majority::is_majority};
use crate::violation::{Checker, Violation, ensure};

#[derive(Default)]
pub(super) struct DiskChecker {
    /// For each member and shard, the last vote that Raft took to be on the disk.
    votes: BTreeMap<(MemberId, ShardId), Vote>,
    /// Members whose disks were lost, corrupted or put back. They count as having every entry.
    pub(super) excused: BTreeSet<u64>,
}

impl DiskChecker {
    pub(super) fn excuse(&mut self, member: MemberId) {
        self.excused.insert(member.0);
    }

    /// Records the votes of a node after its turn. None may be earlier than one before, also of an earlier process.
    pub(super) fn check_votes(&mut self, slot: usize, node: &Node) -> Result<(), Violation> {
        for (shard, group) in node.shards().zip(&node.groups) {
            let vote = group.raft.metrics().borrow_watched().vote;
            // A group that has just started reports no vote.
            if vote.leader_id.term > 0
                && !self.excused.contains(&node.me.0)
                && let Some(before) = self.votes.insert((node.me, shard), vote)
            {
                let holds = includes(vote, before);
                ensure!(
                    holds,
                    Raft,
                    "the vote of node {slot} in shard {shard} went back from {before} to {vote}"
                );
            }
        }
        Ok(())
    }

    /// Checks the last entry of a shard that a node has applied.
    pub(super) fn check_committed(
        &self,
        node: &Node,
        shard: ShardId,
        hosts: &[SimHost],
    ) -> Result<(), Violation> {
        let group = &node.groups[usize::from(shard.0)];
        let Some((_, applied)) = group.state_machine.last_included() else { return Ok(()) };
        // The leader may have counted by a membership that is not committed yet.
        let memberships: [&Membership; 2] = [applied.membership.membership(), &group.membership()];
        let mut holders = self.excused.clone();
        for (slot, host) in hosts.iter().enumerate() {
            let holder = self.check_disk(slot, host)?.filter(|found| has_entry(found, shard, applied.last));
            holders.extend(holder.map(|found| found.identity.member.0));
            if memberships.iter().any(|membership| is_majority(&holders, membership)) {
                return Ok(());
            }
        }
        let what = format!(
            "entry {} of shard {shard} is committed, but only on the disks of {holders:?} of {:?}",
            applied.last,
            memberships[0].get_joint_config()
        );
        Err(Violation::new(Checker::Raft, what))
    }

    /// Returns what a node would recover from the disk; `None` if that holds no member, or an excused one.
    pub(super) fn check_disk(&self, slot: usize, host: &SimHost) -> Result<Option<DataDir>, Violation> {
        let disk = host.faulty_disk.flushed_copy().disk();
        let identity = Identity::read(&*disk).ok().flatten();
        let Some(identity) = identity.filter(|identity| !self.excused.contains(&identity.member.0)) else {
            return Ok(None);
        };
        let unusable = |error: &dyn std::error::Error| {
            Violation::new(
                Checker::Recovery,
                format!("a power failure would damage the data of node {slot}: {error}"),
            )
        };
        let options = WalOptions { segment_bytes: 32 << 10, ..WalOptions::new(0) };
        let found = DataDir::open(disk, &identity, &options).map_err(|error| unusable(&error))?;
        if let Some(error) = found.skipped_snapshots.first() {
            return Err(unusable(error));
        }
        load_snapshots(&found.store, identity.shards).map_err(|error| unusable(&error))?;
        // Opening has completed the removal of a former member's data.
        if found.report.end.is_none() {
            return Ok(None);
        }
        for (shard, log) in (0..).map(ShardId).zip(&found.logs) {
            let Some(given) = self.votes.get(&(identity.member, shard)) else { continue };
            ensure!(
                log.vote.is_some_and(|vote| includes(vote, *given)),
                Raft,
                "node {slot} has voted {given} in shard {shard}, but its disk has {:?}",
                log.vote
            );
        }
        Ok(Some(found))
    }
}

/// Whether a member with this vote keeps the promise of an earlier one.
fn includes(vote: Vote, earlier: Vote) -> bool {
    // A member follows the leader of a term, whomever it voted for.
    vote >= earlier || vote.leader_id == earlier.leader_id
}

fn has_entry(found: &DataDir, shard: ShardId, entry: LogId) -> bool {
    let log = &found.logs[usize::from(shard.0)];
    log.contains(entry) || log.purged >= Some(entry)
}
