//! An in-memory disk for the test node. It stores real snapshots, and history segments of a few messages
//! each.

use std::{sync::Arc, time::Duration};

use chat_history::{MemoryLimits, Options, PendingSnapshot, SegmentStore, SnapshotWriter};
use chat_log::{
    disk::memory::MemoryDisk,
    snapshot::{SnapshotStore, chunks_for_start},
};
use chat_session::{Now, Worker};
use chat_state::{channels::ChannelShard, directory::Directory, ids::ShardId};

const OPTIONS: Options = Options {
    block_bytes: 100,
    chunk_bytes: 400,
    small_bytes: 600,
    quick_bytes: 1_500,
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
        let pending = PendingSnapshot::of(worker.directory(), worker.channels(), shard);
        if let Some(new) = pending.and_then(|pending| self.writer.prepare(&pending).expect("the disk works"))
        {
            self.writer.saved(shard, &Ok(self.snapshots.save(&new).expect("the disk works")));
            while self.writer.compact() {}
        }
        if !shard.is_directory() {
            let catalog = self.segments.catalog(shard);
            worker.history_stored(shard, catalog.lineage, catalog.through);
        }
    }

    /// Runs the worker's pending history reads. Returns whether there were any.
    pub(crate) fn read_history(&self, worker: &mut Worker, now: Now) -> bool {
        let jobs = worker.take_history_jobs();
        let has_any = !jobs.is_empty();
        // Run the jobs in reverse, because they may finish in any order.
        for job in jobs.into_iter().rev() {
            worker
                .history_read(job.run(|query| Ok(self.segments.answer(query).expect("the disk works"))), now);
        }
        has_any
    }

    /// Runs the worker's pending searches. Returns whether there were any.
    pub(crate) fn search(&self, worker: &mut Worker, now: Now) -> bool {
        let jobs = worker.take_search_jobs();
        let has_any = !jobs.is_empty();
        for job in jobs {
            worker.searched(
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
            let chunks: Vec<_> = chunks_for_start(&snapshot.chunks).iter().map(read).collect();
            ChannelShard::restore(&snapshot.state, chunks.iter().map(Vec::as_slice))
                .expect("a valid snapshot")
        };
        let directory = Directory::restore(&load(ShardId::DIRECTORY).state).expect("a valid snapshot");
        (directory, self.segments.shards().map(restore).collect())
    }
}
