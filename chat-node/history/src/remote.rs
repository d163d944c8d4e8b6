//! Chooses the node from which this one reads the history before its cutoff.
//!
//! It reads that node's catalog and blocks as a stateless node reads a store. So pages share the cache of blocks, and
//! the other node decodes nothing.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use chat_catalog::{Catalog, Replicas};
use chat_log::chunks::Chunks;
use chat_state::ids::{Position, ShardId};

use crate::store::HistoryError;

/// A node's segments of one shard.
#[derive(Clone)]
pub(crate) struct Source {
    pub(crate) chunks: Arc<dyn Chunks>,
    pub(crate) catalog: Arc<Catalog>,
}

/// The choice for one shard. It stays until a read fails, since the chunks of two nodes differ.
#[derive(Default)]
pub(crate) struct Remote(Mutex<State>);

#[derive(Default)]
struct State {
    source: Option<Source>,
    /// Position of that node among the candidates. The search after a failure begins behind it.
    rank: usize,
}

impl Remote {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A node that has the messages from one position up to another.
    pub(crate) fn source(
        &self,
        replicas: &dyn Replicas,
        shard: ShardId,
        (first, last): (Position, Position),
    ) -> Result<Source, HistoryError> {
        let suffices = |catalog: &Catalog| catalog.cutoff.position < first && catalog.through >= last;
        if let Some(source) = self.state().source.clone().filter(|source| suffices(&source.catalog)) {
            return Ok(source);
        }
        let (candidates, start) = (replicas.having(shard, first), self.state().rank);
        let mut reason = "no node that answers has it".to_owned();
        for rank in (start..start + candidates.len()).map(|rank| rank % candidates.len()) {
            match Catalog::newest(&*candidates[rank], shard) {
                Ok(catalog) if suffices(&catalog) => {
                    let source = Source { chunks: Arc::clone(&candidates[rank]), catalog: catalog.into() };
                    *self.state() = State { source: Some(source.clone()), rank };
                    return Ok(source);
                }
                Ok(_) => {}
                Err(error) => reason = error.to_string(),
            }
        }
        Err(HistoryError::NoReplica { shard, reason })
    }

    /// A read has failed: the node is gone, or it has compacted, dropped or damaged the chunk.
    pub(crate) fn failed(&self, source: &Source, shard: ShardId, cause: &dyn ToString) -> HistoryError {
        let mut state = self.state();
        // Otherwise another thread has chosen again already.
        if state.source.take_if(|chosen| Arc::ptr_eq(&chosen.catalog, &source.catalog)).is_some() {
            state.rank += 1;
        }
        HistoryError::Replica { shard, reason: cause.to_string() }
    }
}
