//! Updates a client's records after the log has lost its latest entries.

use std::collections::BTreeMap;

use chat_state::ids::ShardId;

use super::{
    Client, LastSeenEvent,
    line::{Msgid, parse_stream_name},
};
use crate::reference_replica::ReferenceReplica;

impl Client {
    /// Updates the client's records after the log has lost its latest entries.
    ///
    /// Discards the received events that are no longer in the log. If the client saw the position of a lost
    /// event, it now expects the server to report the loss before sending more events of that shard.
    ///
    /// `reference` is the expected state after the loss. `node_applied_lost_entries` is `true` if the
    /// client's chat node had already applied the lost entries.
    pub(crate) fn handle_log_loss(&mut self, reference: &ReferenceReplica, node_applied_lost_entries: bool) {
        let last_position = |shard: u16| reference.position(ShardId(shard)).0;
        for session in &mut self.sessions {
            session.is_unverifiable |=
                (node_applied_lost_entries || session.has_ended) && !session.capabilities.tags;
            session.may_be_reordered = true;
            for (shard, seen) in &mut session.seen_events {
                let last = last_position(*shard);
                seen.retain(|seen| seen.position.is_none_or(|position| position <= last));
                for (events_before_gap, _) in session.gaps.get_mut(shard).into_iter().flatten() {
                    *events_before_gap = (*events_before_gap).min(seen.len());
                }
            }
        }
        // A client that saw events of a later lineage has already been told what the earlier lineages lost.
        let mut latest: BTreeMap<u16, (u32, u64)> = BTreeMap::new();
        for (stream, last) in &self.last_seen {
            let (shard, lineage) = parse_stream_name(stream);
            let later_gap = self.reported_gaps.get(&shard).filter(|gap| gap.lineage > lineage);
            let position = later_gap.map_or(last.position, |gap| (gap.next_position - 1).min(last.position));
            let seen = latest.entry(shard).or_default();
            *seen = (lineage, position).max(*seen);
        }
        let beyond = latest.iter().filter(|(shard, (_, position))| *position > last_position(**shard));
        let unreported_losses: Vec<u16> = beyond.map(|(shard, _)| *shard).collect();
        if let Some(session) = self.sessions.last_mut() {
            session.unreported_losses.extend(unreported_losses);
        }
        self.last_message_positions.clear();
    }

    /// Handles the server's report that the events from `first_lost` onward were lost. Rewinds the client's
    /// last seen position in that event stream to just before `first_lost`.
    pub(super) fn rewind_stream(&mut self, first_lost: &Msgid) {
        if let Some(last) = self.last_seen.get_mut(&first_lost.stream)
            && last.position >= first_lost.position
        {
            *last = LastSeenEvent { position: first_lost.position.saturating_sub(1), command: String::new() };
        }
    }
}
