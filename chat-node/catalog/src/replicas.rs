//! Access to the history that other chat nodes store, and this node's responsibility for each shard's
//! history.

use std::sync::Arc;

use chat_entry::ids::{Position, ShardId};
use chat_log::chunks::Chunks;

use crate::catalog::{Catalog, Cutoff};

/// Whether a chat node must keep or delete its local copy of a shard's message history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalHistoryPolicy {
    /// Store the complete history, and copy any missing part from other nodes.
    ///
    /// The local history segments must cover all messages up to the given position, because other nodes may
    /// delete their copies up to there.
    Keep(Position),
    /// Leave the local history as it is: copy nothing and drop nothing.
    Hold,
    /// Delete the local history segments up to the given log position.
    Release(Cutoff),
    /// Stop trying to copy the missing history, because no node has it and an administrator has accepted the
    /// loss.
    Abandon,
}

/// Locates the copies of a shard's history on other chat nodes, and decides which history this node must
/// store.
///
/// None of the methods block.
pub trait Replicas: Send + Sync {
    /// Returns handles for reading history from the other chat nodes that may store the message at
    /// `position`. The best candidate comes first.
    fn candidates_for(&self, shard: ShardId, position: Position) -> Vec<Arc<dyn Chunks>>;

    /// Returns whether this chat node must keep or delete its copy of the shard's history.
    fn history_policy(&self, shard: ShardId) -> LocalHistoryPolicy;

    /// Returns the list of history segments that have been completely copied from other nodes, but are not
    /// part of a local snapshot yet.
    fn completed_import(&self, shard: ShardId) -> Option<Arc<Catalog>>;
}

/// A [`Replicas`] implementation without other nodes. Used by a single chat node, and by chat nodes that
/// share an external store.
pub struct NoReplicas;

impl Replicas for NoReplicas {
    fn candidates_for(&self, _: ShardId, _: Position) -> Vec<Arc<dyn Chunks>> {
        Vec::new()
    }

    fn history_policy(&self, _: ShardId) -> LocalHistoryPolicy {
        LocalHistoryPolicy::Hold
    }

    fn completed_import(&self, _: ShardId) -> Option<Arc<Catalog>> {
        None
    }
}
