//! The history that this node and the other members store, and the duty that follows for this one.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use chat_catalog::{Catalog, Cutoff, Duty};
use chat_entry::ids::{Index, MemberId, Position, ShardId};

use super::leader::Decision;
use crate::{
    messages::{Directive, Holding, Holdings, Role},
    node::Node,
};

/// Time for which an answer or a directive counts as present.
const FRESH_FOR: Duration = Duration::from_secs(4);

/// The keys of the node's file. They may change while it runs.
#[derive(Clone, Debug, Default)]
pub struct SplitOptions {
    pub is_on: bool,
    /// The cluster whose missing history is given up.
    pub abandon_history_of: Option<String>,
}

pub(crate) struct State {
    pub(super) me: u64,
    /// Time at which the state was locked.
    pub(crate) now: Duration,
    /// Whether this node releases history. After the option is turned off, this stays until all of it fits.
    pub(super) is_split: bool,
    /// When another member last said so of itself.
    pub(super) heard_split_at: Option<Duration>,
    pub(super) free_bytes: u64,
    /// The directory's first, which stays empty.
    pub(super) shards: Vec<Shard>,
    /// The last answer of each other member, with its time.
    pub(super) others: BTreeMap<u64, (Duration, Holdings)>,
}

#[derive(Default)]
pub(super) struct Shard {
    /// As in the newest snapshot, which has this index.
    pub(super) stored: (Index, Holding),
    /// The cutoff of a snapshot that is being saved, and of one that is being received.
    pub(super) saving: Cutoff,
    pub(super) receiving: Cutoff,
    pub(super) has_import_file: bool,
    pub(super) import: Option<Arc<Catalog>>,
    pub(super) directive: Option<(Duration, Directive)>,
    /// While this node leads the shard.
    pub(super) decision: Option<Decision>,
    pub(super) decisions: u64,
    /// The voters that the even placement has found, and those that it has chosen.
    pub(super) placement: Option<(BTreeSet<u64>, BTreeSet<u64>)>,
}

impl Shard {
    pub(super) fn holding(&self) -> Holding {
        let (_, stored) = self.stored;
        let follows = self.directive.map(|(_, directive)| directive.version).unwrap_or_default();
        let cutoff = stored.cutoff.max(self.saving).max(self.receiving);
        let has_import = self.import.as_ref().is_some_and(|import| import.precedes(cutoff));
        Holding { cutoff, follows, has_import, ..stored }
    }
}

impl State {
    pub(super) fn shard(&self, shard: ShardId) -> &Shard {
        &self.shards[usize::from(shard.0)]
    }

    pub(super) fn shard_mut(&mut self, shard: ShardId) -> &mut Shard {
        &mut self.shards[usize::from(shard.0)]
    }

    pub(super) fn is_fresh(&self, at: Duration) -> bool {
        self.now.saturating_sub(at) < FRESH_FOR
    }

    /// Whether any member releases history. Leaders that disagreed about it would move votes back and forth.
    pub(crate) fn is_room_split(&self) -> bool {
        self.is_split || self.heard_split_at.is_some_and(|at| self.is_fresh(at))
    }

    pub(super) fn lacks_any(&self) -> bool {
        self.shards.iter().any(|shard| !shard.holding().cutoff.is_none())
    }

    /// Whether a disk of the room may lack history.
    pub(crate) fn is_in_use(&self) -> bool {
        self.is_room_split() || self.lacks_any()
    }

    pub(super) fn holdings(&self) -> Holdings {
        Holdings { free_bytes: self.free_bytes, shards: self.shards.iter().map(Shard::holding).collect() }
    }

    /// The holdings of a shard as they were last reported, this node's included.
    pub(super) fn known(&self, shard: ShardId) -> BTreeMap<u64, Holding> {
        let others = self
            .others
            .iter()
            .filter_map(|(id, (_, all))| Some((*id, *all.shards.get(usize::from(shard.0))?)));
        others.chain([(self.me, self.shard(shard).holding())]).collect()
    }

    /// Those of the members that answer.
    pub(super) fn fresh(&self, shard: ShardId) -> BTreeMap<u64, Holding> {
        let mut known = self.known(shard);
        known.retain(|id, _| self.others.get(id).is_none_or(|(at, _)| self.is_fresh(*at)));
        known
    }

    /// Whether this node, or a member that answers, has everything up to this node's cutoff.
    pub(super) fn is_readable(&self, shard: ShardId) -> bool {
        let cutoff = self.shard(shard).holding().cutoff;
        self.fresh(shard)
            .values()
            .any(|other| other.cutoff.is_none() && other.end.position >= cutoff.position)
    }

    /// The shard with the size of its history.
    pub(super) fn sized(&self, shard: ShardId) -> (u16, u64) {
        (shard.0, self.known(shard).values().map(|holding| holding.bytes).max().unwrap_or(0))
    }

    /// Takes a directive, unless a later one is known. `term` is this member's own in that shard.
    pub(super) fn follow(&mut self, directive: Directive, term: u64) {
        let now = self.now;
        let own = &mut self.shard_mut(ShardId(directive.shard)).directive;
        if directive.version.0 >= term && own.is_none_or(|(_, own)| own.version <= directive.version) {
            *own = Some((now, directive));
        }
    }
}

impl Node {
    pub fn history_duty(&self, shard: ShardId) -> Duty {
        self.duty_by(&self.history(), shard)
    }

    pub(super) fn duty_by(&self, state: &State, shard: ShardId) -> Duty {
        if self.abandons(state, shard) {
            return Duty::Abandon;
        }
        match state.shard(shard).directive {
            Some((_, Directive { role: Role::Keep, mark, .. })) => Duty::Keep(mark.position),
            _ if !state.is_split => Duty::Keep(Position(0)),
            #[cfg(feature = "mutations")]
            Some((_, Directive { mark, .. }))
                if chat_entry::known_bugs::is_active(
                    chat_entry::known_bugs::Mutation::ReleaseBeforePromotion,
                ) =>
            {
                Duty::Release(mark)
            }
            Some((at, Directive { role: Role::Release, mark, .. }))
                if state.is_fresh(at) && !self.votes_in(shard) =>
            {
                Duty::Release(mark)
            }
            _ => Duty::Hold,
        }
    }

    pub(super) fn votes_in(&self, shard: ShardId) -> bool {
        self.group(shard).is_some_and(|group| group.joint_config().iter().any(|set| set.contains(&self.me.0)))
    }

    /// Only the leader gives history up, once every member has said that it has no more. The others copy the result.
    fn abandons(&self, state: &State, shard: ShardId) -> bool {
        let own = state.shard(shard);
        let cutoff = own.holding().cutoff;
        let is_named = |id: &String| id.trim().eq_ignore_ascii_case(&self.cluster.to_string());
        !cutoff.is_none()
            && own.decision.is_some()
            && self.settings.split.borrow().abandon_history_of.as_ref().is_some_and(is_named)
            && {
                let fresh = state.fresh(shard);
                let has_no_more = |it: &Holding| it.cutoff.position >= cutoff.position && !it.has_import;
                self.members().keys().all(|id| fresh.get(id).is_some_and(has_no_more))
            }
    }

    /// The other members that may have the message at a position. Those that do not answer are left out if any does.
    pub fn members_having(&self, shard: ShardId, position: Position) -> Vec<MemberId> {
        let state = self.history();
        let (known, fresh) = (state.known(shard), state.fresh(shard));
        let may_have = |id: &u64| known.get(id).is_none_or(|holding| holding.cutoff.position < position);
        let mut members: Vec<_> =
            self.members().into_keys().filter(|id| *id != self.me.0).filter(may_have).collect();
        if members
            .iter()
            .any(|id| fresh.get(id).is_some_and(|it| it.cutoff.is_none() && it.end.position >= position))
        {
            members.retain(|id| fresh.contains_key(id));
        }
        // Each reader has its own order of equal members.
        members
            .sort_by_key(|id| (!fresh.contains_key(id), known.get(id).map(|it| it.cutoff), id ^ self.me.0));
        members.into_iter().map(MemberId).collect()
    }
}
