//! Tests when a read of a history chunk is sent again.

use chat_jetstream::test_server::TestServer;

use crate::{
    client::{Client, chunk},
    relay::Relay,
};

#[test]
fn a_slow_network_does_not_multiply_the_downloads() {
    const CHUNK_BYTES: usize = 6 << 20;
    let server = TestServer::start();
    let relay = Relay::start(&server);
    let client = Client::open(&relay.options(&server, 1));
    let written = client.write_chunk(chunk(1, CHUNK_BYTES));
    relay.limit_download_rate(2 << 20);
    assert_eq!(client.read_chunk(written).map(|bytes| bytes.len()), Ok(CHUNK_BYTES));
    // The acknowledgement arrives after any duplicate responses.
    client.append(1);
    let downloaded = relay.downloaded_bytes();
    assert!(downloaded < CHUNK_BYTES * 3 / 2, "downloaded {downloaded} bytes for a chunk of {CHUNK_BYTES}");
}

#[test]
fn a_lost_read_is_sent_again() {
    let server = TestServer::start();
    let relay = Relay::start(&server);
    let client = Client::open(&relay.options(&server, 1));
    let written = client.write_chunk(chunk(1, 10));
    relay.drop_request("$JS.API.DIRECT.GET");
    assert_eq!(client.read_chunk(written), Ok(chunk(1, 10).bytes));
}
