//! Access to the history that other chat nodes store, and this node's responsibility for each shard's
//! history.

use std::sync::Arc;

use chat_entry::ids::{Position, ShardId};
use chat_log::chunks::Chunks;

use crate::catalog::{Catalog, Cutoff};

/// What a chat node must do with its local copy of a shard's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HistoryDuty {
    /// Store the whole history, and copy any missing part from other nodes.
    ///
    /// The local segments must reach the given position, because other nodes may drop their segments up to
    /// it.
    Keep(Position),
    /// Leave the local history as it is: copy nothing and drop nothing.
    Hold,
    /// Drop the local segments up to the given cutoff.
    Release(Cutoff),
    /// Give up on the missing history. No node has it, and an administrator has accepted the loss.
    Abandon,
}

/// Tells a chat node where other copies of a shard's history are, and which history to store locally. None of
/// the methods block.
pub trait Replicas: Send + Sync {
    /// Returns the chunk stores of the other chat nodes that may have the message at `position`, best
    /// candidate first.
    fn candidates_for(&self, shard: ShardId, position: Position) -> Vec<Arc<dyn Chunks>>;

    /// Returns what this chat node must do with its copy of the shard's history.
    fn duty(&self, shard: ShardId) -> HistoryDuty;

    /// Returns a catalog of imported segments that are complete on the local disk, but not yet listed in a
    /// snapshot.
    fn completed_import(&self, shard: ShardId) -> Option<Arc<Catalog>>;
}

/// A [`Replicas`] implementation without other nodes. Used by a single chat node, and by chat nodes that
/// share an external store.
pub struct NoReplicas;

impl Replicas for NoReplicas {
    fn candidates_for(&self, _: ShardId, _: Position) -> Vec<Arc<dyn Chunks>> {
        Vec::new()
    }

    fn duty(&self, _: ShardId) -> HistoryDuty {
        HistoryDuty::Hold
    }

    fn completed_import(&self, _: ShardId) -> Option<Arc<Catalog>> {
        None
    }
}
