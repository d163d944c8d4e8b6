//! The work of a node on its history at each tick of a worker.

use super::audit::Failure;
use crate::{env::Env, node::Node, reference::ReferenceReplica};

/// Of the ticks of a worker.
const AUDIT_ONE_IN: u64 = 8;
const LONG_TAIL_BYTES: u64 = 2_000;

impl Node {
    /// The part of a tick that concerns history.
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
            match history.audit(shard, (&reference.history, reference.last(shard.shard())), &mut env.rng) {
                Err(Failure::Unreadable(error)) if history.excuses(&error) => {}
                audited => audited?,
            }
        }
        // A node with a long tail looks for the snapshot of another, and writes one itself if there is none.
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
