//! Builds the names of the room's keys.
//!
//! On a single server, each shard's keys have their own hash tag. In a cluster, all keys of the room share
//! one hash tag. Cluster primaries fail over independently, and the logs of a room must survive or be lost
//! together.

use std::sync::atomic::{AtomicBool, Ordering};

use chat_entry::ids::{Incarnation, Index, ShardId};
use chat_log::snapshot::ChunkRef;

const PIECES_SUFFIX: &str = ":pieces";

#[derive(Debug)]
pub(crate) struct Keys {
    room: String,
    in_cluster: AtomicBool,
}

impl Keys {
    /// Creates the key names for `room`. Braces in the room name are replaced, because they would end the
    /// hash tag early.
    pub(crate) fn new(room: &str) -> Self {
        Self { room: room.replace(['{', '}'], "_"), in_cluster: AtomicBool::new(false) }
    }

    /// Records whether the store is a cluster. This is known only after a server has responded.
    pub(crate) fn set_in_cluster(&self, in_cluster: bool) {
        self.in_cluster.store(in_cluster, Ordering::Relaxed);
    }

    pub(crate) fn is_in_cluster(&self) -> bool {
        self.in_cluster.load(Ordering::Relaxed)
    }

    /// Returns two keys that hash to different cluster slots.
    pub(crate) fn cross_slot_keys() -> [&'static str; 2] {
        ["chatroom:{a}", "chatroom:{b}"]
    }

    fn shard_key(&self, shard: ShardId, suffix: &str) -> String {
        let room = &self.room;
        if self.is_in_cluster() {
            format!("chatroom:{{{room}}}/{shard}:{suffix}")
        } else {
            format!("chatroom:{{{room}/{shard}}}:{suffix}")
        }
    }

    /// Returns the key of the hash that stores the shard's metadata, such as its last index and its active
    /// snapshot.
    pub(crate) fn head(&self, shard: ShardId) -> String {
        self.shard_key(shard, "head")
    }

    pub(crate) fn log(&self, shard: ShardId) -> String {
        self.shard_key(shard, "log")
    }

    /// Returns the key of the set that lists all keys used by the shard's active snapshot.
    pub(crate) fn active_snapshot_keys(&self, shard: ShardId) -> String {
        self.shard_key(shard, "kept")
    }

    pub(crate) fn snapshot(&self, shard: ShardId, index: Index, crc: u32) -> String {
        self.shard_key(shard, &format!("snapshot:{index}-{crc:08x}"))
    }

    /// Returns the main key of a snapshot that is split into pieces. That key stores the number of pieces.
    pub(crate) fn piece_count_key(snapshot_key: &str) -> String {
        format!("{snapshot_key}{PIECES_SUFFIX}")
    }

    pub(crate) fn is_piece_count_key(key: &str) -> bool {
        key.ends_with(PIECES_SUFFIX)
    }

    /// Returns the key of one piece of a split snapshot. Pieces are numbered from 0.
    pub(crate) fn piece_key(snapshot_key: &str, number: usize) -> String {
        format!("{snapshot_key}:{number}")
    }

    pub(crate) fn chunk(&self, shard: ShardId, chunk: &ChunkRef) -> String {
        self.shard_key(shard, &format!("chunk:{}-{}-{:08x}", chunk.first, chunk.last, chunk.crc))
    }

    /// Returns the key of a dummy value that is written before each `WAIT`. `WAIT` only waits for the
    /// connection's own writes to be replicated, so it needs a preceding write.
    pub(crate) fn replication_marker(&self) -> String {
        self.shard_key(ShardId::DIRECTORY, "marker")
    }

    pub(crate) fn hints_for(&self, node: Incarnation) -> String {
        self.shard_key(ShardId::DIRECTORY, &format!("hints:{node}"))
    }

    pub(crate) fn hints_for_all(&self) -> String {
        self.shard_key(ShardId::DIRECTORY, "hints:all")
    }

    pub(crate) fn nodes(&self) -> String {
        self.shard_key(ShardId::DIRECTORY, "nodes")
    }
}
