//! Tests stores whose replicas confirm entries before they are acknowledged.

use std::time::{Duration, Instant};

use chat_log::{
    log::{Delivery, Durability, RejectReason},
    shared::{
        open::{OpenError, OpenedStore},
        store::Store,
    },
};
use chat_valkey::{ValkeyStore, test_server::TestServer};
use fixtures::{
    PROCESS_TIMEOUT, StoreServer, StoreSetup,
    store_tests::{self, Node},
    wait_until,
};

use crate::{open, tls::ACL_RULES};

/// A primary with replicas, one of which must confirm each entry.
pub(crate) struct Replicated {
    primary: TestServer,
    replicas: Vec<TestServer>,
}

impl Replicated {
    fn with(replicas: usize) -> Self {
        let (primary, replicas) =
            (TestServer::start(), (0..replicas).map(|_| TestServer::start()).collect::<Vec<_>>());
        for replica in &replicas {
            replica.replicate_from(&primary);
        }
        // Attaching the first replica starts a new replication history, and therefore a new lineage of the
        // log.
        let count = replicas.len().to_string();
        wait_until("the replicas are connected", || {
            primary.info_field("replication", "connected_slaves").as_ref() == Some(&count)
        });
        primary.write_url(&url(&primary));
        Self { primary, replicas }
    }
}

fn url(primary: &TestServer) -> String {
    format!("redis://{}/0?replicas=1", primary.address())
}

impl StoreSetup for Replicated {
    type Store = ValkeyStore;

    fn start() -> Self {
        Self::with(1)
    }

    async fn open(&self, shards: u16) -> Result<OpenedStore<ValkeyStore>, OpenError> {
        let deadline = Instant::now() + PROCESS_TIMEOUT;
        loop {
            match StoreSetup::open(&self.primary, shards).await {
                // The replica is still running its initial sync.
                Err(OpenError::Unavailable(_)) if Instant::now() < deadline => {}
                opened => return opened,
            }
        }
    }

    fn server(&mut self) -> &mut dyn StoreServer {
        &mut self.primary
    }
}

/// Sends a new request, and counts how often request `number` is delivered before the new one is committed.
fn count_deliveries(node: &mut Node<ValkeyStore>, number: u32) -> usize {
    let mut count = 0;
    let mut last = node.send_request();
    let deadline = Instant::now() + PROCESS_TIMEOUT;
    loop {
        assert!(Instant::now() < deadline, "a later request is not stored");
        match node.subscriber.try_next() {
            Some(Delivery::Committed(batch)) => {
                for proposal in batch.iter().flat_map(|(_, entry)| &entry.proposals) {
                    let request = proposal.origin.map(|origin| origin.request);
                    count += usize::from(request == Some(number));
                    if request == Some(last) {
                        return count;
                    }
                }
            }
            Some(Delivery::Fatal(reason)) => panic!("{reason}"),
            // The shard rejects new requests until the request with the unknown outcome is stored.
            Some(Delivery::Rejected { .. }) => {
                std::thread::sleep(Duration::from_millis(100));
                last = node.send_request();
            }
            _ => std::thread::sleep(Duration::from_millis(1)),
        }
    }
}

#[test]
fn a_store_with_confirmations_passes_the_shared_store_tests() {
    store_tests::run_all::<Replicated>();
}

#[test]
fn nothing_is_acknowledged_without_a_replica() {
    let mut store = Replicated::with(1);
    let mut node = Node::start(&store, 1);
    node.commit_message();
    store.replicas[0].kill();
    let number = node.send_request();
    node.wait_until_read_only(Some(RejectReason::StoreReadOnly));
    store.replicas[0].start_and_wait();
    store.replicas[0].replicate_from(&store.primary);
    // Had the request been delivered without a replica, `wait_until_read_only` would have consumed it.
    assert!(count_deliveries(&mut node, number) >= 1, "delivered without a replica");
}

/// Without confirmations, a node would stop when the store loses an entry that it had accepted.
#[test]
fn a_failover_that_loses_unconfirmed_entries_is_survived() {
    let store = Replicated::with(2);
    let mut node = Node::start(&store, 1);
    node.commit_message();
    let [next, other] = &store.replicas[..] else { panic!("two replicas") };
    // Detach both replicas from the primary, which then accepts one more request.
    next.take_over_from(&store.primary);
    other.replicate_from(next);
    let number = node.send_request();
    node.wait_until_read_only(Some(RejectReason::StoreReadOnly));
    store.primary.write_url(&url(next));
    assert!(count_deliveries(&mut node, number) >= 1, "the node did not send the request again");
}

#[test]
fn errors_distinguish_a_primary_without_fsync_from_replicas_without_fsync() {
    let store = Replicated::with(1);
    if !store.primary.supports_waitaof() {
        return;
    }
    store.primary.write_url(&format!("{}&flushedReplicas=1", url(&store.primary)));
    let refusal = || open(store.primary.options(1)).err().expect("refused").to_string();
    store.primary.set_config("appendfsync", "no");
    let error = refusal();
    assert!(error.contains("the primary of the store does not flush"), "{error}");
    assert!(error.contains("appendfsync") && error.contains("no-appendfsync-on-rewrite"), "{error}");
    store.primary.set_config("appendfsync", "always");
    store.replicas[0].set_config("appendfsync", "no");
    let error = refusal();
    assert!(error.contains("only 0 of 1 replicas of the store flush"), "{error}");
    assert!(error.contains("appendfsync") && error.contains("no-appendfsync-on-rewrite"), "{error}");
}

#[test]
fn flushed_replicas_are_a_quorum_where_the_server_supports_it() {
    let store = Replicated::with(1);
    let wanted = format!("{}&flushedReplicas=1", url(&store.primary));
    store.primary.write_url(&wanted);
    if store.primary.supports_waitaof() {
        let mut node = Node::start(&store, 1);
        node.commit_message();
        drop(node);
        let (opened, _runtime) = store_tests::open(&store, 1).unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(
            (opened.store.durability(), opened.store.durability_caveat()),
            (Durability::QuorumFsync, None)
        );
    } else {
        let error = open(store.primary.options(1)).err().expect("refused").to_string();
        assert!(error.contains("does not support") && error.contains("?replicas=1"), "{error}");
        store.primary.write_url(&url(&store.primary));
        Node::start(&store, 1).commit_message();
    }
}

#[test]
fn a_user_with_the_documented_acl_can_wait_for_replicas_and_hints() {
    let store = Replicated::with(1);
    let mut admin = store.primary.client().expect("a connection");
    let rules = ACL_RULES.split_whitespace().chain(["on", ">sesame", "+wait"]).collect::<Vec<_>>();
    let () = redis::cmd("ACL").arg("SETUSER").arg("market").arg(rules).query(&mut admin).expect("a user");
    store.primary.write_url(&format!("redis://market:sesame@{}?replicas=1", store.primary.address()));
    fixtures::hint_tests::a_hint_wakes_only_its_nodes(&store);
    let refused: Vec<redis::Value> = redis::cmd("ACL").arg("LOG").query(&mut admin).expect("its log");
    assert!(refused.is_empty(), "{refused:?}");
}
