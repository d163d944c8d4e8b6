//! Starts a new lineage in every shard after a cold start, in which no chat node of the room kept running.
//!
//! A running member would notice that the other members have lost entries. After a cold start, nothing shows whether
//! all disks were rolled back to a snapshot. Without a new lineage, the room could reuse the positions of lost events,
//! and clients, backups and the log archive would mistake two different logs for one.
//!
//! A node sends heartbeats only after this step, and the members remember heartbeats only in memory. A known heartbeat
//! therefore proves that the room kept running, or that another node has completed the step. This does not hold for nodes
//! from before release 0.7.0, or if a snapshot includes the nodes' memory.

use std::sync::Arc;

use chat_entry::{
    entry::{Entry, Proposal},
    ids::{Lineage, ShardId},
};
use chat_log::{
    shared::store::{Store, StoreError},
    snapshot::SnapshotError,
};

use super::announcer::Announcer;
use crate::{
    network::leader_client::{self, CatchUpError},
    node::{Node, threads},
    storage::record::term,
    store::RaftStore,
};

/// The reason why an attempt to start the new lineages failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum ColdStartError {
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    Append(#[from] StoreError),
    #[error(transparent)]
    CatchUp(#[from] CatchUpError),
}

/// Starts the new lineages, unless a chat node is already running. This node must have caught up with the leaders.
pub(super) async fn start_lineages_if_cold_start(announcer: &Announcer) -> Result<(), ColdStartError> {
    let node = &announcer.node;
    if is_any_node_running(announcer).await {
        return Ok(());
    }
    let store = RaftStore::new(Arc::clone(node));
    // All shards get the same lineage if possible, because a version vector holds a limited number of them.
    let now_ms = node.settings.clock.now_ms();
    for (shard, group) in node.shards().zip(&node.groups) {
        // A sole voter starts a lineage whenever it opens its data directory.
        if group.membership().voter_ids().count() == 1 {
            continue;
        }
        let current = match group.state_machine.last_lineage_start() {
            // A restarted leader does not resume its term (see `enable_leader_restore`), so this entry is from after the
            // cold start.
            Some((_, log_id)) if term(&log_id) == group.metrics().current_term => continue,
            Some((lineage, _)) => lineage,
            None => read_snapshot_lineage(node, shard).await?,
        };
        let proposal = Proposal::begin_lineage(current.next(now_ms));
        store.append(shard, Entry::encode_proposals(&[proposal]).into()).await?;
    }
    Ok(leader_client::catch_up(node).await?)
}

async fn is_any_node_running(announcer: &Announcer) -> bool {
    let has_live_node = || !announcer.node.failure_detector().live_members().incarnations.is_empty();
    // The response to an announcement lists the running nodes. The previous announcement may have found no leader.
    has_live_node() || (announcer.announce().await.is_ok() && has_live_node())
}

async fn read_snapshot_lineage(node: &Node, shard: ShardId) -> Result<Lineage, SnapshotError> {
    let store = node.snapshots.clone();
    let opened = threads::run_blocking(&*node.settings.threads, move || store.open_latest(shard)).await;
    let latest = opened.ok_or(SnapshotError::Stopped)??;
    Ok(latest.map(|(snapshot, _)| snapshot.meta.lineage).unwrap_or_default())
}
