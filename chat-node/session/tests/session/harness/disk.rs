//! An in-memory disk for the test node. It stores real snapshots, and history segments of a few messages
//! each.

use std::{sync::Arc, time::Duration};

use chat_history::{MemoryLimits, PendingSnapshot, SegmentOptions, SegmentStore, SnapshotWriter};
use chat_log::{
    disk::memory::MemoryDisk,
    snapshot::{SnapshotStore, chunks_needed_at_startup},
};
use chat_session::{Now, UnreadSource, Worker};
use chat_state::{
    channels::{
        ChannelShard,
        history::{Query, Record},
    },
    command::{Message, Target},
    directory::Directory,
    ids::ShardId,
};

const OPTIONS: SegmentOptions = SegmentOptions {
    block_bytes: 100,
    chunk_bytes: 400,
    small_segment_bytes: 600,
    inline_compaction_bytes: 1_500,
    purge_within: Duration::from_secs(60),
};

pub(crate) struct Disk {
    snapshots: SnapshotStore,
    segments: Arc<SegmentStore>,
    writer: SnapshotWriter,
}

impl Disk {
    pub(crate) fn new(shards: u16) -> Self {
        let snapshots = SnapshotStore::new(Arc::new(MemoryDisk::new()));
        let limits = MemoryLimits { cache_bytes: 1 << 20, recent_bytes: 0 };
        let segments = Arc::new(SegmentStore::new(Arc::new(snapshots.clone()), shards, limits));
        let writer = SnapshotWriter::new(Arc::clone(&segments), [].into_iter(), OPTIONS);
        Self { snapshots, segments, writer }
    }

    /// Saves a snapshot of `shard`, which lets the worker drop the shard's messages from memory.
    pub(crate) fn save(&mut self, worker: &mut Worker, shard: ShardId) {
        let pending = PendingSnapshot::capture(worker.directory(), worker.channels(), shard);
        if let Some(new) = pending.and_then(|pending| self.writer.prepare(&pending).expect("the disk works"))
        {
            self.writer.finish_save(shard, &Ok(self.snapshots.save(&new).expect("the disk works")));
            while self.writer.step_compaction() {}
        }
        if !shard.is_directory() {
            let catalog = self.segments.catalog(shard);
            worker.on_history_stored(shard, catalog.lineage, catalog.through);
        }
    }

    /// Runs the worker's pending history reads. Returns whether there were any.
    pub(crate) fn read_history(&self, worker: &mut Worker, now: Now) -> bool {
        let jobs = worker.take_history_jobs();
        let has_any = !jobs.is_empty();
        // Run the jobs in reverse, because they may finish in any order.
        for job in jobs.into_iter().rev() {
            worker.complete_history_read(
                job.run(|query| Ok(self.segments.execute_query(query).expect("the disk works"))),
                now,
            );
        }
        has_any
    }

    /// Runs the worker's pending searches and counts of unread messages. Returns whether there were any.
    pub(crate) fn search(&self, worker: &mut Worker, now: Now) -> bool {
        let (jobs, counts) = (worker.take_search_jobs(), worker.take_unread_jobs());
        let has_any = !jobs.is_empty() || !counts.is_empty();
        for count in counts {
            worker.complete_unread_count(count.run(self), now);
        }
        for job in jobs {
            worker.complete_search(
                job.run(|search| {
                    Ok(self
                        .segments
                        .search(search, |_| false, |reads| reads.iter().for_each(|read| read()))
                        .expect("the disk works"))
                }),
                now,
            );
        }
        has_any
    }

    /// Restores the directory shard and the channel shards from their latest snapshots.
    pub(crate) fn states(&self) -> (Directory, Vec<ChannelShard>) {
        let load = |shard| self.snapshots.load(shard).expect("the disk works").expect("a snapshot").snapshot;
        let restore = |shard| {
            let snapshot = load(shard);
            let read = |chunk| self.snapshots.read_chunk(shard, chunk).expect("the disk works");
            let chunks: Vec<_> = chunks_needed_at_startup(&snapshot.chunks).iter().map(read).collect();
            ChannelShard::restore(&snapshot.state, chunks.iter().map(Vec::as_slice))
                .expect("a valid snapshot")
        };
        let directory = Directory::restore(&load(ShardId::DIRECTORY).state).expect("a valid snapshot");
        (directory, self.segments.shards().map(restore).collect())
    }
}

impl UnreadSource for Disk {
    fn read(&self, query: &Query) -> Option<Vec<Record>> {
        Some(self.segments.execute_query(query).expect("the disk works"))
    }

    /// Recognizes only `@name`. The chat node has the real rule, and its tests.
    fn is_mention(&self, _: &Target, message: &Message, folded_names: &[String]) -> bool {
        let mut mentions = message.text.split(' ').filter_map(|word| word.strip_prefix('@'));
        mentions.any(|mention| folded_names.iter().any(|name| name == mention))
    }

    fn has_timed_out(&self) -> bool {
        false
    }
}
