//! Checks of Raft: all nodes commit the same entries, and a leader has everything that is
//! committed.

use std::{collections::BTreeMap, sync::Arc};

use chat_raft::{group::Group, node::Node, state_machine::Compacted};
use chat_state::{
    entry::Entry,
    ids::{Index, ShardId},
};
use openraft::{ServerState, async_runtime::WatchReceiver};

use crate::{
    env::Env,
    plan::Plan,
    reference::ReferenceReplica,
    violation::{Violation, ensure},
};

pub(crate) struct RaftChecker {
    /// For each node and shard, the last entry that was checked. The directory comes first.
    seen: Vec<Vec<Index>>,
    /// The node that led a shard in a term.
    leaders: BTreeMap<(ShardId, u64), usize>,
    /// For each shard, Raft's index and term of the last entry that was seen applied.
    committed: Vec<(u64, u64)>,
}

impl RaftChecker {
    pub(crate) fn new(plan: &Plan) -> Self {
        let shards = usize::from(plan.shards) + 1;
        Self {
            seen: vec![vec![Index(0); shards]; plan.nodes],
            leaders: BTreeMap::new(),
            committed: vec![(0, 0); shards],
        }
    }

    /// Forgets what a node has applied: it starts again from its disk.
    pub(crate) fn forget(&mut self, slot: usize) {
        self.seen[slot].fill(Index(0));
    }

    pub(crate) fn has_all(&self, slot: usize, reference: &ReferenceReplica) -> bool {
        self.seen[slot].iter().zip(reference.shards()).all(|(seen, shard)| *seen == reference.last(shard))
    }

    /// Checks what a node has done in its turn. Returns the shards of which it was the first to apply an entry.
    pub(crate) fn check_node(
        &mut self,
        slot: usize,
        node: &Node,
        env: &mut Env,
        reference: &mut ReferenceReplica,
    ) -> Result<Vec<ShardId>, Violation> {
        let mut committed = Vec::new();
        for (shard, group) in node.shards().zip(&node.groups) {
            let before = reference.last(shard);
            self.check_entries(slot, shard, group, env, reference)?;
            self.check_leader(slot, shard, group, env)?;
            if reference.last(shard) > before {
                committed.push(shard);
            }
        }
        Ok(committed)
    }

    fn check_entries(
        &mut self,
        slot: usize,
        shard: ShardId,
        group: &Group,
        env: &mut Env,
        reference: &mut ReferenceReplica,
    ) -> Result<(), Violation> {
        let seen = &mut self.seen[slot][usize::from(shard.0)];
        if group.state_machine.extent().last == *seen {
            return Ok(());
        }
        let applied = match group.state_machine.range(*seen, usize::MAX) {
            Ok(applied) => applied,
            // A snapshot covers the entries that are missing.
            Err(Compacted { oldest, .. }) => {
                *seen = Index(oldest.0 - 1);
                group.state_machine.range(*seen, usize::MAX).unwrap_or_default()
            }
        };
        for stored in applied {
            let entry = Entry::decode_proposals(stored.index, stored.time_ms, &stored.payload);
            let entry = Arc::new(entry.map_err(|error| {
                Violation::new(
                    crate::violation::Checker::Replicas,
                    format!("cannot decode an entry: {error}"),
                )
            })?);
            *seen = stored.index;
            if let Some(known) = reference.entry(shard, stored.index) {
                ensure!(
                    **known == *entry,
                    Raft,
                    "node {slot} has another entry {} of shard {shard} than was committed: {entry:?}, not {known:?}",
                    stored.index
                );
                continue;
            }
            let first = format!("{:?}", entry.proposals.first().map(|proposal| &proposal.command));
            env.note(format_args!("{shard}/{} is committed on node {slot}: {first:.90}", stored.index));
            reference.apply(shard, &entry)?;
        }
        let place = group.state_machine.last_included().map(|(_, place)| place.last);
        if let Some(last) = place {
            let committed = &mut self.committed[usize::from(shard.0)];
            *committed = (*committed).max((last.index, **last.committed_leader_id()));
        }
        Ok(())
    }

    fn check_leader(
        &mut self,
        slot: usize,
        shard: ShardId,
        group: &Group,
        env: &mut Env,
    ) -> Result<(), Violation> {
        let metrics = group.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.state != ServerState::Leader {
            return Ok(());
        }
        let term = metrics.current_term;
        let known = self.leaders.insert((shard, term), slot);
        ensure!(
            known.is_none_or(|known| known == slot),
            Raft,
            "nodes {known:?} and {slot} both led shard {shard} in the same term {term}"
        );
        if known.is_none() {
            env.note(format_args!("node {slot} leads shard {shard} in term {term}"));
            let (committed, of) = self.committed[usize::from(shard.0)];
            let last = metrics.last_log_index.unwrap_or(0);
            ensure!(
                of >= term || last >= committed,
                Raft,
                "node {slot} became leader of shard {shard} with only {last} of {committed} committed entries"
            );
        }
        Ok(())
    }
}
