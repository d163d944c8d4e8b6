//! The sample of a room that has gone through a restore. It covers the file headers of backups and log files, the
//! version vectors, and the record of restores.
//!
//! The original room wrote `good` and `mistake`. It was then rewound to the time of `good`, and the restored room
//! wrote `rewound`. A restored copy of that room wrote `drill`, while the room itself wrote `latest`.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::Duration,
};

use age::x25519::Identity;
use fixtures::{copy_directory, run};
use tempfile::TempDir;

use super::{
    backups, files, resumable_client::ResumableClient, rooms::LocalRoom, samples_of,
    scenario::READER_CAPABILITIES,
};
use crate::{
    backup::{
        commands::{backup_command, restore_command, run_command},
        log_archive::Archiver,
    },
    client::tag,
    node::{Node, node_command, temp_dir},
};

pub(super) const KIND: &str = "restored";
/// The file with the time to which the room was rewound. It is written last.
const REWIND_TIME_FILE: &str = "rewind-time";
const KEY_FILE: &str = "drill.age-key";
const MESSAGES: [&str; 3] = ["good", "rewound", "latest"];

#[test]
fn a_released_rewind_is_continued_and_not_repeated() {
    for sample in samples_of(KIND) {
        let backups = sample.join("backups");
        assert_eq!(restored_messages(&backups, &[]).expect("restored"), MESSAGES);
        assert_rewind_is_not_repeated(&sample, &backups);
        let original = backup_with_label(&backups, "original");
        assert_eq!(restored_messages(&original, &["--time=latest"]).expect("restored"), ["good", "mistake"]);
    }
}

#[test]
fn a_released_room_passes_its_restores_on_to_new_backups() {
    for sample in samples_of(KIND) {
        let (room, backups) = (DataDirectory::new(), temp_dir());
        files::unpack(&sample.join("data"), &room.path());
        copy_directory(&sample.join("backups/."), backups.path());
        // Without these files, only the room's state has the record of the rewind.
        run(Command::new("sh").args(["-c", "rm -r *-rewound-* log/*-rewound-*"]).current_dir(&backups));
        let node = room.start();
        say(&node, "upgraded");
        // The sample's backups are dated 2100, so the new backup is selected by name.
        let printed = run_command(backup_command(&node, &backups).arg("--label=upgraded")).expect("a backup");
        assert!(!printed.contains("also has the history"), "{printed}");
        let messages = restored_messages(&backup_with_label(backups.path(), "upgraded"), &["--time=latest"]);
        assert_eq!(messages.expect("restored"), [&MESSAGES[..], &["upgraded"]].concat());
        assert_rewind_is_not_repeated(&sample, backups.path());
    }
}

#[test]
fn the_header_of_a_released_encrypted_backup_reveals_a_competing_history() {
    for sample in samples_of(KIND) {
        let backups = temp_dir();
        for directory in ["backups/.", "drill/."] {
            copy_directory(&sample.join(directory), backups.path());
        }
        let error = restored_messages(backups.path(), &[]).expect_err("the histories compete");
        assert!(error.contains("2 histories compete"), "{error}");
        assert_eq!(error.matches("changes that only it has: 1)").count(), 2, "{error}");

        let key = format!("--private-key-file={}", sample.join(KEY_FILE).display());
        let messages =
            restored_messages(&backup_with_label(backups.path(), "drill"), &["--time=latest", &key]);
        assert_eq!(messages.expect("restored"), ["good", "rewound", "drill"]);
    }
}

/// Creates the sample, unless it exists.
#[allow(deprecated, reason = "`age-keygen` makes classic keys by default")]
pub(super) fn make_sample(sample: &Path) {
    if sample.join(REWIND_TIME_FILE).exists() {
        return;
    }
    if sample.exists() {
        fs::remove_dir_all(sample).expect("an earlier attempt is removed");
    }
    let backups = sample.join("backups");
    let start_archiver = |node: &Node, label: &str| {
        let mut command = node_command();
        command.args(["archive", &node.admin.to_string(), "--label", label, "--to"]).arg(&backups);
        Archiver::start(command.args(["--max-lag", "10s"]), node)
    };
    let [original, rewound, drill] = [(); 3].map(|()| DataDirectory::new());

    let node = original.start();
    let archiver = start_archiver(&node, "original");
    let rewind_time = say(&node, "good");
    thread::sleep(Duration::from_millis(10));
    say(&node, "mistake");
    archiver.stop();
    node.kill();

    run(rewound.restore_command(&backups).args(["--time", &rewind_time]));
    let node = rewound.start();
    let archiver = start_archiver(&node, "rewound");
    say(&node, "rewound");
    run(backup_command(&node, &backups).arg("--label=rewound"));
    run(&mut drill.restore_command(&backups));
    say(&node, "latest");
    archiver.stop();
    node.kill();
    files::pack(&rewound.path(), &sample.join("data"));

    let node = drill.start();
    say(&node, "drill");
    let key = Identity::generate();
    let recipient = format!("--recipient={}", key.to_public());
    run(backup_command(&node, sample.join("drill")).args(["--label=drill", &recipient]));
    backups::save_key(&key, &sample.join(KEY_FILE));
    fs::write(sample.join(REWIND_TIME_FILE), rewind_time + "\n").expect("written");
}

/// The temporary data directory of a single node.
struct DataDirectory(TempDir);

impl DataDirectory {
    fn new() -> Self {
        Self(temp_dir())
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("data")
    }

    fn restore_command(&self, from: &Path) -> Command {
        restore_command(from, &self.path(), &config())
    }

    fn start(&self) -> Node {
        Node::start_with(&self.path(), &config())
    }
}

fn config() -> String {
    LocalRoom::config("listeners: {backupsOnAdmin: true}\nchat: {channels: [{name: '#lounge'}]}\n")
}

/// Sends `word` to `#lounge`, and returns the time of the message.
fn say(node: &Node, word: &str) -> String {
    let mut client = ResumableClient::register(node.irc, word, "echo-message server-time");
    client.run(["JOIN #lounge"]);
    let message = format!("PRIVMSG #lounge :{word}");
    let echo = client.send_and_wait_any(&message, &[&message]);
    client.quit("");
    tag(&echo, "time").expect("a time").to_owned()
}

/// Restores a new room, and returns the messages in `#lounge` or the error of the restore.
fn restored_messages(from: &Path, arguments: &[&str]) -> Result<Vec<String>, String> {
    let room = DataDirectory::new();
    run_command(room.restore_command(from).args(arguments))?;
    let node = room.start();
    let mut reader = ResumableClient::register(node.irc, "auditor", READER_CAPABILITIES);
    reader.run(["JOIN #lounge"]);
    Ok(reader.history("#lounge"))
}

#[track_caller]
fn assert_rewind_is_not_repeated(sample: &Path, backups: &Path) {
    let time = fs::read_to_string(sample.join(REWIND_TIME_FILE)).expect("read");
    let error = restored_messages(backups, &["--time", time.trim()]).expect_err("the rewind is repeated");
    assert!(error.contains("discard: [restored-2100"), "{error}");
}

fn backup_with_label(directory: &Path, label: &str) -> PathBuf {
    let mut entries = fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry"));
    let part = format!("-{label}-");
    entries.find(|entry| entry.file_name().to_string_lossy().contains(&part)).expect("a backup").path()
}
