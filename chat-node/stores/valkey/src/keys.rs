//! Names of the keys in the store. On a single server the keys of each shard have a hash tag of their
//! own. In a cluster the whole room has one: its primaries fail over separately, and the logs of a
//! room must be kept or lost together.

use std::sync::atomic::{AtomicBool, Ordering};

use chat_entry::ids::{Incarnation, Index, ShardId};
use chat_log::snapshot::ChunkRef;

const IN_PIECES: &str = ":pieces";

#[derive(Debug)]
pub(crate) struct Keys {
    room: String,
    in_cluster: AtomicBool,
}

impl Keys {
    /// `room` separates the rooms in one store. Braces are replaced, since they would end the hash
    /// tag early.
    pub(crate) fn new(room: &str) -> Self {
        Self { room: room.replace(['{', '}'], "_"), in_cluster: AtomicBool::new(false) }
    }

    /// Sets whether the store is a cluster, which is known once a server has answered.
    pub(crate) fn set_in_cluster(&self, in_cluster: bool) {
        self.in_cluster.store(in_cluster, Ordering::Relaxed);
    }

    pub(crate) fn are_in_cluster(&self) -> bool {
        self.in_cluster.load(Ordering::Relaxed)
    }

    /// Two keys that a cluster stores in different slots.
    pub(crate) fn in_two_slots() -> [&'static str; 2] {
        ["chatroom:{a}", "chatroom:{b}"]
    }

    fn of(&self, shard: ShardId, what: &str) -> String {
        let room = &self.room;
        if self.are_in_cluster() {
            format!("chatroom:{{{room}}}/{shard}:{what}")
        } else {
            format!("chatroom:{{{room}/{shard}}}:{what}")
        }
    }

    pub(crate) fn head(&self, shard: ShardId) -> String {
        self.of(shard, "head")
    }

    pub(crate) fn log(&self, shard: ShardId) -> String {
        self.of(shard, "log")
    }

    /// The set of keys that the active snapshot consists of.
    pub(crate) fn in_use(&self, shard: ShardId) -> String {
        self.of(shard, "kept")
    }

    pub(crate) fn snapshot(&self, shard: ShardId, index: Index, crc: u32) -> String {
        self.of(shard, &format!("snapshot:{index}-{crc:08x}"))
    }

    /// The key of a snapshot that is stored in pieces. Its value is their number.
    pub(crate) fn in_pieces(snapshot: &str) -> String {
        format!("{snapshot}{IN_PIECES}")
    }

    pub(crate) fn is_in_pieces(snapshot: &str) -> bool {
        snapshot.ends_with(IN_PIECES)
    }

    /// A piece of such a snapshot, counted from 0.
    pub(crate) fn piece(snapshot: &str, number: usize) -> String {
        format!("{snapshot}:{number}")
    }

    pub(crate) fn chunk(&self, shard: ShardId, chunk: &ChunkRef) -> String {
        self.of(shard, &format!("chunk:{}-{}-{:08x}", chunk.first, chunk.last, chunk.crc))
    }

    /// A key without content that is written before waiting for replicas.
    pub(crate) fn marker(&self) -> String {
        self.of(ShardId::DIRECTORY, "marker")
    }

    pub(crate) fn hints_for(&self, node: Incarnation) -> String {
        self.of(ShardId::DIRECTORY, &format!("hints:{node}"))
    }

    pub(crate) fn hints_for_all(&self) -> String {
        self.of(ShardId::DIRECTORY, "hints:all")
    }

    pub(crate) fn nodes(&self) -> String {
        self.of(ShardId::DIRECTORY, "nodes")
    }
}
