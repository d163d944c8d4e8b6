//! Tests replacing the room's leader, which takes two requests: a purge and a conditional publish.

use async_nats::jetstream::stream::Config;
use chat_jetstream::test_server::{AdminAuth, TestServer};
use fixtures::StoreServer;

use crate::{client::Client, relay::Relay};

#[test]
fn only_one_of_two_concurrent_candidates_becomes_the_leader() {
    for delayed_request in ["$JS.API.STREAM.PURGE", "HPUB chatroom.lounge.store.leader"] {
        let server = TestServer::start();
        let previous = Client::open(&server.options(1));
        assert!(previous.heartbeat(1).is_leader);
        previous.leave(1);
        let relay = Relay::start(&server);
        let slow = Client::open(&relay.options(&server, 1));
        let fast = Client::open(&server.options(1));
        let is_leader =
            relay.interrupt(delayed_request, || slow.heartbeat(2).is_leader, || fast.heartbeat(3).is_leader);
        assert_eq!(is_leader, (false, true), "{delayed_request}");
        assert!(fast.heartbeat(3).is_leader, "{delayed_request}");
    }
}

#[test]
fn a_leader_is_elected_in_an_account_without_free_space() {
    const LIMIT: u64 = 1 << 20;
    /// Bytes that NATS stores for a message with the subject `other`, in addition to the payload.
    const MESSAGE_OVERHEAD: u64 = 35;
    let settings = format!(
        "accounts {{ chat {{ jetstream {{ max_file: {LIMIT} }}, users: [ {{ user: admin, password: admin }} ] }} }}"
    );
    let server = TestServer::start_with(&settings, AdminAuth::Password);
    server.write_url(&format!("nats://admin:admin@{}", server.address()));
    let previous = Client::open(&server.options(1));
    assert!(previous.heartbeat(1).is_leader);
    // The snapshot covers this entry, so the entry can be deleted.
    previous.append(500_000);
    previous.save(&[], &[]).expect("saved");
    previous.leave(1);
    let free_bytes = usize::try_from(LIMIT - server.stream_bytes() - MESSAGE_OVERHEAD).expect("a small size");
    server.retry_as_admin(|context| async move {
        context.create_stream(Config { name: "other".to_owned(), ..Config::default() }).await.ok()?;
        context.publish("other", vec![0; free_bytes].into()).await.ok()?.await.ok()
    });

    let next = Client::open(&server.options(1));
    let first = next.heartbeat(2);
    assert!(first.is_full && !first.is_leader, "{first:?}");
    let second = next.heartbeat(2);
    assert!(!second.is_full && second.is_leader, "{second:?}");
    next.append(1);
}
