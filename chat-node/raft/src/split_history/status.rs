//! Split history as administrators see it: what a node stores, what is missing, and why a member cannot leave.

use chat_catalog::Duty;
use chat_entry::ids::ShardId;
use contract::{
    history_size,
    split_history::{HistoryExtent, StoredHistory, StoredShard},
};

use crate::{
    messages::{Holding, Holdings},
    node::Node,
};

pub(super) fn stored(holdings: &Holdings) -> StoredHistory {
    let of = |(shard, holding): (u16, &Holding)| {
        let extent = if holding.cutoff.is_none() { HistoryExtent::Whole } else { HistoryExtent::Newest };
        StoredShard { shard, bytes: holding.bytes, extent }
    };
    let shards = (0..=u16::MAX).zip(&holdings.shards).skip(1).map(of).collect();
    StoredHistory { is_split: true, free_bytes: holdings.free_bytes, shards }
}

impl Node {
    pub fn stored_history(&self) -> Option<StoredHistory> {
        let state = Some(self.history()).filter(|state| state.is_in_use())?;
        let mut stored = StoredHistory { is_split: state.is_split, ..stored(&state.holdings()) };
        for own in &mut stored.shards {
            let shard = ShardId(own.shard);
            let end = state.shard(shard).holding().end.position;
            // A new member has no cutoff before its first snapshot, and no history either.
            let is_behind = state.known(shard).values().any(|other| other.cutoff.position > end);
            if own.extent != HistoryExtent::Whole || is_behind {
                let keeps = matches!(self.duty_by(&state, shard), Duty::Keep(_));
                own.extent = if keeps { HistoryExtent::Copying } else { HistoryExtent::Newest };
            }
        }
        Some(stored)
    }

    /// The shards whose older history this node lacks: those that a member which answers has, and the others.
    pub fn lacking_history(&self) -> (Vec<u16>, Vec<u16>) {
        let state = self.history();
        let lacking = self.shards().filter(|shard| !state.shard(*shard).holding().cutoff.is_none());
        lacking.map(|shard| shard.0).partition(|shard| state.is_readable(ShardId(*shard)))
    }

    /// Why the others cannot take over the history of a member. One that does not answer has to be replaced anyway.
    pub(crate) fn reason_to_keep(&self, member: u64) -> Option<String> {
        if !self.history().is_room_split() {
            return None;
        }
        let (placement, members) = (self.even_placement(Some(member)), self.members());
        let state = self.history();
        let shards = || self.shards().skip(1).zip(&placement);
        for (shard, (voters, _)) in shards() {
            let fresh = state.fresh(shard);
            let own = fresh.get(&member)?.cutoff.position;
            if voters.iter().filter_map(|id| fresh.get(id)).any(|voter| voter.cutoff.position > own) {
                return Some(format!(
                    "the voters of shard {shard} are still copying its history: try again later"
                ));
            }
        }
        let own = state.holdings();
        let all = state.others.iter().map(|(id, (_, holdings))| (id, holdings)).chain([(&self.me.0, &own)]);
        let shortfall = |(id, holdings)| {
            let placed = shards().filter(|(_, (_, voters))| voters.contains(id));
            (stored(holdings).shortfall(placed.map(|(shard, _)| state.sized(shard))), id)
        };
        let (bytes, id) = all.map(shortfall).max().filter(|(bytes, _)| *bytes > 0)?;
        Some(format!(
            "the history would not fit on the other members: the disk of {} needs {} more. Enlarge that volume, or \
             add a node first",
            members.get(id)?.name,
            history_size::text(bytes)
        ))
    }
}
