//! A cluster of test servers.

use fixtures::StoreServer;

use super::{TestServer, until};

/// Number of slots of every cluster.
const SLOTS: usize = 16_384;

/// Time without an answer after which a cluster replaces a node. Longer than a busy host keeps a
/// living one waiting.
const NODE_TIMEOUT_MS: &str = "3000";

pub struct TestCluster {
    /// The nodes that began as primaries, with equal shares of the slots.
    pub primaries: Vec<TestServer>,
}

impl TestCluster {
    pub fn start(primaries: usize) -> Self {
        let cluster = Self { primaries: (0..primaries).map(|_| start_node()).collect() };
        for (number, node) in cluster.primaries.iter().enumerate() {
            let (first, end) = (SLOTS * number / primaries, SLOTS * (number + 1) / primaries);
            let _: String = command(node, &["ADDSLOTSRANGE", &first.to_string(), &(end - 1).to_string()]);
            // Two nodes that claim the same epoch would need a while to agree.
            let _: String = command(node, &["SET-CONFIG-EPOCH", &(number + 1).to_string()]);
        }
        for node in &cluster.primaries[1..] {
            meet(&cluster.primaries[0], node);
        }
        cluster.wait_until_complete(primaries);
        cluster
    }

    /// Adds a replica of a primary.
    pub fn add_replica(&self, primary: &TestServer) -> TestServer {
        let replica = start_node();
        meet(primary, &replica);
        self.wait_until_complete(self.primaries.len() + 1);
        let id: String = command(primary, &["MYID"]);
        until("the replica knows its primary", || {
            let nodes: String = command(&replica, &["NODES"]);
            nodes.contains(&id)
        });
        let _: String = command(&replica, &["REPLICATE", &id]);
        // A replica takes over only the slots that it knows of.
        until("the replica is connected", || {
            replica.report("replication", "master_link_status").as_deref() == Some("up")
                && knows_all_slots(&replica)
        });
        replica
    }

    /// The primary that has the slot of the room `lounge`.
    pub fn owner(&self) -> &TestServer {
        let slot = room_slot(&self.primaries[0]);
        &self.primaries[slot * self.primaries.len() / SLOTS]
    }

    /// Moves the slot of the room `lounge`, as `valkey-cli --cluster reshard` does.
    pub fn move_room(&self, from: &TestServer, to: &TestServer) {
        let slot = room_slot(from).to_string();
        let id = |node: &TestServer| -> String { command(node, &["MYID"]) };
        let _: String = command(to, &["SETSLOT", &slot, "IMPORTING", &id(from)]);
        let _: String = command(from, &["SETSLOT", &slot, "MIGRATING", &id(to)]);
        until("all keys of the slot have moved", || {
            let keys: Vec<String> = command(from, &["GETKEYSINSLOT", &slot, "10"]);
            if keys.is_empty() {
                return true;
            }
            let (ip, port) = (to.address().ip().to_string(), to.address().port().to_string());
            let mut arguments = vec![ip.as_str(), &port, "", "0", "60000", "KEYS"];
            arguments.extend(keys.iter().map(String::as_str));
            let _: String = from.execute("MIGRATE", &arguments);
            false
        });
        for node in [to, from] {
            let _: String = command(node, &["SETSLOT", &slot, "NODE", &id(to)]);
        }
    }

    fn wait_until_complete(&self, nodes: usize) {
        for node in &self.primaries {
            until("the nodes find each other", || {
                let report: String = command(node, &["INFO"]);
                knows_all_slots(node) && report.contains(&format!("cluster_known_nodes:{nodes}"))
            });
        }
    }
}

fn knows_all_slots(node: &TestServer) -> bool {
    let report: String = command(node, &["INFO"]);
    report.contains("cluster_state:ok")
}

/// Starts a node that belongs to no cluster yet.
pub fn start_node() -> TestServer {
    let bus_port = harness::reserve().port().to_string();
    TestServer::start_with(&[
        "--appendonly",
        "yes",
        "--appendfsync",
        "always",
        "--cluster-enabled",
        "yes",
        "--cluster-port",
        &bus_port,
        "--cluster-node-timeout",
        NODE_TIMEOUT_MS,
    ])
}

/// Gives a node all slots, so that it is a cluster by itself.
pub fn add_all_slots(node: &TestServer) {
    let _: String = command(node, &["ADDSLOTSRANGE", "0", &(SLOTS - 1).to_string()]);
    until("the cluster is complete", || knows_all_slots(node));
}

fn room_slot(node: &TestServer) -> usize {
    command(node, &["KEYSLOT", "{lounge}"])
}

/// Introduces two nodes to each other.
fn meet(one: &TestServer, other: &TestServer) {
    let (ip, port) = (other.address().ip().to_string(), other.address().port().to_string());
    let bus_port = other.setting("cluster-port");
    let _: String = command(one, &["MEET", &ip, &port, &bus_port]);
}

fn command<T: redis::FromRedisValue>(node: &TestServer, arguments: &[&str]) -> T {
    node.execute("CLUSTER", arguments)
}
