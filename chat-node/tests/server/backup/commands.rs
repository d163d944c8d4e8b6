//! Tests the `backup` and `restore` commands with local directories.

use std::{
    fs,
    io::Read,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::Duration,
};

use flate2::read::GzDecoder;
use tempfile::TempDir;

use super::{Witness, say};
use crate::{
    client::Client,
    node::{NO_RATE_LIMIT, Node, Signal, Starting, eventually, program, temp_dir, until},
    pki::{Authority, Mount, Pair},
    room::{Room, join, status},
    store::{RoomOn, Store},
};

const ON_ADMIN: &str = "listeners: {backupsOnAdmin: true}\n";
pub(super) const LOCAL: &str = "log: {local: {shards: 2}}\n";

/// Runs `command`, and returns its stdout on success or its stderr on failure.
pub(crate) fn outcome(command: &mut Command) -> Result<String, String> {
    let output = fixtures::output(command);
    let text = |bytes| String::from_utf8(bytes).expect("text");
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

#[track_caller]
pub(super) fn fails_with(command: &mut Command, words: &[&str]) {
    let error = outcome(command).expect_err("it fails");
    assert!(words.iter().all(|word| error.contains(word)), "{error}");
}

/// A standalone node that serves backups, and a temporary directory to store them in.
pub(super) struct Original {
    pub(super) node: Node,
    pub(super) directory: TempDir,
}

impl Original {
    pub(super) fn start() -> Self {
        let directory = temp_dir();
        // Use a settings revision that is higher than that of the restored room's configuration.
        let yaml = format!("{NO_RATE_LIMIT}{LOCAL}{ON_ADMIN}revision: 70\nchat: {{motd: Old}}\n");
        Self { node: Node::start_with(&directory.path().join("data"), &yaml), directory }
    }

    pub(super) fn folder(&self) -> PathBuf {
        self.directory.path().join("backups")
    }

    pub(super) fn back_up(&self) -> PathBuf {
        let printed = outcome(&mut backup(&self.node, self.folder())).expect("a backup");
        printed.split(' ').nth(1).expect("its path").into()
    }
}

pub(crate) fn backup(node: &Node, to: impl AsRef<Path>) -> Command {
    let mut command = program();
    command.args(["backup", &node.admin.to_string(), "--to"]).arg(to.as_ref());
    command
}

pub(crate) fn restore(from: impl AsRef<Path>, data: &Path, yaml: &str) -> Command {
    let config = data.with_extension("restore.yaml");
    fs::write(&config, yaml).expect("written");
    let mut command = program();
    command
        .arg("restore")
        .arg("--from")
        .arg(from.as_ref())
        .arg("--config")
        .arg(config)
        .arg("--data")
        .arg(data);
    command
}

pub(super) fn files(folder: &Path) -> Vec<String> {
    let name = |entry: std::io::Result<fs::DirEntry>| entry.unwrap().file_name().into_string().unwrap();
    let mut names: Vec<_> = fs::read_dir(folder).expect("a folder").map(name).collect();
    names.sort();
    names
}

#[test]
fn a_node_alone_continues_from_a_backup_with_its_own_settings() {
    let original = Original::start();
    let (ann, _) = Witness::of(&original.node, || original.back_up());
    let data = original.directory.path().join("new");
    for _ in 0..2 {
        outcome(&mut restore(original.folder(), &data, LOCAL))
            .expect("restored, also if nobody heard of the first time");
    }
    let yaml = format!("{NO_RATE_LIMIT}{LOCAL}revision: 1\nchat: {{motd: New}}\n");
    Node::start_with(&data, &yaml).kill();

    let node = Node::start_with(&data, &yaml);
    ann.resumes(&node);
    let mut reader = Client::registered(&node, "reader");
    reader.send("MOTD");
    assert!(reader.wait(" 372 ").contains("New"));
    fails_with(&mut restore(original.folder(), &data, LOCAL), &["is in use"]);
    node.kill();
    fails_with(&mut restore(original.folder(), &data, LOCAL), &["has data, and nothing was changed"]);
    outcome(restore(original.folder(), &data, LOCAL).arg("--if-empty")).expect("nothing to do");
}

#[test]
fn every_member_gets_what_the_first_one_was_restored_with() {
    let mut old = Room::new(3);
    old.shared.listeners.backups_on_admin = true;
    let (nodes, folder) = (old.run(), temp_dir());
    let (ann, _) =
        Witness::of(&nodes[1], || outcome(&mut backup(&nodes[1], folder.path())).expect("a backup"));
    drop(nodes);

    let mut new = Room::new(3);
    new.shared.network = "another".into();
    let config = serde_yaml::to_string(&new.config(0)).expect("plain data");
    let mut command = restore(folder.path(), &new.node_specs[0].data, &config);
    outcome(command.args(["--name", "lounge-0", "--advertise", "lounge-0:1"])).expect("restored");
    let mut nodes = new.run();
    nodes.remove(0).kill();
    ann.resumes(&nodes[1]);
}

/// Restores a backup of a local log into a store, and then a backup of that store into a local log.
fn a_backup_fits_a_store<S: Store>() {
    let original = Original::start();
    let (ann, backup_file) = Witness::of(&original.node, || original.back_up());
    let mut room = RoomOn::<S>::new();
    let mut into_store = restore(backup_file, &original.directory.path().join("unused"), &room.config());
    for _ in 0..2 {
        outcome(&mut into_store).expect("restored, also if nobody heard of the first time");
    }
    let nodes = [room.node_with(ON_ADMIN), room.node()];
    ann.resumes(&nodes[1]);
    fails_with(&mut into_store, &["has data, and nothing was changed"]);

    let mut cyd = join(&nodes[0], "cyd");
    let last = say(&mut cyd, "in the store");
    let (folder, data) = (original.directory.path().join("second"), original.directory.path().join("new"));
    outcome(&mut backup(&nodes[0], &folder)).expect("a backup");
    outcome(&mut restore(&folder, &data, LOCAL)).expect("restored");
    let node = Node::start_with(&data, LOCAL);
    let mut reader =
        Client::tcp(&node).register("reader", "message-tags batch server-time draft/chathistory");
    reader.join("#lounge");
    reader.send("CHATHISTORY LATEST #lounge * 100");
    reader.wait(":kept 0.");
    assert!(reader.wait(":in the store.").contains(&last));
}

#[test]
fn a_backup_fits_valkey() {
    a_backup_fits_a_store::<chat_valkey::test_server::TestServer>();
}

#[test]
fn a_backup_fits_postgres() {
    a_backup_fits_a_store::<chat_postgres::test_server::TestServer>();
}

#[test]
fn a_backup_fits_jetstream() {
    a_backup_fits_a_store::<chat_jetstream::test_server::TestServer>();
}

#[test]
fn an_interrupted_restore_is_repeated_and_never_served() {
    let original = Original::start();
    let (ann, first) = Witness::of(&original.node, || original.back_up());
    let first =
        fs::rename(first, original.folder().join("first")).map(|()| original.folder().join("first")).unwrap();
    let second = original.back_up();

    let data = original.directory.path().join("new");
    outcome(&mut restore(&second, &data, LOCAL)).expect("restored");
    fs::rename(data.join("identity"), data.join("restoring")).expect("as before the last step");
    let config = data.with_extension("restore.yaml");
    let ports = ["--irc", "127.0.0.1:0", "--web", "off", "--admin", "127.0.0.1:0"];
    fails_with(
        program().args(ports).arg("--config").arg(config).arg("--data").arg(&data),
        &["has no identity"],
    );
    outcome(&mut restore(&first, &data, LOCAL)).expect("restored");

    let room = crate::store::Room::new();
    outcome(&mut restore(&first, &data, &room.config())).expect("restored");
    room.server.delete_keys("chatroom:{lounge/0}:*");
    let node = Starting::new(program(), &data.with_file_name("node"), &room.config(), harness::reserve());
    until("the node waits", || node.log_output().contains("only a part of a backup"));
    fails_with(&mut restore(&second, &data, &room.config()), &["another backup"]);
    outcome(&mut restore(&first, &data, &room.config())).expect("restored");
    ann.resumes(&node.ready());
}

#[test]
fn a_backup_that_does_not_fit_is_refused_and_leaves_nothing() {
    let original = Original::start();
    let data = original.directory.path().join("new");
    fails_with(&mut restore(original.folder(), &data, LOCAL), &["there is no backup in"]);
    let good = original.back_up();
    let name = good.file_name().unwrap().to_str().unwrap();
    fails_with(&mut restore(original.folder().join("typo.tar.gz"), &data, LOCAL), &["does not exist", name]);
    fails_with(&mut restore(&good, &data, ""), &["has 2 shards, but the new room has 4"]);
    let bytes = fs::read(&good).unwrap();
    fs::write(original.folder().join("20990101T000000Z.tar.gz"), &bytes[..bytes.len() - 5]).unwrap();
    fails_with(&mut restore(original.folder(), &data, LOCAL), &["20990101T000000Z.tar.gz is damaged", name]);
    assert_eq!(files(&data), ["lock"]);
}

#[test]
fn expired_backups_go_and_other_files_stay() {
    let original = Original::start();
    let folder = original.folder();
    fs::create_dir(&folder).unwrap();
    let old =
        ["20200101T000000Z-lost.tar.gz", "20200102T000000Z.tar.gz", "20200103T000000Z.tar.gz", "notes.txt"];
    old.iter().for_each(|name| fs::write(folder.join(name), "").unwrap());
    let printed = outcome(backup(&original.node, &folder).args(["--keep", "2"])).expect("a backup");
    let left = files(&folder);
    assert!(printed.contains(&left[2]), "{printed}");
    assert_eq!(left, [old[0], old[2], &left[2], old[3]]);
}

#[test]
fn only_those_with_a_certificate_get_a_backup() {
    let directory = temp_dir();
    let authority = Authority::default();
    let ca = directory.path().join("ca.crt");
    fs::write(&ca, &authority.certificate).unwrap();
    let keys = Mount::new(directory.path().join("node"), &authority.issue("node.test")).keys();
    let control = format!(
        "listeners: {{control: {{address: '127.0.0.1:0', {keys}, clientCaFile: '{}'}}}}\n",
        ca.display()
    );
    let (folder, data) = (directory.path().join("backups"), directory.path().join("data"));
    fails_with(&mut backup(&Node::start(&data), &folder), &["listeners.backupsOnAdmin"]);

    let node = Node::start_with(&data, &control);
    fails_with(&mut backup(&node, &folder), &["listeners.control"]);
    let with_certificate = |authority: &Authority| {
        let pair = authority.issue("backup.test");
        fs::write(directory.path().join("tls.crt"), pair.certificate).unwrap();
        fs::write(directory.path().join("tls.key"), pair.key).unwrap();
        let mut command = program();
        command
            .args(["backup", &node.address("control").to_string(), "--name", "node.test", "--to"])
            .arg(&folder);
        outcome(command.arg("--certificates").arg(directory.path()))
    };
    with_certificate(&Authority::default()).expect_err("a stranger");
    assert!(!folder.exists());
    with_certificate(&authority).expect("a backup");
}

#[test]
fn a_node_with_a_self_signed_certificate_sends_a_backup() {
    let (directory, clients, own) = (temp_dir(), Authority::default(), Pair::self_signed("node.test"));
    let client = clients.issue("backup.test");
    let path = |name: &str| directory.path().join(name);
    for (name, text) in [
        ("clients.crt", &clients.certificate),
        ("ca.crt", &own.certificate),
        ("tls.crt", &client.certificate),
        ("tls.key", &client.key),
    ] {
        fs::write(path(name), text).unwrap();
    }
    let (keys, ca) = (Mount::new(path("node"), &own).keys(), path("clients.crt"));
    let yaml = format!("listeners: {{control: {{address: '127.0.0.1:0', {keys}, clientCaFile: {ca:?}}}}}\n");
    let node = Node::start_with(&path("data"), &yaml);
    let mut command = program();
    command
        .args(["backup", &node.address("control").to_string(), "--name", "node.test", "--to"])
        .arg(path("backups"));
    outcome(command.arg("--certificates").arg(directory.path())).expect("a backup");
}

#[test]
fn a_node_that_is_cut_off_sends_no_backup() {
    let mut room = Room::new(3);
    room.shared.listeners.backups_on_admin = true;
    let mut nodes = room.run();
    nodes.truncate(1);
    eventually("the node knows", || {
        status(nodes[0].admin).filter(|status| status.reason.contains("most of the nodes"))
    });
    fails_with(&mut backup(&nodes[0], temp_dir().path()), &["most of the nodes"]);
}

#[test]
fn a_member_that_is_behind_catches_up_before_it_sends_a_backup() {
    let mut room = Room::new(3);
    room.shared.listeners.backups_on_admin = true;
    let (nodes, folder) = (room.run(), temp_dir());
    let mut writer = join(&nodes[0], "writer");
    nodes[2].signal(Signal::STOP);
    let tags = format!("@+filler={}", "x".repeat(4000));
    // Send in rounds, because the echoes would overflow the writer's output queue. Stop after one second,
    // because the other members declare the stopped member dead after a few seconds.
    let stopped = std::time::Instant::now();
    for round in (0..40).take_while(|_| stopped.elapsed() < Duration::from_secs(1)) {
        (0..50).for_each(|_| writer.send(&format!("{tags} PRIVMSG #lounge :filler")));
        say(&mut writer, &format!("round {round}"));
    }
    let last = "acknowledged before the backup";
    say(&mut writer, last);
    // Queue the backup request while the member is stopped, so that the member sees it before the missed
    // entries.
    let mut command = backup(&nodes[2], folder.path());
    let taking = thread::spawn(move || outcome(&mut command));
    thread::sleep(Duration::from_millis(300));
    nodes[2].signal(Signal::CONT);
    taking.join().unwrap().expect("a backup");

    let mut content = Vec::new();
    let file = fs::File::open(folder.path().join(&files(folder.path())[0])).unwrap();
    GzDecoder::new(file).read_to_end(&mut content).unwrap();
    assert!(content.windows(last.len()).any(|bytes| bytes == last.as_bytes()));
}
