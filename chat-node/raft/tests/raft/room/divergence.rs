//! Tests a member that has committed entries that the other members have lost.

use chat_entry::ids::{Incarnation, Position};
use chat_log::{
    snapshot::{NewSnapshot, SnapshotMeta},
    wal,
};
use chat_raft::{
    network::{messages::SnapshotOffer, wire},
    storage::record::{term, wal_index},
    types::Batch,
};

use super::*;

fn restart(node: &mut TestNode) {
    node.start_at(&node.address.clone());
}

async fn restart_and_wait(nodes: &mut [TestNode]) {
    nodes.iter_mut().for_each(restart);
    for node in nodes {
        node.wait_until_open().await;
    }
}

fn copy_data_dir(node: &TestNode) -> TempDir {
    let copy = tempfile::tempdir().expect("a directory");
    for file in node.disk().list().expect("listed") {
        std::fs::copy(node.data_dir.path().join(&file.name), copy.path().join(&file.name)).expect("copied");
    }
    copy
}

/// Appends `count` entries through `node`, and waits until it has applied them.
async fn write(node: &TestNode, text: &str, count: usize) {
    for _ in 0..count {
        append(node, text).await;
    }
    retry("the node has applied the entries", async || node.control().catch_up().await).await;
}

async fn save_snapshots(node: &TestNode) {
    let running = node.control().node().expect("it runs");
    for (shard, group) in running.shards().zip(&running.groups) {
        let index = append_to(node, shard, "last").await;
        until("the entry is applied", || group.state_machine.last_included_at(index)).await;
        let meta = SnapshotMeta { shard, lineage: Lineage(0), index, position: Position(index.0) };
        node.store().save_snapshot(NewSnapshot::new(meta, Vec::new())).await.expect("saved");
    }
}

/// Purges the logs of a stopped node up to its snapshots. A running leader may postpone a purge.
fn purge_logs(node: &TestNode) {
    let identity = Identity::read(&*node.disk()).expect("readable").expect("an identity");
    let (mut locked, groups) =
        DataDir::open(node.disk(), &identity, &WalOptions::new(0)).expect("opened").into_parts();
    let mut purges = wal::Batch::default();
    for (group, recovered) in (0..).zip(groups) {
        let last = recovered.snapshot.expect("a snapshot").1.last;
        purges.push(group, wal::RecordKind::Purge, term(&last), wal_index(last.index), |_| {});
    }
    locked.wal.append(&mut purges, wal::SpacePolicy::Ordinary).expect("written");
}

/// Returns three nodes. The last node is stopped, and has ten entries that the other two nodes have lost in a rollback.
///
/// Between the copy of the disks and these entries, the room is restarted `restarts` times. After one restart, both
/// sides normally use the same terms. After more restarts, the last node has the higher terms.
async fn roll_back_majority(restarts: usize) -> Vec<TestNode> {
    let mut nodes = three_nodes().await;
    write(&nodes[2], "common", 1).await;
    let copies: Vec<_> = nodes[..2].iter().map(copy_data_dir).collect();
    for _ in 0..restarts {
        nodes.iter_mut().for_each(TestNode::kill);
        restart_and_wait(&mut nodes).await;
    }
    write(&nodes[2], "lost", 10).await;
    nodes.iter_mut().rev().for_each(TestNode::kill);
    for (node, copy) in nodes.iter_mut().zip(copies) {
        node.data_dir = copy;
    }
    restart_and_wait(&mut nodes[..2]).await;
    nodes
}

async fn wait_until_diverged(node: &TestNode) {
    let is_explained = || node.running().wait_reason.lock().expect("whole").contains("has diverged");
    until("the node reports the cause", || is_explained().then_some(())).await;
    assert!(node.control().cluster_status().diverged);
}

/// Starts the last node, and asserts that only this node stops, and that it keeps its entries.
async fn assert_last_node_diverges(nodes: &mut [TestNode]) {
    restart(&mut nodes[2]);
    wait_until_diverged(&nodes[2]).await;
    for node in &nodes[..2] {
        append(node, "the majority continues").await;
    }
    nodes.iter_mut().for_each(TestNode::kill);
    restart(&mut nodes[2]);
    wait_until_diverged(&nodes[2]).await;
    let node = nodes[2].control().node().expect("it runs");
    let entries = node.groups[1].state_machine.entries_after(Index(0), usize::MAX).expect("not compacted");
    assert!(entries.iter().filter(|entry| entry.payload == b"lost").count() >= 10);
    assert_eq!(entries.last().expect("an entry").payload, b"lost");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_diverges_with_a_longer_or_shorter_log_and_any_term() {
    for restarts in [0, 1, 3] {
        for new_entries in [1, 30] {
            let mut nodes = roll_back_majority(restarts).await;
            write(&nodes[0], "new", new_entries).await;
            assert_last_node_diverges(&mut nodes).await;
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_snapshot_does_not_replace_the_entries_of_a_diverged_member() {
    for restarts in [0, 1] {
        let mut nodes = roll_back_majority(restarts).await;
        write(&nodes[0], "new", 30).await;
        for node in &nodes[..2] {
            save_snapshots(node).await;
        }
        nodes[..2].iter_mut().for_each(TestNode::kill);
        nodes[..2].iter().for_each(purge_logs);
        restart_and_wait(&mut nodes[..2]).await;
        assert_last_node_diverges(&mut nodes).await;
    }
}

#[tokio::test]
async fn a_diverged_member_keeps_its_data_although_it_was_removed() {
    let mut nodes = roll_back_majority(0).await;
    let member = Identity::read(&*nodes[2].disk()).expect("readable").expect("an identity").member;
    retry("the member is removed", async || {
        // The voters change only while the remaining members send heartbeats, as their log threads would.
        for (node, incarnation) in nodes[..2].iter().zip(1..) {
            let _ = node.store().heartbeat(Incarnation(incarnation)).await;
        }
        match nodes[0].control().remove_member(member).await {
            Err(AdminError::NoSuchMember(_)) => Ok(()),
            outcome => Err(outcome),
        }
    })
    .await;
    assert_last_node_diverges(&mut nodes).await;
}

#[tokio::test]
async fn an_old_disk_of_a_former_sole_voter_stops_only_its_own_node() {
    let mut nodes = three_nodes().await;
    write(&nodes[1], "common", 1).await;
    nodes.iter_mut().for_each(TestNode::kill);
    // Recreates the disk as it was after the bootstrap.
    let identity = Identity::read(&*nodes[0].disk()).expect("readable").expect("an identity");
    nodes[0].data_dir = tempfile::tempdir().expect("a directory");
    let wal = WalOptions { segment_bytes: 1 << 20, ..WalOptions::new(0) };
    let mut data_dir = DataDir::open(nodes[0].disk(), &identity, &wal).expect("created");
    let own = PeerNode { name: nodes[0].name.clone(), ..PeerNode::default() };
    data_dir.bootstrap(&own, identity.cluster.expect("a cluster")).expect("bootstrapped");
    drop(data_dir);
    restart_and_wait(&mut nodes[..1]).await;
    write(&nodes[0], "alone", 1).await;
    restart_and_wait(&mut nodes[1..]).await;
    until("the node has diverged", || nodes[0].control().cluster_status().diverged.then_some(())).await;
    for node in &nodes[1..] {
        append(node, "the majority continues").await;
    }
}

#[tokio::test]
async fn another_entry_with_the_same_term_and_index_is_rejected() {
    let nodes = three_nodes().await;
    write(&nodes[0], "committed", 3).await;
    let node = nodes[0].control().node().expect("it runs");
    let mut position = node.groups[1].state_machine.last_included_at(Index(3)).expect("applied");
    let other_batch = Batch { time_ms: 1, payload: "other".into() };
    let append = wire::AppendRequest {
        vote: wire::Vote { term: term(&position.last) + 100, voted_for: Some(1), is_committed: true },
        previous: None,
        entries: vec![(position.last.into(), wire::Payload::Normal(other_batch))],
        committed: None,
    };
    position.landmarks.last_mut().expect("a landmark").time_ms = Some(1);
    let meta = SnapshotMeta { shard: SHARD, lineage: Lineage(0), index: Index(3), position: Position(3) };
    let offer = SnapshotOffer { meta, last_included: position.encode(), chunks: Vec::new(), state_bytes: 0 };
    for request in [Request::Append(SHARD.0, append), Request::SnapshotOffer(SHARD.0, offer)] {
        let reply = Arc::clone(&node).handle_encoded_request(MemberId(1), encode(&request)).await;
        let response = decode(&reply.0).expect("a response");
        assert!(
            matches!(&response, Response::Failed(why) if why.contains("different entries")),
            "{response:?}"
        );
    }
    write(&nodes[0], "one peer cannot stop a member", 1).await;
}
