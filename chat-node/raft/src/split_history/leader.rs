//! The decisions of a shard's leader: which members keep its history, which release it, and which may get a vote.

use std::collections::{BTreeMap, BTreeSet};

use chat_catalog::Cutoff;
use chat_entry::ids::ShardId;
use contract::even_placement::{self, Candidate};
use openraft::async_runtime::WatchReceiver;

use crate::{
    group::{Group, has_committed_in_term, is_membership_committed},
    messages::{Directive, Holding, Role},
    node::Node,
    placement::{full_voter_count, target_voter_count},
};

pub(super) struct Decision {
    version: (u64, u64),
    voters: BTreeSet<u64>,
    /// The voters that the shard is to have.
    keepers: BTreeSet<u64>,
    mark: Cutoff,
    may_release: bool,
}

impl Decision {
    pub(super) fn directive(&self, shard: ShardId, member: u64) -> Directive {
        let role = if self.keepers.contains(&member) {
            Role::Keep
        } else if self.may_release && !self.voters.contains(&member) {
            Role::Release
        } else {
            Role::Hold
        };
        Directive { shard: shard.0, version: self.version, role, mark: self.mark }
    }

    pub(super) fn awaits_promotion(&self) -> bool {
        !self.keepers.is_subset(&self.voters)
    }
}

impl Node {
    /// Decides for a shard that this node leads, and whose voters are to be `keepers`.
    pub(crate) fn direct_history(&self, shard: ShardId, group: &Group, keepers: BTreeSet<u64>) {
        let (own_term, voters, is_settled) = {
            let metrics = group.raft.metrics();
            let metrics = metrics.borrow_watched();
            let is_settled = has_committed_in_term(&metrics) && is_membership_committed(&metrics);
            (metrics.current_term, metrics.membership_config.voter_ids().collect::<BTreeSet<_>>(), is_settled)
        };
        let is_full =
            self.tolerated_failures().is_some_and(|failures| voters.len() >= full_voter_count(failures));
        let mut state = self.history();
        let (known, fresh, is_split) = (state.known(shard), state.fresh(shard), state.is_room_split());
        let own = state.shard_mut(shard);
        let before = own.decision.take().filter(|before| before.version.0 == own_term);
        // It never falls, since a member may follow an earlier directive at any time.
        let mut mark = before.as_ref().map(|before| before.mark).unwrap_or_default();
        mark = known.values().map(|holding| holding.cutoff).fold(mark, Cutoff::max);
        if is_split {
            let ends = voters.union(&keepers).filter_map(|id| Some(known.get(id)?.end));
            mark = mark.max(ends.min().unwrap_or_default());
        }
        let has_all = |holding: &Holding| holding.cutoff.is_none() && holding.end.position >= mark.position;
        let may_release =
            is_split && is_settled && is_full && voters.iter().all(|id| fresh.get(id).is_some_and(has_all));
        own.decisions += u64::from(before.is_none_or(|before| before.keepers != keepers));
        let decision = Decision { version: (own_term, own.decisions), voters, keepers, mark, may_release };
        let directive = decision.directive(shard, self.me.0);
        own.decision = Some(decision);
        state.follow(directive, own_term);
    }

    pub(crate) fn stop_directing_history(&self, shard: ShardId) {
        self.history().shard_mut(shard).decision = None;
    }

    /// Whether the learners among these voters have as much history as the best voter, and know that they must keep it.
    pub(crate) fn have_history(&self, shard: ShardId, voters: &BTreeSet<u64>) -> bool {
        #[cfg(feature = "mutations")]
        if chat_entry::known_bugs::is_active(chat_entry::known_bugs::Mutation::PromotionBeforeCopy) {
            return true;
        }
        let state = self.history();
        // Nothing is released while a voter has no segments. Members of earlier versions, which cannot answer, exist only
        // in such rooms.
        if state.shard(shard).holding().end.is_none() {
            return true;
        }
        let Some(decision) = &state.shard(shard).decision else { return false };
        let fresh = state.fresh(shard);
        let best = decision.voters.iter().filter_map(|id| Some(fresh.get(id)?.cutoff.position)).min();
        voters.difference(&decision.voters).all(|id| {
            decision.keepers.contains(id)
                && fresh.get(id).is_some_and(|holding| {
                    holding.follows == decision.version
                        && Some(holding.cutoff.position) <= best
                        && holding.end.position >= decision.mark.position
                })
        })
    }

    /// The voters that a shard should have instead of the present ones; `None` unless its history is split.
    pub(crate) fn placed_voters(&self, shard: ShardId, present: &BTreeSet<u64>) -> Option<BTreeSet<u64>> {
        let state = self.history();
        let placed = state.shard(shard).placement.as_ref().filter(|(found, _)| found == present);
        (state.is_room_split() && !shard.is_directory())
            .then(|| placed.map_or(present, |(_, chosen)| chosen).clone())
    }

    /// For each channel shard: its voters, and those that it should have in a room `without` a member.
    pub(super) fn even_placement(&self, without: Option<u64>) -> Vec<(BTreeSet<u64>, BTreeSet<u64>)> {
        let Some(tolerate) = self.tolerated_failures() else { return Vec::new() };
        // A member copies history only once its workers run.
        let (members, serving) =
            (self.members(), self.failure_detector().live_members().incarnations.clone());
        let staying = members.iter().filter(|(id, node)| !node.leaving && Some(**id) != without);
        let candidates: BTreeMap<_, _> = staying
            .map(|(id, node)| {
                (
                    *id,
                    Candidate { host: &node.host, zone: &node.zone, is_available: serving.contains_key(id) },
                )
            })
            .collect();
        let present: Vec<_> =
            self.groups[1..].iter().map(|group| group.joint_config().pop().unwrap_or_default()).collect();
        let chosen =
            even_placement::voters(&present, &candidates, |members| target_voter_count(tolerate, members));
        present.into_iter().zip(chosen).collect()
    }
}
