//! Measures the time until a stored request comes back, and how long writes wait when the stream's
//! leader is killed:
//!
//! ```sh
//! cargo run --package chat-jetstream --features test-server --example measure
//! ```

use std::time::{Duration, Instant};

use chat_jetstream::{JetStreamStore, Options, test_server::TestServer};
use chat_log::log::{Delivery, Log};
use fixtures::{
    StoreServer,
    store_tests::{Node, SHARD, block_on, request},
};

const REQUESTS: usize = 2_000;
const FAILOVERS: usize = 5;

fn main() {
    if std::env::args().len() == 1 {
        measure_requests();
    }
    measure_failovers();
}

fn measure_requests() {
    println!("requests                        | median  | 99 %    | stored each second, 500 at once");
    for (name, members, flushes_always) in [
        ("1 server, default", 1, false),
        ("1 server, sync_interval: always", 1, true),
        ("3 servers, default", 3, false),
        ("3 servers, sync_interval: always", 3, true),
    ] {
        let servers = TestServer::start_flushing(members, flushes_always);
        let mut node = open(&servers);
        node.store_one();
        let mut durations: Vec<_> = (0..REQUESTS).map(|_| store(&mut node, 1)).collect();
        durations.sort_unstable();
        let all: Duration = (0..20).map(|_| store(&mut node, 500)).sum();
        println!(
            "{name:32}| {:.2} ms | {:.2} ms | {:.0}",
            milliseconds(durations[REQUESTS / 2]),
            milliseconds(durations[REQUESTS * 99 / 100]),
            10_000.0 / all.as_secs_f64()
        );
    }
}

fn measure_failovers() {
    let mut servers = TestServer::start_cluster();
    let mut node = open(&servers);
    for _ in 0..FAILOVERS {
        node.store_one();
        let killed = Instant::now();
        servers.kill_leader();
        let elected = killed.elapsed().as_secs_f64();
        node.store_one();
        let continued = killed.elapsed().as_secs_f64();
        println!(
            "after the leader was killed: another one after {elected:.1} s, writes after {continued:.1} s"
        );
        servers.run();
        std::thread::sleep(Duration::from_secs(5));
    }
}

fn milliseconds(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1_000.0
}

fn open(servers: &TestServer) -> Node<JetStreamStore> {
    let defaults = Options::new(servers.files(), None, "lounge".to_owned(), 1, None);
    loop {
        // A new cluster may still elect its leaders.
        if let Ok(opened) = block_on(JetStreamStore::open(defaults.clone())) {
            return Node::on(opened, 1, Duration::from_secs(1));
        }
    }
}

/// Appends requests, and returns the time until all of them came back.
fn store(node: &mut Node<JetStreamStore>, count: u32) -> Duration {
    let started = Instant::now();
    let requests = (0..count).map(|number| request(1, number)).collect();
    node.log.append(node.subscriber.id(), SHARD, requests).expect("space in the queue");
    let mut stored = 0;
    while stored < count {
        match node.subscriber.try_next() {
            Some(Delivery::Committed(batch)) => {
                let proposals = batch.iter().flat_map(|(_, entry)| &entry.proposals);
                stored += u32::try_from(proposals.count()).expect("a few");
            }
            Some(Delivery::Fatal(reason)) => panic!("{reason}"),
            Some(_) => {}
            None => std::thread::yield_now(),
        }
    }
    started.elapsed()
}
