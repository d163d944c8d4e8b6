//! Backups, the log archive and resumes after a store, or all disks of a room, went back to a snapshot.

use std::{fs, path::Path, thread, time::Duration};

use fixtures::copy_directory;

use super::{
    Archiver, RestoreTarget, SETTINGS, archive_command, histories::Remedy, join_lounge, local_config,
    replicated_room, restored_history, say, wait_for_status,
};
use crate::{
    backup::commands::{backup_command, file_names, run_command},
    client::{Client, tag},
    node::{Node, temp_dir},
    room::Room,
    store::{RESUMABLE, Store, StoreRoom, on_every_store, read_resume_token, resume},
};

on_every_store! {
    retention_keeps_what_a_store_has_lost
}

/// What happens to a room's storage while all of its nodes are stopped.
#[derive(Clone, Copy)]
enum Maintenance {
    Nothing,
    Snapshot,
    RollBack,
}

impl Maintenance {
    fn apply_to(self, data: &Path) {
        let snapshot = data.with_extension("snapshot");
        match self {
            Self::Nothing => {}
            Self::Snapshot => copy_directory(data, &snapshot),
            Self::RollBack => {
                fs::remove_dir_all(data).unwrap();
                copy_directory(&snapshot, data);
            }
        }
    }
}

/// Waits for the next second, which is the precision of lineages and of the names of backups.
fn wait_for_next_second() {
    thread::sleep(Duration::from_secs(1));
}

fn restart_all(room: &Room, nodes: Vec<Node>, maintenance: Maintenance) -> Vec<Node> {
    drop(nodes);
    room.node_specs.iter().for_each(|spec| maintenance.apply_to(&spec.data));
    wait_for_next_second();
    room.wait_until_ready((0..room.node_specs.len()).map(|n| room.start(n)).collect())
}

/// Sends `texts` as a user whose nick is the first text.
fn say_all(node: &Node, texts: &[&str]) {
    let mut client = join_lounge(node, texts[0]);
    for text in texts {
        say(&mut client, text);
    }
}

/// Asserts that a restore stops for a decision. Returns its message, and the sorted results of its remedies.
fn competing_histories(backups: &Path) -> (String, Vec<Vec<String>>) {
    let error = run_command(&mut RestoreTarget::new().command(backups)).expect_err("the histories compete");
    let mut histories: Vec<_> =
        Remedy::all_in(&error).iter().map(|remedy| remedy.restored_history(backups)).collect();
    histories.sort();
    (error, histories)
}

fn assert_retention_keeps_lost_messages(
    nodes: Vec<Node>,
    mut restart: impl FnMut(Vec<Node>, Maintenance) -> Vec<Node>,
) {
    let backups = temp_dir();
    let back_up = |node: &Node| {
        wait_for_next_second();
        run_command(backup_command(node, &backups).args(["--keep", "1"])).expect("a backup")
    };
    say_all(&nodes[0], &["before"]);
    back_up(&nodes[0]);
    let nodes = restart(nodes, Maintenance::Snapshot);
    say_all(&nodes[0], &["lost", "too"]);
    let printed = back_up(&nodes[0]);
    let [last_copy] = file_names(backups.path()).try_into().expect("a restart alone keeps no backup");
    assert_eq!(printed.lines().count(), 1, "{printed}");

    let nodes = restart(nodes, Maintenance::RollBack);
    let assert_warns = || {
        let printed = back_up(&nodes[0]);
        assert!(backups.path().join(&last_copy).exists(), "{printed}");
        assert!(printed.contains(&format!("{last_copy} may have the last copy")), "{printed}");
        assert!(printed.contains("2 changes of its own"), "{printed}");
        assert_eq!(Remedy::all_in(&printed)[0].restored_history(backups.path()), ["before", "lost", "too"]);
    };
    assert_warns();
    say_all(&nodes[0], &["new"]);
    assert_warns();
    assert_eq!(file_names(backups.path()).len(), 2);
    assert_eq!(competing_histories(backups.path()).1, [&["before", "lost", "too"][..], &["before", "new"]]);

    fs::remove_file(backups.path().join(&last_copy)).unwrap();
    assert_eq!(back_up(&nodes[0]).lines().count(), 1);
    assert_eq!(restored_history(backups.path(), None), ["before", "new"]);
}

fn retention_keeps_what_a_store_has_lost<S: Store>() {
    let mut room = StoreRoom::<S>::new();
    assert_retention_keeps_lost_messages(vec![room.start_node_with(SETTINGS)], |nodes, maintenance| {
        drop(nodes);
        room.server.kill();
        maintenance.apply_to(&room.server.data_dir());
        room.server.start_and_wait();
        vec![room.start_node_with(SETTINGS)]
    });
}

#[test]
#[ignore = "slow"]
fn retention_keeps_what_a_local_log_has_lost() {
    let directory = temp_dir();
    let data = directory.path().join("data");
    assert_retention_keeps_lost_messages(
        vec![Node::start_with(&data, &local_config())],
        |nodes, maintenance| {
            drop(nodes);
            maintenance.apply_to(&data);
            vec![Node::start_with(&data, &local_config())]
        },
    );
}

#[test]
#[ignore = "slow"]
fn retention_keeps_what_all_members_have_lost() {
    let room = replicated_room();
    assert_retention_keeps_lost_messages(room.run(), |nodes, maintenance| {
        restart_all(&room, nodes, maintenance)
    });
}

#[test]
#[ignore = "slow"]
fn an_archiver_that_returns_late_does_not_splice_two_histories() {
    let (room, backups) = (replicated_room(), temp_dir());
    let start_archiver = |nodes: &[Node]| {
        Archiver::start(&mut archive_command(nodes.iter().map(|node| node.admin), &backups, "5s"), &nodes[0])
    };
    let nodes = room.run();
    say_all(&nodes[0], &["before"]);
    start_archiver(&nodes).stop();
    let nodes = restart_all(&room, nodes, Maintenance::Snapshot);
    let archiver = start_archiver(&nodes);
    say_all(&nodes[0], &["lost"]);
    archiver.stop();
    assert_eq!(
        restored_history(backups.path(), None),
        ["before", "lost"],
        "a restart alone needs no decision"
    );

    let nodes = restart_all(&room, nodes, Maintenance::RollBack);
    // The second restart makes the log of every shard longer than the archived log.
    let nodes = restart_all(&room, nodes, Maintenance::Nothing);
    say_all(&nodes[0], &["new", "and", "longer"]);
    let archiver = start_archiver(&nodes);
    let status =
        wait_for_status(&nodes[0], "the archiver reports the loss", |status| !status.competing.is_empty());
    assert_eq!(status.competing[0].changes, Some(1));
    archiver.stop();
    let (message, histories) = competing_histories(backups.path());
    assert_eq!(histories, [&["before", "lost"][..], &["before", "new", "and", "longer"]]);
    assert!(message.contains("only it has: 1") && message.contains("only it has: 3"), "{message}");
}

#[test]
#[ignore = "slow"]
fn a_client_learns_that_all_members_have_lost_its_message() {
    let room = replicated_room();
    let nodes = room.run();
    let mut ann = Client::tcp(&nodes[0]).register("ann", RESUMABLE);
    let token = read_resume_token(&mut ann);
    ann.join("#lounge");
    let nodes = restart_all(&room, nodes, Maintenance::Snapshot);
    let mut bob = join_lounge(&nodes[0], "bob");
    bob.send("PRIVMSG #lounge :lost");
    let lost = bob.wait(":lost");

    let nodes = restart_all(&room, nodes, Maintenance::RollBack);
    say_all(&nodes[0], &["new"; 20]);
    resume(&nodes[0], &token, &[tag(&lost, "msgid").expect("a msgid")]).wait("RESUME SUCCESS");
    nodes[0].wait_for_metric("chat_resumes_after_loss_total", 1.0);
}
