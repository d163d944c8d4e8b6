//! Tests the log on a real server.

mod cluster;
mod faults;
mod full;
mod hosted;
mod large_states;
mod promotion;
mod proxy;
mod replicas;
mod sentinel;
mod tls;

use std::{marker::PhantomData, time::Duration};

use chat_log::shared::{
    opening::{OpenError, Opened},
    store_tests::{self, Node, Server, block_on},
};
use chat_valkey::{Options, ValkeyStore, test_server::TestServer};
use tokio::runtime::Runtime;

#[test]
fn passes_the_tests_of_every_store() {
    store_tests::run_all::<TestServer>();
}

/// A kind of server for the tests of every store, which differs in how it is started.
trait Kind: Send + Sync + 'static {
    fn start() -> TestServer;
}

struct ServerOf<K>(TestServer, PhantomData<K>);

impl<K: Kind> Server for ServerOf<K> {
    type Store = ValkeyStore;

    fn start() -> Self {
        Self(K::start(), PhantomData)
    }

    async fn open(&self, shards: u16) -> Result<Opened<ValkeyStore>, OpenError> {
        Server::open(&self.0, shards).await
    }

    fn kill(&mut self) {
        self.0.kill();
    }

    fn run(&mut self) {
        self.0.run();
    }

    fn fill(&mut self, bytes: u64) -> bool {
        self.0.fill(bytes)
    }

    fn drain(&mut self) {
        self.0.drain();
    }

    fn lose_data(&mut self) {
        self.0.lose_data();
    }
}

fn open(options: Options) -> Result<(Opened<ValkeyStore>, Runtime), OpenError> {
    block_on(ValkeyStore::open(options))
}

fn node(options: Options) -> Node<ValkeyStore> {
    let opened = open(options).unwrap_or_else(|error| panic!("{error}"));
    Node::on(opened, 1, Duration::from_millis(100))
}
