//! Tests rooms that are stored in a Valkey cluster.

use chat_valkey::test_server::{
    TestServer,
    cluster::{TestCluster, add_all_slots, start_node},
};
use fixtures::{StoreServer, store_tests};

use crate::{ServerOf, ServerVariant, node, open, proxy};

/// A Valkey cluster with a single node.
pub(crate) struct SingleNodeCluster;

impl ServerVariant for SingleNodeCluster {
    fn start() -> TestServer {
        let node = start_node();
        add_all_slots(&node);
        node
    }
}

#[test]
fn a_cluster_passes_the_shared_store_tests() {
    store_tests::run_all::<ServerOf<SingleNodeCluster>>();
}

#[test]
fn a_room_follows_the_failover_of_its_primary() {
    let mut cluster = TestCluster::start(3);
    let owner = cluster.primaries.iter().position(|node| node.address() == cluster.room_owner().address());
    let owner = owner.expect("one of them");
    let replica = cluster.add_replica(&cluster.primaries[owner]);
    // The URL lists only the Valkey node that will be killed.
    let mut node = node(cluster.primaries[owner].options(1));
    node.commit_message();
    replica.wait_until_caught_up(&cluster.primaries[owner]);
    cluster.primaries[owner].kill();
    node.commit_message();
    assert!(!replica.is_replica());
}

#[test]
fn a_room_is_in_one_slot_and_follows_it_to_another_node() {
    let cluster = TestCluster::start(2);
    let owner = cluster.room_owner();
    let other = cluster.primaries.iter().find(|node| node.address() != owner.address()).expect("another");
    // The URL points to a Valkey node that does not own the room's slot.
    let mut node = node(other.options(3));
    node.commit_message();
    node.save_snapshot();
    let keys = |node: &TestServer| node.execute::<usize>("DBSIZE", &[]);
    assert!(keys(owner) > 4 && keys(other) == 0);
    cluster.move_room(owner, other);
    node.commit_message();
    node.save_snapshot();
    assert!(keys(owner) == 0 && keys(other) > 4);
    // A new chat node finds all data on the slot's new owner.
    drop(node);
    let (opened, _runtime) = open(owner.options(3)).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(opened.snapshots.by_shard.len(), 1);
}

#[test]
fn a_sharded_store_behind_a_proxy_counts_as_a_cluster() {
    let node_of_cluster = SingleNodeCluster::start();
    let proxy = proxy::start(node_of_cluster.address());
    node_of_cluster.write_url(&format!("redis://{proxy}"));
    node(node_of_cluster.options(3)).commit_message();
}

#[test]
fn several_servers_that_are_not_a_cluster_are_rejected() {
    let (one, other) = (TestServer::start(), TestServer::start());
    one.write_url(&format!("redis://{},{}", one.address(), other.address()));
    let error = open(one.options(1)).err().expect("refused").to_string();
    assert!(error.contains("is not part of a cluster. Name only the primary"), "{error}");
}
