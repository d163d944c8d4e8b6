//! Handles the server's replies to `RESUME`, and checks the gaps (ranges of missed events) that they report.

use chat_state::ids::{Position, ShardId, channel_shard};

use super::{
    Client, ReportedGap,
    line::{Line, Msgid, parse_stream_name},
};
use crate::{
    reference_replica::ReferenceReplica,
    violation::{Violation, ensure},
};

impl Client {
    pub(super) fn handle_resume(
        &mut self,
        line: &Line,
        reference: &ReferenceReplica,
    ) -> Result<(), Violation> {
        match line.param(0) {
            "TOKEN" => {
                let token = line.param(1).to_owned();
                self.previous_resume_token = self.resume_token.replace(token);
            }
            "SUCCESS" => {
                self.is_attached = true;
                line.param(1).clone_into(&mut self.resumed_nick);
            }
            "GAP" => {
                let oldest = Msgid::parse(line.param(2));
                ensure!(oldest.is_some(), Subscription, "RESUME GAP has no msgid");
                if let Some(oldest) = oldest {
                    if !line.param(1).starts_with('#') {
                        self.rewind_stream(&oldest);
                    }
                    self.handle_gap(&oldest, reference)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    pub(super) fn handle_gap(
        &mut self,
        oldest: &Msgid,
        reference: &ReferenceReplica,
    ) -> Result<(), Violation> {
        self.session().unreported_losses.remove(&oldest.shard);
        let (_, lineage) = parse_stream_name(&oldest.stream);
        self.reported_gaps.insert(oldest.shard, ReportedGap { lineage, next_position: oldest.position });
        if reference.has_lost_entries() {
            // The server does not say whether the events were lost from the log or evicted from the replay
            // buffer.
            self.view.invalidate();
        } else {
            self.check_gap(oldest, reference)?;
        }
        let shards = u16::try_from(reference.channels.len()).expect("shards are numbered by u16");
        let session = self.session();
        let events_before_gap = session.seen_events.get(&oldest.shard).map_or(0, Vec::len);
        session.gaps.entry(oldest.shard).or_default().push((events_before_gap, oldest.position));
        for (name, channel) in &mut self.view.channels {
            if channel_shard(name, shards).0 == oldest.shard {
                channel.invalidate();
            }
        }
        self.view.forget_unshared_users();
        self.awaits_channels_after_gap = true;
        Ok(())
    }

    /// Checks that the server was right to report missed events with `RESUME GAP`. At least one event that
    /// the client has not seen must have been evicted from the server's replay buffer.
    fn check_gap(&self, gap_end: &Msgid, reference: &ReferenceReplica) -> Result<(), Violation> {
        let seen = |shard: u16| {
            let of_shard = self.last_seen.iter().filter(|(stream, _)| parse_stream_name(stream).0 == shard);
            of_shard.map(|(_, last)| last.position).max().unwrap_or_default()
        };
        let (shard, at) = (ShardId(gap_end.shard), Position(gap_end.position));
        let gone = |shard: ShardId| reference.replay_buffer(shard).oldest().0 > seen(shard.0) + 1;
        let is_gone = gone(shard) || gone(ShardId::DIRECTORY);
        ensure!(
            is_gone,
            Subscription,
            "the server reported a gap, but the replay buffer has every event since {}",
            seen(gap_end.shard)
        );
        // A future event may get a later lineage than the node knew of.
        let lineages = [at, Position(at.0 - 1)].map(|at| reference.lineage_at(shard, at).0);
        let reported_lineage = parse_stream_name(&gap_end.stream).1;
        ensure!(
            lineages.contains(&reported_lineage),
            Subscription,
            "{} must belong to one of the lineages {lineages:?}",
            gap_end.text
        );
        Ok(())
    }
}
