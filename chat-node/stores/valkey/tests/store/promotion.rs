//! Tests the promotion of a replica that is missing acknowledged entries.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use chat_entry::command::{Command, CommonCommand};
use chat_log::log::Delivery;
use chat_valkey::{
    ValkeyStore,
    test_server::{
        TestServer,
        sentinels::{MASTER_NAME, TestSentinels},
    },
};
use fixtures::{
    PROCESS_TIMEOUT, StoreServer,
    store_tests::{Node, SHARD},
    wait_until,
};

use crate::{node, open};

/// A primary, a replica that can be cut off from it, and sentinels that promote the replica when the primary
/// fails.
struct FailoverSetup {
    primary: TestServer,
    replica: TestServer,
    // Dropped last, so that the sentinels do not promote another server.
    _sentinels: TestSentinels,
}

impl FailoverSetup {
    fn start() -> Self {
        let (primary, replica) = (TestServer::start(), TestServer::start());
        replica.replicate_from(&primary);
        let sentinels = TestSentinels::start(&primary, 1, None);
        replica.write_url(&format!("redis-sentinel://{}/{MASTER_NAME}", sentinels.hosts()));
        Self { primary, replica, _sentinels: sentinels }
    }

    /// Disconnects the replica from the primary. Chat nodes and sentinels stay connected, because only new
    /// connections need the new password.
    fn cut_off_replica(&self) {
        self.replica.wait_until_caught_up(&self.primary);
        let mut admin = self.primary.client().expect("a connection");
        let mut run = |command: &[&str]| {
            let () = redis::cmd(command[0]).arg(&command[1..]).query(&mut admin).expect("done");
        };
        run(&["CONFIG", "SET", "requirepass", "unknown to the replica"]);
        run(&["CLIENT", "KILL", "TYPE", "replica"]);
    }

    fn promote(&mut self) {
        self.primary.kill();
        wait_until("the sentinels name the replica", || {
            !self.replica.is_replica() && open(self.replica.options(1)).is_ok()
        });
    }
}

/// Reads at least `entries` proposals from the log of a newly started node. Returns the request number of
/// each, or `None` for the start of a new lineage.
fn read_request_numbers(mut node: Node<ValkeyStore>, entries: usize) -> Vec<Option<u32>> {
    let deadline = Instant::now() + PROCESS_TIMEOUT;
    let mut found = Vec::new();
    while found.len() < entries {
        assert!(Instant::now() < deadline, "only {found:?}");
        match node.subscriber.try_next() {
            Some(Delivery::Committed(batch)) => {
                let entries = batch.iter().filter(|(shard, _)| *shard == SHARD);
                found.extend(entries.flat_map(|(_, entry)| &entry.proposals).map(|proposal| {
                    match proposal.command {
                        Command::Common(CommonCommand::BeginLineage(_)) => None,
                        _ => proposal.origin.map(|origin| origin.request),
                    }
                }));
            }
            _ => std::thread::sleep(Duration::from_millis(1)),
        }
    }
    found
}

#[test]
fn a_connected_node_notices_that_a_promotion_lost_entries() {
    let mut store = FailoverSetup::start();
    let mut node = node(store.replica.options(1));
    node.commit_message();
    store.cut_off_replica();
    node.commit_message();
    store.promote();
    let reason = node.fatal_errors.recv_timeout(PROCESS_TIMEOUT).expect("a reason");
    assert!(reason.contains("came back with another history"), "{reason}");
}

/// Without a new lineage, the next message would reuse the position of a lost one, and clients would confuse
/// the two.
#[test]
fn a_node_that_starts_after_a_lossy_promotion_starts_a_lineage() {
    let mut store = FailoverSetup::start();
    let mut node = node(store.replica.options(1));
    node.commit_message();
    store.cut_off_replica();
    node.commit_message();
    drop(node);
    store.promote();
    assert_eq!(read_request_numbers(Node::start(&store.replica, 2), 2), [Some(0), None]);
}

/// The server process is unchanged, but it has lost the data that it stored between the two promotions.
#[test]
fn a_primary_that_was_demoted_meanwhile_begins_a_lineage() {
    let (primary, other) = (TestServer::start(), TestServer::start());
    other.replicate_from(&primary);
    wait_until("the replica is connected", || {
        other.info_field("replication", "master_link_status").as_deref() == Some("up")
    });
    let mut node = Node::start(&primary, 1);
    node.commit_message();
    other.take_over_from(&primary);
    node.commit_message();
    drop(node);
    primary.replicate_from(&other);
    wait_until("it copies the data of the other", || {
        primary.info_field("replication", "master_link_status").as_deref() == Some("up")
    });
    primary.take_over_from(&other);
    assert_eq!(read_request_numbers(Node::start(&primary, 2), 2), [Some(0), None]);
}

/// Sends requests one at a time until `count` more are acknowledged, and adds their numbers to
/// `acknowledged`.
fn send_until_acknowledged(node: &mut Node<ValkeyStore>, count: usize, acknowledged: &mut BTreeSet<u32>) {
    let deadline = Instant::now() + PROCESS_TIMEOUT;
    let wanted = acknowledged.len() + count;
    let mut is_waiting = false;
    while acknowledged.len() < wanted {
        assert!(Instant::now() < deadline, "only {} requests are acknowledged", acknowledged.len());
        match node.subscriber.try_next() {
            Some(Delivery::Committed(batch)) => {
                let proposals = batch.iter().flat_map(|(_, entry)| &entry.proposals);
                acknowledged.extend(proposals.filter_map(|proposal| Some(proposal.origin?.request)));
                is_waiting = false;
            }
            Some(Delivery::Rejected { .. }) => is_waiting = false,
            Some(Delivery::Fatal(reason)) => panic!("{reason}"),
            Some(_) => {}
            None if is_waiting => std::thread::sleep(Duration::from_millis(1)),
            None => {
                node.send_request();
                is_waiting = true;
            }
        }
    }
}

#[test]
fn a_promotion_keeps_everything_that_a_replica_confirmed() {
    let (mut primary, replicas) = (TestServer::start(), [TestServer::start(), TestServer::start()]);
    replicas.iter().for_each(|replica| replica.replicate_from(&primary));
    let sentinels = TestSentinels::start(&primary, 2, None);
    let files = &replicas[0];
    files.write_url(&format!("redis-sentinel://{}/{MASTER_NAME}?replicas=1", sentinels.hosts()));
    wait_until("the replicas confirm", || open(files.options(1)).is_ok());
    let mut node = node(files.options(1));
    let mut acknowledged = BTreeSet::new();
    send_until_acknowledged(&mut node, 200, &mut acknowledged);
    // Leave one request in flight when the primary dies.
    node.send_request();
    primary.kill();
    send_until_acknowledged(&mut node, 200, &mut acknowledged);
    drop(node);
    let mut later = Node::start(files, 2);
    let mut stored = BTreeSet::new();
    let deadline = Instant::now() + PROCESS_TIMEOUT;
    while !acknowledged.is_subset(&stored) {
        assert!(Instant::now() < deadline, "lost: {:?}", acknowledged.difference(&stored));
        match later.subscriber.try_next() {
            Some(Delivery::Committed(batch)) => {
                let proposals = batch.iter().flat_map(|(_, entry)| &entry.proposals);
                stored.extend(proposals.filter_map(|proposal| Some(proposal.origin?.request)));
            }
            _ => std::thread::sleep(Duration::from_millis(1)),
        }
    }
}
