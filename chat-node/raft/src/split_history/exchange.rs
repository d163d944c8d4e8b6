//! The members' exchange of directives and holdings. A room in which every node keeps all history needs it only for a
//! change of voters.

use std::{sync::Arc, time::Duration};

use chat_entry::ids::{MemberId, ShardId};
use futures::future::join_all;
use openraft::async_runtime::WatchReceiver;

use super::{leader::Decision, state::Shard, status::stored};
use crate::{
    messages::{Answer, Directive, Request},
    node::Node,
    threads,
};

const INTERVAL: Duration = Duration::from_secs(1);
/// A member that does not answer must not delay the next round.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(900);

/// Runs until it is dropped.
pub(crate) async fn exchange_holdings(node: Arc<Node>) {
    let mut has_warned = false;
    loop {
        let is_on = node.settings.split.borrow().is_on;
        let (is_in_use, awaits_promotion) = {
            let mut state = node.history();
            state.is_split |= is_on;
            let awaits = |shard: &Shard| {
                !shard.holding().end.is_none()
                    && shard.decision.as_ref().is_some_and(Decision::awaits_promotion)
            };
            (state.is_in_use(), state.shards.iter().any(awaits))
        };
        let mut others = node.members();
        others.retain(|id, _| *id != node.me.0 && (is_in_use || awaits_promotion));
        node.history().others.retain(|id, _| others.contains_key(id));
        join_all(others.keys().map(|id| node.ask_holdings(*id))).await;
        node.place_shards();
        if is_in_use {
            node.measure_free_space().await;
        }
        let shortfall = if is_on { 0 } else { node.end_split() };
        if shortfall > 0 && !has_warned {
            tracing::warn!(
                missing_bytes = shortfall,
                "history stays split, since all of it does not fit on this disk: give the node a larger volume"
            );
        }
        has_warned = shortfall > 0;
        node.timer.every(INTERVAL).await;
    }
}

impl Node {
    async fn ask_holdings(&self, member: u64) {
        let request = {
            let state = self.history();
            let directive = |shard| Some(state.shard(shard).decision.as_ref()?.directive(shard, member));
            Request::Holdings {
                is_split: state.is_split,
                directives: self.shards().filter_map(directive).collect(),
            }
        };
        if let Answer::Holdings(holdings) = self.ask(MemberId(member), &request, ANSWER_TIMEOUT).await {
            self.history().others.insert(member, (self.now(), holdings));
        }
    }

    pub(crate) fn answer_holdings(&self, is_split: bool, directives: Vec<Directive>) -> Answer {
        let mut state = self.history();
        if is_split {
            state.heard_split_at = Some(state.now);
        }
        for directive in directives {
            if let Some(group) = self.group(ShardId(directive.shard)) {
                state.follow(directive, group.raft.metrics().borrow_watched().current_term);
            }
        }
        Answer::Holdings(state.holdings())
    }

    fn place_shards(&self) {
        let is_split = self.history().is_room_split();
        let mut placed = if is_split { self.even_placement(None) } else { Vec::new() }.into_iter();
        self.history().shards[1..].iter_mut().for_each(|shard| shard.placement = placed.next());
    }

    async fn measure_free_space(&self) {
        let store = self.snapshots.clone();
        if let Some(Ok(bytes)) = threads::run(&*self.settings.threads, move || store.free_bytes()).await {
            self.history().free_bytes = bytes;
        }
    }

    /// Lets this node copy all history, if that fits: otherwise a wrong setting would fill every disk of the room. Returns
    /// the missing bytes.
    fn end_split(&self) -> u64 {
        let mut state = self.history();
        // The size of a shard is known only from a member that has it.
        if !state.is_split || !self.shards().all(|shard| state.is_readable(shard)) {
            return 0;
        }
        let shortfall = stored(&state.holdings()).shortfall(self.shards().map(|shard| state.sized(shard)));
        state.is_split = shortfall > 0;
        shortfall
    }
}
