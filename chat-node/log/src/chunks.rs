//! Access to single chunks of history, wherever the snapshots that list them are stored.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use chat_entry::ids::ShardId;
use tokio::runtime::Handle;

use crate::{
    shared::store::StoreError,
    snapshot::{ChunkRef, NewChunk},
};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChunkError {
    /// A later snapshot has replaced it, or it was lost.
    #[error("it is missing")]
    Missing,
    #[error("{0}")]
    Damaged(String),
    /// Says nothing about the chunk. A retry may help.
    #[error("{0}")]
    Unavailable(String),
}

impl From<StoreError> for ChunkError {
    fn from(error: StoreError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

/// Every call blocks, up to the timeout of the disk or store.
pub trait Chunks: Send + Sync {
    /// The catalog of the shard's newest snapshot; `None` if it has none.
    fn catalog(&self, shard: ShardId) -> Result<Option<ChunkRef>, ChunkError>;

    /// Reads a part of a chunk without verifying it. The answer is shorter if the chunk is.
    fn read(&self, shard: ShardId, chunk: &ChunkRef, range: Range<u64>) -> Result<Vec<u8>, ChunkError>;

    /// Stores a chunk. It may be removed again unless the shard's next snapshot lists it.
    fn write(&self, shard: ShardId, chunk: NewChunk) -> Result<ChunkRef, ChunkError>;

    /// False if it is known that so much would leave no space for snapshots.
    fn has_space_for(&self, _bytes: u64) -> bool {
        true
    }

    /// The chunks that could not be sent to another node since the last call.
    fn take_suspects(&self) -> BTreeSet<(ShardId, ChunkRef)> {
        BTreeSet::new()
    }

    /// No snapshot will list this chunk. A store leaves it to expire: another node may have written the same one.
    fn discard(&self, _shard: ShardId, _chunk: &ChunkRef) {}
}

/// [`Chunks`] as a shared store implements it.
pub trait ChunkStore: Send + Sync + 'static {
    fn has_space_for(&self, _bytes: u64) -> bool {
        true
    }

    fn catalog(&self, shard: ShardId) -> impl Future<Output = Result<Option<ChunkRef>, ChunkError>> + Send;

    fn read_chunk(
        &self,
        shard: ShardId,
        chunk: ChunkRef,
        range: Range<u64>,
    ) -> impl Future<Output = Result<Vec<u8>, ChunkError>> + Send;

    fn write_chunk(
        &self,
        shard: ShardId,
        chunk: NewChunk,
    ) -> impl Future<Output = Result<ChunkRef, ChunkError>> + Send;
}

/// Runs the calls on the runtime that has the store's connections. For other threads only.
pub struct OnRuntime<S> {
    store: Arc<S>,
    runtime: Handle,
}

impl<S: ChunkStore> OnRuntime<S> {
    pub fn new(store: Arc<S>, runtime: Handle) -> Self {
        Self { store, runtime }
    }

    fn wait<T: Send + 'static>(
        &self,
        call: impl Future<Output = Result<T, ChunkError>> + Send + 'static,
    ) -> Result<T, ChunkError> {
        let answer = futures::executor::block_on(self.runtime.spawn(call));
        answer.unwrap_or_else(|_| Err(ChunkError::Unavailable("the log has stopped".to_owned())))
    }
}

impl<S: ChunkStore> Chunks for OnRuntime<S> {
    fn has_space_for(&self, bytes: u64) -> bool {
        self.store.has_space_for(bytes)
    }

    fn catalog(&self, shard: ShardId) -> Result<Option<ChunkRef>, ChunkError> {
        let store = Arc::clone(&self.store);
        self.wait(async move { store.catalog(shard).await })
    }

    fn read(&self, shard: ShardId, chunk: &ChunkRef, range: Range<u64>) -> Result<Vec<u8>, ChunkError> {
        let (store, chunk) = (Arc::clone(&self.store), *chunk);
        self.wait(async move { store.read_chunk(shard, chunk, range).await })
    }

    fn write(&self, shard: ShardId, chunk: NewChunk) -> Result<ChunkRef, ChunkError> {
        let store = Arc::clone(&self.store);
        self.wait(async move { store.write_chunk(shard, chunk).await })
    }
}
