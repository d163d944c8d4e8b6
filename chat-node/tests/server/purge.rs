//! Tests that erased, redacted and expired text is purged from every disk and store, even in an idle room.
//! The nodes run with a purge deadline of twelve seconds instead of a day.

use std::{fs, path::Path, process::Command};

use tempfile::TempDir;

use crate::{
    client::{Client, tag},
    node::{NO_RATE_LIMIT, Node, Starting, program, temp_dir, until},
    room::{Room, config_with},
    store::{RoomOn, Store, on_every_store},
};

/// Text that must be purged. Like `KEPT`, it is short enough to be stored uncompressed in a history segment.
const REMOVED: &str = "gone-7f3a";
const KEPT: &str = "kept-91c4";

const DEFAULT_YAML: &str = "";
const SHORT_RETENTION_YAML: &str = "resumeWindow: 10s\nchat: {history: {maxAge: 10s}}\n";

on_every_store! {
    erased_text_leaves_a_store
    expired_text_leaves_a_store
    redacted_text_leaves_a_store
}

/// A node, and a function that reads all raw data of its room from the disks or the store.
struct Stored<'a> {
    node: &'a Node,
    values: &'a dyn Fn() -> Vec<Vec<u8>>,
}

impl Stored<'_> {
    fn has(&self, text: &str) -> bool {
        (self.values)().iter().any(|value| value.windows(text.len()).any(|found| found == text.as_bytes()))
    }

    fn member(&self, nick: &str) -> Client {
        until("the room has segments", || self.node.status().feature_level >= 5);
        let mut client =
            Client::tcp(self.node).register(nick, "echo-message batch message-tags draft/chathistory");
        client.join("#lounge");
        client
    }

    /// Sends [`REMOVED`] to `#lounge` and to the user `to`, and waits until both messages are in history
    /// segments.
    ///
    /// Returns `TARGET MSGID` for each message.
    fn write(&self, client: &mut Client, to: &str) -> [String; 2] {
        let written = ["#lounge", to].map(|target| {
            let before = self.node.metric("chat_history_stored_bytes");
            client.send(&format!("PRIVMSG {target} :{REMOVED}"));
            let echo = client.wait(&format!("PRIVMSG {target} :{REMOVED}"));
            until("it is in a segment", || self.node.metric("chat_history_stored_bytes") > before);
            format!("{target} {}", tag(&echo, "msgid").expect("a msgid"))
        });
        until("the search finds it", || self.has(REMOVED));
        written
    }

    fn wait_until_purged(&self) {
        // Check three times, because a value may be rewritten while the other values are being read.
        until("the text has left", || (0..3).all(|_| !self.has(REMOVED)));
    }

    fn erase(&self) {
        let (mut ann, mut bob) = (self.member("ann"), self.member("bob"));
        ann.send("REGISTER * * correct-horse");
        ann.wait("REGISTER SUCCESS");
        self.write(&mut ann, "bob");
        bob.send(&format!("PRIVMSG #lounge :{KEPT}"));
        bob.wait(KEPT);
        ann.send("NICKSERV DROP ann EVERYTHING");
        ann.wait("is deleted");
        self.wait_until_purged();
        assert_eq!(self.member("cyd").history("#lounge"), [KEPT]);
    }

    fn redact(&self) {
        let (mut ann, mut bob) = (self.member("ann"), self.member("bob"));
        let written = self.write(&mut ann, "bob");
        bob.send(&format!("PRIVMSG #lounge :{KEPT}"));
        bob.wait(KEPT);
        for message in written {
            ann.send(&format!("REDACT {message}"));
            bob.wait("(deleted their own message");
        }
        self.wait_until_purged();
        assert_eq!(self.member("cyd").history("#lounge"), [KEPT]);
    }

    fn expire(&self) {
        let (mut ann, _bob) = (self.member("ann"), self.member("bob"));
        self.write(&mut ann, "bob");
        self.wait_until_purged();
    }
}

fn hurried() -> Command {
    let mut command = program();
    command.env("CHAT_TEST_SHORT_DAYS", "1");
    command
}

fn start(config: &str) -> (Node, TempDir) {
    let directory = temp_dir();
    (Node::spawn(hurried(), &directory.path().join("node"), config), directory)
}

/// Removes the trailing zero pages of a file. A preallocated log file is mostly zeros, which would take
/// seconds to search.
fn used(mut file: Vec<u8>) -> Vec<u8> {
    const ZEROS: &[u8] = &[0; 4096];
    let pages = file.chunks(ZEROS.len()).rposition(|page| page != ZEROS).map_or(0, |last| last + 1);
    file.truncate(pages * ZEROS.len());
    file
}

fn files(directory: &Path) -> Vec<Vec<u8>> {
    let read =
        |path: &Path| if path.is_dir() { files(path) } else { Vec::from_iter(fs::read(path).map(used)) };
    fs::read_dir(directory).expect("listed").flat_map(|file| read(&file.expect("a file").path())).collect()
}

fn in_store<S: Store>(lines: &str, test: impl Fn(Stored<'_>)) {
    let room = RoomOn::<S>::new();
    let (node, _directory) = start(&format!("{lines}{}", room.config()));
    test(Stored { node: &node, values: &|| room.server.values() });
}

fn on_one_disk(lines: &str, test: impl Fn(Stored<'_>)) {
    let (node, directory) = start(&format!("{NO_RATE_LIMIT}{lines}"));
    test(Stored { node: &node, values: &|| files(&directory.path().join("node")) });
}

fn on_three_disks(lines: &str, test: impl Fn(Stored<'_>)) {
    let mut room = Room::new(3);
    room.shared = config_with(&format!("network: lounge\n{lines}"));
    let starting = (0..3).map(|n| Starting::with_config(hurried(), &room.config(n))).collect();
    room.bootstrap(0);
    let nodes = room.ready(starting);
    test(Stored { node: &nodes[0], values: &|| (0..3).flat_map(|n| files(&room.config(n).data)).collect() });
}

fn erased_text_leaves_a_store<S: Store>() {
    in_store::<S>(DEFAULT_YAML, |stored| stored.erase());
}

fn expired_text_leaves_a_store<S: Store>() {
    in_store::<S>(SHORT_RETENTION_YAML, |stored| stored.expire());
}

fn redacted_text_leaves_a_store<S: Store>() {
    in_store::<S>(DEFAULT_YAML, |stored| stored.redact());
}

#[test]
fn redacted_text_leaves_the_disks_of_all_members() {
    on_three_disks(DEFAULT_YAML, |stored| stored.redact());
}

#[test]
fn erased_text_leaves_the_disk_of_a_single_node() {
    on_one_disk(DEFAULT_YAML, |stored| stored.erase());
}

#[test]
fn expired_text_leaves_the_disk_of_a_single_node() {
    on_one_disk(SHORT_RETENTION_YAML, |stored| stored.expire());
}

#[test]
fn erased_text_leaves_the_disks_of_all_members() {
    on_three_disks(DEFAULT_YAML, |stored| stored.erase());
}

#[test]
fn expired_text_leaves_the_disks_of_all_members() {
    on_three_disks(SHORT_RETENTION_YAML, |stored| stored.expire());
}
