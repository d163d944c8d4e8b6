//! Brings the node's replica up to date before it decides on a download.
//!
//! A download can reach another node than the client's connection. That node may not have applied the new session,
//! message, kick or deletion that the client has already seen.

use std::{iter, time::Duration};

use chat_log::log::RejectReason;
use chat_state::{channels::ChannelShard, ids::Index};
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, timeout},
};

use crate::admin::shared_state::SharedState;

/// Time after which the node decides with the state that it has, as it does for the history of its own clients.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Lets concurrent downloads share one query for the end of the log.
#[derive(Default)]
pub(super) struct CatchUp {
    /// The start of the latest attempt that has finished.
    last_started_at: Mutex<Option<Instant>>,
}

impl CatchUp {
    /// Waits until the first worker has applied the entries that are committed now, unless the log is unavailable.
    pub(super) async fn wait(&self, shared_state: &SharedState) {
        if let Some(RejectReason::NoQuorum | RejectReason::StoreUnreachable) = shared_state.log.read_only() {
            return;
        }
        let requested_at = Instant::now();
        let catch_up = async {
            let mut last_started_at = self.last_started_at.lock().await;
            if last_started_at.is_none_or(|started_at| started_at <= requested_at) {
                let started_at = Instant::now();
                wait_for_committed_entries(shared_state).await;
                *last_started_at = Some(started_at);
            }
        };
        let _ = timeout(CATCH_UP_TIMEOUT, catch_up).await;
    }
}

async fn wait_for_committed_entries(shared_state: &SharedState) {
    let ends = match &shared_state.cluster {
        Some(cluster) => cluster.catch_up().await.unwrap_or_default(),
        None => shared_state.log.last_indexes().await,
    };
    while let Some(applied) = applied_indexes(shared_state).await
        && applied.iter().zip(&ends).any(|(index, end)| index < end)
    {
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the index of the last applied entry of each shard, or `None` if the node is stopping.
async fn applied_indexes(shared_state: &SharedState) -> Option<Vec<Index>> {
    let indexes = shared_state.worker_pool.call(|worker, _| {
        iter::once(worker.directory().index())
            .chain(worker.channels().iter().map(ChannelShard::index))
            .collect()
    });
    indexes.await
}
