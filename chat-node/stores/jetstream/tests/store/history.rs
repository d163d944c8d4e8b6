//! Tests how nodes react when the stream is restored from a backup or deleted, and how they elect a leader.

use std::collections::BTreeMap;

use chat_entry::{
    command::{Command, CommonCommand},
    ids::Lineage,
};
use chat_jetstream::test_server::TestServer;
use chat_log::log::{Delivery, Log};
use fixtures::{
    PROCESS_TIMEOUT, StoreServer,
    store_tests::{Node, SHARD},
    wait_until,
};

use crate::node;

/// Returns the lineages that start in the node's log, oldest first. A new lineage starts when entries may
/// have been lost.
pub(crate) fn lineages(node: &Node<chat_jetstream::JetStreamStore>) -> Vec<Lineage> {
    let mut subscriber = node.log.subscribe(BTreeMap::new()).expect("from the oldest on");
    let last = node.log.status().shards[&SHARD].last;
    let mut found = Vec::new();
    wait_until("all entries are read", || {
        while let Some(delivery) = subscriber.try_next() {
            let Delivery::Committed(batch) = delivery else { continue };
            for (_, entry) in batch.iter().filter(|(shard, _)| *shard == SHARD) {
                found.extend(entry.proposals.iter().filter_map(|proposal| match proposal.command {
                    Command::Common(CommonCommand::BeginLineage(lineage)) => Some(lineage),
                    _ => None,
                }));
                if entry.index == last {
                    return true;
                }
            }
        }
        false
    });
    found
}

#[test]
fn a_restored_stream_starts_a_lineage_and_stops_nodes_that_are_ahead() {
    let mut server = TestServer::start();
    let mut first = node(server.options(1), 1);
    first.commit_message();
    assert_eq!(lineages(&first), []);
    server.kill();
    let backup = server.back_up();
    server.start_and_wait();
    first.commit_message();
    server.kill();
    server.restore(&backup);
    server.start_and_wait();
    let reason = first.fatal_errors.recv_timeout(PROCESS_TIMEOUT).expect("a reason");
    assert!(reason.contains("came back with another history"), "{reason}");
    let mut second = node(server.options(1), 2);
    second.commit_message();
    let found = lineages(&second);
    assert!(!found.is_empty() && found.is_sorted(), "{found:?}");
}

#[test]
fn a_deleted_stream_stops_the_node() {
    let server = TestServer::start();
    let mut node = node(server.options(1), 1);
    node.commit_message();
    server.retry_as_admin(|context| async move { context.delete_stream("chatroom-lounge").await.ok() });
    let reason = node.fatal_errors.recv_timeout(PROCESS_TIMEOUT).expect("a reason");
    assert!(reason.contains("it was deleted"), "{reason}");
}

#[test]
fn one_node_leads_until_it_stops() {
    let server = TestServer::start();
    let [first, second] = [1, 2].map(|incarnation| node(server.options(1), incarnation));
    let leads = |node: &Node<_>| node.log.leadership().is_leader;
    wait_until("one node leads", || leads(&first) != leads(&second));
    let (leader, other) = if leads(&first) { (first, second) } else { (second, first) };
    wait_until("the nodes hear each other", || {
        let alive = |node: &Node<_>| node.log.leadership().alive.map_or(0, |alive| alive.len());
        alive(&leader) == 2 && alive(&other) == 2
    });
    drop(leader);
    wait_until("the other node leads alone", || {
        leads(&other) && other.log.leadership().alive.is_some_and(|alive| alive.len() == 1)
    });
}
