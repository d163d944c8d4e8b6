//! A second node of the test room, with its own files. It has no clients, and is never the leader.

use std::{mem, sync::Arc};

use chat_session::{BackgroundJobs, ManagedEntries, SessionConfig, Worker};
use chat_state::{
    entry::Request,
    ids::{MemberId, ShardId},
    leadership::Leadership,
    settings::Settings,
};

use super::{Room, Seeded, versioned_settings};

const MEMBER: MemberId = MemberId(2_000);

pub(super) struct OtherNode {
    pub(super) worker: Worker,
    jobs: BackgroundJobs,
}

impl Room {
    /// Starts the other node, which replaces a previous one. It runs until it is stopped, or the first node restarts.
    pub(crate) fn start_other_node(
        &mut self,
        config: SessionConfig,
        settings: &Settings,
        entries: ManagedEntries,
    ) {
        self.nonce += 1;
        let (settings, revision) = versioned_settings(settings, &config);
        let (directory, channels) = (self.worker.directory().clone(), self.worker.channels().to_vec());
        let mut worker =
            Worker::new(config, self.nonce, Box::new(Seeded::new(self.nonce)), directory, channels);
        let mut jobs = BackgroundJobs::new(MEMBER, settings, revision).with_max_level(self.level);
        jobs.set_leadership(Leadership { is_leader: false, alive: None });
        jobs.set_managed_accounts(Some(entries.clone()));
        worker.set_managed_accounts(Some(entries));
        self.other_node = Some(OtherNode { worker, jobs });
        // The first run registers the node, and the second proposes its files.
        for _ in 0..2 {
            self.tick_other_node();
        }
        self.run_until_idle();
    }

    pub(crate) fn stop_other_node(&mut self) {
        self.other_node = None;
    }

    pub(super) fn tick_other_node(&mut self) {
        let Some(OtherNode { worker, jobs }) = &mut self.other_node else { return };
        worker.tick(self.now);
        for (shard, request) in jobs.tick(worker, self.now) {
            // The jobs repeat a request that had no effect.
            if !self.paused_logs.contains(&shard) {
                self.commit_request_of_other_node(shard, request);
            }
        }
    }

    fn commit_request_of_other_node(&mut self, shard: ShardId, request: Request) {
        let incarnation =
            self.other_node.as_ref().and_then(|node| node.worker.incarnation()).unwrap_or_default();
        let log = self.logs.get_mut(&shard).expect("requests name shards of the room");
        let own_requests = mem::replace(&mut log.waiting, [request].into());
        let entry = Arc::new(log.next_entry(incarnation, self.now.unix_ms));
        log.waiting = own_requests;
        self.deliver(shard, entry);
    }
}
