//! Reads history from other members. This serves history queries and backups, and lets a node copy or repair
//! its own history.

use std::{ops::Range, sync::Arc, time::Duration};

use chat_catalog::{Catalog, Duty, Replicas};
use chat_entry::ids::{MemberId, Position, ShardId};
use chat_log::{
    chunks::{ChunkError, ChunkStore, Chunks, OnRuntime},
    snapshot::{ChunkRef, NewChunk, SnapshotStore},
};
use tokio::runtime::Handle;

use crate::{
    admin::hex,
    messages::{Answer, Request},
    node::Node,
    threads,
};

/// Maximum number of bytes read from a member in one request. Limiting the size lets other messages be sent
/// between reads.
const PIECE_BYTES: u32 = 256 << 10;
/// Timeout for reading from a member. It is short enough for a history query to fall back to another member.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Gives the threads that read and write message history access to the history on other Raft members.
pub struct Members {
    pub node: Arc<Node>,
    /// A handle to the tokio runtime on which the Raft node runs.
    pub runtime: Handle,
}

impl Replicas for Members {
    fn having(&self, shard: ShardId, position: Position) -> Vec<Arc<dyn Chunks>> {
        let chunks = |member| {
            let peer = Peer { node: Arc::clone(&self.node), member };
            Arc::new(OnRuntime::new(Arc::new(peer), self.runtime.clone())) as _
        };
        self.node.members_having(shard, position).into_iter().map(chunks).collect()
    }

    fn duty(&self, shard: ShardId) -> Duty {
        self.node.history_duty(shard)
    }

    fn import(&self, shard: ShardId) -> Option<Arc<Catalog>> {
        self.node.history().shard(shard).import.clone()
    }
}

struct Peer {
    node: Arc<Node>,
    member: MemberId,
}

impl Peer {
    fn failed(&self, answer: &Answer) -> ChunkError {
        let reason = if let Answer::Failed(reason) = answer { reason } else { "unexpected response" };
        ChunkError::Unavailable(format!("cannot read the history of member {}: {reason}", hex(self.member.0)))
    }
}

impl ChunkStore for Peer {
    async fn catalog(&self, shard: ShardId) -> Result<Option<ChunkRef>, ChunkError> {
        match self.node.ask(self.member, &Request::Catalog(shard.0), ANSWER_TIMEOUT).await {
            Answer::Catalog(file) => Ok(file),
            other => Err(self.failed(&other)),
        }
    }

    async fn read_chunk(
        &self,
        shard: ShardId,
        chunk: ChunkRef,
        range: Range<u64>,
    ) -> Result<Vec<u8>, ChunkError> {
        let mut bytes = Vec::new();
        for from in range.clone().step_by(PIECE_BYTES as usize) {
            let request = Request::ReadChunk(shard.0, chunk, from, range.end);
            match self.node.ask(self.member, &request, ANSWER_TIMEOUT).await {
                Answer::ChunkBytes(piece) => bytes.extend_from_slice(&piece),
                other => return Err(self.failed(&other)),
            }
        }
        Ok(bytes)
    }

    async fn write_chunk(&self, _: ShardId, _: NewChunk) -> Result<ChunkRef, ChunkError> {
        Err(ChunkError::Unavailable("each member writes its own history".to_owned()))
    }
}

impl Node {
    pub(crate) async fn catalog_for_member(&self, shard: ShardId) -> Answer {
        self.read_disk(move |store| store.catalog(shard).map(Answer::Catalog)).await
    }

    /// Handles another member's request to read `range` of a chunk. The response contains at most
    /// `MAX_READ_BYTES` from the start of the range.
    pub(crate) async fn read_for_member(&self, shard: ShardId, chunk: ChunkRef, range: Range<u64>) -> Answer {
        let piece = range.start..range.end.min(range.start.saturating_add(PIECE_BYTES.into()));
        self.read_disk(move |store| {
            store.read(shard, &chunk, piece).map(|bytes| Answer::ChunkBytes(bytes.into()))
        })
        .await
    }

    async fn read_disk(
        &self,
        read: impl FnOnce(&SnapshotStore) -> Result<Answer, ChunkError> + Send + 'static,
    ) -> Answer {
        let store = self.snapshots.clone();
        match threads::run(&*self.settings.threads, move || read(&store)).await {
            Some(answer) => answer.unwrap_or_else(|error| Answer::Failed(error.to_string())),
            None => Answer::Failed("the node is stopping".to_owned()),
        }
    }
}
