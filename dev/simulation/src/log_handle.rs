//! The calls of workers and background jobs to the real log, whether a store or the nodes themselves hold it.

use std::{collections::BTreeMap, sync::Arc};

use chat_log::{
    log::{Leadership, Log, Request},
    shared::log_thread::SharedOptions,
    snapshot::{Snapshot, SnapshotError},
    subscriber::SubscriberId,
};
use chat_session::Worker;
use chat_state::ids::{FeatureLevel, Incarnation, ShardId};
use tokio::sync::oneshot;

use crate::{
    env::Env,
    history::NodeHistory,
    plan::Plan,
    violation::{Checker, Violation},
};

pub(crate) struct LogHandle {
    slot: usize,
    log: Arc<dyn Log>,
    pub(crate) history: NodeHistory,
    saving: BTreeMap<ShardId, oneshot::Receiver<Result<Snapshot, SnapshotError>>>,
    /// Number of snapshots that were written.
    pub(crate) saved: u64,
}

/// The options of a log, with the sizes of the plan.
pub(crate) fn options_of(plan: &Plan, defaults: &SharedOptions) -> SharedOptions {
    SharedOptions {
        append_bytes: plan.append_bytes,
        subscriber_buffer_bytes: plan.subscriber_buffer_bytes,
        snapshot_bytes: plan.snapshot_bytes,
        // Simulated rooms are slow.
        busy_reads: 1,
        ..defaults.clone()
    }
}

impl LogHandle {
    pub(crate) fn new(slot: usize, log: Arc<dyn Log>, history: NodeHistory) -> Self {
        Self { slot, log, history, saving: BTreeMap::new(), saved: 0 }
    }

    pub(crate) fn leadership(&self) -> Leadership {
        self.log.leadership()
    }

    pub(crate) fn set_incarnation(&self, incarnation: Incarnation) {
        self.log.set_incarnation(incarnation);
    }

    pub(crate) fn set_feature_level(&self, level: FeatureLevel) {
        self.log.set_feature_level(level);
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.log.status().waiting == 0
    }

    pub(crate) fn take(&self, worker: &Worker, from: SubscriberId, waiting: BTreeMap<ShardId, Vec<Request>>) {
        for (shard, requests) in waiting {
            // The log refuses requests only when the process ends.
            let _ = self.log.append_with_hint(from, shard, requests, &|requests| worker.hint_for(requests));
        }
    }

    /// Asks for an orderly stop. The process ends by itself when everything is done.
    pub(crate) fn stop(&self) {
        self.log.stop();
    }

    /// Saves a snapshot of a worker's replica. Like the real writer, it waits for each answer, which says what the
    /// next snapshot can build on.
    pub(crate) fn save(&mut self, worker: &Worker, shard: ShardId) {
        if !self.saving.contains_key(&shard)
            && let Some(new) = self.history.prepare(worker, shard)
        {
            self.saving.insert(shard, self.log.save_snapshot(new));
        }
    }

    /// Collects the results of saving snapshots.
    pub(crate) fn settle(&mut self, env: &mut Env) -> Result<(), Violation> {
        for (shard, mut answer) in std::mem::take(&mut self.saving) {
            let result = match answer.try_recv() {
                Err(oneshot::error::TryRecvError::Empty) => {
                    self.saving.insert(shard, answer);
                    continue;
                }
                result => result.unwrap_or(Err(SnapshotError::Stopped)),
            };
            self.history.writer.saved(shard, &result);
            match result {
                Ok(_) => self.saved += 1,
                Err(error) => {
                    env.note(format_args!(
                        "cannot save a snapshot of shard {shard} on node {}: {error}",
                        self.slot
                    ));
                    if let SnapshotError::Damaged { .. } | SnapshotError::DamagedChunk { .. } = error {
                        return Err(Violation::new(Checker::Recovery, error.to_string()));
                    }
                }
            }
        }
        Ok(())
    }
}
