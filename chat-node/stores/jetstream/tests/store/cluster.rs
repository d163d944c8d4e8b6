//! Tests a stream that is replicated across three NATS servers.

use std::{
    sync::mpsc,
    time::{Duration, Instant},
};

use chat_jetstream::{JetStreamStore, Options, test_server::TestServer};
use chat_log::{
    log::Durability,
    shared::{
        open::{OpenError, OpenedStore},
        store::Store,
    },
};
use fixtures::{PROCESS_TIMEOUT, StoreServer, StoreSetup, store_tests, wait_until};

use futures::StreamExt;
use tokio::runtime;

use crate::{history::lineages, node, open};

/// A NATS cluster of three servers.
struct Cluster {
    servers: TestServer,
}

fn options(servers: &TestServer, shards: u16) -> Options {
    // Use a short timeout, because a request to a dead leader gets no response.
    Options { request_timeout: Duration::from_secs(3), ..servers.options(shards) }
}

impl StoreSetup for Cluster {
    type Store = JetStreamStore;

    fn start() -> Self {
        Self { servers: TestServer::start_cluster() }
    }

    async fn open(&self, shards: u16) -> Result<OpenedStore<JetStreamStore>, OpenError> {
        // Retry, as a real node does: on slow disks, creating the stream takes longer than the request
        // timeout.
        let deadline = Instant::now() + PROCESS_TIMEOUT;
        loop {
            match JetStreamStore::open(options(&self.servers, shards)).await {
                Err(OpenError::Unavailable(_)) if Instant::now() < deadline => {
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
                opened => return opened,
            }
        }
    }

    fn server(&mut self) -> &mut dyn StoreServer {
        &mut self.servers
    }
}

/// Kills only one server at a time, because NATS may lose a stream when several are killed
/// (nats-io/nats-server#6888).
#[test]
fn requests_have_one_outcome_when_the_leader_is_killed() {
    store_tests::requests_have_one_outcome_on_all_nodes(Cluster::start(), 4, |cluster, _, _| {
        cluster.servers.wait_until_replicated();
        // Returns once another server is the leader. The nodes keep writing in the meantime.
        cluster.servers.kill_leader();
        cluster.servers.start_and_wait();
    });
}

/// For minutes after a server is killed, NATS still assigns a third of all new consumers to it.
#[test]
fn nodes_start_while_a_server_is_dead() {
    let mut servers = TestServer::start_cluster();
    let options = Options { request_timeout: Duration::from_secs(30), ..servers.options(1) };
    wait_until("the stream is created", || open(options.clone()).is_ok());
    servers.wait_until_replicated();
    servers.kill_leader();
    wait_until("the servers have their leaders again", || open(options.clone()).is_ok());
    for _ in 0..20 {
        assert_eq!(open(options.clone()).err().map(|error| error.to_string()), None);
    }
}

#[test]
fn a_stream_has_three_replicas_unless_another_number_is_configured() {
    let servers = TestServer::start_cluster();
    servers.write_url(&format!("{}?sync_interval=always", servers.url()));
    let durability = |replicas| {
        let options = Options { replicas, ..options(&servers, 1) };
        // The servers elect a new leader after each change.
        let mut durability = None;
        wait_until("the stream can be opened", || match open(options.clone()) {
            Ok((opened, _runtime)) => {
                durability = Some(opened.store.durability());
                true
            }
            Err(OpenError::Unavailable(_)) => false,
            Err(error) => panic!("{error}"),
        });
        durability
    };
    assert_eq!(durability(None), Some(Durability::QuorumFsync));
    assert_eq!(durability(Some(1)), Some(Durability::LocalFsync));
    assert_eq!(durability(None), Some(Durability::QuorumFsync));
}

#[test]
fn nodes_that_create_a_room_at_the_same_time_do_not_disturb_each_other() {
    let servers = TestServer::start_cluster();
    wait_until("the stream is created", || open(options(&servers, 1)).is_ok());
    let subject = "chatroom.lounge.store.room";
    servers.retry_as_admin(|context| async move {
        let stream = context.get_stream("chatroom-lounge").await.ok()?;
        stream.purge().filter(subject).await.ok()
    });
    let leader = servers.pause_followers();
    servers.write_url(&format!("nats://{leader}"));
    // With the followers paused, the first attempt cannot complete before the second arrives.
    let (attempts, second) = mpsc::channel();
    std::thread::spawn(move || {
        let runtime = runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(async {
            let client = async_nats::connect(format!("nats://{leader}")).await.expect("the leader answers");
            let mut messages = client.subscribe(subject).await.expect("a subscription");
            client.flush().await.expect("the leader answers");
            attempts.send(()).expect("the test waits");
            messages.next().await.zip(messages.next().await).expect("two attempts");
            attempts.send(()).expect("the test waits");
        });
    });
    second.recv_timeout(PROCESS_TIMEOUT).expect("a subscription");
    let nodes = [(); 2].map(|()| {
        let options = options(&servers, 1);
        std::thread::spawn(move || open(options).err().map(|error| error.to_string()))
    });
    second.recv_timeout(PROCESS_TIMEOUT).expect("two attempts");
    servers.resume_followers();
    assert_eq!(nodes.map(|node| node.join().expect("a node")), [None, None]);
}

#[test]
fn a_stream_with_one_replica_begins_a_lineage_when_its_server_restarts() {
    let mut servers = TestServer::start_cluster();
    let mut node = node(Options { replicas: Some(1), ..options(&servers, 1) }, 1);
    node.commit_message();
    let before = lineages(&node).len();
    servers.restart_leader();
    node.commit_message();
    wait_until("a lineage begins", || lineages(&node).len() > before);
}

#[test]
fn nodes_leave_a_server_that_is_cut_off_from_its_cluster() {
    let mut servers = TestServer::start_cluster();
    // Each node connects to a random server, so with 12 nodes at least one almost certainly uses the first
    // server.
    let start = |incarnation| node(options(&servers, 1), incarnation);
    let mut nodes: Vec<_> = (1..=12).map(start).collect();
    nodes[0].commit_message();
    servers.isolate_first();
    for node in &mut nodes {
        node.commit_message();
    }
}
