//! Tests that a server at its memory limit recovers automatically. The log requests snapshots, which may
//! exceed the limit and make old entries obsolete.

use std::time::{Duration, Instant};

use chat_entry::ids::{Incarnation, Index, Lineage, Position, ShardId};
use chat_log::{
    chunks::ChunkStore,
    log::{Delivery, Log, RejectReason},
    shared::store::{Reader, Store},
    snapshot::{ChunkRef, NewChunk, NewSnapshot, SnapshotMeta},
};
use chat_valkey::{Options, ValkeyStore, test_server::TestServer};
use fixtures::{PROCESS_TIMEOUT, StoreServer, StoreSetup, store_tests::Node, wait_until};

use crate::{
    ServerOf, ServerVariant, cluster::SingleNodeCluster, hosted::Hosted, open, replicas::Replicated,
};

/// Size of the history in the snapshots. It is much larger than the space left for entries.
const HISTORY_BYTES: usize = 8 << 20;

/// Memory left for entries, enough for a few entries of the maximum size.
const SPACE_BYTES: u64 = 256 << 10;

/// Number of concurrent requests, enough to produce an entry of the maximum size.
const BURST_REQUESTS: usize = 5_000;

/// Saves a snapshot as a worker would. History is stored in chunks, which later snapshots reuse.
fn save(node: &Node<ValkeyStore>, shard: ShardId, history: &mut Vec<ChunkRef>, new: Vec<NewChunk>) {
    let index = node.log.status().shards[&shard].last;
    let meta = SnapshotMeta { shard, lineage: Lineage(0), index, position: Position(index.0) };
    let kept_chunks = if shard == ShardId(1) { history.clone() } else { Vec::new() };
    let state = b"what a replica holds".to_vec();
    let new = NewSnapshot { meta, state, kept_chunks, new_chunks: new, log_metadata: Vec::new() };
    // Saving fails if the store already has this snapshot.
    if let Ok(saved) = chat_log::conformance_tests::save(&node.log, new)
        && shard == ShardId(1)
    {
        *history = saved.chunks;
    }
}

fn assert_recovers_when_full<S: StoreSetup<Store = ValkeyStore>>() {
    let mut server = S::start();
    let mut node = Node::start(&server, 1);
    node.commit_message();
    let mut history = Vec::new();
    let bytes = vec![7; HISTORY_BYTES];
    save(&node, ShardId(1), &mut history, vec![NewChunk { first: Position(1), last: Position(1), bytes }]);
    assert_eq!(history.len(), 1);
    // Without a memory limit, the test would prove nothing.
    assert!(server.server().limit_free_space(SPACE_BYTES));
    let deadline = Instant::now() + PROCESS_TIMEOUT;
    let (mut was_full, mut stored_after) = (false, 0);
    // Many requests at once fill the server with a few large entries. Later ones are sent one by one.
    let mut in_flight = 0;
    while stored_after < 100 {
        assert!(Instant::now() < deadline, "was full: {was_full}; then stored {stored_after}");
        match node.subscriber.try_next() {
            Some(Delivery::SnapshotWanted { shard }) => save(&node, shard, &mut history, Vec::new()),
            Some(Delivery::ReadOnly(Some(RejectReason::StoreFull))) => (was_full, stored_after) = (true, 0),
            Some(Delivery::Committed(batch)) => {
                stored_after += usize::from(was_full);
                let stored = batch.iter().flat_map(|(_, entry)| &entry.proposals).count();
                in_flight -= stored.min(in_flight);
            }
            Some(Delivery::Rejected { .. }) => in_flight = in_flight.saturating_sub(1),
            Some(Delivery::Fatal(reason)) => panic!("{reason}"),
            Some(_) => {}
            None if in_flight > if was_full { 0 } else { BURST_REQUESTS } => {
                std::thread::sleep(Duration::from_millis(1));
            }
            None => {
                node.send_request();
                in_flight += 1;
            }
        }
    }
}

#[test]
fn a_full_server_recovers() {
    assert_recovers_when_full::<TestServer>();
}

#[test]
fn a_full_server_with_confirmations_recovers() {
    assert_recovers_when_full::<Replicated>();
}

#[test]
fn a_full_cluster_recovers() {
    assert_recovers_when_full::<ServerOf<SingleNodeCluster>>();
}

#[test]
fn a_full_hosted_store_recovers() {
    assert_recovers_when_full::<ServerOf<Hosted>>();
}

/// Asserts that optional compactions pause while the server is full, and resume afterwards.
fn assert_compactions_wait_for_memory(server: &TestServer) {
    let options = Options { check_interval: Duration::ZERO, ..server.options(1) };
    let (opened, runtime) = open(options).unwrap_or_else(|error| panic!("{error}"));
    // Heartbeats require a reader that has verified the log.
    let mut reader = opened.store.reader(vec![Index(0); 2]);
    runtime.spawn(async move { while reader.next().await.is_ok() {} });
    let wait_for_space = |expected: bool| {
        wait_until(&format!("the store reports space: {expected}"), || {
            // The reader makes progress only while the runtime is blocked on.
            runtime.block_on(tokio::task::yield_now());
            runtime.block_on(opened.store.heartbeat(Incarnation(1))).is_ok()
                && opened.store.has_space_for(1 << 20) == expected
        });
    };
    wait_for_space(true);
    server.set_config("maxmemory", "1");
    wait_for_space(false);
    server.remove_space_limit();
    wait_for_space(true);
}

#[test]
fn optional_compactions_wait_while_the_server_is_full() {
    assert_compactions_wait_for_memory(&TestServer::start());
}

#[test]
fn optional_compactions_wait_while_a_hosted_store_is_full() {
    assert_compactions_wait_for_memory(&Hosted::start());
}

#[test]
fn optional_compactions_must_fit_into_the_remaining_memory() {
    let server = TestServer::start();
    server.limit_free_space(8 << 20);
    let (opened, runtime) = open(server.options(1)).unwrap_or_else(|error| panic!("{error}"));
    assert!(opened.store.has_space_for(4 << 20));
    assert!(!opened.store.has_space_for(9 << 20));
    let chunk = NewChunk { first: Position(1), last: Position(1), bytes: vec![7; 5 << 20] };
    runtime.block_on(opened.store.write_chunk(ShardId(1), chunk)).expect("the chunk fits");
    assert!(!opened.store.has_space_for(4 << 20));
}
