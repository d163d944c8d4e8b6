//! The decisions of a shard's leader: which members keep the shard's history, which may delete it, and which
//! learners may be promoted.

use std::collections::{BTreeMap, BTreeSet};

use chat_catalog::Cutoff;
use chat_entry::ids::ShardId;
use contract::even_placement::{self, Candidate};
use openraft::async_runtime::WatchReceiver;

use crate::{
    group::{Group, has_committed_in_term, is_membership_committed},
    messages::{HistoryAction, HistoryDirective, ShardInventory},
    node::Node,
    placement::{full_voter_count, target_voter_count},
};

pub(super) struct LeaderDecision {
    version: (u64, u64),
    voters: BTreeSet<u64>,
    /// The members that should be the shard's voters, and must therefore keep its full history.
    target_voters: BTreeSet<u64>,
    release_cutoff: Cutoff,
    may_release: bool,
}

impl LeaderDecision {
    pub(super) fn directive_for(&self, shard: ShardId, member: u64) -> HistoryDirective {
        let role = if self.target_voters.contains(&member) {
            HistoryAction::Keep
        } else if self.may_release && !self.voters.contains(&member) {
            HistoryAction::Release
        } else {
            HistoryAction::Hold
        };
        HistoryDirective {
            shard: shard.0,
            version: self.version,
            action: role,
            replicated_up_to: self.release_cutoff,
        }
    }

    pub(super) fn awaits_promotion(&self) -> bool {
        !self.target_voters.is_subset(&self.voters)
    }
}

impl Node {
    /// Decides which members keep or delete the history of `shard`, which this node leads.
    ///
    /// `target_voters` are the members that should be the shard's voters.
    pub(crate) fn update_history_decision(
        &self,
        shard: ShardId,
        group: &Group,
        target_voters: BTreeSet<u64>,
    ) {
        let (current_term, voters, is_settled) = {
            let metrics = group.raft.metrics();
            let metrics = metrics.borrow_watched();
            let is_settled = has_committed_in_term(&metrics) && is_membership_committed(&metrics);
            (metrics.current_term, metrics.membership_config.voter_ids().collect::<BTreeSet<_>>(), is_settled)
        };
        let has_enough_voters =
            self.tolerated_failures().is_some_and(|failures| voters.len() >= full_voter_count(failures));
        let mut state = self.history();
        let (known, fresh, is_split) =
            (state.known_holdings(shard), state.fresh_holdings(shard), state.is_room_split());
        let local = state.shard_mut(shard);
        let previous = local.decision.take().filter(|previous| previous.version.0 == current_term);
        // The cutoff never decreases, because a member may act on an earlier directive at any time.
        let mut mark = previous.as_ref().map(|previous| previous.release_cutoff).unwrap_or_default();
        mark = known.values().map(|holding| holding.cutoff).fold(mark, Cutoff::max);
        if is_split {
            let ends = voters.union(&target_voters).filter_map(|id| Some(known.get(id)?.end));
            mark = mark.max(ends.min().unwrap_or_default());
        }
        let has_full_history =
            |holding: &ShardInventory| holding.cutoff.is_none() && holding.end.position >= mark.position;
        let may_release = is_split
            && is_settled
            && has_enough_voters
            && voters.iter().all(|id| fresh.get(id).is_some_and(has_full_history));
        local.decision_version +=
            u64::from(previous.is_none_or(|previous| previous.target_voters != target_voters));
        let decision = LeaderDecision {
            version: (current_term, local.decision_version),
            voters,
            target_voters,
            release_cutoff: mark,
            may_release,
        };
        let directive = decision.directive_for(shard, self.me.0);
        local.decision = Some(decision);
        state.accept_directive(directive, current_term);
    }

    pub(crate) fn clear_history_decision(&self, shard: ShardId) {
        self.history().shard_mut(shard).decision = None;
    }

    /// Returns whether the learners in `voters` have copied enough history to be promoted.
    ///
    /// Each learner must have as much history as the most complete current voter. It must also have
    /// acknowledged that it has to keep that history.
    pub(crate) fn learners_have_history(&self, shard: ShardId, voters: &BTreeSet<u64>) -> bool {
        #[cfg(feature = "mutations")]
        if chat_entry::known_bugs::is_active(chat_entry::known_bugs::Mutation::PromotionBeforeCopy) {
            return true;
        }
        let state = self.history();
        // No history is released while a voter has no segments. Members of earlier versions, which cannot
        // report their history, exist only in rooms without segments.
        if state.shard(shard).holding().end.is_none() {
            return true;
        }
        let Some(decision) = &state.shard(shard).decision else { return false };
        let fresh = state.fresh_holdings(shard);
        let lowest_voter_cutoff =
            decision.voters.iter().filter_map(|id| Some(fresh.get(id)?.cutoff.position)).min();
        voters.difference(&decision.voters).all(|id| {
            decision.target_voters.contains(id)
                && fresh.get(id).is_some_and(|holding| {
                    holding.directive_version == decision.version
                        && Some(holding.cutoff.position) <= lowest_voter_cutoff
                        && holding.end.position >= decision.release_cutoff.position
                })
        })
    }

    /// Returns the voters that `shard` should have, given its `current` voters. Returns `None` unless the
    /// shard's history is split across members.
    pub(crate) fn placed_voters(&self, shard: ShardId, current: &BTreeSet<u64>) -> Option<BTreeSet<u64>> {
        let state = self.history();
        let placed = state.shard(shard).placement.as_ref().filter(|(found, _)| found == current);
        (state.is_room_split() && !shard.is_directory())
            .then(|| placed.map_or(current, |(_, chosen)| chosen).clone())
    }

    /// Computes an even distribution of voters over the members. Returns the current and the target voters of
    /// each channel shard.
    ///
    /// The `excluded` member is treated as if it had left the room.
    pub(super) fn compute_even_placement(
        &self,
        excluded: Option<u64>,
    ) -> Vec<(BTreeSet<u64>, BTreeSet<u64>)> {
        let Some(tolerate) = self.tolerated_failures() else { return Vec::new() };
        // A member copies history only once its workers run.
        let (members, serving) =
            (self.members(), self.failure_detector().live_members().incarnations.clone());
        let staying = members.iter().filter(|(id, node)| !node.leaving && Some(**id) != excluded);
        let candidates: BTreeMap<_, _> = staying
            .map(|(id, node)| {
                (
                    *id,
                    Candidate { host: &node.host, zone: &node.zone, is_available: serving.contains_key(id) },
                )
            })
            .collect();
        let current: Vec<_> =
            self.groups[1..].iter().map(|group| group.joint_config().pop().unwrap_or_default()).collect();
        let chosen = even_placement::target_voters(&current, &candidates, |members| {
            target_voter_count(tolerate, members)
        });
        current.into_iter().zip(chosen).collect()
    }
}
