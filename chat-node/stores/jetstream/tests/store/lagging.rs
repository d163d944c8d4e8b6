//! Tests nodes whose consumer runs on a server that lags behind the stream leader.

use std::time::Duration;

use chat_jetstream::{Options, test_server::TestServer};
use chat_log::log::Log;
use fixtures::{store_tests::SHARD, wait_until};

use crate::{node, relay::Relay};

#[test]
fn a_node_that_starts_at_a_lagging_server_reads_every_entry() {
    const LAG: u64 = 10;
    let server = TestServer::start();
    let mut writer = node(server.options(1), 1);
    writer.commit_message();
    let relay = Relay::start(&server);
    relay.lag_by(LAG);
    let reader = node(relay.options(&server, 1), 2);
    for _ in 0..2 * LAG {
        writer.commit_message();
    }
    wait_until("both nodes have the same entries", || {
        reader.log.status().shards[&SHARD].last == writer.log.status().shards[&SHARD].last
    });
}

#[test]
fn a_node_whose_consumer_is_stuck_opens_another() {
    let server = TestServer::start();
    let relay = Relay::start(&server);
    let options = Options { request_timeout: Duration::from_secs(1), ..relay.options(&server, 1) };
    let mut node = node(options, 1);
    node.commit_message();
    relay.stop_consumers();
    node.commit_message();
}

#[test]
fn a_node_that_only_reads_notices_a_stuck_consumer() {
    let server = TestServer::start();
    let relay = Relay::start(&server);
    let mut writer = node(server.options(1), 1);
    let reader = node(Options { request_timeout: Duration::from_secs(1), ..relay.options(&server, 1) }, 2);
    for _ in 0..3 {
        writer.commit_message();
        wait_until("both nodes have the same entries", || {
            reader.log.status().shards[&SHARD].last == writer.log.status().shards[&SHARD].last
        });
        relay.stop_consumers();
    }
}
