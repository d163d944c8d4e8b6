//! The message history work that a chat node does at each worker tick.

use super::audit::Failure;
use crate::{env::Env, node::Node, reference::ReferenceReplica};

/// Average number of worker ticks between two checks of the message history.
const AUDIT_ONE_IN: u64 = 8;
const LONG_TAIL_BYTES: u64 = 2_000;

impl Node {
    /// Runs the message history work for one tick of `worker`. Occasionally checks the history or saves a
    /// snapshot.
    pub(crate) fn use_history(
        &mut self,
        worker: usize,
        env: &mut Env,
        reference: &ReferenceReplica,
    ) -> Result<(), Failure> {
        let (sim_worker, history) = (&mut self.sim_workers[worker], self.log.history());
        sim_worker.use_segments(env.now(), |error| history.excuses(error))?;
        let shard = env.rng.pick(sim_worker.worker.channels());
        if !self.has_lost_entries && env.rng.one_in(AUDIT_ONE_IN) {
            match history.audit(shard, &reference.history, reference.last(shard.shard()), &mut env.rng) {
                Err(Failure::Unreadable(error)) if history.excuses(&error) => {}
                audited => audited?,
            }
        }
        // A node with many messages in memory looks for a newer snapshot from another node, and writes one
        // itself if there is none.
        if shard.tail_bytes() > LONG_TAIL_BYTES
            && env.rng.one_in(4)
            && history.store.reload(shard.shard())?.through <= shard.stored_through()
            && env.rng.one_in(4)
            && let Some(handle) = self.log.handle()
        {
            handle.save(&sim_worker.worker, shard.shard());
        }
        Ok(())
    }
}
