//! Records the elections of this node in the leader history of each shard.

use std::sync::Arc;

use futures::future::join_all;
use openraft::async_runtime::WatchReceiver;

use crate::{group::Group, node::Node};

/// Records each election of this node, as long as its groups run.
pub(crate) async fn record_leader_changes(node: Arc<Node>) {
    join_all(node.groups.iter().map(|group| record_changes_in(&node, group))).await;
}

async fn record_changes_in(node: &Node, group: &Group) {
    let mut metrics = group.raft.server_metrics();
    let mut led = false;
    loop {
        let leads = metrics.borrow_and_update().current_leader == Some(node.me.0);
        if leads && !led {
            group.leader_history.record_election(node.now(), node.settings.clock.now_ms());
        }
        led = leads;
        if metrics.changed().await.is_err() {
            return;
        }
    }
}
