//! The files of a replicated log are removed when snapshots cover them.

use std::fs;

use crate::{client::Client, node::until, room::Room};

#[test]
fn an_election_in_a_quiet_shard_keeps_no_file() {
    let room = Room::new(1);
    let first = room.start(0);
    room.bootstrap(0);
    let node = first.ready();
    until("the room has segments", || node.status().feature_level >= 5);
    drop(node);

    let node = room.start(0).ready();
    let files = fs::read_dir(&room.node_specs[0].data).expect("a folder").map(|file| file.expect("a file"));
    let of_log = files.filter(|file| file.file_name().to_string_lossy().starts_with("wal-"));
    let file = of_log.map(|file| file.path()).max().expect("a log");
    let mut ben = Client::tcp(&node).register("ben", "message-tags echo-message");
    ben.join("#ops");
    let line = format!("@+filler={} PRIVMSG #ops :more", "x".repeat(4_000));
    for _ in 0..file.metadata().expect("a size").len().div_ceil(16 * 4_000) {
        (0..16).for_each(|_| ben.send(&line));
        (0..16).for_each(|_| drop(ben.wait(":more")));
    }
    until("the full file is removed", || !file.exists());
}
