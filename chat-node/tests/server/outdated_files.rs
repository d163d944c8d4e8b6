//! Tests a room whose nodes have different configuration and account files.

use std::{fs, path::PathBuf};

use chat_features::FeatureLevel;
use contract::config::NodeConfig;

use crate::{
    accounts::sign_in,
    client::Client,
    node::{Node, StartingNode, node_command, wait_until},
    room::Room,
};

fn accounts_directory(room: &Room, n: usize) -> PathBuf {
    room.config(n).data.with_extension("accounts")
}

fn config(room: &Room, n: usize, revision: u64) -> NodeConfig {
    let mut config = room.config(n);
    config.revision = Some(revision);
    config.accounts.directory = Some(accounts_directory(room, n));
    config.accounts.required = revision > 1;
    config
}

fn is_admitted(node: &Node, password: &str) -> bool {
    let mut client = sign_in(node, "visitor", password);
    let is_admitted = client.wait_any(&[" 001 ", " 464 ", " ACCOUNT_REQUIRED"]).contains(" 001 ");
    if is_admitted {
        client.send("QUIT");
        client.read_until_closed();
    }
    is_admitted
}

#[test]
fn a_node_that_restarts_with_outdated_files_follows_the_newest_ones() {
    let room = Room::new(3);
    let start = |n| StartingNode::with_config(node_command(), &config(&room, n, 1));
    for directory in (0..3).map(|n| accounts_directory(&room, n)) {
        fs::create_dir(&directory).expect("created");
        for account in ["ann", "bob"] {
            fs::write(directory.join(account), "correct-horse").expect("written");
        }
    }
    let starting = (0..3).map(start).collect();
    room.bootstrap(0);
    let mut nodes = room.wait_until_ready(starting);
    wait_until("the room has the latest level", || {
        nodes[0].status().feature_level == FeatureLevel::SUPPORTED
    });
    let mut guest = Client::registered(&nodes[1], "guest");
    let mut bob = sign_in(&nodes[1], "bob", "correct-horse");
    bob.wait(" 001 ");

    let changed = config(&room, 0, 2);
    fs::write(changed.data.with_extension("yaml"), serde_yaml::to_string(&changed).expect("YAML"))
        .expect("written");
    fs::remove_file(accounts_directory(&room, 0).join("bob")).expect("removed");
    guest.wait("Your access has ended");
    bob.wait("Your account is locked");

    // The only node with the new files dies, and another node restarts with the old ones.
    nodes.remove(0).kill();
    nodes.remove(0).kill();
    let restarted = start(1).wait_until_ready();
    let mut ann = sign_in(&restarted, "ann", "correct-horse");
    ann.wait(" 001 ");
    assert!(!is_admitted(&restarted, "bob:correct-horse"));
    let mut guest = Client::tcp(&restarted);
    guest.send("NICK visitor");
    guest.send("USER test 0 * :A test");
    guest.wait(" ACCOUNT_REQUIRED");

    fs::write(accounts_directory(&room, 2).join("bob"), "correct-horse").expect("written");
    wait_until("a rewritten file unlocks the account", || is_admitted(&restarted, "bob:correct-horse"));
}
