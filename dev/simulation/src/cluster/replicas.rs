//! The other members as a node's history sees them. The node's real code chooses whom to ask. A read takes no time, since
//! it would block the simulation, and fails if the other process is down or cut off.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{Arc, Mutex},
};

use chat_history::{Catalog, Duty, Replicas};
use chat_log::{
    chunks::{ChunkError, Chunks},
    snapshot::{ChunkRef, NewChunk, SnapshotStore},
};
use chat_raft::{node::Node, split_history::Members};
use chat_state::ids::{MemberId, Position, ShardId};

use super::{Cluster, network::SimNetwork};

struct SimReplicas {
    real: Members,
    link: Link,
}

/// The way from a slot to the disks of the others.
#[derive(Clone)]
struct Link {
    slot: usize,
    network: SimNetwork,
    disks: Arc<Mutex<BTreeMap<usize, (MemberId, SnapshotStore)>>>,
}

struct Peer(Link, MemberId);

impl Cluster {
    pub(super) fn replicas(&self, slot: usize, node: Arc<Node>) -> Arc<dyn Replicas> {
        let runtime = self.hosts[slot].process.as_ref().expect("the node runs").runtime.handle().clone();
        let link = Link { slot, network: self.network.clone(), disks: Arc::clone(&self.chunks) };
        Arc::new(SimReplicas { real: Members { node, runtime }, link })
    }
}

// The node's clock is that of its runtime.
impl Replicas for SimReplicas {
    fn having(&self, shard: ShardId, position: Position) -> Vec<Arc<dyn Chunks>> {
        let _inside = self.real.runtime.enter();
        let members = self.real.node.members_having(shard, position);
        members.into_iter().map(|member| Arc::new(Peer(self.link.clone(), member)) as _).collect()
    }

    fn duty(&self, shard: ShardId) -> Duty {
        let _inside = self.real.runtime.enter();
        self.real.duty(shard)
    }

    fn import(&self, shard: ShardId) -> Option<Arc<Catalog>> {
        let _inside = self.real.runtime.enter();
        self.real.import(shard)
    }
}

impl Peer {
    /// As over the network, every error comes as a text.
    fn ask<T>(&self, read: impl FnOnce(&SnapshotStore) -> Result<T, ChunkError>) -> Result<T, ChunkError> {
        let Self(Link { slot, network, disks }, member) = self;
        let disks = disks.lock().expect("one thread");
        let found = disks.iter().find(|(other, (id, _))| id == member && network.reaches(*slot, **other));
        let (_, (_, disk)) =
            found.ok_or_else(|| ChunkError::Unavailable("the member does not answer".to_owned()))?;
        read(disk).map_err(|error| ChunkError::Unavailable(error.to_string()))
    }
}

impl Chunks for Peer {
    fn catalog(&self, shard: ShardId) -> Result<Option<ChunkRef>, ChunkError> {
        self.ask(|disk| disk.catalog(shard))
    }

    fn read(&self, shard: ShardId, chunk: &ChunkRef, range: Range<u64>) -> Result<Vec<u8>, ChunkError> {
        self.ask(|disk| disk.read(shard, chunk, range))
    }

    fn write(&self, _: ShardId, _: NewChunk) -> Result<ChunkRef, ChunkError> {
        unreachable!("each member writes its own history")
    }
}
