//! Tests how the storage limits of a NATS account apply to a stream with three replicas.

use chat_jetstream::{
    Options,
    test_server::{AdminAuth, TestServer},
};
use chat_log::snapshot::SnapshotError;
use fixtures::{StoreServer, wait_until};
use nkeys::{KeyPair, KeyPairType};
use serde_json::{Value, json};

use crate::{
    client::{Client, chunk},
    credentials::operator_with_limits,
};

const REPLICAS: u16 = 3;

/// Size in bytes that the account's limit allows for one replica of the stream.
const CAPACITY: usize = 4 << 20;

#[test]
fn the_limit_of_a_tier_applies_to_each_replica() {
    let tier = json!({"mem_storage": -1, "disk_storage": CAPACITY, "streams": -1, "consumer": -1});
    let limits = json!({"tiered_limits": {"R1": tier, "R3": tier}});
    let (settings, credentials) = operator_with_limits(&KeyPair::new(KeyPairType::Account), 10, limits);
    let servers = TestServer::start_cluster_with(&settings, AdminAuth::Credentials(credentials.clone()));
    let credentials_file = Some(servers.write_file("credentials", &credentials));
    assert_capacity(&servers, Options { credentials_file, ..servers.options(1) });
}

#[test]
fn a_limit_without_tiers_applies_to_all_replicas_together() {
    let settings = format!(
        "accounts {{ chat {{ jetstream {{ max_file: {} }}, users: [ {{ user: admin, password: admin }} ] }} }}",
        CAPACITY * usize::from(REPLICAS)
    );
    let servers = TestServer::start_cluster_with(&settings, AdminAuth::Password);
    servers.write_url(&format!("nats://admin:admin@{}", servers.address()));
    assert_capacity(&servers, servers.options(1));
}

/// Checks that the store treats [`CAPACITY`] as the size limit of its stream.
fn assert_capacity(servers: &TestServer, options: Options) {
    let client = Client::open(&Options { replicas: Some(REPLICAS), ..options });
    let history = client.save(&[], &[chunk(1, CAPACITY * 3 / 4)]).expect("saved").chunks;
    wait_until_usage_is_reported(servers, CAPACITY * 3 / 4);
    assert!(!client.heartbeat(1).is_full, "a quarter of the capacity is free");

    let too_large = client.save(&history, &[chunk(2, CAPACITY / 2)]);
    assert!(matches!(too_large, Err(SnapshotError::Full { .. })), "{too_large:?}");
    let stream_bytes = servers.stream_bytes();
    assert!(stream_bytes < CAPACITY as u64 * 13 / 16, "the rejected snapshot left data: {stream_bytes}");

    client.save(&history, &[chunk(3, CAPACITY * 3 / 20)]).expect("saved");
    wait_until("the store is full at nine tenths of its capacity", || client.heartbeat(1).is_full);
}

/// Waits until the account's usage includes `bytes` for every replica. Servers exchange their usage
/// periodically.
fn wait_until_usage_is_reported(servers: &TestServer, bytes: usize) {
    servers.retry_as_admin(|context| async move {
        let account: Value = context.request("INFO", &()).await.ok()?;
        (account["storage"].as_u64()? >= bytes as u64 * u64::from(REPLICAS)).then_some(())
    });
}
