//! Detects a cold start, which is the start of a node while no other node uses the store.
//!
//! A dump can be loaded into a running server without leaving a trace. Only a node that has read the lost
//! entries can notice such a rollback, so a cold start must begin a new lineage.
//!
//! A dump also contains the heartbeats of its time. Therefore, only a counter that increases proves that
//! another node is running.

use std::{collections::BTreeMap, time::Duration};

use chat_entry::ids::Incarnation;
use tokio::time::{Instant, sleep};

use super::store::StoreError;

/// Maximum time to wait for activity of another node: two heartbeat intervals. A slower node only causes an
/// unnecessary lineage.
const ACTIVITY_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The counters in a store that running nodes increase.
#[derive(Debug)]
pub struct Activity {
    /// The heartbeat counter of each node that has not announced its shutdown.
    pub heartbeats: BTreeMap<Incarnation, u64>,
    /// The sum of the last indexes of all shards. In a busy room, it increases sooner than a heartbeat counter.
    pub entry_count: u64,
}

impl Activity {
    fn has_advanced_since(&self, earlier: &Self) -> bool {
        self.entry_count > earlier.entry_count
            || self.heartbeats.iter().any(|(node, count)| Some(count) > earlier.heartbeats.get(node))
    }
}

/// Returns whether the store has a log that no node is using. Does not wait if all nodes have shut down cleanly.
pub async fn is_cold_start<F: Future<Output = Result<Activity, StoreError>>>(
    read_activity: impl Fn() -> F,
) -> Result<bool, StoreError> {
    let first = read_activity().await?;
    if first.entry_count == 0 {
        return Ok(false);
    }
    let deadline = Instant::now() + ACTIVITY_TIMEOUT;
    while !first.heartbeats.is_empty() && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        if read_activity().await?.has_advanced_since(&first) {
            return Ok(false);
        }
    }
    Ok(true)
}
