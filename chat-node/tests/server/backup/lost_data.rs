//! Tests that a room that has lost its data gets a new data ID, and does not expire the backups of the
//! earlier data.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::commands::{LOCAL, backup, outcome, restore};
use crate::{
    node::{Node, eventually, temp_dir, until},
    store::{RoomOn, Store},
};

const ON_ADMIN: &str = "listeners: {backupsOnAdmin: true}\n";

fn data_id(node: &Node) -> String {
    eventually("the room's data has an ID", || node.status().data_id)
}

/// Takes backups with `--keep 1` until the first backup has expired, and returns the path of the remaining
/// backup.
fn rotate(node: &Node, folder: &Path) -> PathBuf {
    let back_up = || {
        let printed = outcome(backup(node, folder).args(["--keep", "1"])).expect("a backup");
        PathBuf::from(printed.split(' ').nth(1).expect("its path"))
    };
    let first = back_up();
    let mut last = first.clone();
    // Backup names have a resolution of one second, so several backups may be needed.
    until("the first backup has expired", || {
        last = back_up();
        !first.exists()
    });
    last
}

fn an_empty_store_is_other_data<S: Store>() {
    let (mut room, folder) = (RoomOn::<S>::new(), temp_dir());
    let node = room.node_with(ON_ADMIN);
    let (id, good) = (data_id(&node), rotate(&node, folder.path()));
    node.kill();
    room.server.kill();
    let copy = room.server.back_up();

    room.server.lose_data();
    room.server.run();
    let node = room.node_with(ON_ADMIN);
    assert_ne!(data_id(&node), id);
    rotate(&node, folder.path());
    assert!(good.exists());
    node.kill();
    room.server.kill();

    room.server.restore(&copy);
    room.server.run();
    assert_eq!(data_id(&room.node()), id);
}

#[test]
fn an_empty_valkey_is_other_data() {
    an_empty_store_is_other_data::<chat_valkey::test_server::TestServer>();
}

#[test]
fn an_empty_postgres_is_other_data() {
    an_empty_store_is_other_data::<chat_postgres::test_server::TestServer>();
}

#[test]
fn an_empty_jetstream_is_other_data() {
    an_empty_store_is_other_data::<chat_jetstream::test_server::TestServer>();
}

#[test]
fn an_empty_data_directory_is_other_data_and_a_restored_one_the_same() {
    let (directory, folder) = (temp_dir(), temp_dir());
    let (data, yaml) = (directory.path().join("data"), format!("{LOCAL}{ON_ADMIN}"));
    let node = Node::start_with(&data, &yaml);
    let (id, good) = (data_id(&node), rotate(&node, folder.path()));
    node.kill();

    fs::remove_dir_all(&data).expect("removed");
    let node = Node::start_with(&data, &yaml);
    assert_ne!(data_id(&node), id);
    rotate(&node, folder.path());

    let restored = directory.path().join("restored");
    outcome(&mut restore(good, &restored, LOCAL)).expect("restored");
    assert_eq!(data_id(&Node::start_with(&restored, LOCAL)), id);
}
