//! Tests backups of a room with damaged history, and giving up the damaged blocks.

use std::{fs, path::Path};

use chat_state::ids::channel_shard;
use contract::backup::is_incomplete;

use super::commands::{LOCAL, assert_fails_with, backup_command, file_names, restore_command, run_command};
use crate::{
    history::{join_lounge, read_message_numbers, send_large_messages, stop},
    node::{NO_RATE_LIMIT, Node, eventually, temp_dir, wait_until},
    room::{Room, config_with},
    store::{Store, StoreRoom, on_every_store},
};

const MESSAGE_COUNT: usize = 200;

on_every_store! {
    damage_that_any_node_reports_is_given_up_by_the_leader
}

/// Returns the configuration lines of a room that serves backups, with `ids` in `chat.deleteNow`.
fn settings(ids: &[String]) -> String {
    format!(
        "listeners: {{backupsOnAdmin: true}}\nchat: {{channels: [{{name: '#lounge'}}], deleteNow: {ids:?}}}\n"
    )
}

/// Flips a bit in the first block of the largest chunk of `#lounge` in the data directory.
fn damage_first_block(data: &Path) {
    let prefix = format!("chunk-{:05}-", channel_shard("#lounge", 2).0);
    let chunks = file_names(data).into_iter().filter(|name| name.starts_with(&prefix));
    let file =
        chunks.map(|name| data.join(name)).max_by_key(|file| fs::metadata(file).unwrap().len()).unwrap();
    let mut bytes = fs::read(&file).unwrap();
    bytes[100] ^= 1;
    fs::write(file, bytes).unwrap();
}

/// Takes a backup with `--keep 1`, and returns its file name and the command's output.
fn back_up(node: &Node, folder: &Path) -> (String, String) {
    let output = run_command(backup_command(node, folder).args(["--keep", "1"])).expect("a backup");
    let path = output.split(' ').nth(1).expect("its path");
    (path.rsplit('/').next().unwrap().to_owned(), output)
}

fn damage_ids(node: &Node) -> Vec<String> {
    node.status().damaged_history.iter().map(|chunk| chunk.id.to_string()).collect()
}

/// Asserts that `numbers` lacks only the first block, which holds about eight of the large messages.
#[track_caller]
fn assert_lacks_first_block(numbers: &[usize]) {
    let first = numbers[0];
    assert!((1..20).contains(&first) && numbers.iter().copied().eq(first..MESSAGE_COUNT), "{numbers:?}");
}

#[test]
#[ignore = "slow"]
fn a_damaged_node_is_backed_up_with_a_gap_until_the_block_is_given_up() {
    let directory = temp_dir();
    let [data, folder] = ["node", "backups"].map(|name| directory.path().join(name));
    let config = |ids: &[String]| format!("{NO_RATE_LIMIT}{LOCAL}{}", settings(ids));
    let node = Node::start_with(&data, &config(&[]));
    send_large_messages(&mut join_lounge(&node, "ann"), 0..MESSAGE_COUNT);
    let (complete, _) = back_up(&node, &folder);
    stop(node);
    damage_first_block(&data);

    // The ID that confirms all pending deletions does not give up damaged history.
    let node =
        Node::start_with(&data, &config(&[format!("all@{}", jiff::Timestamp::now().as_millisecond())]));
    let (first, output) = back_up(&node, &folder);
    let gap = format!("It lacks 1 block of shard {} with messages between 20", channel_shard("#lounge", 2));
    assert!(is_incomplete(&first) && output.contains(&gap) && output.contains(&complete), "{output}");
    let incomplete = eventually("a backup has a later name", || {
        Some(back_up(&node, &folder).0).filter(|name| *name != first)
    });
    assert_eq!(file_names(&folder), [complete.as_str(), &incomplete]);

    let new = directory.path().join("new");
    assert_fails_with(restore_command(&folder, &new, LOCAL).arg("--optional"), &[&complete, &incomplete]);
    let output = run_command(&mut restore_command(folder.join(&incomplete), &new, LOCAL)).expect("restored");
    assert!(output.contains(&gap), "{output}");
    let salvaged = read_message_numbers(&Node::start_with(&new, &config(&[])), "bob");
    assert_lacks_first_block(&salvaged);

    let ids = damage_ids(&node);
    assert_eq!(ids.len(), 1);
    fs::write(data.with_extension("yaml"), config(&ids)).unwrap();
    node.wait_for_metric("chat_history_damaged_chunks", 0.0);
    assert_eq!(read_message_numbers(&node, "cyd"), salvaged);
    let (latest, _) = back_up(&node, &folder);
    assert!(!is_incomplete(&latest));
    assert_eq!(file_names(&folder), [latest]);
    run_command(&mut restore_command(&folder, &directory.path().join("newer"), LOCAL)).expect("restored");
}

fn damage_that_any_node_reports_is_given_up_by_the_leader<S: Store>() {
    let (mut room, folder) = (StoreRoom::<S>::new(), temp_dir());
    let mut command = crate::node::node_command();
    command.env("CHAT_TEST_SMALL_SEGMENTS", "1");
    let node =
        Node::spawn(command, &folder.path().join("first"), &format!("{}{}", settings(&[]), room.config()));
    send_large_messages(&mut join_lounge(&node, "ann"), 0..10);
    wait_until("messages have left memory", || node.metric("chat_history_stored_bytes") > 0.0);
    stop(node);
    room.server.corrupt_history();

    let nodes = [(); 2].map(|()| room.start_node_with(&settings(&[])));
    let backups = folder.path().join("backups");
    assert!(is_incomplete(&back_up(&nodes[1], &backups).0));
    let ids = damage_ids(&nodes[1]);
    for number in [1, 2] {
        room.reconfigure(number, &settings(&ids));
    }
    for node in nodes.iter().rev() {
        wait_until("the damage is gone", || damage_ids(node).is_empty());
    }
    assert!(!is_incomplete(&back_up(&nodes[1], &backups).0));
    send_large_messages(&mut join_lounge(&nodes[0], "bob"), 10..11);
    assert_eq!(read_message_numbers(&nodes[0], "cyd").last(), Some(&10));
}

#[test]
#[ignore = "slow"]
fn a_replicated_room_gives_up_a_block_that_every_member_has_lost() {
    let (mut room, folder) = (Room::new(3), temp_dir());
    room.shared_config = config_with(&format!("network: lounge\n{}", settings(&[])));
    let nodes = room.run();
    send_large_messages(&mut join_lounge(&nodes[0], "ann"), 0..MESSAGE_COUNT);
    for (node, nick) in nodes.iter().zip(["bob", "cyd", "dan"]) {
        wait_until("the node has all messages", || {
            let positions =
                |node: &Node| Vec::from_iter(node.status().shards.iter().map(|shard| shard.position));
            positions(node) == positions(&nodes[0])
        });
        assert_eq!(read_message_numbers(node, nick).len(), MESSAGE_COUNT);
    }
    let restart = |room: &Room| room.wait_until_ready((0..3).map(|n| room.start(n)).collect());
    nodes.into_iter().for_each(stop);
    (0..3).for_each(|n| damage_first_block(&room.config(n).data));
    let nodes = restart(&room);
    assert!(is_incomplete(&back_up(&nodes[0], folder.path()).0));

    let ids = damage_ids(&nodes[0]);
    nodes.into_iter().for_each(Node::kill);
    room.shared_config = config_with(&format!("network: lounge\n{}", settings(&ids)));
    let nodes = restart(&room);
    // Identical chunks have the same ID. If another member gives up the block first, the first node repairs its chunk.
    let has_given_up = |node: &Node| node.log_output().contains("gave up damaged history");
    wait_until("the block is given up", || nodes.iter().any(has_given_up));
    wait_until("the damage is gone", || damage_ids(&nodes[0]).is_empty());
    assert_lacks_first_block(&read_message_numbers(&nodes[0], "eve"));
    assert!(!is_incomplete(&back_up(&nodes[1], folder.path()).0));
}
