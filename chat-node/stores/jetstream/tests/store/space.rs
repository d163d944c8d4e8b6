//! Tests storing snapshots, and reclaiming stream space after them.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use chat_entry::{
    command::{ChannelCommand, Command},
    ids::{Lineage, Position},
};
use chat_jetstream::test_server::TestServer;
use chat_log::{
    conformance_tests::{read_until, save},
    log::{Delivery, Log, RejectReason},
    snapshot::{NewChunk, NewSnapshot, SnapshotMeta},
};
use fixtures::{
    PROCESS_TIMEOUT,
    store_tests::{Node, SHARD, request},
};

use crate::{node, open};

type StoreNode = Node<chat_jetstream::JetStreamStore>;

fn snapshot(node: &StoreNode, state: Vec<u8>, chunk: Vec<u8>) -> NewSnapshot {
    let index = node.log.status().shards[&SHARD].last;
    let meta = SnapshotMeta { shard: SHARD, lineage: Lineage(0), index, position: Position(index.0) };
    let new_chunks = vec![NewChunk { first: Position(1), last: Position(1), bytes: chunk }];
    NewSnapshot { meta, state, kept_chunks: Vec::new(), new_chunks, log_metadata: Vec::new() }
}

#[test]
fn large_snapshots_are_stored_and_obsolete_ones_removed() {
    let server = TestServer::start();
    let mut node = node(server.options(1), 1);
    let (state, chunk) = (vec![7; 3 << 20], vec![8; (1 << 20) + 1]);
    let mut sizes = Vec::new();
    for _ in 0..5 {
        node.commit_message();
        let new = snapshot(&node, state.clone(), chunk.clone());
        save(&node.log, new).expect("saved");
        sizes.push(server.stream_bytes());
    }
    // Two snapshots are kept, and the chunk that both refer to.
    assert!(sizes[4] < 8 << 20 && sizes[4] > 7 << 20, "{sizes:?}");
    let late = snapshot(&node, Vec::new(), Vec::new());
    let error = save(&node.log, late).expect_err("not newer");
    assert!(error.to_string().contains("is not newer"), "{error}");
    let (opened, _runtime) = open(server.options(1)).unwrap_or_else(|error| panic!("{error}"));
    let (loaded, chunks) = &opened.snapshots.by_shard[&SHARD];
    assert!(loaded.state == state && *chunks == [chunk]);
}

#[test]
fn the_largest_request_fits_into_a_message() {
    let server = TestServer::start();
    let mut node = node(server.options(1), 1);
    let mut largest = request(1, 0);
    let Command::Channel(ChannelCommand::Message { message, .. }) = &mut largest.command else {
        panic!("another kind of request")
    };
    let message = Arc::make_mut(message);
    // A request's size is counted as its text and prefix plus 128 bytes.
    message.text = "x".repeat((1 << 20) - 128 - message.prefix.len());
    node.log.append(node.subscriber.id(), SHARD, vec![largest]).expect("space in the queue");
    read_until(&mut node.subscriber, "the request is stored", |delivery| match delivery {
        Delivery::Rejected { reason, .. } => panic!("{reason}"),
        _ => matches!(delivery, Delivery::Committed(_)).then_some(()),
    });
}

#[test]
fn snapshots_free_space_in_a_full_stream() {
    let server = TestServer::start();
    let mut node = node(server.options(1), 1);
    server.edit_stream(|config| config.max_bytes = 4 << 20);
    let (mut was_full, mut is_read_only) = (false, false);
    let (mut sent, mut stored, mut refused) = (0, 0, 0);
    // Three times as much as the stream may hold.
    let deadline = Instant::now() + 2 * PROCESS_TIMEOUT;
    while stored < 60_000 {
        assert!(Instant::now() < deadline, "{stored} requests are stored, read-only: {is_read_only}");
        if !is_read_only && sent == stored + refused {
            let requests: Vec<_> = (sent..sent + 100).map(|number| request(1, number)).collect();
            sent += 100;
            node.log.append(node.subscriber.id(), SHARD, requests).expect("space in the queue");
        }
        match node.subscriber.try_next() {
            Some(Delivery::Committed(batch)) => {
                let proposals = batch.iter().flat_map(|(_, entry)| &entry.proposals);
                stored += u32::try_from(proposals.count()).expect("a few");
            }
            Some(Delivery::Rejected { reason, .. }) => {
                assert_eq!(reason, RejectReason::StoreFull);
                refused += 1;
            }
            Some(Delivery::ReadOnly(reason)) => {
                is_read_only = reason.is_some();
                was_full |= is_read_only;
            }
            Some(Delivery::SnapshotWanted { shard }) if shard == SHARD => {
                let new = snapshot(&node, vec![7; 100_000], Vec::new());
                save(&node.log, new).expect("saved");
            }
            Some(Delivery::Fatal(reason)) => panic!("{reason}"),
            Some(_) => {}
            None => std::thread::sleep(Duration::from_millis(1)),
        }
    }
    assert!(was_full, "the limit was never reached");
    assert!(server.stream_bytes() < 4 << 20);
}
