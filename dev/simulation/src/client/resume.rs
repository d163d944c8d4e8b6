//! How a client handles the replies to RESUME, and the checks of the gaps that they report.

use chat_state::ids::{Position, ShardId, channel_shard};

use super::{
    Client,
    line::{Line, Msgid, shard_and_lineage},
};
use crate::{
    reference::ReferenceReplica,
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
                self.previous_token = self.token.replace(token);
            }
            "SUCCESS" => {
                self.attached = true;
                line.param(1).clone_into(&mut self.resumed_nick);
            }
            "GAP" => {
                let oldest = Msgid::parse(line.param(2));
                ensure!(oldest.is_some(), Subscription, "RESUME GAP has no msgid");
                if let Some(oldest) = oldest {
                    if !line.param(1).starts_with('#') {
                        self.forget_from(&oldest);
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
        self.reported_gaps.insert(oldest.shard, (shard_and_lineage(&oldest.stream).1, oldest.position));
        if reference.has_lost() {
            // The server does not say which of the two reasons the gap has.
            self.view.invalidate();
        } else {
            self.check_gap(oldest, reference)?;
        }
        let shards = u16::try_from(reference.channels.len()).expect("shards are numbered by u16");
        let session = self.session();
        let so_far = session.seen.get(&oldest.shard).map_or(0, Vec::len);
        session.gaps.entry(oldest.shard).or_default().push((so_far, oldest.position));
        for (name, channel) in &mut self.view.channels {
            if channel_shard(name, shards).0 == oldest.shard {
                channel.invalidate();
            }
        }
        self.view.forget_unshared_users();
        self.gap_reported = true;
        Ok(())
    }

    /// Checks that there is a gap.
    fn check_gap(&self, oldest: &Msgid, reference: &ReferenceReplica) -> Result<(), Violation> {
        let seen = |shard: u16| {
            let of_shard = self.newest.iter().filter(|(stream, _)| shard_and_lineage(stream).0 == shard);
            of_shard.map(|(_, (position, _))| *position).max().unwrap_or_default()
        };
        let (shard, at) = (ShardId(oldest.shard), Position(oldest.position));
        let gone = |shard: ShardId| reference.replay_buffer(shard).oldest().0 > seen(shard.0) + 1;
        let is_gone = gone(shard) || gone(ShardId::DIRECTORY);
        ensure!(
            is_gone,
            Subscription,
            "there is no gap: every event since {} is still kept",
            seen(oldest.shard)
        );
        // An event that is still to come may get a later lineage than the node knew.
        let lineages = [at, Position(at.0 - 1)].map(|at| reference.lineage_at(shard, at).0);
        let named = shard_and_lineage(&oldest.stream).1;
        ensure!(
            lineages.contains(&named),
            Subscription,
            "{} must belong to one of the lineages {lineages:?}",
            oldest.text
        );
        Ok(())
    }
}
