//! Tests hosted services, whose users may not run administrative commands.

use chat_log::{log::Durability, shared::store::Store};
use chat_valkey::test_server::TestServer;
use fixtures::{StoreServer, store_tests};

use crate::{ServerOf, ServerVariant, open};

/// A server that denies the commands that would reveal its configuration.
pub(crate) struct Hosted;

/// Server arguments that define a restricted user, like the one that a hosted service gives its customers.
const USER: [&str; 11] =
    ["--user", "guest", "on", ">sesame", "~*", "+@all", "-info", "-config", "-acl", "-script", "-cluster"];

impl ServerVariant for Hosted {
    fn start() -> TestServer {
        let durable = ["--appendonly", "yes", "--appendfsync", "always"];
        let server = TestServer::start_with(&[&durable[..], &USER[..]].concat());
        server.write_url(&format!("redis://guest:sesame@{}", server.address()));
        server
    }
}

#[test]
fn a_hosted_store_passes_the_shared_store_tests() {
    store_tests::run_all::<ServerOf<Hosted>>();
}

#[test]
fn settings_that_a_hosted_store_hides_are_reported() {
    let hosted = Hosted::start();
    let (opened, _runtime) = open(hosted.options(1)).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(opened.store.durability(), Durability::Memory);
    let caveat = opened.store.durability_caveat().expect("a caveat");
    assert!(caveat.contains("does not report whether it keeps an append-only file"), "{caveat}");
    assert!(caveat.contains("does not report whether it evicts keys"), "{caveat}");
}
