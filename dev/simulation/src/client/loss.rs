//! How a client handles a log that has lost its end.

use std::collections::BTreeMap;

use chat_state::ids::ShardId;

use super::{
    Client,
    line::{Msgid, shard_and_lineage},
};
use crate::reference::ReferenceReplica;

impl Client {
    /// Handles a loss; `reference` is what the log holds now. Events that the client saw beyond it
    /// are no part of the log. If the client saw their positions, the server must tell it about the
    /// loss before it shows anything else of that shard. `on_lost_node`: the client's node had
    /// applied the lost entries.
    pub(crate) fn handle_log_loss(&mut self, reference: &ReferenceReplica, on_lost_node: bool) {
        let last_of = |shard: u16| reference.position(ShardId(shard)).0;
        for session in &mut self.sessions {
            session.unverifiable |= (on_lost_node || session.over) && !session.kind.tags;
            session.reordered = true;
            for (shard, seen) in &mut session.seen {
                let last = last_of(*shard);
                seen.retain(|seen| seen.position.is_none_or(|position| position <= last));
                for (so_far, _) in session.gaps.get_mut(shard).into_iter().flatten() {
                    *so_far = (*so_far).min(seen.len());
                }
            }
        }
        // A client that saw events of a later lineage was told what the earlier ones had lost.
        let mut latest: BTreeMap<u16, (u32, u64)> = BTreeMap::new();
        for (stream, (position, _)) in &self.newest {
            let (shard, lineage) = shard_and_lineage(stream);
            let reported = self.reported_gaps.get(&shard).filter(|(later, _)| *later > lineage);
            let position = reported.map_or(*position, |(_, oldest)| (oldest - 1).min(*position));
            let seen = latest.entry(shard).or_default();
            *seen = (lineage, position).max(*seen);
        }
        let beyond = latest.iter().filter(|(shard, (_, position))| *position > last_of(**shard));
        let unreported_losses: Vec<u16> = beyond.map(|(shard, _)| *shard).collect();
        if let Some(session) = self.sessions.last_mut() {
            session.unreported_losses.extend(unreported_losses);
        }
        self.newest_message.clear();
    }

    /// Forgets the events of a stream from `oldest` on: the server said that they are lost.
    pub(super) fn forget_from(&mut self, oldest: &Msgid) {
        let Some((position, command)) = self.newest.get_mut(&oldest.stream) else { return };
        if *position >= oldest.position {
            *position = oldest.position.saturating_sub(1);
            command.clear();
        }
    }
}
