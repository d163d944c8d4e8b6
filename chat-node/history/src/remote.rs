//! Selects the node from which this node reads the older history that it does not store.
//!
//! The other node's catalog and blocks are read in the same way as those in a shared store. Remote queries
//! therefore use the local block cache, and the other node decodes nothing.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use chat_catalog::{Catalog, Replicas};
use chat_log::chunks::Chunks;
use chat_state::ids::{Position, ShardId};

use crate::store::HistoryError;

/// A node from which a shard's history can be read: its list of history segments, and access to their data.
#[derive(Clone)]
pub(crate) struct SegmentSource {
    pub(crate) chunks: Arc<dyn Chunks>,
    pub(crate) catalog: Arc<Catalog>,
}

/// Selects the node from which to read the older history of a shard that this node does not store.
///
/// The same node is used until a read fails, because nodes divide the same history into different chunks.
#[derive(Default)]
pub(crate) struct RemoteSelector(Mutex<State>);

#[derive(Default)]
struct State {
    source: Option<SegmentSource>,
    /// The index of the selected node in the list of candidates. After a failed read, selection resumes at
    /// the next candidate.
    candidate_index: usize,
}

impl RemoteSelector {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Selects another node that stores the shard's history from `first` to `last`, inclusive. Reuses the
    /// previously selected node if possible.
    pub(crate) fn select_source(
        &self,
        replicas: &dyn Replicas,
        shard: ShardId,
        (first, last): (Position, Position),
    ) -> Result<SegmentSource, HistoryError> {
        let covers_range = |catalog: &Catalog| catalog.cutoff.position < first && catalog.through >= last;
        if let Some(source) = self.state().source.clone().filter(|source| covers_range(&source.catalog)) {
            return Ok(source);
        }
        let (candidates, start) = (replicas.candidates_for(shard, first), self.state().candidate_index);
        let mut reason = "no reachable node stores it".to_owned();
        for index in (start..start + candidates.len()).map(|index| index % candidates.len()) {
            match Catalog::read_latest(&*candidates[index], shard) {
                Ok(catalog) if covers_range(&catalog) => {
                    let source =
                        SegmentSource { chunks: Arc::clone(&candidates[index]), catalog: catalog.into() };
                    *self.state() = State { source: Some(source.clone()), candidate_index: index };
                    return Ok(source);
                }
                Ok(_) => {}
                Err(error) => reason = error.to_string(),
            }
        }
        Err(HistoryError::NoReplica { shard, reason })
    }

    /// Stops using `source` after a failed read, so that the next read tries another node. Returns the error
    /// to report.
    ///
    /// A read fails if the node is unreachable, or if the chunk has been compacted, dropped or damaged.
    pub(crate) fn handle_read_failure(
        &self,
        source: &SegmentSource,
        shard: ShardId,
        cause: &dyn ToString,
    ) -> HistoryError {
        let mut state = self.state();
        // If the selection differs from `source`, another thread has already selected a new node.
        if state.source.take_if(|chosen| Arc::ptr_eq(&chosen.catalog, &source.catalog)).is_some() {
            state.candidate_index += 1;
        }
        HistoryError::Replica { shard, reason: cause.to_string() }
    }
}
