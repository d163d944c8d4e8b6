//! The other nodes that store history themselves, and this node's part among them.

use std::sync::Arc;

use chat_entry::ids::{Position, ShardId};
use chat_log::chunks::Chunks;

use crate::catalog::{Catalog, Cutoff};

/// The task of a node for the history of one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Duty {
    /// It copies what it lacks. Its segments have to reach this position, up to which others may drop theirs.
    Keep(Position),
    /// It neither copies nor drops anything.
    Hold,
    /// It drops the segments up to this cutoff.
    Release(Cutoff),
    /// Nobody has what it lacks, and an administrator has given that up.
    Abandon,
}

/// No call blocks.
pub trait Replicas: Send + Sync {
    /// The other nodes that may have the message at this position, the most promising first.
    fn having(&self, shard: ShardId, position: Position) -> Vec<Arc<dyn Chunks>>;

    fn duty(&self, shard: ShardId) -> Duty;

    /// Segments that are complete on this node's disk, although no snapshot lists them.
    fn import(&self, shard: ShardId) -> Option<Arc<Catalog>>;
}

/// For a single node, and for those that share a store.
pub struct NoReplicas;

impl Replicas for NoReplicas {
    fn having(&self, _: ShardId, _: Position) -> Vec<Arc<dyn Chunks>> {
        Vec::new()
    }

    fn duty(&self, _: ShardId) -> Duty {
        Duty::Hold
    }

    fn import(&self, _: ShardId) -> Option<Arc<Catalog>> {
        None
    }
}
